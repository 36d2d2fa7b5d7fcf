//! Entries as the generated code reads them, in less time.
//!
//! That code allocates twice for each command and counts three references for each word, on every replica. Here the way from
//! an entry down to its words is read by hand, into the lists of the entry before. All other fields are left to it.

use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint};
use prost::{DecodeError, Message};

use super::v1::{Batch, Entry, Item, Request};

/// So many lists of each kind are kept.
const LISTS_MAX: usize = 1024;
/// None with room for more elements.
const ROOM_MAX: usize = 32;

/// Decodes entries one after the other.
#[derive(Debug, Default)]
pub struct EntryDecoder {
    requests: Spare<Request>,
    words: Spare<Bytes>,
}

impl EntryDecoder {
    /// The same as [`Entry::decode`].
    ///
    /// # Errors
    /// When the bytes are no entry.
    pub fn decode(&mut self, frame: &Bytes) -> Result<Entry, DecodeError> {
        merge(Entry::default(), frame, 4, |entry, bytes| {
            self.batch(frame, bytes).map(|batch| entry.batches.push(batch))
        })
    }

    fn batch(&mut self, frame: &Bytes, bytes: &[u8]) -> Result<Batch, DecodeError> {
        // As many as the shortest commands would be, up to what a busy leader packs.
        let items = Vec::with_capacity((bytes.len() / 16).min(LISTS_MAX));
        merge(Batch { origin: None, items }, bytes, 2, |batch, bytes| {
            self.item(frame, bytes).map(|item| batch.items.push(item))
        })
    }

    #[inline]
    fn item(&mut self, frame: &Bytes, bytes: &[u8]) -> Result<Item, DecodeError> {
        let item = Item { requests: self.requests.take(), ..Item::default() };
        merge(item, bytes, 4, |item, bytes| {
            self.request(frame, bytes).map(|request| item.requests.push(request))
        })
    }

    #[inline]
    fn request(&mut self, frame: &Bytes, bytes: &[u8]) -> Result<Request, DecodeError> {
        merge(Request { args: self.words.take() }, bytes, 1, |request, word| {
            request.args.push(frame.slice_ref(word));
            Ok(())
        })
    }

    /// Takes an entry that is needed no more.
    pub fn recycle(&mut self, entry: Entry) {
        for mut item in entry.batches.into_iter().flat_map(|batch| batch.items) {
            item.requests.drain(..).for_each(|request| self.words.keep(request.args));
            self.requests.keep(item.requests);
        }
    }
}

/// Reads the fields of a message. `add` takes the contents of those with a number, which is below 16.
#[inline]
fn merge<M: Message>(
    mut message: M,
    mut bytes: &[u8],
    number: u8,
    mut add: impl FnMut(&mut M, &[u8]) -> Result<(), DecodeError>,
) -> Result<M, DecodeError> {
    while !bytes.is_empty() {
        if let Some((contents, rest)) = split_field(number, bytes) {
            add(&mut message, contents)?;
            bytes = rest;
        } else {
            let (number, wire_type) = decode_key(&mut bytes)?;
            message.merge_field(number, wire_type, &mut bytes, DecodeContext::default())?;
        }
    }
    Ok(message)
}

/// The contents of the first field, if that has this number and is whole; and what follows.
#[inline]
fn split_field(number: u8, bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut rest = bytes.strip_prefix(&[number << 3 | WireType::LengthDelimited as u8])?;
    let len = decode_varint(&mut rest).ok()?;
    rest.split_at_checked(len.try_into().ok()?)
}

/// Empty lists that have room.
#[derive(Debug, Default)]
struct Spare<T>(Vec<Vec<T>>);

impl<T> Spare<T> {
    fn take(&mut self) -> Vec<T> {
        self.0.pop().unwrap_or_default()
    }

    fn keep(&mut self, mut list: Vec<T>) {
        if self.0.len() < LISTS_MAX && list.capacity() <= ROOM_MAX {
            list.clear();
            self.0.push(list);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;
    use crate::log::v1::{Origin, Watch};

    fn item() -> impl Strategy<Value = Item> {
        let word = vec(any::<u8>(), 0..150).prop_map(Bytes::from);
        let requests = vec(vec(word.clone(), 0..4).prop_map(|args| Request { args }), 0..3);
        let watches = vec(word.prop_map(|key| Watch { db: 1, key, version: 7 }), 0..2);
        (0..3_u32, watches, requests, 0..2_u64).prop_map(|(db, watches, requests, user)| Item {
            db,
            watches,
            requests,
            user,
            ..Item::default()
        })
    }

    fn entry() -> impl Strategy<Value = Entry> {
        let origin = Some(Origin { node: 3, ..Origin::default() });
        let batch = vec(item(), 0..4).prop_map(move |items| Batch { origin, items });
        vec(batch, 0..3).prop_map(|batches| Entry {
            seed: 5,
            batches,
            steps_max: 9,
            ..Entry::default()
        })
    }

    proptest! {
        #[test]
        fn entries_are_read_as_by_the_generated_code_also_where_damaged(
            entries in vec((entry(), any::<Option<(Index, u8)>>()), 1..5),
        ) {
            let mut decoder = EntryDecoder::default();
            for (entry, damage) in entries {
                let mut bytes = entry.encode_to_vec();
                damage.into_iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = byte);
                let bytes = Bytes::from(bytes);
                let decoded = decoder.decode(&bytes).ok();
                prop_assert_eq!(&decoded, &Entry::decode(bytes).ok());
                decoder.recycle(decoded.unwrap_or_default());
            }
        }
    }
}
