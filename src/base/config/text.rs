//! Text files as editors and shells save them: with a byte order mark, or in UTF-16.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Stops the reading of a device or a data file that was named by mistake.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Removes a byte order mark, and converts UTF-16 with such a mark to UTF-8. Other bytes are unchanged.
pub fn decode(bytes: &[u8]) -> Cow<'_, [u8]> {
    let converted = match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => return rest.into(),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => None,
    };
    converted.map_or(bytes.into(), |text| text.into_bytes().into())
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

/// Reads a file and applies [`decode`].
pub fn read(file: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("the file is larger than 16 MiB; check its name"));
    }
    Ok(decode(&bytes).into_owned())
}

/// Like [`read`], for a file that must be Unicode text.
pub fn read_to_string(file: impl AsRef<Path>) -> io::Result<String> {
    let message = "the file is not UTF-8 or UTF-16 text; save it as UTF-8";
    String::from_utf8(read(file)?).map_err(|_| io::Error::new(io::ErrorKind::InvalidData, message))
}

/// The line ending that a file uses.
pub(super) fn line_ending(bytes: &[u8]) -> &'static str {
    match bytes.iter().position(|byte| *byte == b'\n') {
        Some(end) if bytes[..end].ends_with(b"\r") => "\r\n",
        None if bytes.contains(&b'\r') => "\r",
        _ => "\n",
    }
}

/// The lines of a file, without their endings.
pub fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let end = if line_ending(bytes) == "\r" { b'\r' } else { b'\n' };
    bytes.split_inclusive(move |byte| *byte == end).map(|line| {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        line.strip_suffix(b"\r").unwrap_or(line)
    })
}

/// The trimmed lines that are neither empty nor comments.
pub(super) fn statements(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    lines(bytes).map(<[u8]>::trim_ascii).filter(|line| !line.is_empty() && !line.starts_with(b"#"))
}
