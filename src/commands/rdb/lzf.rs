//! LZF, by which Redis compresses long strings: runs of literal bytes, and references to what was
//! written before.

use bytes::Bytes;

use super::input::{byte, take};

/// The bytes that were compressed, of which there must be `length`.
pub fn decompress(mut input: Bytes, length: usize) -> Option<Bytes> {
    let mut output = Vec::new();
    while !input.is_empty() {
        let control = byte(&mut input)?;
        if control < 0x20 {
            output.extend_from_slice(&take(&mut input, usize::from(control) + 1)?);
        } else {
            let (distance, count) = reference(&mut input, control)?;
            let from = output.len().checked_sub(distance)?;
            // One by one: a reference may go on into what it writes.
            for at in from..from + count {
                output.push(output[at]);
            }
        }
        if output.len() > length {
            return None;
        }
    }
    (output.len() == length).then(|| output.into())
}

/// How far back, and how many bytes.
fn reference(input: &mut Bytes, control: u8) -> Option<(usize, usize)> {
    let mut count = usize::from(control >> 5) + 2;
    if control >> 5 == 7 {
        count += usize::from(byte(input)?);
    }
    let low = byte(input)?;
    Some((usize::from(u16::from_be_bytes([control & 0x1f, low])) + 1, count))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::decompress;

    #[test]
    fn it_copies_what_it_has_just_written() {
        // One literal, then a reference one byte back, 20 long.
        let compressed = Bytes::from_static(&[0, b'a', 0xe0, 11, 0]);
        assert_eq!(decompress(compressed.clone(), 21).unwrap(), [b'a'; 21][..]);
        assert!(decompress(compressed, 20).is_none());
        assert!(decompress(Bytes::from_static(&[0x20, 0]), 3).is_none());
    }
}
