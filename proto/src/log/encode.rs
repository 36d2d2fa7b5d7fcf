//! Items as the generated code writes them, in less time.

use bytes::BytesMut;
use prost::encoding::{WireType, encode_varint, encoded_len_varint, message, uint32, uint64};

use super::v1::Item;

/// Writes an item as a field of `Batch`. Nearly all are one request and nothing else, and for those the generated
/// code takes longer than to read them from the client: it measures each word three times, and clones it.
pub fn put_item(item: &Item, out: &mut BytesMut) {
    let Item {
        db,
        transaction: false,
        watches,
        requests,
        waiter: 0,
        author: 0,
        user,
        session: 0,
        sequence: 0,
        wants_index: false,
        is_part: false,
    } = item
    else {
        return message::encode(2, item, out);
    };
    let ([], [request]) = (&watches[..], &requests[..]) else {
        return message::encode(2, item, out);
    };
    let field = |bytes: usize| 1 + encoded_len_varint(bytes as u64) + bytes;
    let words = request.args.iter().map(|word| field(word.len())).sum();
    let db = Some(db).filter(|db| **db != 0);
    let user = Some(user).filter(|user| **user != 0);
    let numbers = db.map_or(0, |db| uint32::encoded_len(1, db))
        + user.map_or(0, |user| uint64::encoded_len(6, user));
    begin_field(2, numbers + field(words), out);
    db.into_iter().for_each(|db| uint32::encode(1, db, out));
    begin_field(4, words, out);
    for word in &request.args {
        begin_field(1, word.len(), out);
        out.extend_from_slice(word);
    }
    user.into_iter().for_each(|user| uint64::encode(6, user, out));
}

/// Begins a field of so many bytes, whose number is below 16.
#[inline]
fn begin_field(number: u8, bytes: usize, out: &mut BytesMut) {
    let key = number << 3 | WireType::LengthDelimited as u8;
    if bytes < 0x80 {
        return out.extend_from_slice(&[key, bytes as u8]);
    }
    out.extend_from_slice(&[key]);
    encode_varint(bytes as u64, out);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::v1::Request;

    #[test]
    fn items_are_written_as_the_generated_code_does() {
        for (db, bytes) in [0, 15].into_iter().flat_map(|db| (0..300).map(move |it| (db, it))) {
            let request = Request { args: vec!["DEL".into(), vec![7; bytes].into()] };
            let item = Item { db, requests: vec![request], user: db.into(), ..Item::default() };
            let (mut ours, mut generated) = (BytesMut::new(), BytesMut::new());
            put_item(&item, &mut ours);
            message::encode(2, &item, &mut generated);
            assert_eq!(ours, generated);
        }
    }
}
