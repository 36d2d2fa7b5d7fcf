//! The configuration of a running node: read by everyone, changed by `CONFIG SET` and by SIGHUP.
//!
//! Readers never wait. A change is taken over as a whole or not at all.

use super::check::check;
use super::load::{Loaded, Origin, Sources, index_of};
use super::memory::Memory;
use super::problem::Problem;
use super::redis;
use super::rewrite::{self, RewriteError};
use super::settings::{Config, SETTINGS, Setting};
use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;

/// A handle on the configuration; clones share it.
#[derive(Clone)]
pub struct Live(Arc<Shared>);

struct Shared {
    current: ArcSwap<Config>,
    sources: Mutex<SourcesKept>,
    changed: watch::Sender<()>,
    memory: Option<Memory>,
    has_explicit_entry_limit: bool,
}

struct SourcesKept {
    origins: Vec<Origin>,
    file: Option<PathBuf>,
    options: Vec<(String, String, String)>,
    /// Already reported.
    warnings: Vec<String>,
    /// Open files granted to the stores. RocksDB keeps them, so clients cannot have them later.
    store_files: u64,
}

/// Where `server.clients_max` comes from once it has been lowered.
const FILES_LIMIT: Origin = Origin::Machine("limit of open files");

/// Why `CONFIG SET` refused; Display is the text for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SetError {
    /// There is no such setting.
    #[error("ERR Unknown option or number of arguments for CONFIG SET - '{0}'")]
    Unknown(String),
    /// The setting does not take the value.
    #[error("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")]
    Refused {
        /// As the client called it.
        name: String,
        /// What is wrong.
        why: String,
    },
}

/// A setting with its effective value.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize, utoipa::ToSchema)]
pub struct Shown {
    /// `section.key`
    #[schema(example = "server.port")]
    pub name: String,
    /// Its value; passwords are hidden.
    #[schema(example = "6379")]
    pub value: String,
    /// Where the value comes from.
    #[schema(example = "default")]
    pub origin: String,
    /// Whether it may change while the node runs.
    pub live: bool,
}

/// Those of some settings whose names match any of the patterns.
pub fn matching(
    patterns: &[impl AsRef<[u8]>],
    settings: impl Iterator<Item = (String, String)>,
) -> Vec<(String, String)> {
    let wanted = |name: &str| {
        patterns.iter().find(|pattern| resp::glob(pattern.as_ref(), name.as_bytes(), true))
    };
    let found = |(name, value): (String, String)| {
        let pattern = String::from_utf8_lossy(wanted(&name)?.as_ref()).into_owned();
        // A name that is spelled out comes back as it was spelled.
        let spelled = pattern.eq_ignore_ascii_case(&name);
        Some((if spelled { pattern } else { name }, value))
    };
    settings.filter_map(found).collect()
}

impl Live {
    /// Takes over what was loaded.
    pub fn new(loaded: Loaded) -> Live {
        let has_explicit_entry_limit = SETTINGS.iter().zip(&loaded.origins).any(|(row, origin)| {
            row.key == "entry_bytes_max" && !matches!(origin, Origin::Default | Origin::Machine(_))
        });
        let sources = SourcesKept {
            origins: loaded.origins,
            file: loaded.file,
            options: loaded.options,
            warnings: loaded.warnings,
            store_files: 0,
        };
        Live(Arc::new(Shared {
            current: ArcSwap::from_pointee(loaded.config),
            sources: Mutex::new(sources),
            changed: watch::Sender::new(()),
            memory: loaded.memory,
            has_explicit_entry_limit,
        }))
    }

    /// The configuration now.
    pub fn config(&self) -> Arc<Config> {
        self.0.current.load_full()
    }

    /// A short look at the configuration, cheaper than `config`; not to be held while waiting.
    pub fn now(&self) -> Guard<Arc<Config>> {
        self.0.current.load()
    }

    /// The memory that this process may have, if that is known.
    pub fn memory(&self) -> Option<&Memory> {
        self.0.memory.as_ref()
    }

    /// Whether the operator has set `raft.entry_bytes_max`.
    pub(super) fn has_explicit_entry_limit(&self) -> bool {
        self.0.has_explicit_entry_limit
    }

