//! Streams.
//!
//! ```text
//! nodes | first id 16, listpack…
//! entries | last id | first id | greatest deleted id | entries ever added
//! groups | name, last id, entries read | pending | id 16, delivered 8, deliveries…
//!                                      | consumers | name, seen 8, active 8, pending | id 16…
//!                                      | since 8.8: released | id 16…
//! since 8.6: idempotent producers
//!
//! listpack: entries, deleted ones, fields, name…, 0
//!           flags, milliseconds and number after the first id, fields, name, value…, elements before this
//! ```
//! Before version 7 of Redis, a stream ended with its last id, and nobody knew what a group had read. Only since
//! 7.2 it is known when consumers were active. Entries whose fields have the names that stand at the beginning of
//! their node have values alone.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use resp::number;
use storage::{Consumer, Group, Millis, Pending, StreamFacts, StreamId, StreamMut, View};

use super::input::{Input, array};
use super::listpack::{self, Listpack};
use super::producers::{self, Producers};
use super::{Output, Part, STREAM_1, STREAM_2, STREAM_3, STREAM_4, STREAM_5};
use crate::streams::Progress;
use crate::{COMPATIBILITY_LEVEL, Result};

/// What an entry's flags say.
const DELETED: i64 = 1;
const SAME_NAMES: i64 = 2;
/// Flags, milliseconds and number.
const HEAD: usize = 3;
/// A node that is written ends when it has so many entries, or bytes.
const NODE_ENTRIES: i64 = 100;
const NODE_BYTES: usize = 4096;
/// So many pending entries are held at a time, unless all that is written is.
const PENDING_AT_ONCE: u64 = 1000;
/// The consumer that gets the entries released by XNACK, where every pending entry needs one.
pub const RELEASED_CONSUMER: &[u8] = b"released";

/// The versions in which streams were ever written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Version {
    Redis5 = STREAM_1,
    Redis7 = STREAM_2,
    Redis7_2 = STREAM_3,
    Redis8_6 = STREAM_4,
    Redis8_8 = STREAM_5,
}

impl Version {
    /// The oldest version that holds the released entries and the producers of a stream.
    pub fn needed(view: &View<'_>, key: &[u8]) -> Result<Self> {
        if view.level() < COMPATIBILITY_LEVEL {
            return Ok(Self::Redis7);
        }
        let stream = view.stream(key)?;
        for group in stream.groups()? {
            if stream.released_count(&group)? > 0 {
                return Ok(Self::Redis8_8);
            }
        }
        Ok(if stream.idempotency()?.is_some() { Self::Redis8_6 } else { Self::Redis7 })
    }
}

/// A stream outside of the store.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StreamValue {
    entries: Vec<(StreamId, Vec<Bytes>)>,
    facts: StreamFacts,
    groups: Vec<GroupValue>,
    /// Whether it is known how much groups have read.
    has_counted: bool,
    producers: Producers,
}

#[derive(Debug, Clone, PartialEq)]
struct GroupValue {
    name: Bytes,
    last_id: StreamId,
    entries_read: Option<u64>,
    consumers: Vec<ConsumerValue>,
    /// Pending entries without a consumer and their delivery counts, in the order of their release.
    released: Vec<(StreamId, u64)>,
}

#[derive(Debug, Clone, PartialEq)]
struct ConsumerValue {
    name: Bytes,
    seen: Millis,
    active: Option<Millis>,
    /// What it has not acknowledged, when that was delivered last, and how often.
    pending: Vec<(StreamId, Delivery)>,
}

type Delivery = (Millis, u64);

/// Reads a stream.
pub fn read(input: &mut Input<'_>, version: Version) -> Option<StreamValue> {
    let entries = input.each(node)?.concat();
    let (len, end) = read_end(input, version)?;
    (len == entries.len() as u64).then_some(StreamValue { entries, ..end })
}

