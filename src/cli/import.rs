//! `talus import …`: keys of a file or of another server, into a running cluster or into the data for a new one.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use indicatif::ProgressBar;
use storage::STRING_BYTES_MAX;

use super::cluster;
use super::progress;
use super::say;
use super::scratch::Scratch;
use talus_admin::failure::{Failure, data_failure};
use talus_base::config::value::{Bytes, Value};
use talus_base::identity::Seed;
use talus_commands::{databases, rdb};
use talus_migrate::dataset::{Dataset, Purpose};
use talus_migrate::scan::{self, Place};
use talus_migrate::{
    Connection, DryRun, Endpoint, Local, Omissions, OnConflict, Remote, Report, Selection, Target,
    Throttle, about, aof, input,
};

pub const SOURCE_HELP: &str = "Source server: redis[s]://[[USER]:PASSWORD@]HOST[:PORT]. Optional query parameters: \
     password-file=FILE and, for TLS, ca-cert-file, cert-file and key-file";

/// The exit code when all has arrived but what is named as left out.
const INCOMPLETE: u8 = 2;
const SCRATCH_FLAG: &str = "--scratch-dir";

#[derive(Args)]
pub struct Backends {
    /// File with the password of the servers behind a Codis proxy; an empty file means none [default: the
    /// proxy's password]
    #[arg(long, value_name = "FILE")]
    backend_password_file: Option<PathBuf>,
}

impl Backends {
    /// Connects to all servers that hold the data of `seed`.
    pub fn discover(&self, seed: &Endpoint, purpose: Purpose) -> io::Result<Dataset> {
        let read = |path: &Path| {
            talus_base::config::text::read_to_string(path).map_err(about(path.display()))
        };
        let password = self.backend_password_file.as_deref().map(read).transpose()?;
        Dataset::discover(seed, password.as_deref().map(str::trim), purpose)
    }
}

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
    /// Append a line to this file for every item that is left out; the summary names only the first ten
    #[arg(long, global = true, value_name = "FILE")]
    left_out_file: Option<PathBuf>,
    #[command(subcommand)]
    source: Source,
}

