//! A reply that is written while it is made, because it may be too long to be held.
//!
//! Its outline is announced first: an array of so many replies, a string of so many bytes. What was
//! announced is given next, and handed over whenever a piece is full. Everything that gives says
//! whether to go on: not if nobody takes the reply any more.
//!
//! Invariants
//! * A piece is shorter than two of [`PIECE_BYTES`], however long the reply is or what is given at once.
//! * All that was announced is given: otherwise the client would take later replies for the rest. Only who
//!   hears that nobody takes the reply may leave off anywhere.

use std::ops::ControlFlow;

use bytes::BytesMut;

use crate::encode::{bulk, encode, header};
use crate::reply::{Protocol, Reply};

/// A piece is handed over as soon as it has so many bytes.
pub const PIECE_BYTES: usize = 64 * 1024;
/// What the last part of a piece may exceed that by before the piece has to grow.
const SPARE_BYTES: usize = 4 * 1024;
/// Most replies are no longer.
const FIRST_BYTES: usize = 512;

/// Takes a piece, and hears how many bytes more are held, by whoever gives them, until they are taken as well.
/// Breaks when there is nobody to take more.
type HandOver<'a> = &'a mut dyn FnMut(BytesMut, usize) -> ControlFlow<()>;

/// Writes one reply, piece by piece.
pub struct ReplyWriter<'a> {
    protocol: Protocol,
    piece: BytesMut,
    /// Replies that belong to no other one.
    given: usize,
    /// Replies that were announced as parts of others, and are yet to be given.
    parts_left: usize,
    /// Bytes of a string that were announced and are yet to be given.
    bytes_left: u64,
    /// Bytes of what is being given as a whole.
    held: usize,
    /// Whether some of it was handed over.
    has_left: bool,
    is_wanted: bool,
    hand_over: HandOver<'a>,
}

impl<'a> ReplyWriter<'a> {
    /// A reply of which nothing is known yet. `hand_over` takes its pieces, and hears how many bytes more
    /// are held until they are taken as well. It breaks when there is nobody to take more.
    pub fn new(protocol: Protocol, hand_over: HandOver<'a>) -> Self {
        Self {
            protocol,
            piece: BytesMut::with_capacity(FIRST_BYTES),
            given: 0,
            parts_left: 0,
            bytes_left: 0,
            held: 0,
            has_left: false,
            is_wanted: true,
            hand_over,
        }
    }

    /// Announces an array of so many replies.
    pub fn array(&mut self, len: usize) {
        self.announce(b'*', len, len);
    }

    /// Announces a set of so many replies.
    pub fn set(&mut self, len: usize) {
        self.announce(if self.is_resp2() { b'*' } else { b'~' }, len, len);
    }

    /// Announces a map of so many keys, each to be followed by its value.
    pub fn map(&mut self, len: usize) {
        match self.protocol {
            Protocol::Resp2 => self.announce(b'*', 2 * len, 2 * len),
            _ => self.announce(b'%', len, 2 * len),
        }
    }

    /// Announces so many pairs in order, each to be given by [`ReplyWriter::pair`].
    pub fn pairs(&mut self, len: usize) {
        match self.protocol {
            Protocol::Resp2 => self.announce(b'*', 2 * len, 2 * len),
            Protocol::Resp3 => self.announce(b'*', len, len),
            Protocol::Node => self.announce(b'&', len, 2 * len),
        }
    }

    /// Gives one of the pairs.
    pub fn pair(&mut self, first: &Reply, second: &Reply) -> ControlFlow<()> {
        if self.protocol == Protocol::Resp3 {
            self.array(2);
        }
        self.reply(first)?;
        self.reply(second)
    }

    /// Announces so many keys, each to be begun by [`ReplyWriter::key`].
    pub fn by_key(&mut self, len: usize) {
        match self.protocol {
            Protocol::Resp2 => self.announce(b'*', len, len),
            Protocol::Resp3 => self.announce(b'%', len, 2 * len),
            Protocol::Node => self.announce(b'@', len, 2 * len),
        }
    }