    /// Is marked as changed by every `CONFIG SET` that changed something, and by every reload.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.changed.subscribe()
    }

    /// `CONFIG GET`: names and values that match any of the patterns, each once.
    pub fn get(&self, patterns: &[impl AsRef<[u8]>]) -> Vec<(String, String)> {
        let config = self.config();
        // As in Redis, users and renamed commands are not parameters of CONFIG.
        let rows = SETTINGS.iter().filter(|row| !row.is_multiline());
        let settings = rows.map(|row| (row.config_name(), row.value(&config).redis()));
        let constants =
            redis::CONSTANTS.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        let aliases = redis::ALIASES.iter().filter_map(|(name, _)| {
            Some((name.to_string(), redis::setting(name)?.value(&config).redis()))
        });
        matching(patterns, settings.chain(aliases).chain(constants))
    }

    /// `CONFIG SET`: all pairs or none.
    pub fn set(&self, pairs: &[(String, String)]) -> Result<(), SetError> {
        let mut sources = self.0.sources.lock();
        let mut config = Config::clone(&self.0.current.load());
        let targets = targets(pairs)?;
        for (target, (name, text)) in targets.iter().zip(pairs) {
            target.assign(&mut config, text).map_err(|why| refused(name, why))?;
        }
        if let Some(problem) = check(&config).first() {
            let name = pairs.first().map_or("", |(name, _)| name);
            return Err(refused(name, problem.message.clone()));
        }
        self.provide_more_files(&config, sources.store_files)?;
        for setting in targets.iter().filter_map(Target::setting).filter(|setting| setting.is_live)
        {
            sources.origins[index_of(setting)] = Origin::Client;
        }
        self.0.current.store(Arc::new(config));
        self.0.changed.send_replace(());
        Ok(())
    }

    /// Reads the file again, and takes over what is live, if `accept` has nothing against the result. What `CONFIG SET`
    /// has changed stays: the signal for this is also sent whenever a log is rotated. Returns a line for each setting
    /// that differed.
    pub fn reload(
        &self,
        accept: impl FnOnce(&Config) -> Result<(), String>,
    ) -> Result<Vec<String>, String> {
        let mut sources = self.0.sources.lock();
        let read = Sources::of_process(sources.file.clone(), sources.options.clone());
        let read = Sources { memory: self.0.memory.clone(), ..read }.load().map_err(in_one_line)?;
        let (mut config, mut origins) = (Config::clone(&self.now()), sources.origins.clone());
        let mut differences = Vec::new();
        for (at, row) in SETTINGS.iter().enumerate() {
            let text = row.value(&read.config).text();
            let outcome = match &origins[at] {
                _ if text == row.value(&config).text() => continue,
                origin @ &(Origin::Client | FILES_LIMIT) => {
                    format!("is unchanged because it is set by {origin}")
                }
                _ if !row.is_live => "takes effect after a restart".into(),
                _ => {
                    row.assign(&mut config, &text)?;
                    origins[at] = read.origins[at].clone();
                    format!("is now '{}'", row.shown(&config))
                }
            };
            differences.push(format!("{} {outcome}", row.path()));
        }
        match check(&config) {
            problems if problems.is_empty() => accept(&config)?,
            problems => return Err(in_one_line(problems)),
        }
        self.provide_more_files(&config, sources.store_files)
            .map_err(|_| "server.clients_max exceeds the limit on open files")?;
        sources.origins = origins;
        for warning in read.warnings.iter().filter(|it| !sources.warnings.contains(it)) {
            tracing::warn!("{warning}");
        }
        sources.warnings = read.warnings;
        self.0.current.store(Arc::new(config));
        self.0.changed.send_replace(());
        Ok(differences)
    }

    fn provide_more_files(&self, config: &Config, store_files: u64) -> Result<(), SetError> {
        let files = |config: &Config| config.own_files() + u64::from(config.server.clients_max);
        if files(config) > files(&self.now()) { provide_files(config, store_files) } else { Ok(()) }
    }

    /// Reserves open files for `stores` stores, and returns the limit for each.
    #[doc(hidden)]
    pub fn reserve_store_files(&self, stores: usize) -> usize {
        let mut sources = self.0.sources.lock();
        let each = self.now().files_per_store(stores as u64);
        sources.store_files = sources.store_files.max(each * stores as u64);
        each as usize
    }

    /// Admits fewer clients, because more do not fit in what the operating system allows.
    pub fn lower_clients(&self, clients: u32) {
        let mut sources = self.0.sources.lock();
        let mut config = Config::clone(&self.0.current.load());
        config.server.clients_max = clients;
        if let Some(row) = redis::setting("maxclients") {
            sources.origins[index_of(row)] = FILES_LIMIT;
        }
        self.0.current.store(Arc::new(config));
    }

    /// `CONFIG REWRITE`: puts what `CONFIG SET` changed into the file, which keeps its comments.
    pub fn rewrite(&self) -> Result<(), RewriteError> {
        let mut sources = self.0.sources.lock();
        let file = sources.file.clone().ok_or(RewriteError::NoFile)?;
        let config = self.config();
        let changed = SETTINGS.iter().zip(&sources.origins);
        let changed = changed.filter(|(_, origin)| **origin == Origin::Client);
        let rows: Vec<&Setting> = changed.map(|(row, _)| row).collect();
        rewrite::rewrite(&file, &config, &rows)?;
        for row in rows {
            sources.origins[index_of(row)] = Origin::File(file.display().to_string());
        }
        Ok(())
    }

    /// Every setting for people.
    pub fn show(&self) -> Vec<Shown> {
        let config = self.config();
        show(&config, &self.0.sources.lock().origins)
    }

    /// Whether a file, variable, option or client has set the setting called `name`.
    #[doc(hidden)]
    pub fn is_set(&self, name: &str) -> bool {
        redis::setting(name).is_some_and(|row| {
            let origin = &self.0.sources.lock().origins[index_of(row)];
            !matches!(origin, Origin::Default | Origin::Machine(_))
        })
    }

    /// The file that `rewrite` changes.
    pub fn file(&self) -> Option<PathBuf> {
        self.0.sources.lock().file.clone()
    }
}

