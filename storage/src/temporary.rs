//! Temporary copies of other shards' keys, which exist only while one command runs.
//!
//! A value travels as an *image* of its rows, so a copy keeps its encoding, order, TTLs, fence and stream state.
//! Images are part of the log from feature level 5:
//!
//! | Size | Field |
//! |---|---|
//! | 8, 8 | Log time and hash seed of the source |
//! | 8, n | The `meta` value with a zero version and home. Strings and blobs are always inline. |
//! | 8, 8, n each | The number, length and bytes of a page |
//!
//! Invariants
//! * All replicas of a shard produce the same image.
//! * Nothing in a copy has expired, even if this shard's clock is ahead of the source's.
//! * A temporary key never reaches the committed state or [`crate::Touched`].

use std::ops::ControlFlow;

use bytes::{Buf, BufMut, Bytes};

use crate::collections::Collection;
use crate::error::{Error, Result};
use crate::header::{Body, Encoding, Entry, Header, Kind};
use crate::layout::Home;
use crate::row::{Column, Row};
use crate::txn::Txn;
use crate::view::View;
use crate::{Millis, steps};

const NO_HOME: Home = Home { slot: 0, space: 0, generation: 0 };

struct Image<'a> {
    time: Millis,
    hash_seed: u64,
    entry: Entry,
    /// What follows the header: the value, or the roots of its trees.
    value: &'a [u8],
    pages: Vec<(u64, &'a [u8])>,
}

impl<'a> Image<'a> {
    fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let (time, hash_seed) = (bytes.try_get_u64().ok()?, bytes.try_get_u64().ok()?);
        let meta = take_sized(&mut bytes)?;
        let entry = Entry::decode(meta).ok()?;
        let (Body::Inline(offset) | Body::Rows(_, offset)) = entry.body;
        let mut pages = Vec::new();
        while !bytes.is_empty() {
            pages.push((bytes.try_get_u64().ok()?, take_sized(&mut bytes)?));
        }
        Some(Self { time, hash_seed, entry, value: &meta[offset..], pages })
    }
}

fn take_sized<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(bytes.try_get_u64().ok()?).ok()?;
    let all: &'a [u8] = bytes;
    let (taken, rest) = all.split_at_checked(len)?;
    *bytes = rest;
    Some(taken)
}

/// The contents of a collection whose pages cannot be used as they are.
enum Elements {
    Hash(Vec<(Bytes, Bytes, Option<Millis>)>),
    Set(Vec<Bytes>),
    SortedSet(Vec<(Bytes, f64)>),
}

impl View<'_> {
    /// Appends the image of a key to `out`, or nothing if the key does not exist.
    ///
    /// # Errors
    /// [`Error::TooLong`] as soon as it is clear that `out` would exceed `bytes_max`.
    #[doc(hidden)]
    pub fn write_image(&self, key: &[u8], bytes_max: u64, out: &mut Vec<u8>) -> Result<()> {
        let Some((row, entry)) = self.entry_to_read(key)? else { return Ok(()) };
        let header = Header { version: 0, ..entry.header };
        let (body, value) = match entry.body {
            _ if header.kind.is_bytes() && header.size > bytes_max => return Err(Error::TooLong),
            _ if header.kind.is_bytes() => {
                (Body::Inline(0), self.whole_blob(key, header.kind)?.unwrap_or_default())
            }
            Body::Inline(offset) => (Body::Inline(0), row.value_from(offset)),
            Body::Rows(_, offset) => (Body::Rows(NO_HOME, 0), row.value_from(offset)),
        };
        let mut head = Vec::new();
        Entry { header, body }.encode(&mut head);
        out.put_u64(self.now());
        let mut append = |number: u64, head: &[u8], value: &[u8]| -> Result<()> {
            let len = (head.len() + value.len()) as u64;
            out.put_u64(number);
            out.put_u64(len);
            if out.len() as u64 + len > bytes_max {
                return Err(Error::TooLong);
            }
            self.steps().hold(len)?;
            out.extend_from_slice(head);
            out.extend_from_slice(value);
            Ok(())
        };
        append(self.root().hash_seed, &head, &value)?;
        if header.kind.is_bytes() {
            return Ok(());
        }
        let collection = Collection::decode(&row, &entry)?;
        collection.for_each_page(self, &mut |number, page| append(number, &[], page.value()))
    }

    /// Reads a hash, set or sorted set.
    fn all_elements(&self, key: &[u8], kind: Kind) -> Result<Elements> {
        fn keep<T>(all: &mut Vec<T>, element: T) -> ControlFlow<()> {
            all.push(element);
            ControlFlow::Continue(())
        }
        Ok(match kind {
            Kind::Hash => {
                let (hash, mut all) = (self.hash(key)?, Vec::new());
                hash.for_each_with_deadline(|name, value, at| keep(&mut all, (name, value, at)))?;
                Elements::Hash(all)
            }
            Kind::Set => {
                let (set, mut all) = (self.set(key)?, Vec::new());
                set.for_each(0..set.len(), |member| keep(&mut all, member))?;
                Elements::Set(all)
            }
            _ => {
                let (set, mut all) = (self.sorted_set(key)?, Vec::new());
                set.for_each(0..set.len(), |member, score| keep(&mut all, (member, score)))?;
                Elements::SortedSet(all)
            }
        })
    }
}

