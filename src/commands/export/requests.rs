//! Values as the requests that make them: for `talus export resp`, and as the effect of a command that has replaced one.

use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};
use resp::{PIECE_BYTES, encode_request, number};
use storage::{Header, Kind, Millis, View};

use super::for_each_key;
use crate::Result;
use crate::rdb::{self, Output};

/// A request that adds elements ends at so many words, or after a piece of bytes.
const WORDS_MAX: usize = 1000;
/// An export holds no longer string.
const STRING_BYTES_MAX: u64 = 1 << 20;

/// Whoever takes requests.
pub trait Requests {
    /// Takes one.
    fn add(&mut self, words: &[&[u8]]);

    /// Breaks if no more are wanted.
    fn flow(&mut self) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }
}

impl Requests for Output<'_> {
    fn add(&mut self, words: &[&[u8]]) {
        let mut request = BytesMut::new();
        encode_request(words, &mut request);
        self.raw(&request);
    }

    fn flow(&mut self) -> ControlFlow<()> {
        Output::flow(self)
    }
}

/// Writes all keys. Each key takes the place of what is there under its name.
pub(super) fn write(views: &[View<'_>], output: &mut Output<'_>) -> Result<()> {
    let select =
        |db: u32, output: &mut Output<'_>| output.add(&[b"SELECT", db.to_string().as_bytes()]);
    for_each_key(views, output, select, |view, key, header, output| match header.kind {
        Kind::String if header.size <= STRING_BYTES_MAX => rebuild(view, key, header, output),
        Kind::String | Kind::Stream => restore_in_pieces(view, key, header, output),
        _ => {
            output.add(&[b"DEL", key]);
            rebuild(view, key, header, output)
        }
    })
}

/// RESTORE of a value that may be too long to be held. It is read twice, since its length comes first.
fn restore_in_pieces(
    view: &View<'_>,
    key: &[u8],
    header: &Header,
    output: &mut Output<'_>,
) -> Result<()> {
    let mut bytes = 0;
    rdb::stream_payload(view, key, header, &mut |piece| {
        bytes += piece.len();
        ControlFlow::Continue(())
    })?;
    output.raw(format!("*5\r\n$7\r\nRESTORE\r\n${}\r\n", key.len()).as_bytes());
    output.raw(key);
    output.raw(format!("\r\n$1\r\n0\r\n${bytes}\r\n").as_bytes());
    rdb::stream_payload(view, key, header, &mut |piece| {
        output.raw(piece);
        output.flow()
    })?;
    output.raw(b"\r\n$7\r\nREPLACE\r\n");
    set_deadline(key, header, output);
    Ok(())
}

/// The requests that make a key as it is, where there is none. A string may also take the place of another one.
pub fn rebuild(view: &View<'_>, key: &[u8], header: &Header, out: &mut dyn Requests) -> Result<()> {
    match header.kind {
        Kind::String => return set(view, key, header, out),
        Kind::List | Kind::Set | Kind::SortedSet | Kind::Hash => {
            add_elements(view, key, header.kind, out)?
        }
        Kind::Json => {
            let document = view.whole_blob(key, Kind::Json)?.unwrap_or_default();
            out.add(&[b"JSON.SET", key, b"$", &document]);
        }
        // No commands make a filter, or pending entries that were deleted.
        Kind::Stream | Kind::Bloom | Kind::CountMin | Kind::Cuckoo | Kind::TopK | Kind::TDigest => {
            out.add(&[b"RESTORE", key, b"0", &rdb::payload(view, key, header.kind)?]);
        }
    }
    if header.fields.is_some() {
        view.hash(key)?.for_each_with_deadline(|field, _, deadline| {
            set_field_deadline(key, &field, deadline, out);
            out.flow()
        })?;
    }
    set_deadline(key, header, out);
    Ok(())
}

fn set(view: &View<'_>, key: &[u8], header: &Header, out: &mut dyn Requests) -> Result<()> {
    let value = view.string(key)?.unwrap_or_default();
    match header.deadline {
        Some(deadline) => out.add(&[b"SET", key, &value, b"PXAT", deadline.to_string().as_bytes()]),
        None => out.add(&[b"SET", key, &value]),
    }
    Ok(())
}

fn set_deadline(key: &[u8], header: &Header, out: &mut dyn Requests) {
    if let Some(deadline) = header.deadline {
        out.add(&[b"PEXPIREAT", key, deadline.to_string().as_bytes()]);
    }
}

/// The request that gives a field its deadline, if it has one.
pub fn set_field_deadline(
    key: &[u8],
    field: &[u8],
    deadline: Option<Millis>,
    out: &mut dyn Requests,
) {
    if let Some(deadline) = deadline {
        out.add(&[b"HPEXPIREAT", key, deadline.to_string().as_bytes(), b"FIELDS", b"1", field]);
    }
}

fn add_elements(view: &View<'_>, key: &[u8], kind: Kind, out: &mut dyn Requests) -> Result<()> {
    let (mut batch, all) = (Batch { verb: "", key, words: Vec::new(), bytes: 0, out }, 0..u64::MAX);
    let text = |score| Bytes::from(number::format_f64(score));
    match kind {
        Kind::List => view.list(key)?.for_each(all, |element| batch.add("RPUSH", [element]))?,
        Kind::Set => view.set(key)?.for_each(all, |member| batch.add("SADD", [member]))?,
        Kind::Hash => {
            view.hash(key)?.for_each(all, |field, value| batch.add("HSET", [field, value]))?
        }
        _ => view
            .sorted_set(key)?
            .for_each(all, |member, score| batch.add("ZADD", [text(score), member]))?,
    }
    batch.end();
    Ok(())
}

/// Elements that are added by one request.
struct Batch<'a> {
    verb: &'static str,
    key: &'a [u8],
    words: Vec<Bytes>,
    bytes: usize,
    out: &'a mut dyn Requests,
}

impl Batch<'_> {
    fn add<const N: usize>(&mut self, verb: &'static str, element: [Bytes; N]) -> ControlFlow<()> {
        self.verb = verb;
        self.bytes += element.iter().map(Bytes::len).sum::<usize>();
        self.words.extend(element);
        if self.words.len() >= WORDS_MAX || self.bytes >= PIECE_BYTES {
            self.end();
        }
        self.out.flow()
    }

    fn end(&mut self) {
        if !self.words.is_empty() {
            let words = self.words.iter().map(|word| &word[..]);
            self.out
                .add(&Vec::from_iter([self.verb.as_bytes(), self.key].into_iter().chain(words)));
        }
        self.words.clear();
        self.bytes = 0;
    }
}