    /// Gives one of the keys; what belongs to it is to follow.
    pub fn key(&mut self, key: &[u8]) -> ControlFlow<()> {
        self.begin_key();
        self.bulk(key)
    }

    fn begin_key(&mut self) {
        if self.is_resp2() {
            self.array(2);
        }
    }

    /// Gives a reply that is held already.
    pub fn reply(&mut self, reply: &Reply) -> ControlFlow<()> {
        self.holding(reply.held_bytes(), |out| out.parts_of(reply))
    }

    /// Gives a string that is held already.
    pub fn bulk(&mut self, bytes: &[u8]) -> ControlFlow<()> {
        if bytes.len() <= FIRST_BYTES {
            self.begin(0);
            bulk(b'$', bytes, &mut self.piece);
            return self.pass_on();
        }
        self.holding(bytes.len(), |out| {
            out.string(bytes.len() as u64);
            out.all_bytes(bytes)
        })
    }

    /// Announces a string of so many bytes, to be given by [`ReplyWriter::bytes`].
    pub fn string(&mut self, len: u64) {
        self.announce_string(b'$', len);
    }

    /// Gives the next bytes of the string.
    pub fn bytes(&mut self, bytes: &[u8]) -> ControlFlow<()> {
        let left = self.bytes_left.checked_sub(bytes.len() as u64);
        self.bytes_left = left.expect("a string is as long as it was announced");
        self.piece.extend_from_slice(bytes);
        self.end_string();
        self.pass_on()
    }

    /// Gives one reply, or nothing of it if that cannot be made.
    ///
    /// # Errors
    /// Those of `give`.
    ///
    /// # Panics
    /// If it failed when some of the reply had left: then there is no way to go on with the client.
    pub fn whole<E>(&mut self, give: impl FnOnce(&mut Self) -> Result<(), E>) -> Result<(), E> {
        let before = (self.piece.len(), self.given, self.parts_left);
        let had_left = std::mem::replace(&mut self.has_left, false);
        let made = give(self);
        if made.is_err() {
            assert!(!self.has_left, "a reply failed after it was begun");
            self.piece.truncate(before.0);
            (self.given, self.parts_left, self.bytes_left) = (before.1, before.2, 0);
        }
        self.has_left |= had_left;
        made
    }

