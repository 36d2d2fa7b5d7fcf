//! Resends the rest of a batch whose log entry ended before all of it was applied.
//!
//! Such a batch has fewer replies than items. The keyspace applies no later batch of this node until the node
//! acknowledges the short one. The remaining items and all later batches are therefore certain not to be applied under
//! their old numbers, and are sent again, in order, under new ones.

use bytes::{Buf, Bytes};
use prost::encoding::{decode_key, decode_varint};
use resp::{Reply, ReplyError};

use super::{Flight, Outbox};

/// A pipeline receives its replies together. They may take this multiple of the limit on waiting requests.
const REPLY_BYTES_FACTOR: usize = 4;
const REPLIES_TOO_LARGE: &str = "BUSY the replies to this pipeline exceed 4 times limits.pending_bytes_max; \
    this request was not carried out, send fewer at a time";

impl Outbox {
    /// Delivers the replies of a flight that was removed at `at`, and puts its other items back there.
    #[cold]
    pub(super) fn resume(&mut self, at: usize, mut flight: Flight, replies: Vec<Reply>) {
        let mut done = replies.len();
        let mut replies = replies.into_iter();
        let bytes_max = self.limits.waiting_bytes_max.saturating_mul(REPLY_BYTES_FACTOR);
        for mut ticket in std::mem::take(&mut flight.tickets) {
            let count = ticket.replies.count().min(replies.len());
            ticket.replies.split_to(count).give(&mut replies);
            match ticket.replies.count() {
                0 => {}
                rest if count > 0 && ticket.replies.held_bytes() > bytes_max => {
                    done += rest;
                    ticket.replies.fail(&ReplyError::Raw(REPLIES_TOO_LARGE.into()));
                }
                _ => flight.tickets.push(ticket),
            }
        }
        if !flight.tickets.is_empty() {
            (0..done).for_each(|_| skip_item(&mut flight.items));
            self.flying_bytes += flight.items.len();
            self.flights.insert(at, flight);
        }
        for flight in self.flights.range_mut(at..) {
            self.last_sequence += 1;
            flight.sequence = self.last_sequence;
            (flight.sent, flight.departed, flight.perhaps_proposed) = (None, false, false);
        }
    }
}

fn skip_item(items: &mut Bytes) {
    let length = decode_key(items).and_then(|_| decode_varint(items));
    items.advance(length.expect("the outbox encoded the items") as usize);
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::time::Duration;

    use futures::FutureExt;
    use prost::Message;
    use proto::log::v1::{Batch, Item};

    use super::super::{Awaited, RouterLimits, Verdict};
    use super::*;

    fn outbox() -> Outbox {
        let limits = RouterLimits {
            waiting_bytes_max: 1000,
            batch_bytes_max: 1000,
            batches_in_flight_max: 4,
            timeout: Duration::from_secs(1),
        };
        let mut outbox = Outbox::new(1, 1, limits);
        outbox.route_to(1, Some(1));
        outbox
    }

    /// The items are numbered by their database.
    fn submit(
        outbox: &mut Outbox,
        numbers: Range<u32>,
    ) -> impl Future<Output = Vec<Reply>> + use<> {
        let items = Vec::from_iter(numbers.map(|db| Item { db, ..Item::default() }));
        let (awaited, replies) = Awaited::new(items.len());
        outbox.accept(&items, awaited, None);
        replies
    }

    /// The next batch: its sequence, `after` and `acknowledged`, and its items.
    fn ship(outbox: &mut Outbox) -> ([u64; 3], Vec<u32>) {
        let batch =
            Batch::decode(outbox.next_shipment().expect("one waits").batch).expect("decodes");
        let origin = batch.origin.expect("it has one");
        let items = batch.items.iter().map(|item| item.db).collect();
        ([origin.sequence, origin.after, origin.acknowledged], items)
    }

    fn integers(range: Range<i64>) -> Vec<Reply> {
        range.map(Reply::Integer).collect()
    }

    #[test]
    fn the_rest_is_resent_before_later_batches() {
        let outbox = &mut outbox();
        let (first, second) = (submit(outbox, 0..1), submit(outbox, 1..4));
        ship(outbox);
        let third = submit(outbox, 4..5);
        ship(outbox);
        outbox.complete(1, 1, Verdict::Replies(integers(0..2)));
        outbox.complete(2, 1, Verdict::Gap);
        outbox.complete(1, 1, Verdict::Replies(integers(0..2)));
        assert_eq!(first.now_or_never(), Some(integers(0..1)));
        assert_eq!([ship(outbox), ship(outbox)], [([3, 1, 2], vec![2, 3]), ([4, 3, 2], vec![4])]);
        outbox.complete(3, 1, Verdict::Replies(Vec::new()));
        assert_eq!([ship(outbox), ship(outbox)], [([5, 3, 4], vec![2, 3]), ([6, 5, 4], vec![4])]);
        outbox.complete(5, 1, Verdict::Replies(integers(2..4)));
        outbox.complete(6, 1, Verdict::Replies(integers(4..5)));
        assert_eq!(second.now_or_never(), Some(integers(1..4)));
        assert_eq!((third.now_or_never(), outbox.bytes()), (Some(integers(4..5)), 0));
    }

    #[test]
    fn the_replies_of_one_pipeline_are_bounded() {
        let outbox = &mut outbox();
        let (greedy, _other) = (submit(outbox, 0..2), submit(outbox, 2..3));
        ship(outbox);
        let large = Reply::bulk(vec![0; 5000]);
        outbox.complete(1, 1, Verdict::Replies(vec![large.clone()]));
        let busy = ReplyError::Raw(REPLIES_TOO_LARGE.into()).into();
        assert_eq!(greedy.now_or_never(), Some(vec![large, busy]));
        assert_eq!(ship(outbox), ([2, 1, 1], vec![2]));
    }
}