/// Reads what follows the entries: their number, and the stream without them.
pub fn read_end(input: &mut Input<'_>, version: Version) -> Option<(u64, StreamValue)> {
    let len = input.length()?;
    let mut facts = StreamFacts { last_id: id(input)?, added: len, ..StreamFacts::default() };
    if version >= Version::Redis7 {
        id(input)?;
        facts.max_deleted_id = id(input)?;
        facts.added = input.length()?;
    }
    let groups = input.each(|input| group(input, version))?;
    let has_counted = version >= Version::Redis7;
    let producers =
        if version < Version::Redis8_6 { Producers::default() } else { Producers::read(input)? };
    Some((len, StreamValue { entries: Vec::new(), facts, groups, has_counted, producers }))
}

pub fn id(input: &mut Input<'_>) -> Option<StreamId> {
    Some(StreamId { ms: input.length()?, seq: input.length()? })
}

fn millis(input: &mut Input<'_>) -> Option<Millis> {
    array(&mut input.rest).map(u64::from_le_bytes)
}

pub fn node(input: &mut Input<'_>) -> Option<Vec<(StreamId, Vec<Bytes>)>> {
    let first = input.string()?[..].try_into().map(StreamId::of).ok()?;
    let mut rest = Elements(input.packed(listpack::elements)?.into_iter());
    let count = rest.number()?.checked_add(rest.number()?)?;
    let names = rest.number().and_then(|names| rest.strings(names))?;
    rest.number().filter(|end| *end == 0)?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let (flags, ms, seq) = (rest.number()?, rest.number()?, rest.number()?);
        let fields = match flags & SAME_NAMES {
            0 => rest.number()?.checked_mul(2).and_then(|strings| rest.strings(strings))?,
            _ => names
                .iter()
                .map(|name| Some([name.clone(), rest.0.next()?]))
                .collect::<Option<Vec<_>>>()?
                .concat(),
        };
        rest.number()?;
        if flags & DELETED == 0 {
            let (ms, seq) = (ms.cast_unsigned(), seq.cast_unsigned());
            let id = StreamId { ms: first.ms.wrapping_add(ms), seq: first.seq.wrapping_add(seq) };
            entries.push((id, fields));
        }
    }
    rest.0.next().is_none().then_some(entries)
}

/// The elements of a node that were not read yet.
struct Elements(std::vec::IntoIter<Bytes>);

impl Elements {
    fn number(&mut self) -> Option<i64> {
        number::parse_i64(&self.0.next()?)
    }

    fn strings(&mut self, count: i64) -> Option<Vec<Bytes>> {
        let count = usize::try_from(count).ok().filter(|count| *count <= self.0.len())?;
        Some(self.0.by_ref().take(count).collect())
    }
}

fn group(input: &mut Input<'_>, version: Version) -> Option<GroupValue> {
    let (name, last_id) = (input.string()?, id(input)?);
    let entries_read = if version < Version::Redis7 { u64::MAX } else { input.length()? };
    let pending = |input: &mut Input<'_>| {
        let id = array(&mut input.rest).map(StreamId::of)?;
        Some((id, (millis(input)?, input.length()?)))
    };
    let mut pending: BTreeMap<_, _> = input.each(pending)?.into_iter().collect();
    let mut consumers = Vec::new();
    for _ in 0..input.length()? {
        consumers.push(consumer(input, version, &mut pending)?);
    }
    let mut released = Vec::new();
    if version >= Version::Redis8_8 {
        for id in input.each(|input| array(&mut input.rest).map(StreamId::of))? {
            released.push((id, pending.remove(&id)?.1));
        }
    }
    let entries_read = Some(entries_read).filter(|read| *read != u64::MAX);
    pending.is_empty().then_some(GroupValue { name, last_id, entries_read, consumers, released })
}

/// Reads a consumer, who takes what it has out of what is pending.
fn consumer(
    input: &mut Input<'_>,
    version: Version,
    pending: &mut BTreeMap<StreamId, Delivery>,
) -> Option<ConsumerValue> {
    let (name, seen) = (input.string()?, millis(input)?);
    let active = if version < Version::Redis7_2 { seen } else { millis(input)? };
    let ids = input.each(|input| array(&mut input.rest).map(StreamId::of))?;
    let own = ids.into_iter().map(|id| Some((id, pending.remove(&id)?)));
    let active = Some(active).filter(|active| *active != Millis::MAX);
    Some(ConsumerValue { name, seen, active, pending: own.collect::<Option<_>>()? })
}

