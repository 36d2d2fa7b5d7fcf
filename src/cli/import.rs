//! `talus import …`: keys of a file or of another server, into a running cluster or into the data for a new one.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use storage::STRING_BYTES_MAX;

use super::cluster;
use super::progress::{self, bar};
use super::say;
use talus_admin::failure::{Failure, data_failure};
use talus_base::config::value::{Bytes, Value};
use talus_base::identity::Seed;
use talus_commands::rdb;
use talus_migrate::scan::{self, Place, Server, Worker};
use talus_migrate::{
    Connection, DryRun, Endpoint, Local, OnConflict, Remote, Report, Selection, Target, Throttle,
    about, aof,
};

pub const SOURCE_HELP: &str = "Source server: redis[s]://[[USER]:PASSWORD@]HOST[:PORT]. Optional query parameters: \
     password-file=FILE and, for TLS, ca-cert-file, cert-file and key-file";

/// The exit code when all has arrived but what is named as left out.
const INCOMPLETE: u8 = 2;

#[derive(Args)]
pub struct Import {
    #[command(flatten)]
    remote: cluster::Remote,
    /// Import into an empty data directory instead of a running cluster; `talus serve` then bootstraps a
    /// cluster from it
    #[arg(long, global = true, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Report what would be imported without importing it
    #[arg(long, global = true)]
    dry_run: bool,
    /// Import only these databases
    #[arg(long, global = true, value_name = "NUMBER", value_delimiter = ',')]
    db: Vec<u32>,
    /// Import only keys that match this glob pattern, as in KEYS
    #[arg(long = "match", global = true, value_name = "PATTERN")]
    pattern: Option<String>,
    /// What to do with a key that already exists in the cluster
    #[arg(long, global = true, value_name = "POLICY", default_value = "keep")]
    on_conflict: OnConflict,
    /// Maximum import rate per second, such as 20mb; each element counts as its size plus 128 bytes
    #[arg(long, global = true, value_name = "SIZE", value_parser = size)]
    rate: Option<u64>,
    #[command(subcommand)]
    source: Source,
}

#[derive(Subcommand)]
enum Source {
    /// Import a Redis or Valkey RDB file
    Rdb {
        /// RDB file to import
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Import an append-only file (AOF), an AOF manifest, or a directory containing one
    Aof {
        /// AOF file, manifest or directory to import
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Skip and count unsupported commands instead of failing at the first one
        #[arg(long)]
        skip_unknown_commands: bool,
        /// Directory in which the AOF is replayed first; needs disk space for the whole data set [default: the
        /// system's temporary directory]
        #[arg(long, value_name = "DIR")]
        scratch_dir: Option<PathBuf>,
    },
    /// Import from a running server with SCAN: Pika, Kvrocks, or a Redis that does not allow replication
    Scan {
        #[arg(value_name = "URL", help = SOURCE_HELP)]
        source: String,
        /// Number of connections to the source, and to the destination
        #[arg(long, value_name = "COUNT", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
        parallel: u8,
        /// Save progress to this file, and resume from it if it exists; it is deleted on completion
        #[arg(long, value_name = "FILE")]
        resume: Option<PathBuf>,
    },
}

/// Where keys go.
enum Destination {
    Nowhere,
    Cluster(Endpoint, OnConflict),
    /// The store is closed before its files are removed.
    Seed(Local, Seed),
}

/// What all ways of one import share.
struct Run {
    destination: Destination,
    selection: Selection,
    throttle: Throttle,
}

impl Import {
    pub fn run(self) -> Result<ExitCode, Failure> {
        if matches!(self.source, Source::Scan { resume: Some(_), .. })
            && (self.dry_run || self.data_dir.is_some())
        {
            return Err(Failure::new("--resume cannot be combined with --dry-run or --data-dir"));
        }
        let selection = Selection { databases: self.db.clone(), pattern: self.pattern.clone() };
        let run =
            Run { destination: self.destination()?, selection, throttle: Throttle::new(self.rate) };
        let report = match &self.source {
            Source::Rdb { file } => run.rdb(file).map_err(about(file.display()))?,
            Source::Aof { file, skip_unknown_commands, scratch_dir } => {
                let scratch =
                    Scratch::new(&scratch_dir.clone().unwrap_or_else(std::env::temp_dir))?;
                run.aof(file, *skip_unknown_commands, &scratch.0)?
            }
            Source::Scan { source, parallel, resume } => {
                let source = endpoint(source)?;
                let resume = resume.as_deref().map(|path| run.resume(path, &source)).transpose()?;
                run.scan((0..*parallel).map(|_| Connection::open(&source)), resume.as_ref())?
            }
        };
        let next = run.destination.finish(self.data_dir.as_deref())?;
        say(text(&report, self.dry_run) + &next);
        Ok(if report.left_out.count > 0 { INCOMPLETE.into() } else { ExitCode::SUCCESS })
    }

    fn destination(&self) -> Result<Destination, Failure> {
        match &self.data_dir {
            _ if self.dry_run => Ok(Destination::Nowhere),
            None => Ok(Destination::Cluster(self.remote.endpoint()?, self.on_conflict)),
            Some(dir) => {
                let seed = Seed::begin(dir).map_err(data_failure)?;
                Ok(Destination::Seed(Local::create_for_loading(&seed.store_dir())?, seed))
            }
        }
    }
}

impl Destination {
    fn open(&self) -> io::Result<Box<dyn Target>> {
        Ok(match self {
            Self::Nowhere => Box::new(DryRun),
            Self::Cluster(endpoint, policy) => {
                Box::new(Remote::new(Connection::open(endpoint)?, *policy))
            }
            Self::Seed(store, _) => Box::new(store.share()),
        })
    }