/// Every setting of `config` for people.
pub fn show(config: &Config, origins: &[Origin]) -> Vec<Shown> {
    let rows = SETTINGS.iter().zip(origins);
    let show = |(row, origin): (&Setting, &Origin)| Shown {
        name: row.path(),
        value: row.shown(config),
        origin: origin.to_string(),
        live: row.is_live,
    };
    rows.map(show).collect()
}

/// What a name of `CONFIG SET` stands for.
enum Target {
    Setting(&'static Setting),
    Constant(&'static (&'static str, &'static str)),
}

impl Target {
    fn find(name: &str) -> Option<Target> {
        let constant = || redis::constant(name).map(Target::Constant);
        redis::setting(name)
            .filter(|row| !row.is_multiline())
            .map(Target::Setting)
            .or_else(constant)
    }

    fn setting(&self) -> Option<&'static Setting> {
        match self {
            Target::Setting(setting) => Some(setting),
            Target::Constant(_) => None,
        }
    }

    /// What cannot change takes the value that it has, so that all that CONFIG GET tells can be set again.
    fn assign(&self, config: &mut Config, text: &str) -> Result<(), String> {
        const IMMUTABLE: &str = "can't set immutable config";
        match self {
            Target::Setting(setting) if setting.is_live => setting.assign(config, text),
            Target::Setting(setting) if setting.value(config).redis() == text => Ok(()),
            Target::Setting(_) => Err(IMMUTABLE.into()),
            Target::Constant((_, value)) if value.eq_ignore_ascii_case(text) => Ok(()),
            Target::Constant((_, value)) => {
                Err(format!("{IMMUTABLE}: it is always '{value}' here"))
            }
        }
    }

    fn is(&self, other: &Target) -> bool {
        match (self, other) {
            (Target::Setting(a), Target::Setting(b)) => a.path() == b.path(),
            (Target::Constant(a), Target::Constant(b)) => a == b,
            _ => false,
        }
    }
}

/// Finds every target before anything is read, unknown names first, in the order of Redis.
fn targets(pairs: &[(String, String)]) -> Result<Vec<Target>, SetError> {
    let find = |(name, _): &(String, String)| {
        Target::find(name).ok_or_else(|| SetError::Unknown(name.clone()))
    };
    let targets: Vec<Target> = pairs.iter().map(find).collect::<Result<_, _>>()?;
    for (index, target) in targets.iter().enumerate() {
        let name = &pairs[index].0;
        if targets[..index].iter().any(|earlier| earlier.is(target)) {
            return Err(refused(name, "duplicate parameter".into()));
        }
    }
    Ok(targets)
}

/// As many clients as `config` admits, or Redis's refusal.
fn provide_files(config: &Config, store_files: u64) -> Result<(), SetError> {
    let fit = config.provide_files_with(store_files);
    if fit == config.server.clients_max {
        return Ok(());
    }
    let why =
        "The operating system is not able to handle the specified number of clients, try with";
    Err(refused("maxclients", format!("{why} {fit}")))
}

fn in_one_line(problems: Vec<Problem>) -> String {
    Vec::from_iter(problems.iter().map(Problem::to_string)).join("; ")
}

fn refused(name: &str, why: String) -> SetError {
    SetError::Refused { name: name.into(), why }
}