fn differ<'n>(mut names: impl Iterator<Item = &'n Bytes>) -> bool {
    let mut seen = BTreeSet::new();
    names.all(|name| seen.insert(name))
}

impl StreamValue {
    /// Whether there can be such a stream: ids grow, and no name is there twice.
    pub fn is_sound(&self) -> bool {
        let ids = || self.entries.iter().map(|(id, _)| id);
        ids().is_sorted_by(|one, next| one < next)
            && ids().next_back().is_none_or(|last| *last <= self.facts.last_id)
            && differ(self.groups.iter().map(|group| &group.name))
            && self.groups.iter().all(|group| differ(group.consumers.iter().map(|it| &it.name)))
    }

    /// The parts that follow its entries.
    pub fn into_end(self) -> Vec<Part> {
        let mut parts = vec![Part::Facts(self.facts)];
        for GroupValue { name: group, last_id, entries_read, consumers, released } in self.groups {
            parts.push(Part::Group { name: group.clone(), last_id, entries_read });
            for ConsumerValue { name, pending, .. } in consumers {
                parts.push(Part::Consumer { group: group.clone(), name, pending });
            }
            if !released.is_empty() {
                parts.push(Part::Released { group, entries: released });
            }
        }
        parts.extend(self.producers.into_parts());
        parts
    }

    /// Makes it a stream of the store, of which there is none yet.
    pub fn restore(&self, mut stream: StreamMut<'_, '_>) -> Result<()> {
        stream.fill(&self.entries, self.facts)?;
        let progress = Progress::of(&stream.read())?;
        for GroupValue { name, last_id, entries_read, consumers, released } in &self.groups {
            let made_up = || progress.added_up_to(*last_id);
            let entries_read = if self.has_counted { *entries_read } else { made_up() };
            let mut group = stream.create_group(name, *last_id, entries_read)?;
            let mut all_pending = Vec::with_capacity(consumers.len());
            for ConsumerValue { name, seen, active, pending } in consumers {
                let mut consumer = stream.create_consumer(&group, name)?;
                (consumer.seen, consumer.active) = (*seen, *active);
                stream.put_consumer(&group, &consumer)?;
                all_pending.push((consumer, &pending[..]));
            }
            stream.fill_pending(&group, &all_pending)?;
            released.iter().try_for_each(|(id, count)| stream.release(&mut group, *id, *count))?;
        }
        self.producers.restore(&mut stream)
    }
}

/// Entries that are being packed into a listpack.
struct Node {
    first: StreamId,
    names: Vec<Bytes>,
    entries: i64,
    packed: Listpack,
}

impl Node {
    fn new(first: StreamId, names: Vec<Bytes>) -> Self {
        Self { first, names, entries: 0, packed: Listpack::default() }
    }

    fn is_full(&self) -> bool {
        self.entries >= NODE_ENTRIES || self.packed.bytes() >= NODE_BYTES
    }

    fn add(&mut self, id: StreamId, names: &[Bytes], fields: &[Bytes]) {
        let has_same_names = names == self.names;
        self.packed.integer(if has_same_names { SAME_NAMES } else { 0 });
        self.packed.integer(id.ms.wrapping_sub(self.first.ms).cast_signed());
        self.packed.integer(id.seq.wrapping_sub(self.first.seq).cast_signed());
        let mut elements = HEAD + names.len();
        if has_same_names {
            fields.iter().skip(1).step_by(2).for_each(|value| self.packed.string(value));
        } else {
            self.packed.integer(names.len() as i64);
            fields.iter().for_each(|field| self.packed.string(field));
            elements += 1 + names.len();
        }
        self.packed.integer(elements as i64);
        self.entries += 1;
    }

    fn write(&self, output: &mut Output) {
        output.string(&self.first.bytes());
        let mut packed = Listpack::default();
        [self.entries, 0, self.names.len() as i64].into_iter().for_each(|it| packed.integer(it));
        self.names.iter().for_each(|name| packed.string(name));
        packed.integer(0);
        packed.append(&self.packed);
        output.string(&packed.finish());
    }
}

