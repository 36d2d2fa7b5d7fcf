//! TALUS.FOLLOW: a step of a migration, in which the cluster follows another server as its replica.
//!
//! The requests of the source and the record of how far they go are applied together, and only where that record
//! is what the proposer expects. So each is applied once, whoever leads and whoever believes to.
//!
//! | system row | value; `src/migrate/` alone looks into them |
//! |---|---|
//! | `migration` | how far it has come |
//! | `migration:source` | whom it follows |
//!
//! Invariants, which the keyspace keeps for as long as the rows are there
//! * Nobody else writes, as at a replica of Redis.
//! * Log time stands still. A key ends when the source deletes it: until then that may have given it a later deadline,
//!   which is still on its way.

mod shard;

use bytes::Bytes;
use resp::{Reply, ReplyError, Request};
use storage::{Restrictions, Txn, View};

use crate::errors::refuse;
use crate::{Args, COMPATIBILITY_LEVEL, Error, Parse, Result, Write, restrictions};
pub use shard::{ShardState, ShardStep};

const PROGRESS_ROW: &[u8] = b"migration";
const SOURCE_ROW: &[u8] = b"migration:source";

/// The code of the error with which a step is refused that does not continue what is there.
pub const OUTDATED: &str = "OUTDATED";

/// TALUS.FOLLOW expected progress source [db count word [word ...] ...]
///
/// From feature level 5, a step with a source and no progress replaces the source row, if that equals `expected`.
#[derive(Default)]
pub struct Follow {
    /// How the record of progress must begin.
    pub expected: Bytes,
    /// The next one. Empty ends the migration.
    pub progress: Bytes,
    /// Empty, unless this step begins the migration or replaces its source.
    pub source: Bytes,
    /// Each with its database. If one fails, nothing is applied.
    pub requests: Vec<(u32, Request)>,
}

/// Whether a migration runs.
pub fn is_on(view: &View<'_>) -> storage::Result<bool> {
    Ok(view.system(PROGRESS_ROW)?.is_some())
}

/// Whether a request may begin or end one.
pub fn is_step(request: &[Bytes]) -> bool {
    request.first().is_some_and(|name| {
        name.eq_ignore_ascii_case(b"TALUS.FOLLOW")
            || name.eq_ignore_ascii_case(shard::NAME.as_bytes())
    })
}

/// Its source and its progress.
pub fn rows(view: &View<'_>) -> storage::Result<Option<(Bytes, Bytes)>> {
    let Some(source) = view.system(SOURCE_ROW)? else { return Ok(None) };
    Ok(view.system(PROGRESS_ROW)?.map(|progress| (source, progress)))
}

impl Parse for Follow {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        let (expected, progress, source) = (args.bytes()?, args.bytes()?, args.bytes()?);
        Ok(Self { expected, progress, source, requests: parse_requests(args)? })
    }
}

impl Write for Follow {
    fn apply(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if txn.level() >= COMPATIBILITY_LEVEL && self.progress.is_empty() && !self.source.is_empty()
        {
            return self.replace_source(txn);
        }
        match txn.get_system(PROGRESS_ROW)? {
            // It was proposed again, since nobody knew what had become of it.
            Some(old) if old == self.progress => return Ok(Reply::OK),
            Some(old) if self.source.is_empty() && old.starts_with(&self.expected) => {}
            None if !self.source.is_empty() => self.begin(txn)?,
            _ => return Err(outdated()),
        }
        run_all(txn, &self.requests)?;
        if self.progress.is_empty() {
            [PROGRESS_ROW, SOURCE_ROW].into_iter().for_each(|row| txn.delete_system(row));
        } else {
            txn.put_system(PROGRESS_ROW, &self.progress);
        }
        Ok(Reply::OK)
    }
}

impl Follow {
    /// As it is proposed.
    pub fn into_request(self) -> Request {
        let mut words = vec!["TALUS.FOLLOW".into(), self.expected, self.progress, self.source];
        push_requests(&mut words, self.requests);
        words
    }

    fn begin(&self, txn: &mut Txn<'_>) -> Result<()> {
        let libraries = crate::run(txn, &["FUNCTION".into(), "LIST".into()])?;
        let has_keys = !txn.view().databases().is_empty();
        if has_keys || libraries != Reply::EMPTY_ARRAY {
            return Err(refuse("ERR the cluster has keys or functions, which would be lost").into());
        }
        txn.put_system(SOURCE_ROW, &self.source);
        Ok(())
    }

    fn replace_source(&self, txn: &mut Txn<'_>) -> Result<Reply> {
        if txn.get_system(SOURCE_ROW)?.is_none_or(|old| old != self.expected) {
            return Err(outdated());
        }
        txn.put_system(SOURCE_ROW, &self.source);
        Ok(Reply::OK)
    }
}

fn parse_requests(args: &mut Args<'_>) -> Result<Vec<(u32, Request)>, ReplyError> {
    let mut requests = Vec::new();
    while !args.is_empty() {
        let (db, count) = (args.database()?, args.number_or(ReplyError::NotPositive)?);
        requests.push((db, args.take(count)?));
    }
    Ok(requests)
}

fn push_requests(words: &mut Request, requests: Vec<(u32, Request)>) {
    for (db, request) in requests {
        words.extend([db.to_string(), request.len().to_string()].map(Bytes::from));
        words.extend(request);
    }
}

fn run_all(txn: &mut Txn<'_>, requests: &[(u32, Request)]) -> Result<()> {
    let lookups = requests.iter().flat_map(|(db, it)| crate::lookups(*db, it));
    txn.read_ahead(requests.len(), lookups);
    let of_entry = txn.restrictions;
    txn.restrictions = Restrictions { is_following: false, ..of_entry };
    let done = requests.iter().try_for_each(|(db, request)| run(txn, *db, request));
    txn.restrictions = of_entry;
    done
}

fn outdated() -> Error {
    refuse(format!("{OUTDATED} the migration has gone on")).into()
}

fn run(txn: &mut Txn<'_>, db: u32, request: &[Bytes]) -> Result<()> {
    restrictions::admit_all(txn, [request].into_iter())?;
    txn.select(db);
    let held = txn.steps().held();
    let result: Result<Reply> = match crate::spanning::is_internal(request) {
        true => Err(ReplyError::unknown_command(request).into()),
        false => crate::run(txn, request),
    };
    match result {
        Ok(Reply::Error(error)) | Err(Error::Reply(error)) => {
            let name = request.first().map(|name| name.escape_ascii().to_string());
            Err(refuse(format!("ERR {} fails here: {error}", name.unwrap_or_default())).into())
        }
        done => done.map(|_| txn.steps().release_to(held)),
    }
}
