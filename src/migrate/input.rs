//! Opens RDB and AOF input: a file or a pipe, plain or compressed. The content decides, not the name.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};
use std::os::fd::AsFd;
use std::path::Path;

use flate2::read::MultiGzDecoder;

use crate::invalid;
use talus_commands::rdb;

const BUFFER_BYTES: usize = 1 << 20;
/// Covers every signature below.
const HEAD_BYTES: u64 = 512;
const GZIP: &[u8] = b"\x1f\x8b";
/// Formats that need an outside tool: offset, signature, description and command.
const FOREIGN: [(usize, &[u8], &str, &str); 7] = [
    (0, GZIP, "compressed twice with gzip", "gzip -dc FILE"),
    (0, b"\x28\xb5\x2f\xfd", "compressed with zstd", "zstd -dc FILE"),
    (0, b"\xfd7zXZ\0", "compressed with xz", "xz -dc FILE"),
    (0, b"BZh", "compressed with bzip2", "bzip2 -dc FILE"),
    (0, b"\x04\x22\x4d\x18", "compressed with LZ4", "lz4 -dc FILE"),
    (0, b"PK\x03\x04", "a zip archive", "unzip -p FILE MEMBER"),
    (257, b"ustar", "a tar archive", "tar -xOf FILE MEMBER"),
];

/// Opens a path, or standard input for `-`.
pub fn open(path: &Path) -> io::Result<File> {
    if path == Path::new("-") {
        return io::stdin().as_fd().try_clone_to_owned().map(File::from);
    }
    File::open(path)
}

/// The uncompressed content for `talus import SUBCOMMAND`. The first buffer holds the whole signature, however a
/// pipe delivers it. The gzip checksum is verified only if the caller reads to the end.
pub fn decompress<'r>(
    input: impl Read + 'r,
    subcommand: &str,
) -> io::Result<Box<dyn BufRead + 'r>> {
    let mut input: Box<dyn Read + 'r> = Box::new(input);
    let mut head = read_head(&mut input)?;
    if head.starts_with(GZIP) {
        input = Box::new(Gzip(MultiGzDecoder::new(Cursor::new(head).chain(input))));
        head = read_head(&mut input)?;
    }
    let is_plain = rdb::is_rdb(&head) || matches!(head[..], [b'*' | b'#', ..]);
    for (offset, signature, format, command) in FOREIGN {
        if !is_plain && head.get(offset..).is_some_and(|it| it.starts_with(signature)) {
            return Err(invalid(format!(
                "the file is {format}; run `{command} | talus import {subcommand} -`"
            )));
        }
    }
    Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, Cursor::new(head).chain(input))))
}

/// Reads what follows an RDB snapshot, and fails if it is data that the import would miss.
pub fn finish_rdb(mut input: impl Read) -> io::Result<()> {
    let head = read_head(&mut input)?;
    if matches!(head[..], [b'*' | b'#', ..]) {
        return Err(invalid("the file is an AOF with an RDB preamble; use `talus import aof`"));
    }
    if rdb::is_rdb(&head) {
        return Err(invalid("the input contains several RDB files; import them one at a time"));
    }
    // Redis ignores other trailing bytes, such as the end marker of a diskless transfer.
    io::copy(&mut input, &mut io::sink()).map(drop)
}

fn read_head(input: impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    input.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

/// Names the compression layer in errors.
struct Gzip<R>(MultiGzDecoder<R>);

impl<R: Read> Read for Gzip<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::InvalidInput | ErrorKind::InvalidData => {
                invalid(format!("the gzip data is truncated or damaged ({error})"))
            }
            _ => error,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    const CONTENT: &[u8] = b"REDIS0009\xff\0\0\0\0\0\0\0\0";

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    /// Delivers the first byte separately, as a pipe may.
    fn read(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        decompress(bytes[..1].chain(&bytes[1..]), "rdb")?.read_to_end(&mut content)?;
        Ok(content)
    }

    #[test]
    fn all_gzip_members_are_read() {
        assert_eq!(read(&[gzip(&CONTENT[..3]), gzip(&CONTENT[3..])].concat()).unwrap(), CONTENT);
    }

    #[test]
    fn gzip_that_is_cut_anywhere_is_an_error() {
        let file = gzip(&CONTENT.repeat(100));
        for end in GZIP.len()..file.len() {
            assert!(read(&file[..end]).unwrap_err().to_string().contains("truncated"), "{end}");
        }
    }

    #[test]
    fn a_tar_signature_counts_only_outside_redis_data() {
        let mut file = [&[0; 257][..], b"ustar"].concat();
        assert!(read(&gzip(&file)).unwrap_err().to_string().contains("tar -xOf"));
        file[..5].copy_from_slice(b"REDIS");
        assert_eq!(read(&file).unwrap(), file);
    }
}
