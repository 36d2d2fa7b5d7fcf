//! Where the lines of the log go. A pipe that nobody reads, or a disk that hangs, must hold up nobody: a leader would go on
//! leading without the threads that serve. So a thread of its own writes them.
//!
//! Invariants
//! * While the output keeps up, a line is written when its call returns: the process may abort next. The writer of
//!   `tracing-appender` would lose just that line.
//! * When it does not, nobody waits until it has caught up, and lines are dropped beyond a limit.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex};

/// How long a line is waited for: well within a lease.
const WAIT_MAX: Duration = Duration::from_millis(250);
/// Lines are dropped while so much waits.
const QUEUED_BYTES_MAX: usize = 1 << 20;

/// See the module. Each call of `write` is a line.
pub(super) struct Output {
    pub file: ArcSwap<File>,
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    lines: Vec<Vec<u8>>,
    /// Bytes since the start.
    queued: usize,
    written: usize,
    is_behind: bool,
    dropped_lines: u64,
}

impl Output {
    /// Starts its thread, which ends with the process.
    pub fn start(file: Arc<File>) -> io::Result<Arc<Self>> {
        let (queue, changed) = Default::default();
        let output = Arc::new(Self { file: ArcSwap::new(file), queue, changed });
        let own = Arc::clone(&output);
        std::thread::Builder::new().name("log-lines".into()).spawn(move || own.run())?;
        Ok(output)
    }

    fn run(&self) {
        loop {
            let lines = self.take_lines();
            // Of a line that a full disk does not take, nobody can be told.
            lines.iter().for_each(|line| _ = self.file.load().as_ref().write_all(line));
            self.note_written(lines.iter().map(Vec::len).sum());
        }
    }

    fn take_lines(&self) -> Vec<Vec<u8>> {
        let mut queue = self.queue.lock();
        self.changed.wait_while(&mut queue, |it| it.lines.is_empty());
        std::mem::take(&mut queue.lines)
    }

    fn note_written(&self, bytes: usize) {
        let mut queue = self.queue.lock();
        queue.written += bytes;
        queue.is_behind &= queue.written < queue.queued;
        self.changed.notify_all();
    }

    /// How many lines were dropped since this was last asked; none until that can be told.
    pub fn take_dropped(&self) -> u64 {
        let mut queue = self.queue.lock();
        if queue.is_behind { 0 } else { std::mem::take(&mut queue.dropped_lines) }
    }
}

impl Write for &Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut queue = self.queue.lock();
        if queue.is_behind && queue.queued - queue.written >= QUEUED_BYTES_MAX {
            queue.dropped_lines += 1;
            return Ok(line.len());
        }
        queue.lines.push(line.to_vec());
        queue.queued += line.len();
        self.changed.notify_all();
        let end = queue.queued;
        self.changed.wait_while_for(&mut queue, |it| it.written < end && !it.is_behind, WAIT_MAX);
        queue.is_behind |= queue.written < end;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn what_a_pipe_does_not_take_waits_up_to_a_limit_and_the_rest_is_counted() {
        let (mut reader, writer) = io::pipe().expect("creates");
        let output = Output::start(Arc::new(OwnedFd::from(writer).into())).expect("starts");
        let mut line = vec![b'x'; 2 * QUEUED_BYTES_MAX];
        (0..3).for_each(|_| output.as_ref().write_all(&line).expect("never fails"));
        assert_eq!(output.take_dropped(), 0);
        reader.read_exact(&mut line).expect("reads");
        output.changed.wait_while(&mut output.queue.lock(), |it| it.is_behind);
        assert_eq!(output.take_dropped(), 2);
    }
}