    /// Whether there is somebody yet who takes the reply.
    pub fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    /// Gives an array of whatever `give` gives. That is called twice if it is more than a piece: the
    /// first time it is counted.
    ///
    /// # Errors
    /// Those of `give`.
    pub fn array_of<E>(
        &mut self,
        give: impl Fn(&mut ReplyWriter<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut is_short = true;
        let mut count_only = |_, _| {
            is_short = false;
            ControlFlow::Continue(())
        };
        let mut counted = ReplyWriter::new(self.protocol, &mut count_only);
        give(&mut counted)?;
        let ReplyWriter { given, piece, .. } = counted;
        self.array(given);
        if !is_short {
            return give(self);
        }
        self.parts_left -= given;
        self.piece.extend_from_slice(&piece);
        let _ = self.pass_on();
        Ok(())
    }

    /// Hands over the rest, or nothing if the reply could not be made.
    ///
    /// # Errors
    /// That of `made`, instead of a reply.
    ///
    /// # Panics
    /// If the reply is not all that was announced, or failed when some of it had left: then there is
    /// no way to go on with the client.
    pub fn finish<E>(self, made: Result<(), E>) -> Result<(), E> {
        if made.is_err() {
            assert!(!self.has_left, "a reply failed after it was begun");
        } else if self.is_wanted {
            let left = (self.given, self.parts_left, self.bytes_left);
            assert_eq!(left, (1, 0, 0), "a reply is as it was announced");
            let _ = (self.hand_over)(self.piece, 0);
        }
        made
    }

    /// Gives what takes so many bytes for as long as that lasts.
    fn holding(
        &mut self,
        bytes: usize,
        give: impl FnOnce(&mut Self) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let before = self.held;
        // It may be a part of what is held anyway.
        self.held = before.max(bytes);
        let given = give(self);
        self.held = before;
        given?;
        self.pass_on()
    }

    /// Gives a reply part by part, so that it is not held twice.
    fn parts_of(&mut self, reply: &Reply) -> ControlFlow<()> {
        match reply {
            Reply::Bulk(bytes) => self.bulk(bytes),
            Reply::Verbatim { text, .. } if self.is_resp2() => self.bulk(text),
            Reply::Verbatim { format, text } => {
                self.announce_string(b'=', text.len() as u64 + 4);
                self.bytes(format)?;
                self.bytes(b":")?;
                self.all_bytes(text)
            }
            Reply::Array(replies) => {
                self.array(replies.len());
                self.each(replies)
            }
            Reply::Set(replies) => {
                self.set(replies.len());
                self.each(replies)
            }
            Reply::Map(pairs) => {
                self.map(pairs.len());
                pairs.iter().try_for_each(|(key, value)| self.each([key, value]))
            }
            Reply::Pairs(pairs) => {
                self.pairs(pairs.len());
                pairs.iter().try_for_each(|(first, second)| self.pair(first, second))
            }
            Reply::ByKey(pairs) => {
                self.by_key(pairs.len());
                pairs.iter().try_for_each(|(key, of_key)| {
                    self.begin_key();
                    self.each([key, of_key])
                })
            }
            short => {
                self.begin(0);
                encode(short, self.protocol, &mut self.piece);
                ControlFlow::Continue(())
            }
        }
    }

    fn each<'r>(&mut self, replies: impl IntoIterator<Item = &'r Reply>) -> ControlFlow<()> {
        replies.into_iter().try_for_each(|reply| self.reply(reply))
    }

    /// Gives bytes of a string, of which there may be more than a piece has room for.
    fn all_bytes(&mut self, bytes: &[u8]) -> ControlFlow<()> {
        bytes.chunks(PIECE_BYTES).try_for_each(|part| self.bytes(part))
    }

    fn is_resp2(&self) -> bool {
        self.protocol == Protocol::Resp2
    }

    fn announce(&mut self, kind: u8, len: usize, parts: usize) {
        self.begin(parts);
        header(kind, len.try_into().expect("nothing has 2^63 parts"), &mut self.piece);
    }

    fn announce_string(&mut self, kind: u8, len: u64) {
        self.begin(0);
        header(kind, len.try_into().expect("no string is longer than 2^63"), &mut self.piece);
        self.bytes_left = len;
        self.end_string();
    }

    /// Begins a reply of so many parts, which may itself be a part.
    fn begin(&mut self, parts: usize) {
        assert!(self.bytes_left == 0 || !self.is_wanted, "a string is given to its end");
        self.bytes_left = 0;
        match self.parts_left {
            0 => self.given += 1,
            _ => self.parts_left -= 1,
        }
        self.parts_left += parts;
    }

    fn end_string(&mut self) {
        if self.bytes_left == 0 {
            self.piece.extend_from_slice(b"\r\n");
        }
    }

