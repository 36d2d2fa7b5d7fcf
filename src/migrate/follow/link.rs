//! The connection on which a master sends to its replica: what Redis says around the data, and how it is kept alive.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::time::Duration;

use storage::Millis;

use crate::connection::{SILENCE_MAX, broken, closed};
use crate::server::{Server, array, strange, unsigned};
use crate::topology::REPLY_TIMEOUT;
use crate::{Connection, Endpoint};
use talus_base::clock;

/// While nothing comes, so often the master hears from its replica, which looks whether it is still wanted.
const TICK: Duration = Duration::from_millis(250);
const BUFFER_BYTES: usize = 256 << 10;
const LINE_BYTES_MAX: u64 = 1024;

/// What a master answers to PSYNC.
pub enum Answer {
    /// Commands follow from the offset that was asked for; perhaps in a history with another id.
    Continue(Option<String>),
    /// All data follows, as it is at an offset, and then commands.
    Copy { replication_id: String, offset: u64 },
}

/// Where the data of a copy ends.
pub enum End {
    After(u64),
    /// A master that writes no file does not know the length beforehand.
    At(Vec<u8>),
}

/// All that the master sends. It has no end but an error.
pub struct Link<'l> {
    connection: Connection,
    is_wanted: &'l dyn Fn() -> bool,
    /// What the master is told to have been applied, once it sends commands.
    applied: Option<u64>,
}

/// Asks for the history after a point in it, or else for a copy. Nothing in the cluster has expired after `log_time`.
pub fn open<'l>(
    source: &Endpoint,
    after: Option<(&String, u64)>,
    log_time: Millis,
    is_wanted: &'l dyn Fn() -> bool,
) -> io::Result<(Answer, BufReader<Link<'l>>)> {
    let mut connection = Connection::open_within(source, REPLY_TIMEOUT)?;
    check_clock(&mut connection, log_time)?;
    // No `listening-port` is announced: Sentinel would connect to it, and try to reconfigure or promote this node.
    connection.ask(request!["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    // Valkey gives the deadlines of fields only to who says that it is new enough; Redis refuses this.
    connection.try_ask(request!["REPLCONF", "version", "9.0.0"])?;
    connection.send(&[match after {
        Some((id, offset)) => request!["PSYNC", *id, offset.saturating_add(1)],
        None => request!["PSYNC", "?", "-1"],
    }])?;
    connection.socket.set_read_timeout(Some(TICK))?;
    connection.socket.set_write_timeout(Some(SILENCE_MAX))?;
    let mut input =
        BufReader::with_capacity(BUFFER_BYTES, Link { connection, is_wanted, applied: None });
    let line = line(&mut input)?;
    let answer = match Vec::from_iter(line.split(' '))[..] {
        ["+CONTINUE", ref id @ ..] if after.is_some() => {
            Answer::Continue(id.first().map(|id| (*id).into()))
        }
        ["+FULLRESYNC", id, offset] if let Ok(offset @ 0..) = offset.parse::<i64>() => {
            Answer::Copy { replication_id: id.into(), offset: offset.cast_unsigned() }
        }
        _ => return Err(io::Error::other(format!("PSYNC is refused: {line}"))),
    };
    Ok((answer, input))
}

/// A key that is over by log time would not be copied, though by a clock that is behind it may still get more time.
fn check_clock(connection: &mut Connection, log_time: Millis) -> io::Result<()> {
    let reply = connection.ask(request!["TIME"])?;
    let Some([seconds, micros]) = array(&reply) else { return Err(strange("TIME")) };
    let (seconds, micros) =
        unsigned(seconds).zip(unsigned(micros)).ok_or_else(|| strange("TIME"))?;
    match seconds.saturating_mul(1000).saturating_add(micros / 1000) >= log_time {
        true => Ok(()),
        false => Err(io::Error::other(
            "the source's clock is behind and has not reached the start time of the migration",
        )),
    }
}

/// Whether a promoted master, whose history is now `new`, had received the history `old` up to `offset`.
pub fn has_inherited(source: &Endpoint, old: &str, new: &str, offset: u64) -> io::Result<bool> {
    let info = Connection::open_within(source, REPLY_TIMEOUT)?.info("replication")?;
    let value = |name: &'static str| {
        info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    };
    let first_own = value("second_repl_offset").and_then(|it| it.parse::<u64>().ok());
    Ok(value("master_replid") == Some(new)
        && value("master_replid2") == Some(old)
        && first_own.is_some_and(|first_own| offset < first_own))
}

/// What stands before the data of a copy.
pub fn end_of_copy(input: &mut impl BufRead) -> io::Result<End> {
    let line = line(input)?;
    let mark = line.strip_prefix("$EOF:").map(|mark| End::At(mark.into()));
    let length = || line.strip_prefix('$')?.parse().ok().map(End::After);
    mark.or_else(length)
        .ok_or_else(|| io::Error::other(format!("the source did not send an RDB snapshot: {line}")))
}

/// The next line that is not empty: by those a master says that it is at work.
fn line(input: &mut impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    while line.trim_ascii().is_empty() {
        line.clear();
        input.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    }
    Ok(line.trim_ascii().escape_ascii().to_string())
}

impl Link<'_> {
    /// Tells the master up to where its history is applied, now and at every tick.
    pub fn acknowledge(&mut self, offset: u64) -> io::Result<()> {
        self.applied = Some(offset);
        self.connection.send(&[request!["REPLCONF", "ACK", offset]])
    }

    /// Adds what has come, too, without waiting: TLS gives one small record at a time, and a batch is what one read gives.
    fn read_more(&mut self, buffer: &mut [u8], mut count: usize) -> io::Result<usize> {
        self.connection.socket.set_nonblocking(true)?;
        while count < buffer.len()
            && let Ok(more @ 1..) = self.connection.stream.read(&mut buffer[count..])
        {
            count += more;
        }
        self.connection.socket.set_nonblocking(false).map(|()| count)
    }
}

impl Read for Link<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let begun = clock::now();
        while (self.is_wanted)() {
            match self.connection.stream.read(buffer) {
                Ok(0) => return Err(closed()),
                Ok(count) => return self.read_more(buffer, count),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error)
                    if error.kind() == ErrorKind::WouldBlock && begun.elapsed() < SILENCE_MAX =>
                {
                    self.applied.into_iter().try_for_each(|offset| self.acknowledge(offset))?;
                }
                Err(error) => return Err(broken(error)),
            }
        }
        Err(io::Error::other("the link was closed after a failover"))
    }
}
