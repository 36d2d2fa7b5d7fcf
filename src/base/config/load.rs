//! Merging what the sources say: defaults < file < environment < command line.
//!
//! Each value remembers where it came from. Nothing is used unless everything is right.

use super::check::check;
use super::environment;
use super::memory::Memory;
use super::problem::Problem;
use super::settings::{Config, SETTINGS, Setting};
use super::source::{self, Assignment, Contents};
use crate::tls::Policy;
use std::fmt;
use std::path::PathBuf;

/// Where a value came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// Nobody said anything.
    Default,
    /// `FILE:LINE`.
    File(String),
    /// A variable of the environment.
    Environment(String),
    /// An option.
    CommandLine(String),
    /// `CONFIG SET`.
    Client,
    /// What this machine allows, by its limit of this.
    Machine(&'static str),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Default => f.write_str("default"),
            Origin::File(place) | Origin::Environment(place) | Origin::CommandLine(place) => {
                f.write_str(place)
            }
            Origin::Client => f.write_str("CONFIG SET"),
            Origin::Machine(limit) => f.write_str(limit),
        }
    }
}

/// What there is to load from.
#[derive(Default)]
pub struct Sources {
    /// The configuration file.
    pub file: Option<PathBuf>,
    /// Names and values of the environment; those that are not ours are passed over.
    pub environment: Vec<(String, String)>,
    /// Settings given as options: path (or Redis's name), value, the option for error messages.
    pub options: Vec<(String, String, String)>,
    /// What defaults have to fit into, if that is known.
    pub memory: Option<Memory>,
}

/// A configuration that is whole, and where each value came from.
#[derive(Debug, Clone)]
pub struct Loaded {
    /// The values.
    pub config: Config,
    /// Where each comes from, in the order of `SETTINGS`.
    pub origins: Vec<Origin>,
    /// The file that was read.
    pub file: Option<PathBuf>,
    /// The options that were given, as in [`Sources`].
    pub options: Vec<(String, String, String)>,
    /// What was said without effect.
    pub warnings: Vec<String>,
    /// The memory that there is, if that is known.
    pub memory: Option<Memory>,
}

impl Default for Loaded {
    fn default() -> Self {
        Loaded {
            config: Config::default(),
            origins: vec![Origin::Default; SETTINGS.len()],
            file: None,
            options: Vec::new(),
            warnings: Vec::new(),
            memory: None,
        }
    }
}

impl Sources {
    /// The file `file`, options, and this process's environment.
    pub fn of_process(file: Option<PathBuf>, options: Vec<(String, String, String)>) -> Sources {
        let text = |os: std::ffi::OsString| os.into_string().ok();
        let variables = std::env::vars_os();
        let environment = variables.filter_map(|(name, value)| {
            Some((text(name)?, text(value).unwrap_or_else(|| environment::NOT_TEXT.into())))
        });
        Sources { file, environment: environment.collect(), options, memory: Memory::of_process() }
    }

    /// Merges them all, or says everything that is wrong.
    pub fn load(self) -> Result<Loaded, Vec<Problem>> {
        let mut merge = Merge::default();
        if let Some(file) = &self.file {
            merge.add(source::read_file(file, source::refuse_pika), Origin::File);
        }
        merge.add(environment::read(&self.environment), Origin::Environment);
        merge.add(read_options(&self.options), Origin::CommandLine);
        merge.loaded.options = self.options;
        merge.finish(self.file, self.memory)
    }
}

/// Loads the contents of a file without any other source.
pub(super) fn load_contents(contents: Contents) -> Result<Loaded, Vec<Problem>> {
    let mut merge = Merge::default();
    merge.add(contents, Origin::File);
    merge.finish(None, None)
}

fn read_options(options: &[(String, String, String)]) -> Contents {
    let mut contents = Contents::default();
    for (name, text, place) in options.iter().cloned() {
        match super::redis::setting(&name) {
            Some(setting) => contents.assignments.push(Assignment { setting, text, place }),
            None => {
                contents.problems.push(Problem { place: Some(place), ..Problem::unknown(&name) })
            }
        }
    }
    contents
}

#[derive(Default)]
struct Merge {
    loaded: Loaded,
    problems: Vec<Problem>,
}

impl Merge {
    /// Applies one source. The lines of a list add up within a source, and replace those of earlier sources.
    fn add(&mut self, contents: Contents, origin: fn(String) -> Origin) {
        self.problems.extend(contents.problems);
        self.loaded.warnings.extend(contents.warnings);
        let mut lists: Vec<Assignment> = Vec::new();
        for next in contents.assignments {
            match lists.iter_mut().find(|list| index_of(list.setting) == index_of(next.setting)) {
                Some(list) => list.text.extend(["\n", &next.text]),
                None if next.setting.is_multiline() => lists.push(next),
                None => self.assign(next, origin),
            }
        }
        lists.into_iter().for_each(|list| self.assign(list, origin));
    }

    fn assign(&mut self, assignment: Assignment, origin: fn(String) -> Origin) {
        let Assignment { setting, text, place } = assignment;
        let text = self.loaded.cap_former_value(setting, text);
        match setting.assign(&mut self.loaded.config, &text) {
            Ok(()) => self.loaded.origins[index_of(setting)] = origin(place),
            Err(why) => {
                let shown = if setting.is_secret { "(hidden)" } else { &text };
                let message = format!("'{}' cannot be '{shown}': {why}", setting.path());
                self.problem(place, message, Some(format!("the default is '{}'", setting.default)));
            }
        }
    }

    fn problem(&mut self, place: String, message: String, help: Option<String>) {
        self.problems.push(Problem { place: Some(place), message, help });
    }

    fn finish(
        mut self,
        file: Option<PathBuf>,
        memory: Option<Memory>,
    ) -> Result<Loaded, Vec<Problem>> {
        (self.loaded.file, self.loaded.memory) = (file, memory);
        self.loaded.fit_machine();
        self.loaded.keep_http_address();
        self.problems.extend(check(&self.loaded.config));
        self.loaded
            .warnings
            .extend(Policy::of(&self.loaded.config).map(|it| it.warnings).unwrap_or_default());
        if self.problems.is_empty() { Ok(self.loaded) } else { Err(self.problems) }
    }
}

/// The place of a row in `SETTINGS`, and of its origin in `Loaded::origins`.
pub fn index_of(setting: &Setting) -> usize {
    let same = |row: &Setting| row.section == setting.section && row.key == setting.key;
    SETTINGS.iter().position(same).expect("rows come from the table")
}
