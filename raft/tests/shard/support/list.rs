//! A state machine that keeps every command in a list and answers with its position.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::{Checkpointer, Committed, Records, StateMachine};

/// Items of one file of a checkpoint.
const PER_FILE: usize = 64;
const RECORD: &str = "record";

#[derive(Clone, Default)]
pub struct State {
    pub items: Vec<Bytes>,
    record: Option<Bytes>,
    /// Checkpoints are not written while this is set.
    pub checkpoints_hang: bool,
    /// The number of checkpoints that have captured their state.
    pub checkpoints_begun: usize,
    /// How long it takes to apply a chunk.
    pub apply_takes: Duration,
    /// Applying uses CPU time until this is cleared.
    pub apply_computes: bool,
    /// So many more installations find no room.
    pub installs_without_room: usize,
}

impl State {
    /// An empty list that holds the log as far as a record says.
    pub fn at(record: Bytes) -> Self {
        Self { record: Some(record), ..Self::default() }
    }
}

/// What the test sees of a state machine.
pub type Shared = Arc<Mutex<State>>;

/// Everything in memory; a node that restarts has lost it.
#[derive(Default)]
pub struct List(pub Shared);

impl List {
    fn add(&self, entries: &[Committed], record: Bytes) -> Vec<Option<usize>> {
        let takes = self.0.lock().apply_takes;
        std::thread::sleep(takes);
        while self.0.lock().apply_computes {
            let begun = std::time::Instant::now();
            while begun.elapsed() < Duration::from_millis(20) {}
            std::thread::sleep(Duration::from_millis(20));
        }
        let mut state = self.0.lock();
        state.record = Some(record);
        let answers = entries.iter().map(|entry| {
            let command = entry.command.clone()?;
            state.items.push(command);
            Some(state.items.len())
        });
        answers.collect()
    }
}

impl StateMachine for List {
    type Reply = Option<usize>;

    fn applied(&mut self) -> io::Result<Option<Bytes>> {
        Ok(self.0.lock().record.clone())
    }

    fn apply(
        &mut self,
        entries: &[Committed],
        records: Records<'_>,
    ) -> io::Result<Vec<Option<usize>>> {
        // As if no more than three could be held at once.
        let entries = &entries[..entries.len().min(3)];
        Ok(self.add(entries, records(entries.len())))
    }

    fn apply_at_once(
        &mut self,
        entries: &[Committed],
        applied: &Bytes,
    ) -> io::Result<Option<Vec<Option<usize>>>> {
        Ok(Some(self.add(entries, applied.clone())))
    }

    fn checkpointer(&mut self) -> io::Result<Checkpointer> {
        let (state, shared) = (self.0.lock().clone(), Arc::clone(&self.0));
        Ok(Box::new(move |dir| {
            shared.lock().checkpoints_begun += 1;
            while shared.lock().checkpoints_hang {
                std::thread::sleep(Duration::from_millis(5));
            }
            write(dir, &state)
        }))
    }

    fn applied_in(dir: &Path) -> io::Result<Option<Bytes>> {
        let record = fs::read(dir.join(RECORD))?;
        Ok((!record.is_empty()).then(|| record.into()))
    }

    fn install(&mut self, dir: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        if state.installs_without_room > 0 {
            state.installs_without_room -= 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        *state = read(dir)?;
        Ok(())
    }
}

fn write(dir: &Path, state: &State) -> io::Result<()> {
    fs::create_dir(dir)?;
    for (number, items) in state.items.chunks(PER_FILE).enumerate() {
        let mut file = Vec::new();
        for item in items {
            file.extend_from_slice(&(item.len() as u32).to_le_bytes());
            file.extend_from_slice(item);
        }
        fs::write(dir.join(format!("{number:06}.sst")), file)?;
    }
    fs::write(dir.join("empty"), b"")?;
    fs::write(dir.join(RECORD), state.record.as_deref().unwrap_or_default())
}

fn read(dir: &Path) -> io::Result<State> {
    let mut names: Vec<_> =
        fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    names.sort();
    let mut state = State { record: List::applied_in(dir)?, ..State::default() };
    for name in names.iter().filter(|name| name.extension().is_some_and(|e| e == "sst")) {
        let mut file = Bytes::from(fs::read(name)?);
        while !file.is_empty() {
            let size = u32::from_le_bytes(file.split_to(4).as_ref().try_into().expect("four"));
            state.items.push(file.split_to(size as usize));
        }
    }
    Ok(state)
}