    fn pass_on(&mut self) -> ControlFlow<()> {
        if self.piece.len() >= PIECE_BYTES {
            let next = BytesMut::with_capacity(PIECE_BYTES + SPARE_BYTES);
            let full = std::mem::replace(&mut self.piece, next);
            self.is_wanted = self.is_wanted && (self.hand_over)(full, self.held).is_continue();
            self.has_left = true;
        }
        if self.is_wanted { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

#[cfg(test)]
mod tests {
    use std::slice;

    use bytes::Bytes;

    use super::*;

    /// What is written, and in how many pieces.
    fn written(protocol: Protocol, give: impl Fn(&mut ReplyWriter<'_>)) -> (BytesMut, usize) {
        let (mut all, mut pieces) = (BytesMut::new(), 0);
        let mut hand_over = |piece: BytesMut, _| {
            assert!(piece.len() < 2 * PIECE_BYTES, "a piece of {} bytes", piece.len());
            all.extend_from_slice(&piece);
            pieces += 1;
            ControlFlow::Continue(())
        };
        let mut writer = ReplyWriter::new(protocol, &mut hand_over);
        give(&mut writer);
        assert_eq!(writer.finish(Ok::<_, ()>(())), Ok(()));
        (all, pieces)
    }

    fn each(replies: &[Reply], writer: &mut ReplyWriter<'_>) {
        assert!(replies.iter().all(|reply| writer.reply(reply).is_continue()));
    }

    /// Whatever is announced and given is what the same reply as a whole would be.
    #[test]
    fn a_reply_in_pieces_is_that_reply() {
        let (a, b) = (Reply::bulk("a"), Reply::Double(1.5));
        let pair = || vec![(a.clone(), b.clone()), (b.clone(), a.clone())];
        let all = [a.clone(), b.clone(), b.clone(), a.clone()];
        for protocol in [Protocol::Resp2, Protocol::Resp3, Protocol::Node] {
            let check = |whole: Reply, give: &dyn Fn(&mut ReplyWriter<'_>)| {
                let mut expected = BytesMut::new();
                encode(&whole, protocol, &mut expected);
                assert_eq!(written(protocol, give).0, expected, "{whole:?} in {protocol:?}");
                let at_once = written(protocol, |writer| each(slice::from_ref(&whole), writer));
                assert_eq!(at_once.0, expected, "{whole:?} at once in {protocol:?}");
            };
            check(Reply::Null, &|writer| each(&[Reply::Null], writer));
            check(Reply::bulk(""), &|writer| writer.string(0));
            check(Reply::Set(all.to_vec()), &|writer| {
                writer.set(4);
                each(&all, writer);
            });
            check(Reply::Map(pair()), &|writer| {
                writer.map(2);
                each(&all, writer);
            });
            check(Reply::Pairs(pair()), &|writer| {
                writer.pairs(2);
                assert!(pair().iter().all(|(a, b)| writer.pair(a, b).is_continue()));
            });
            check(Reply::ByKey(vec![(a.clone(), b.clone()); 2]), &|writer| {
                writer.by_key(2);
                for _ in 0..2 {
                    assert!(writer.key(b"a").is_continue() && writer.reply(&b).is_continue());
                }
            });
            check(Reply::Array(vec![Reply::bulk("xyz"), Reply::Array(all.to_vec())]), &|writer| {
                writer.array(2);
                writer.string(3);
                assert!([b"xy", &b"z"[..]].iter().all(|part| writer.bytes(part).is_continue()));
                writer.array(4);
                each(&all, writer);
            });
        }
    }

    #[test]
    fn what_is_long_and_held_already_is_given_in_pieces() {
        let long = Bytes::from(vec![b'x'; 10 * PIECE_BYTES + 1]);
        let text = Reply::text(long.clone());
        let pairs = vec![(Reply::Null, text.clone()), (text, Reply::Bulk(long))];
        let by_key = Reply::ByKey(pairs.clone());
        let whole = Reply::Array(vec![Reply::EMPTY_ARRAY, Reply::Pairs(pairs), by_key, Reply::OK]);
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            let mut expected = BytesMut::new();
            encode(&whole, protocol, &mut expected);
            let (all, pieces) = written(protocol, |writer| each(slice::from_ref(&whole), writer));
            assert!(all == expected && pieces > 30, "{pieces} pieces in {protocol:?}");
        }
    }

    #[test]
    fn who_takes_a_piece_hears_what_is_held_besides() {
        let mut held = Vec::new();
        let mut hand_over = |_, more| {
            held.push(more);
            ControlFlow::Continue(())
        };
        let mut writer = ReplyWriter::new(Protocol::Resp2, &mut hand_over);
        let long = vec![b'x'; 2 * PIECE_BYTES];
        writer.array(2);
        assert!(writer.bulk(&long).is_continue());
        writer.string(PIECE_BYTES as u64);
        assert!(writer.bytes(&long[..PIECE_BYTES]).is_continue());
        assert_eq!(writer.finish(Ok::<_, ()>(())), Ok(()));
        assert_eq!(held, [long.len(), long.len(), 0, 0]);
    }

    #[test]
    fn an_array_of_unknown_length_is_counted_first() {
        for len in [0, 3, 100_000] {
            let give = |writer: &mut ReplyWriter<'_>| {
                for _ in 0..len {
                    writer.bulk(b"key")?;
                }
                ControlFlow::Continue(())
            };
            let (all, pieces) = written(Protocol::Resp2, |writer| {
                let given = writer.array_of(|writer| {
                    assert!(give(writer).is_continue());
                    Ok::<_, ()>(())
                });
                assert_eq!(given, Ok(()));
            });
            let mut expected = BytesMut::new();
            encode(&Reply::Array(vec![Reply::bulk("key"); len]), Protocol::Resp2, &mut expected);
            assert!(all == expected, "{len} keys");
            assert_eq!(pieces, all.len() / PIECE_BYTES + 1);
        }
    }

    #[test]
    fn who_gives_learns_that_nobody_takes() {
        let mut handed_over = 0;
        let mut hand_over = |_, _| {
            handed_over += 1;
            ControlFlow::Break(())
        };
        let mut writer = ReplyWriter::new(Protocol::Resp2, &mut hand_over);
        writer.string(1 << 30);
        let part = [0; PIECE_BYTES / 2];
        let given = (0..100).take_while(|_| writer.bytes(&part).is_continue()).count();
        // Whatever else it has to give, the string may stay unfinished.
        assert!(writer.bulk(b"next").is_break() && !writer.is_wanted());
        assert_eq!((given, writer.finish(Ok::<_, ()>(()))), (1, Ok(())));
        assert_eq!(handed_over, 1);
    }

    #[test]
    #[should_panic(expected = "as it was announced")]
    fn half_a_reply_is_none() {
        written(Protocol::Resp3, |writer| {
            writer.array(2);
            each(&[Reply::Null], writer);
        });
    }

    #[test]
    fn a_part_that_cannot_be_made_leaves_its_place() {
        let (all, _) = written(Protocol::Resp2, |writer| {
            writer.array(3);
            let failed = writer.whole(|writer| {
                writer.array(2);
                each(&[Reply::Null], writer);
                writer.string(5);
                Err("no")
            });
            assert_eq!(failed, Err("no"));
            each(&[Reply::Integer(1)], writer);
            let long = writer.whole(|writer| {
                writer.array(PIECE_BYTES);
                each(&vec![Reply::Integer(2); PIECE_BYTES], writer);
                Ok::<_, ()>(())
            });
            assert_eq!(long, Ok(()));
            assert_eq!(writer.whole(|_| Err("no")), Err("no"), "what has left is another part");
            each(&[Reply::Integer(3)], writer);
        });
        assert!(all.starts_with(b"*3\r\n:1\r\n*65536\r\n:2\r\n") && all.ends_with(b":2\r\n:3\r\n"));
    }

    #[test]
    fn an_error_replaces_what_was_only_announced() {
        let mut hand_over = |_, _| panic!("nothing is to be said");
        let mut writer = ReplyWriter::new(Protocol::Resp2, &mut hand_over);
        writer.array(5);
        assert_eq!(writer.finish(Err("it failed")), Err("it failed"));
    }
}
