//! The payload of FUNCTION DUMP: the sources of libraries, each behind a byte that says so.

use bytes::Bytes;
use resp::ReplyError;
use storage::Steps;

use super::input::{Input, byte};
use super::{LIBRARY, Output, verify};
use crate::errors::refuse;

/// What a source takes in memory beside its bytes.
const SOURCE_BYTES: u64 = 64;

pub fn dump_libraries(sources: &[Bytes]) -> Vec<u8> {
    let mut output = Output::default();
    for source in sources {
        output.raw(&[LIBRARY]);
        output.string(source);
    }
    output.finish()
}

pub fn restore_libraries(payload: &Bytes, steps: &Steps) -> Result<Vec<Bytes>, ReplyError> {
    let body =
        verify(payload).ok_or_else(|| refuse("ERR DUMP payload version or checksum are wrong"))?;
    let (mut input, mut sources) = (Input::new(body, steps), Vec::new());
    while let Some(kind) = byte(&mut input.rest) {
        if kind != LIBRARY {
            return Err(refuse("ERR given type is not a function"));
        }
        let source = steps.spend(SOURCE_BYTES).ok().and_then(|()| input.string());
        sources.push(source.ok_or_else(|| refuse("ERR Failed loading library payload"))?);
    }
    Ok(sources)
}