/// Writes a stream in the format of Redis 7.0 or later.
pub fn write(view: &View<'_>, key: &[u8], version: Version, output: &mut Output) -> Result<()> {
    let stream = &view.stream(key)?;
    output.counted(|output| write_nodes(stream, output))?;
    output.length(stream.len());
    let StreamFacts { last_id, max_deleted_id, added } = stream.facts();
    for StreamId { ms, seq } in [last_id, stream.first_id()?.unwrap_or_default(), max_deleted_id] {
        output.length(ms);
        output.length(seq);
    }
    output.length(added);
    let groups = stream.groups()?;
    output.length(groups.len() as u64);
    groups.iter().try_for_each(|group| write_group(stream, group, version, output))?;
    if version < Version::Redis8_6 { Ok(()) } else { producers::write(stream, view.now(), output) }
}

/// Returns how many they are.
fn write_nodes(stream: &storage::Stream<'_>, output: &mut Output<'_>) -> Result<u64> {
    let (mut open, mut nodes) = (None::<Node>, 0);
    stream.for_each(0..stream.len(), |id, fields| {
        let fields: Vec<_> = fields.collect();
        let names: Vec<_> = fields.iter().step_by(2).cloned().collect();
        open.take_if(|node| node.is_full()).inspect(|node| node.write(output));
        nodes += u64::from(open.is_none());
        open.get_or_insert_with(|| Node::new(id, names.clone())).add(id, &names, &fields);
        output.flow()
    })?;
    open.inspect(|node| node.write(output));
    Ok(nodes)
}

fn write_group(
    stream: &storage::Stream<'_>,
    group: &Group,
    version: Version,
    output: &mut Output,
) -> Result<()> {
    output.string(&group.name);
    let read = group.entries_read.unwrap_or(u64::MAX);
    [group.last_id.ms, group.last_id.seq, read].into_iter().for_each(|it| output.length(it));
    write_pending(stream, group, None, output, |pending, output| {
        output.millis(pending.delivered);
        output.length(pending.deliveries);
    })?;
    let consumers = stream.consumers(group)?;
    let released = stream.released_count(group)?;
    let adds_consumer = released > 0 && version < Version::Redis8_8;
    output.length(consumers.len() as u64 + u64::from(adds_consumer));
    for consumer in &consumers {
        output.string(&consumer.name);
        output.millis(consumer.seen);
        if version >= Version::Redis7_2 {
            output.millis(consumer.active.unwrap_or(Millis::MAX));
        }
        write_pending(stream, group, Some(consumer), output, |_, _| ())?;
    }
    if adds_consumer {
        let mut name = RELEASED_CONSUMER.to_vec();
        while stream.consumer(group, &name)?.is_some() {
            name.push(b'_');
        }
        output.string(&name);
        output.millis(0);
        if version >= Version::Redis7_2 {
            output.millis(Millis::MAX);
        }
    }
    if adds_consumer || version >= Version::Redis8_8 {
        output.length(released);
        stream.for_each_released(group, |id| {
            output.raw(&id.bytes());
            output.flow()
        })?;
    }
    Ok(())
}

/// How many entries a group or a consumer has yet to acknowledge, then the id and `more` of each.
fn write_pending(
    stream: &storage::Stream<'_>,
    group: &Group,
    consumer: Option<&Consumer>,
    output: &mut Output<'_>,
    more: fn(&Pending, &mut Output<'_>),
) -> Result<()> {
    let at_once = if output.is_streamed() { PENDING_AT_ONCE } else { u64::MAX };
    let mut some = stream.pending(group, consumer, StreamId::MIN, at_once)?;
    let is_all = |some: &[Pending]| (some.len() as u64) < at_once;
    let count = some.len() as u64;
    output.length(if is_all(&some) { count } else { stream.pending_count(group, consumer)? });
    loop {
        for pending in &some {
            output.raw(&pending.id.bytes());
            more(pending, output);
        }
        let next = some.last().and_then(|last| last.id.next()).filter(|_| !is_all(&some));
        let (Some(next), ControlFlow::Continue(())) = (next, output.flow()) else { return Ok(()) };
        some = stream.pending(group, consumer, next, at_once)?;
    }
}
