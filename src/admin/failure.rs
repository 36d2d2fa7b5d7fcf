//! Why a command line did not do what was asked: what is wrong, what to do, and the exit code.

use crate::Refusal;
use std::process::ExitCode;
use talus_backup::Error as BackupError;
use talus_base::config::Problem;
use talus_base::identity::DataError;

/// Exit codes. `cluster status` and `cluster health` use 0, 1 and 2 for what they found.
const FAILED: u8 = 1;
const NOT_ASKED: u8 = 3;
#[doc(hidden)]
pub const USAGE: u8 = 64;

/// Everything that is wrong, each with what to do about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    reasons: Vec<(String, Option<String>)>,
    exit: u8,
}

impl Failure {
    /// One thing that is wrong.
    pub fn new(message: impl Into<String>) -> Failure {
        Failure { reasons: vec![(message.into(), None)], exit: FAILED }
    }

    /// Adds what to do about it.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Failure {
        if let Some((_, last)) = self.reasons.last_mut() {
            *last = Some(help.into());
        }
        self
    }

    /// The cluster could not be asked: neither healthy nor degraded nor without a quorum.
    #[must_use]
    #[doc(hidden)]
    pub fn not_asked(mut self) -> Failure {
        self.exit = NOT_ASKED;
        self
    }

    /// The lines for standard error.
    pub fn lines(&self) -> String {
        let line = |(message, help): &(String, Option<String>)| {
            let help = help.as_ref().map(|help| format!("help: {help}\n"));
            format!("error: {message}\n{}", help.unwrap_or_default())
        };
        self.reasons.iter().map(line).collect()
    }

    /// What is wrong and what to do, one by one.
    #[doc(hidden)]
    pub fn into_reasons(self) -> Vec<(String, Option<String>)> {
        self.reasons
    }

    #[doc(hidden)]
    pub fn report(&self) -> ExitCode {
        eprint!("{}", self.lines());
        self.exit.into()
    }
}

impl From<Vec<Problem>> for Failure {
    fn from(problems: Vec<Problem>) -> Failure {
        let reason = |problem: Problem| (problem.to_string(), problem.help);
        Failure { reasons: problems.into_iter().map(reason).collect(), exit: FAILED }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::new(error.to_string())
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure { reasons: vec![(refusal.message, refusal.help)], exit: FAILED }.not_asked()
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let failure = Failure::new(error.to_string());
        match error {
            BackupError::OutOfReach(_) | BackupError::Damaged { .. } => failure.help(
                "run `talus backup list` to see what can be restored, then select it with \
                 --backup, --to-index or --to-time; the last 10 seconds may not be archived yet",
            ),
            _ => failure,
        }
    }
}

/// Why a data directory cannot be used, and what to do.
pub fn data_failure(error: DataError) -> Failure {
    let failure = Failure::new(error.to_string());
    match error {
        DataError::InUse(_) => failure.help("give every node a --data-dir of its own"),
        DataError::Foreign(_) | DataError::Occupied(_) => {
            failure.help("choose an empty --data-dir")
        }
        DataError::Unfinished(_) => {
            failure.help("run the restore or import again, or empty the directory")
        }
        DataError::Stray(_) => failure.help("move it out of the data directory"),
        DataError::Format { .. } => failure.help("run the version that wrote it"),
        DataError::Missing(_) => failure.help(
            "restore it; if it is lost, remove this node from its cluster and join again with an \
             empty --data-dir",
        ),
        DataError::Copied(_) => failure.help(
            "start the node from the original directory; if the original is gone and this is a \
             complete copy made after the node last ran, start with --original-is-gone; \
             otherwise remove this node from its cluster and join again with an empty \
             --data-dir",
        ),
        DataError::Io { .. } | DataError::Damaged(_) => failure,
    }
}
