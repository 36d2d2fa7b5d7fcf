//! Hash slots, as Redis Cluster defines them.
//!
//! Every row of a key starts with the key's slot, so that a range of slots is a range of rows.

use std::ops::Range;

use crate::collections::common_prefix;

/// How many slots there are.
pub const SLOTS: u16 = 16384;

/// The slot of a key: CRC16 of its hash tag, or of the whole key if it has none.
pub fn slot_of(key: &[u8]) -> u16 {
    crc16(hash_tag(key)) % SLOTS
}

/// The slots of all keys between two names: a single one, if both begin alike up to the end of a hash tag.
pub fn slots_between(one: &[u8], other: &[u8]) -> Range<u16> {
    let shared = &one[..common_prefix(one, other)];
    let slot = slot_of(shared);
    if hash_tag(shared).len() < shared.len() { slot..slot + 1 } else { 0..SLOTS }
}

/// The part of a key that decides its slot: what stands between the first `{` and the next `}`,
/// unless that is empty.
fn hash_tag(key: &[u8]) -> &[u8] {
    let Some(open) = memchr::memchr(b'{', key) else { return key };
    let after = &key[open + 1..];
    match after.iter().position(|&byte| byte == b'}') {
        None | Some(0) => key,
        Some(close) => &after[..close],
    }
}

/// CRC-16/XMODEM, four bytes at a time.
fn crc16(bytes: &[u8]) -> u16 {
    let (fours, rest) = bytes.as_chunks::<4>();
    let crc = fours.iter().fold(0_u16, |crc, &[a, b, c, d]| {
        let [high, low] = crc.to_be_bytes();
        CRC16[3][usize::from(a ^ high)]
            ^ CRC16[2][usize::from(b ^ low)]
            ^ CRC16[1][usize::from(c)]
            ^ CRC16[0][usize::from(d)]
    });
    rest.iter().fold(crc, |crc, &byte| (crc << 8) ^ CRC16[0][usize::from((crc >> 8) as u8 ^ byte)])
}

/// What a byte does to the checksum, by how many others follow it.
const CRC16: [[u16; 256]; 4] = {
    let mut tables = [crc16_of_bytes(); 4];
    let mut place = 1;
    while place < 4 {
        let mut index = 0;
        while index < 256 {
            let before = tables[place - 1][index];
            tables[place][index] = (before << 8) ^ tables[0][(before >> 8) as usize];
            index += 1;
        }
        place += 1;
    }
    tables
};

const fn crc16_of_bytes() -> [u16; 256] {
    let mut table = [0; 256];
    let mut index = 0;
    while index < 256 {
        let mut crc = (index as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
            bit += 1;
        }
        table[index] = crc;
        index += 1;
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_redis() {
        assert_eq!(crc16(b"123456789"), 0x31c3);
        assert_eq!(slot_of(b"foo"), 12182);
        assert_eq!(slot_of(b"{foo}bar"), 12182);
        assert_eq!(slot_of(b"a{foo}{bar}"), 12182);
        assert_eq!(slot_of(b"{}foo"), crc16(b"{}foo") % SLOTS);
        assert_eq!(slot_of(b""), 0);
    }
}