    /// Returns what to do next, if anything.
    fn finish(self, dir: Option<&Path>) -> Result<String, Failure> {
        let (Self::Seed(store, seed), Some(dir)) = (self, dir) else { return Ok(String::new()) };
        store.close()?;
        seed.finish().map_err(data_failure)?;
        Ok(format!(
            "run `talus serve --data-dir {}` to bootstrap a cluster from this data\n",
            dir.display()
        ))
    }
}

impl Run {
    fn open(&self) -> io::Result<talus_migrate::Import<'_>> {
        Ok(talus_migrate::Import::new(self.destination.open()?, &self.selection, &self.throttle))
    }

    fn rdb(&self, path: &Path) -> io::Result<Report> {
        // The checksum comes last, and a cluster cannot take back what it has been given.
        if let Destination::Cluster(..) = self.destination {
            let unlimited = Throttle::new(None);
            read_rdb(
                path,
                "checking",
                talus_migrate::Import::new(Box::new(DryRun), &self.selection, &unlimited),
            )?;
        }
        read_rdb(path, "reading", self.open()?)
    }

    fn aof(&self, path: &Path, skips_unknown_commands: bool, scratch: &Path) -> io::Result<Report> {
        let files = aof::files(path).map_err(about(path.display()))?;
        let bar = bar("replaying", files.iter().flat_map(fs::metadata).map(|it| it.len()).sum());
        let store = Local::create(scratch)?;
        let left_out =
            aof::replay(&files, skips_unknown_commands, &store, |file| bar.wrap_read(file))?;
        drop(bar);
        let mut report = Report { left_out, ..Report::default() };
        report.add(self.scan([Ok(store.share()), Ok(store)].into_iter(), None)?);
        Ok(report)
    }

    fn resume<'r>(&self, path: &'r Path, source: &Endpoint) -> io::Result<Resume<'r>> {
        let process = Connection::open(source)?.process()?;
        Ok(Resume { path, scan: format!("{source}, {process}, {:?}", self.selection) })
    }

    fn scan<S: Server + Send>(
        &self,
        sources: impl Iterator<Item = io::Result<S>>,
        resume: Option<&Resume<'_>>,
    ) -> io::Result<Report> {
        let workers = sources.map(|source| Worker::new(source?, self.open()?));
        let (mut workers, counter) = (workers.collect::<io::Result<Vec<_>>>()?, progress::keys());
        let from = resume.map(|it| it.load().map_err(about(it.path.display()))).transpose()?;
        let report = scan::copy(&mut workers, &self.selection, from.flatten(), |place, report| {
            counter.set_position(report.keys);
            resume.into_iter().try_for_each(|it| it.save(place).map_err(about(it.path.display())))
        })?;
        // There is none if one round was all.
        resume.into_iter().for_each(|it| drop(fs::remove_file(it.path)));
        Ok(report)
    }
}

fn read_rdb(
    path: &Path,
    doing: &'static str,
    mut import: talus_migrate::Import<'_>,
) -> io::Result<Report> {
    let file = File::open(path)?;
    let mut input =
        BufReader::with_capacity(1 << 20, bar(doing, file.metadata()?.len()).wrap_read(file));
    rdb::read_file(&mut input, STRING_BYTES_MAX, &mut |record| import.put(record))?;
    if matches!(input.fill_buf()?, [b'*' | b'#', ..]) {
        return Err(io::Error::other(
            "the file is an AOF with an RDB preamble; use `talus import aof`",
        ));
    }
    import.flush()
}

/// The file that tells how far a scan has come.
struct Resume<'r> {
    path: &'r Path,
    /// Which scan: a cursor means nothing to another process, and skips keys in another selection.
    scan: String,
}

impl Resume<'_> {
    fn load(&self) -> io::Result<Option<Place>> {
        let (scan, place): (String, _) = match fs::read(self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => serde_json::from_slice(&read?)?,
        };
        let other = || {
            io::Error::other(format!(
                "this --resume file belongs to another scan ({scan}); delete it to start over"
            ))
        };
        (scan == self.scan).then_some(place).ok_or_else(other)
    }

    fn save(&self, place: &Place) -> io::Result<()> {
        let content = serde_json::to_vec(&(&self.scan, place))?;
        raft::replace_file(&std::path::absolute(self.path)?, &content)
    }
}

/// A directory that only this user may look into, and that is removed when it is dropped.
struct Scratch(PathBuf);

impl Scratch {
    fn new(below: &Path) -> io::Result<Self> {
        let dir = below.join(format!("talus-import-{:08x}", rand::random::<u32>()));
        DirBuilder::new().mode(0o700).create(&dir).map_err(about(below.display()))?;
        Ok(Self(dir))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // Nothing more can be done about what stays.
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn text(report: &Report, is_dry_run: bool) -> String {
    let Report { keys, libraries, expired, conflicts, left_out } = report;
    let verb = match (is_dry_run, conflicts.count) {
        (true, _) => "would be imported",
        (false, 0) => "were imported",
        (false, _) => "were imported or already existed",
    };
    let counts =
        format!("{keys} keys and {libraries} libraries {verb}; {expired} keys had expired\n");
    counts + &conflicts.lines("already existed and were kept") + &left_out.lines("left out")
}

pub fn endpoint(url: &str) -> Result<Endpoint, Failure> {
    Endpoint::parse(url).map_err(Failure::new)
}

pub(super) fn size(text: &str) -> Result<u64, String> {
    let mut size = Bytes(0);
    size.assign(text).map(|()| size.0)
}
