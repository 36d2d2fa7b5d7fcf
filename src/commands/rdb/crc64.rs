//! The checksum of a payload.

/// The Jones polynomial, bits reflected, as Redis has it.
const POLYNOMIAL: u64 = 0x95ac_9329_ac4b_c9b5;

/// What a byte adds to the checksum when 0 to 7 others follow it: Kounavis and Berry's slicing-by-8.
static TABLES: [[u64; 256]; 8] = {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut remainder = byte as u64;
        let mut bit = 0;
        while bit < 64 {
            remainder = (remainder >> 1) ^ (POLYNOMIAL * (remainder & 1));
            tables[bit / 8][byte] = remainder;
            bit += 1;
        }
        byte += 1;
    }
    tables
};

pub fn crc64(bytes: &[u8]) -> u64 {
    update(0, bytes)
}

/// The checksum after more bytes.
pub fn update(crc: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let crc = words.iter().fold(crc, |crc, word| {
        let bytes = (crc ^ u64::from_le_bytes(*word)).to_be_bytes();
        TABLES.iter().zip(bytes).fold(0, |crc, (table, byte)| crc ^ table[usize::from(byte)])
    });
    rest.iter().fold(crc, |crc, byte| TABLES[0][usize::from(crc as u8 ^ byte)] ^ (crc >> 8))
}

#[cfg(test)]
mod tests {
    use super::crc64;

    #[test]
    fn checksum_as_redis() {
        assert_eq!(crc64(b"123456789"), 0xe9c6_d914_c4b8_d9ca);
    }
}