#[derive(Subcommand)]
enum Source {
    /// Import a Redis or Valkey RDB file
    Rdb {
        /// RDB file to import, or - for standard input; may be compressed with gzip
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Directory in which piped input is saved for validation [default: the system's temporary directory,
        /// or else $TALUS_NODE__DATA_DIR]
        #[arg(long, value_name = "DIR")]
        scratch_dir: Option<PathBuf>,
    },
    /// Import an append-only file (AOF), an AOF manifest, or a directory containing one
    Aof {
        /// AOF file, manifest or directory to import, or - for standard input; files may be compressed with gzip
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Skip and count unsupported commands instead of failing at the first one
        #[arg(long)]
        skip_unknown_commands: bool,
        /// Directory in which the AOF is replayed first; needs disk space for the whole data set [default: the
        /// system's temporary directory, or else $TALUS_NODE__DATA_DIR]
        #[arg(long, value_name = "DIR")]
        scratch_dir: Option<PathBuf>,
    },
    /// Import from a running server or cluster by scanning its keys: Redis, Redis Cluster, Pika, Codis or Kvrocks
    Scan {
        #[arg(value_name = "URL", help = SOURCE_HELP)]
        source: String,
        /// Number of connections to the source, and to the destination
        #[arg(long, value_name = "COUNT", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
        parallel: u8,
        /// Save progress to this file, and resume from it if it exists; it is deleted on completion
        #[arg(long, value_name = "FILE")]
        resume: Option<PathBuf>,
        #[command(flatten)]
        backends: Backends,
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
    omissions: Omissions,
    /// The number of databases at the destination.
    databases: u32,
}

impl Import {
    pub fn run(self) -> Result<ExitCode, Failure> {
        if matches!(self.source, Source::Scan { resume: Some(_), .. })
            && (self.dry_run || self.data_dir.is_some())
        {
            return Err(Failure::new("--resume cannot be combined with --dry-run or --data-dir"));
        }
        let selection = Selection { databases: self.db.clone(), pattern: self.pattern.clone() };
        let omissions = self
            .left_out_file
            .as_deref()
            .map(Omissions::append_to)
            .transpose()?
            .unwrap_or_default();
        let (destination, throttle) = (self.destination()?, Throttle::new(self.rate));
        let run = Run {
            databases: destination.databases()?,
            destination,
            selection,
            throttle,
            omissions,
        };
        let report = match &self.source {
            Source::Rdb { file, scratch_dir } => {
                run.rdb(file, scratch_dir.as_deref()).map_err(about(file.display()))?
            }
            Source::Aof { file, skip_unknown_commands, scratch_dir } => {
                let scratch = Scratch::new(scratch_dir.as_deref(), SCRATCH_FLAG)?;
                run.aof(file, *skip_unknown_commands, scratch.path())?
            }
            Source::Scan { source, parallel, resume, backends } => {
                let seed = endpoint(source)?;
                let source = backends.discover(&seed, Purpose::Copy)?;
                let resume =
                    resume.as_deref().map(|path| run.resume(path, &seed, &source)).transpose()?;
                run.scan(source, *parallel, resume.as_ref())?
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

fn connect(target: &Endpoint) -> io::Result<Connection> {
    let mut connection = Connection::open(target)?;
    // A refusal loses nothing: a write that is redirected fails the import.
    connection.request_forwarding().map(|_| connection)
}

impl Destination {
    fn databases(&self) -> io::Result<u32> {
        match self {
            Self::Cluster(endpoint, _) => connect(endpoint)?.count_databases(),
            Self::Nowhere | Self::Seed(..) => Ok(databases::MAX),
        }
    }

    fn open(&self) -> io::Result<Box<dyn Target>> {
        Ok(match self {
            Self::Nowhere => Box::new(DryRun),
            Self::Cluster(endpoint, policy) => Box::new(Remote::new(connect(endpoint)?, *policy)),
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
        let Self { destination, databases, selection, throttle, omissions } = self;
        Ok(talus_migrate::Import::new(
            destination.open()?,
            *databases,
            selection,
            throttle,
            omissions,
        ))
    }

    fn rdb(&self, path: &Path, scratch_dir: Option<&Path>) -> io::Result<Report> {
        let mut file = input::open(path)?;
        // The checksum comes last, and a cluster cannot take back what it has been given.
        if let Destination::Cluster(..) = self.destination {
            if !file.metadata()?.is_file() {
                file = spool(file, scratch_dir)?;
            }
            let (start, throttle, omissions) =
                (file.stream_position()?, Throttle::new(None), Omissions::default());
            let check = talus_migrate::Import::new(
                Box::new(DryRun),
                self.databases,
                &self.selection,
                &throttle,
                &omissions,
            );
            read_rdb(&file, "checking", check)?;
            file.seek(SeekFrom::Start(start))?;
        }
        read_rdb(&file, "reading", self.open()?)
    }

    fn aof(&self, path: &Path, skips_unknown_commands: bool, scratch: &Path) -> io::Result<Report> {
        let files = aof::files(path).map_err(about(path.display()))?;
        let bar = bar("replaying", files.iter().flat_map(fs::metadata).map(|it| it.len()).sum());
        let store = Local::create(scratch)?;
        let watch = |file| bar.wrap_read(file);
        let left_out = aof::replay(&files, skips_unknown_commands, &store, &self.omissions, watch)?;
        drop(bar);
        let mut report = Report { left_out, ..Report::default() };
        report.add(self.scan(Dataset::of_store(store)?, 2, None)?);
        Ok(report)
    }

    fn resume<'r>(
        &self,
        path: &'r Path,
        seed: &Endpoint,
        source: &Dataset,
    ) -> io::Result<Resume<'r>> {
        Ok(Resume { path, scan: format!("{seed}, {}, {:?}", source.identity()?, self.selection) })
    }

    fn scan(
        &self,
        mut source: Dataset,
        parallel: u8,
        resume: Option<&Resume<'_>>,
    ) -> io::Result<Report> {
        let mut imports = (0..parallel).map(|_| self.open()).collect::<io::Result<Vec<_>>>()?;
        let from = resume.map(|it| it.load().map_err(about(it.path.display()))).transpose()?;
        let counter = progress::keys();
        let passed = |place: &Place, keys| {
            counter.set_position(keys);
            resume.into_iter().try_for_each(|it| it.save(place).map_err(about(it.path.display())))
        };
        let report =
            scan::copy(&mut source, &mut imports, &self.selection, from.flatten(), passed)?;
        // There is none if no database was selected.
        resume.into_iter().for_each(|it| drop(fs::remove_file(it.path)));
        Ok(report)
    }
}

/// The size of a pipe is reported as 0.
fn bar(doing: &'static str, bytes: u64) -> ProgressBar {
    if bytes == 0 { progress::bytes() } else { progress::bar(doing, bytes) }
}

/// Saves a pipe in a temporary file, so that it can be read twice.
fn spool(pipe: File, scratch_dir: Option<&Path>) -> io::Result<File> {
    let mut file = Scratch::new(scratch_dir, SCRATCH_FLAG)?.into_file()?;
    io::copy(&mut progress::bytes().wrap_read(pipe), &mut file).map_err(about(format!(
        "cannot copy the input to a temporary file (see {SCRATCH_FLAG})"
    )))?;
    file.rewind().map(|()| file)
}

fn read_rdb(
    file: &File,
    doing: &'static str,
    mut import: talus_migrate::Import<'_>,
) -> io::Result<Report> {
    let mut input = input::decompress(bar(doing, file.metadata()?.len()).wrap_read(file), "rdb")?;
    rdb::read_file(&mut input, STRING_BYTES_MAX, &mut |record| import.put(record))?;
    input::finish_rdb(input)?;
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
