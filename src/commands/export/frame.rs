//! The bytes before and after the keys of an export. The keys themselves can come from several nodes.

use bytes::Bytes;
use storage::{Kind, Millis, View};

use super::{Format, Requests, Sink, contain, count};
use crate::rdb::{self, Output};
use crate::{Result, databases, scripting};

/// The RDB field that has the log index of an unsharded export.
pub const INDEX_FIELD: &str = "talus-log-index";

/// The information that precedes the keys.
pub struct Preamble {
    /// Whether any shard has a stream. This and the next field decide the RDB version.
    pub has_streams: bool,
    /// Whether any shard has a hash field with a TTL.
    pub has_field_ttls: bool,
    pub(crate) libraries: Vec<Bytes>,
    pub(crate) time: Millis,
}

impl Preamble {
    /// Describes one or more shards. The first supplies the functions and the time.
    ///
    /// # Errors
    /// A fault of the store.
    pub fn of(views: &[View<'_>]) -> Result<Self> {
        let used = databases::in_use(views);
        let has = |of: fn(&View<'_>) -> u64| used.iter().any(|db| count(views, *db, of) > 0);
        Ok(Self {
            has_streams: has(|view| view.count_of(Kind::Stream)),
            has_field_ttls: has(|view| view.field_deadline_count()),
            libraries: scripting::library_sources(&views[0])
                .map_err(|it| contain(&views[0], it))?,
            time: views[0].now(),
        })
    }

    /// Writes the start of a file. `field` is the name and value of an auxiliary RDB field.
    ///
    /// # Errors
    /// Those of the output.
    pub fn write(&self, format: Format, field: Option<[&str; 2]>, sink: Sink<'_>) -> Result<()> {
        Output::stream(sink, |output| {
            match format {
                Format::Rdb(target) => rdb::write_preamble(self, field, target, output),
                Format::Json => {}
                Format::Resp => {
                    for source in &self.libraries {
                        output.add(&[b"FUNCTION", b"LOAD", b"REPLACE", &source[..]]);
                    }
                }
            }
            Ok(())
        })
    }
}

/// The end of a file. Only RDB has one, which includes a checksum.
pub struct Trailer(Option<u64>);

impl Trailer {
    /// The trailer of a file that is still empty.
    pub fn new(format: Format) -> Self {
        Self(matches!(format, Format::Rdb(_)).then_some(0))
    }

    /// Accounts for the next bytes of the file.
    pub fn update(&mut self, piece: &[u8]) {
        self.0 = self.0.map(|checksum| rdb::update_checksum(checksum, piece));
    }

    /// The last bytes, if the format has any.
    pub fn finish(self) -> Option<Vec<u8>> {
        self.0.map(rdb::trailer)
    }
}