impl Txn<'_> {
    /// Whether a key is a temporary one of the running command.
    #[doc(hidden)]
    pub fn is_temporary(&self, key: &[u8]) -> bool {
        contains(&self.temporary, key)
    }

    /// Runs `work` with `names` as temporary keys of the current database, and then deletes them. If it fails, all of
    /// it is rolled back.
    #[doc(hidden)]
    pub fn with_temporary_keys<T, E: From<Error>>(
        &mut self,
        mut names: Vec<Bytes>,
        work: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        names.sort_unstable();
        let outer = std::mem::replace(&mut self.temporary, names.clone());
        let first = self.state.touched.changes.len();
        let is_ok = |result: &Result<T, E>| result.is_ok();
        let result = self.keep_if(is_ok, |txn| -> Result<T, E> {
            let done = work(txn)?;
            for name in &names {
                txn.delete(name)?;
            }
            Ok(done)
        });
        self.temporary = outer;

        let touched = &mut self.state.touched;
        let kept = touched.changes_from(first).filter(|(key, _)| !contains(&names, key));
        let kept = Vec::from_iter(kept.map(|(_, change)| change.clone()));
        touched.changes.truncate(first);
        touched.changes.extend(kept);
        touched.effects.changes_seen = touched.effects.changes_seen.min(touched.changes.len());
        touched.trim_fields();
        touched.begin("");
        result
    }

    /// Creates a key from the output of [`View::write_image`]. Returns false if the bytes are not an image.
    ///
    /// Expiry times that have already passed in this shard move to the next millisecond.
    #[doc(hidden)]
    pub fn put_image(&mut self, key: &[u8], image: &[u8]) -> Result<bool> {
        self.steps().spend(steps::written(image.len() as u64))?;
        let Some(image) = Image::decode(image) else { return Ok(false) };
        let (header, now) = (image.entry.header, self.now());
        let is_hashed = matches!(header.encoding, Encoding::Hashtable | Encoding::Skiplist);
        if header.kind == Kind::Json {
            self.set_json(key, image.value)?;
        } else if header.fields.is_some_and(|fields| fields.have_passed(now.max(image.time)))
            || (is_hashed && image.hash_seed != self.state.root.hash_seed)
        {
            self.rebuild_image(key, &image)?;
        } else {
            self.put_image_rows(key, &image)?;
        }
        if let Some(deadline) = header.deadline {
            self.set_deadline(key, Some(deadline.max(now + 1)))?;
        }
        Ok(true)
    }

    /// Writes the rows of an image unchanged, but without the TTL of the key.
    fn put_image_rows(&mut self, key: &[u8], image: &Image<'_>) -> Result<()> {
        let found = self.find(self.db(), key)?;
        let header = Header { version: self.log_index(), deadline: None, ..image.entry.header };
        if header.kind.is_bytes() {
            self.put_whole(&found, header, image.value);
            return self.steps().check();
        }
        let mut body = image.entry.body;
        if let Body::Rows(home, _) = &mut body {
            *home = self.new_home(&found);
            for (number, page) in &image.pages {
                self.put_row(Column::Pages, Row::of(&home.row(*number), page));
            }
        }
        self.put(&found, Entry { header, body }, |out| out.extend_from_slice(image.value));
        self.steps().check()
    }

    /// Reads a collection with the clock and hash seed of its source, and writes it with those of this shard.
    fn rebuild_image(&mut self, key: &[u8], image: &Image<'_>) -> Result<()> {
        let never = |_: &Result<Elements>| false;
        let elements = self.keep_if(never, |txn| -> Result<Elements> {
            (txn.state.root.log_time, txn.state.root.hash_seed) = (image.time, image.hash_seed);
            txn.put_image_rows(key, image)?;
            txn.view().all_elements(key, image.entry.header.kind)
        })?;
        match elements {
            Elements::Hash(mut fields) => {
                for (.., deadline) in &mut fields {
                    *deadline = deadline.map(|at| at.max(self.now() + 1));
                }
                self.hash(key)?.fill(&fields)
            }
            Elements::Set(members) => self.set(key)?.replace(Encoding::Hashtable, &members),
            Elements::SortedSet(members) => self.sorted_set(key)?.fill(&members),
        }
    }
}

fn contains(sorted: &[Bytes], key: &[u8]) -> bool {
    sorted.binary_search_by(|name| name[..].cmp(key)).is_ok()
}
