//! Whoever answers requests in RESP2, and how its replies are read.

use std::io;

use bytes::Bytes;
use resp::{Reply, Request, number};

/// A server, or a store that stands in for one.
pub trait Server {
    /// Sends requests at once, and returns a reply for each.
    fn ask_all(&mut self, requests: &[Request]) -> io::Result<Vec<Reply>>;

    /// The databases that have keys.
    fn databases(&mut self) -> io::Result<Vec<u32>>;

    /// The reply to one request, which may be an error.
    fn try_ask(&mut self, request: Request) -> io::Result<Reply> {
        Ok(self.ask_all(&[request])?.swap_remove(0))
    }

    /// The reply to one request, which must be none.
    fn ask(&mut self, request: Request) -> io::Result<Reply> {
        let name = request[0].clone();
        match self.try_ask(request)? {
            Reply::Error(error) => {
                Err(io::Error::other(format!("{} is refused: {error}", name.escape_ascii())))
            }
            reply => Ok(reply),
        }
    }
}

pub fn bytes(reply: &Reply) -> Option<Bytes> {
    match reply {
        Reply::Bulk(bytes) => Some(bytes.clone()),
        Reply::Simple(text) => Some(Bytes::copy_from_slice(text.as_bytes())),
        _ => None,
    }
}

/// A number that is not below zero, however it is sent.
pub fn unsigned(reply: &Reply) -> Option<u64> {
    match reply {
        Reply::Integer(number) => u64::try_from(*number).ok(),
        _ => number::parse_u64(&bytes(reply)?),
    }
}

pub fn array(reply: &Reply) -> Option<&[Reply]> {
    if let Reply::Array(replies) = reply { Some(replies) } else { None }
}

pub fn strings(reply: &Reply) -> Option<Vec<Bytes>> {
    array(reply)?.iter().map(bytes).collect()
}

/// What stands behind a name in a flat map.
pub fn field<'r>(reply: &'r Reply, name: &str) -> Option<&'r Reply> {
    let mut pairs = array(reply)?.as_chunks().0.iter();
    pairs.find(|[key, _]| bytes(key).is_some_and(|key| key == name)).map(|[_, value]| value)
}

/// The next cursor and the elements of a reply to SCAN or its relatives.
pub fn page(reply: &Reply) -> Option<(Bytes, Vec<Bytes>)> {
    let [cursor, elements] = array(reply)? else { return None };
    Some((bytes(cursor)?, strings(elements)?))
}

/// The error of a reply that is not as Redis would give it.
pub fn strange(command: &str) -> io::Error {
    io::Error::other(format!("unexpected reply to {command}"))
}
