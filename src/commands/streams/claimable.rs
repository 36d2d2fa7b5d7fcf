//! TALUS.CLAIMABLE, with which a node finds out when to retry a blocked `XREADGROUP CLAIM`.
//!
//! An entry becomes idle without any write, so no change of its key wakes the client.

use bytes::Bytes;
use resp::{Reply, ReplyError, Request};
use storage::{Millis, View};

use super::read::Options;
use crate::{Args, Command, Parse, Read, Result};

/// `TALUS.CLAIMABLE key group min-idle-time`: the milliseconds until an entry can be claimed, or null.
pub(super) struct Claimable {
    key: Bytes,
    group: Bytes,
    min_idle: Millis,
}

impl Parse for Claimable {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        Ok(Self { key: args.bytes()?, group: args.bytes()?, min_idle: args.timeout_ms()? })
    }
}

impl Read for Claimable {
    fn read(&self, view: &View<'_>) -> Result<Reply> {
        let stream = view.stream(&self.key)?;
        let Some(group) = stream.group(&self.group)? else { return Ok(Reply::Null) };
        if !group.is_indexed() {
            // The group was replaced. The next attempt builds its index.
            return Ok(Reply::Integer(0));
        }
        let oldest = stream.longest_idle(&group, Millis::MAX, 1)?.pop();
        let due = oldest.map(|pending| pending.delivered.saturating_add(self.min_idle));
        let left = due.and_then(|due| i64::try_from(due.saturating_sub(view.clock())).ok());
        Ok(left.map_or(Reply::Null, Reply::Integer))
    }
}

impl Command {
    /// A `TALUS.CLAIMABLE` request for each stream, if this is `XREADGROUP` with `CLAIM`.
    #[doc(hidden)]
    pub fn claim_probes(&'static self, request: &[Bytes]) -> Option<Vec<Request>> {
        if self.name != "xreadgroup" {
            return None;
        }
        let options = Options::parse(&mut Args::new(self, request), true).ok()?;
        let ((group, _), min_idle) = (options.group?, Bytes::from(options.min_idle?.to_string()));
        let probe = |(key, _): (Bytes, Bytes)| {
            vec![Bytes::from("TALUS.CLAIMABLE"), key, group.clone(), min_idle.clone()]
        };
        Some(options.streams.into_iter().map(probe).collect())
    }
}
