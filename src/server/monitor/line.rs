//! A request as MONITOR shows it: `+1700000000.123456 [0 127.0.0.1:50000] "SET" "key" "a\nb"`.

use std::fmt::Display;

use bytes::Bytes;

use crate::node_commands::redacted;
use talus_base::clock::unix_micros;

/// A line is cut about here: other clients wait while it is written.
const LINE_BYTES_MAX: usize = 128 << 10;

/// The line of a request that comes now, as it is sent in either protocol.
pub fn write(db: u32, source: impl Display, request: &[Bytes]) -> Bytes {
    let now = unix_micros();
    let head = format!("+{}.{:06} [{db} {source}]", now / 1_000_000, now % 1_000_000);
    let mut line = head.into_bytes();
    for at in 0..request.len() {
        if line.len() >= LINE_BYTES_MAX {
            line.extend(format!(" \"... ({} more arguments)\"", request.len() - at).bytes());
            break;
        }
        quote(redacted(request, at), &mut line);
    }
    line.extend(b"\r\n");
    line.into()
}

fn quote(word: &[u8], line: &mut Vec<u8>) {
    let (shown, rest) = word.split_at(word.len().min(LINE_BYTES_MAX - line.len()));
    line.extend(b" \"");
    for byte in shown {
        match byte {
            b'\x07' => line.extend(b"\\a"),
            b'\x08' => line.extend(b"\\b"),
            b'\'' => line.push(*byte),
            _ => line.extend(byte.escape_ascii()),
        }
    }
    if !rest.is_empty() {
        line.extend(format!("... ({} more bytes)", rest.len()).bytes());
    }
    line.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_request_is_cut() {
        let line = write(0, "me", &vec![Bytes::from(vec![b'x'; LINE_BYTES_MAX]); 4]);
        assert!(line.ends_with(b" more bytes)\" \"... (3 more arguments)\"\r\n"));
        assert!(line.len() < LINE_BYTES_MAX + 100);
    }
}
