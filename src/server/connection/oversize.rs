//! Rejects writes above the size limit from their announced length, before they are buffered.

use resp::ReplyError;

use super::Connection;
use talus_base::config::Live;
use talus_commands::COMPATIBILITY_LEVEL;

/// Checks the size of a write or transaction at a feature level.
pub(crate) fn check(config: &Live, level: u32, bytes: usize) -> Result<(), ReplyError> {
    config.check_write_size(level >= COMPATIBILITY_LEVEL, bytes)
}

impl Connection {
    /// Checks the request that is arriving. The limit does not apply to reads.
    pub(super) fn check_announced(&self) -> Result<(), ReplyError> {
        let bytes = self.decoder.announced_payload_bytes();
        let level = self.server.replica.load().level();
        let Err(error) = check(&self.server.config, level, bytes) else { return Ok(()) };
        let name = self.decoder.command_name(&self.wire.input);
        let command = (!name.is_empty()).then(|| self.find_command(&name).ok()).flatten();
        // A multi-key write may be divided among shards, each of which has its own limit.
        let is_whole = |it: &talus_commands::Command| {
            !matches!(it.reach(), talus_commands::Reach::EachKey(..))
                || !self.server.shards.load().is_split()
        };
        let is_logged = command.is_some_and(|it| it.is_write() && is_whole(it));
        if is_logged || self.session.queued().is_some() { Err(error) } else { Ok(()) }
    }
}
