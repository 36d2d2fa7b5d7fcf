//! Append-only files of Redis: one of commands, which may begin with RDB, or several that a manifest names.
//!
//! They are replayed in a store of their own, as Redis loads them: nothing expires meanwhile. In a cluster a key whose
//! first deadline has long passed would be gone before the command that gave it a later one, a FLUSHALL would take
//! all that the cluster has, and a second run would count every INCR again.

use std::fs::{self, File};
use std::io::{self, BufRead, Read};
use std::path::{Path, PathBuf};

use storage::STRING_BYTES_MAX;

use super::commands::{Commands, unknown};
use super::{Local, Omissions, Tally, Target, about, input, invalid};
use talus_commands::rdb::{self, Record};

/// Of a command or a transaction: Redis's `client-query-buffer-limit`.
const UNIT_BYTES_MAX: usize = 1 << 30;
const MANIFEST_BYTES_MAX: u64 = 1 << 20;

/// The files to be replayed, in order: of a manifest, of the directory that has one, or the file itself.
pub fn files(path: &Path) -> io::Result<Vec<PathBuf>> {
    let is_manifest = |path: &Path| path.extension().is_some_and(|it| it == "manifest");
    if !path.is_dir() {
        return if is_manifest(path) { listed(path) } else { Ok(vec![path.into()]) };
    }
    let all = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    match Vec::from_iter(all.iter().filter(|path| is_manifest(path)))[..] {
        [manifest] => listed(manifest),
        _ => Err(invalid("the directory must contain exactly one AOF manifest")),
    }
}

/// Lines are `file NAME seq NUMBER type TYPE`: the base, history that is of no more use, or an increment.
fn listed(manifest: &Path) -> io::Result<Vec<PathBuf>> {
    let mut text = String::new();
    File::open(manifest)?.take(MANIFEST_BYTES_MAX).read_to_string(&mut text)?;
    let mut files = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let words = resp::split_arguments(line.as_bytes()).unwrap_or_default();
        let value = |name: &str| {
            let [_, value] = words.as_chunks().0.iter().find(|[it, _]| it == name.as_bytes())?;
            str::from_utf8(value).ok()
        };
        match (value("file").filter(|name| !name.contains('/')), value("type")) {
            (Some(name), Some("b")) => files.insert(0, manifest.with_file_name(name)),
            (Some(name), Some("i")) => files.push(manifest.with_file_name(name)),
            (Some(_), Some("h")) => {}
            _ => return Err(invalid("a line of the manifest is damaged")),
        }
    }
    if files.is_empty() { Err(invalid("the manifest names no file")) } else { Ok(files) }
}

/// Applies files to a store. `watch` may look at what is read of each. Returns what was left out.
pub fn replay<R: Read>(
    files: &[PathBuf],
    skips_unknown_commands: bool,
    store: &Local,
    omissions: &Omissions,
    watch: impl Fn(File) -> R,
) -> io::Result<Tally> {
    let mut replay = Replay {
        store: store.share(),
        skips_unknown_commands,
        omissions,
        left_out: Tally::default(),
    };
    for (path, number) in files.iter().zip(1..) {
        replay.path(path, number == files.len(), &watch).map_err(about(path.display()))?;
    }
    Ok(replay.left_out)
}

struct Replay<'r> {
    store: Local,
    skips_unknown_commands: bool,
    omissions: &'r Omissions,
    left_out: Tally,
}

impl Replay<'_> {
    fn path<R: Read>(
        &mut self,
        path: &Path,
        is_last: bool,
        watch: impl Fn(File) -> R,
    ) -> io::Result<()> {
        let file = input::open(path)?;
        let is_pipe = !file.metadata()?.is_file();
        let mut input = input::decompress(watch(file), "aof")?;
        if is_pipe && input.fill_buf()?.is_empty() {
            return Err(invalid("the input is empty; check the command that produces it"));
        }
        match self.file(input)? {
            0 => Ok(()),
            // A broken pipe may have lost any amount of data.
            _ if is_pipe => Err(invalid(
                "the input is truncated; if the AOF itself ends within a command, import it from a file",
            )),
            // A crash leaves such a file, and Redis loads it too.
            bytes if is_last => self.omissions.note(
                &mut self.left_out,
                format_args!("the last {bytes} bytes of {}: the file is truncated", path.display()),
            ),
            _ => Err(invalid("the file is truncated")),
        }
    }

    /// Returns how many bytes at its end are no whole command or transaction.
    fn file(&mut self, mut input: impl BufRead) -> io::Result<u64> {
        if rdb::is_rdb(input.fill_buf()?) {
            rdb::read_file(&mut input, STRING_BYTES_MAX, &mut |record| self.record(record))?;
        }
        if !matches!(input.fill_buf()?, [] | [b'*' | b'#', ..]) {
            return Err(invalid("not an AOF file"));
        }
        let mut commands = Commands::new(0, 0, UNIT_BYTES_MAX);
        commands.set_omissions(self.left_out.count > 0);
        while let bytes @ [_, ..] = input.fill_buf()? {
            let count = bytes.len();
            commands.feed(bytes);
            input.consume(count);
            while let Some(unit) = commands.next()? {
                unit.unknown.iter().try_for_each(|command| self.skip(command))?;
                unit.requests.into_iter().try_for_each(|(db, it)| self.store.write(db, it))?;
            }
        }
        self.store.flush().map(|_| commands.unfinished_bytes())
    }

    fn record(&mut self, record: Record) -> io::Result<()> {
        match super::import::left_out(&record) {
            Some(what) => self.omissions.note(&mut self.left_out, what)?,
            None if super::import::has_place(&record) => self.store.put(record)?,
            None => {}
        }
        Ok(())
    }

    fn skip(&mut self, command: &str) -> io::Result<()> {
        self.omissions.note(&mut self.left_out, command)?;
        if self.skips_unknown_commands { Ok(()) } else { Err(unknown(command)) }
    }
}
