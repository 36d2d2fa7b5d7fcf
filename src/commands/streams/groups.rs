//! What commands have in common that work for a consumer of a group.

use bytes::Bytes;
use resp::ReplyError;
use storage::{Consumer, Group, Millis, Stream, StreamMut};

use super::ids::shown;
use crate::Result;
use crate::errors::refuse;

/// The group of that name.
///
/// # Errors
/// That there is none, or no such stream.
pub(super) fn find(stream: &Stream<'_>, key: &Bytes, name: &Bytes) -> Result<Group> {
    Ok(stream.group(name)?.ok_or_else(|| missing(key, name, ""))?)
}

/// The refusal where a key or a group is missing; `place` is what Redis adds to it.
pub(super) fn missing(key: &Bytes, group: &Bytes, place: &str) -> ReplyError {
    let (key, group) = (shown(key), shown(group));
    refuse(format!("NOGROUP No such key '{key}' or consumer group '{group}'{place}"))
}

/// The refusal where the key is known to be there.
pub(super) fn missing_in(key: &Bytes, group: &Bytes) -> ReplyError {
    let (key, group) = (shown(key), shown(group));
    refuse(format!("NOGROUP No such consumer group '{group}' for key name '{key}'"))
}

/// The consumer of that name, who asks for something now; a new one, if there is none.
pub(super) fn asking(
    stream: &mut StreamMut<'_, '_>,
    group: &Group,
    name: &Bytes,
    now: Millis,
) -> Result<Consumer> {
    let known = stream.read().consumer(group, name)?;
    let mut consumer = known.map_or_else(|| stream.create_consumer(group, name), Ok)?;
    consumer.seen = now;
    Ok(consumer)
}
