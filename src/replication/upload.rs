//! Sends a large item to the log in fragments, from feature level 5 on.
//!
//! Each fragment is an ordinary write. No queue, peer message, log record or archive segment therefore grows with the
//! request, and other writes proceed between the fragments. A final commit step applies the item atomically.
//!
//! Invariants
//! * The commit is sent only after all fragments are applied, so every earlier failure is definite.
//! * At most `WINDOW` fragments of an item are encoded at a time.

use std::collections::VecDeque;
use std::iter::{from_fn, once};

use bytes::{Bytes, BytesMut};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::log::v1::{Item, Request};
use resp::{Reply, ReplyError};

use crate::keyspace::uploads::{Step, interrupted};
use crate::router::{Awaited, Router};
use talus_base::telemetry::traces::Parent;

/// Larger items are uploaded.
pub const WHOLE_BYTES_MAX: usize = 2 << 20;
/// Two fragments fit into a batch of the default size.
const FRAGMENT_BYTES: usize = 500 << 10;
/// Fragments in flight.
const WINDOW: usize = 8;

/// The approximate encoded size of an item.
#[inline]
pub fn bytes_of(item: &Item) -> usize {
    let words = item.requests.iter().flat_map(|request| &request.args);
    words.chain(item.watches.iter().map(|watch| &watch.key)).map(|word| word.len() + 2).sum()
}

/// Whether an item should be uploaded.
#[inline]
pub fn is_large(item: &Item) -> bool {
    bytes_of(item) > WHOLE_BYTES_MAX
}

/// Uploads an item and returns its reply.
pub async fn write(router: &Router, item: &Item, trace: Option<&Parent>) -> Reply {
    let mut upload = Upload { router, id: rand::random(), is_committed: false };
    let count = match upload.stage(item).await {
        Ok(count) => count,
        // This shard has not reached the cluster's feature level yet, so the step is an unknown command there.
        Err(error) if error.code() == "ERR" => return submit(router, item, trace).await,
        Err(error) if error.code() == "UNCERTAIN" => return interrupted().into(),
        Err(error) => return error.into(),
    };
    let reply = submit(router, &commit(upload.id, count, item), trace).await;
    upload.is_committed = !reply.is_error();
    reply
}

/// Discards its fragments when it fails or is cancelled. The router's order keeps that behind any commit.
struct Upload<'r> {
    router: &'r Router,
    id: u64,
    is_committed: bool,
}

impl Upload<'_> {
    /// Returns the number of fragments.
    async fn stage(&self, item: &Item) -> Result<u32, ReplyError> {
        let adds_data = item.requests.iter().any(|request| {
            talus_commands::resolve(&request.args).is_ok_and(|it| it.is_denied_on_oom())
        });
        let mut step = Step { id: self.id, adds_data, ..Step::default() };
        let (mut fragments, mut in_flight) = (fragments(item, FRAGMENT_BYTES), VecDeque::new());
        loop {
            self.router.admit().await?;
            while in_flight.len() < WINDOW
                && let Some(fragment) = fragments.next()
            {
                step.fragment = Some(fragment);
                in_flight.push_back(submit(self.router, &step.item(), None));
                step.number += 1;
            }
            let Some(oldest) = in_flight.pop_front() else { return Ok(step.number) };
            if let Reply::Error(error) = oldest.await {
                return Err(error);
            }
        }
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        if !self.is_committed {
            drop(submit(self.router, &Step { id: self.id, ..Step::default() }.item(), None));
        }
    }
}

/// Submits an item immediately.
fn submit(
    router: &Router,
    item: &Item,
    trace: Option<&Parent>,
) -> impl Future<Output = Reply> + use<> {
    let (awaited, replies) = Awaited::new(1);
    router.submit([item], awaited, trace);
    async move { replies.await.swap_remove(0) }
}

/// The commit step. If the item flushes, the step also names that command, so that a restore finds it in the archive.
/// Apply ignores the name.
pub(crate) fn commit(id: u64, count: u32, item: &Item) -> Item {
    let mut commit = Step { id, number: count, commits: true, ..Step::default() }.item();
    let mut commands = item.requests.iter().filter_map(|it| talus_commands::resolve(&it.args).ok());
    let flush = commands.find(|command| matches!(command.name, "flushall" | "flushdb"));
    commit.requests.extend(flush.map(|command| Request { args: vec![command.name.into()] }));
    commit
}

/// The protobuf encoding of an item, produced lazily in fragments of `size` bytes.
pub(crate) fn fragments(item: &Item, size: usize) -> Box<dyn Iterator<Item = Bytes> + Send + '_> {
    let head = Item { requests: Vec::new(), watches: item.watches.clone(), ..*item };
    let mut buffer = BytesMut::from(&head.encode_to_vec()[..]);
    // Each field has a number, a length, and the bytes that precede the next field header.
    let mut fields = item.requests.iter().flat_map(|request| {
        let words = request.args.iter().map(|word| (1, word.len(), &word[..]));
        once((4, request.encoded_len(), &[][..])).chain(words)
    });
    let mut rest: &[u8] = &[];
    Box::new(from_fn(move || {
        while buffer.len() < size {
            if rest.is_empty() {
                let Some((number, length, bytes)) = fields.next() else { break };
                encode_key(number, WireType::LengthDelimited, &mut buffer);
                encode_varint(length as u64, &mut buffer);
                rest = bytes;
            } else {
                let part;
                (part, rest) = rest.split_at(rest.len().min(size - buffer.len()));
                buffer.extend_from_slice(part);
            }
        }
        (!buffer.is_empty()).then(|| buffer.split_to(size.min(buffer.len())).freeze())
    }))
}

#[cfg(test)]
mod tests {
    use proto::log::v1::Watch;

    use super::*;

    #[test]
    fn fragments_of_any_size_decode_to_the_item() {
        let set = Request { args: vec!["SET".into(), "".into(), Vec::from_iter(0..=255).into()] };
        let item = Item {
            db: 3,
            transaction: true,
            watches: vec![Watch { db: 1, key: "watched".into(), version: 9 }],
            requests: vec![set.clone(), Request::default(), set],
            session: 5,
            ..Item::default()
        };
        for size in 1..=item.encoded_len() + 1 {
            let fragments = Vec::from_iter(fragments(&item, size));
            assert_eq!(fragments.len(), item.encoded_len().div_ceil(size));
            assert_eq!(Item::decode(&fragments.concat()[..]).as_ref(), Ok(&item));
        }
    }
}
