//! The gRPC codec: prost's, except that encoding a large message does not stall other tasks.
//!
//! Peer connections run on the Raft threads, where copying a large reply would delay heartbeats. Decoding needs no such
//! care: it copies one HTTP/2 frame at a time, and the decoded message shares that buffer.

use std::marker::PhantomData;

use prost::Message;
use tokio::runtime::{Handle, RuntimeFlavor};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// Copying more than this takes several milliseconds.
pub const LARGE_BYTES: usize = 8 << 20;

/// Runs `copy`, which processes `bytes` bytes. If that is large, the current worker's other tasks move to another thread.
#[inline]
pub fn without_stalling<T>(bytes: usize, copy: impl FnOnce() -> T) -> T {
    let has_workers = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    if bytes > LARGE_BYTES && Handle::try_current().is_ok_and(has_workers) {
        tokio::task::block_in_place(copy)
    } else {
        copy()
    }
}

/// Encodes `T` and decodes `U`.
pub(crate) struct PeerCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for PeerCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Message + 'static, U: Message + Default + 'static> Codec for PeerCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Self;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> ProstDecoder<U> {
        ProstDecoder::new(BufferSettings::default())
    }
}

impl<T: Message, U> Encoder for PeerCodec<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let bytes = message.encoded_len();
        without_stalling(bytes, move || {
            out.reserve(bytes);
            message.encode_raw(out);
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_large_copy() {
        let copy = tokio::spawn(async {
            let (sender, heartbeat) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            without_stalling(LARGE_BYTES + 1, || heartbeat.recv_timeout(Duration::from_secs(90)))
        });
        assert_eq!(copy.await.expect("the task ends"), Ok(()));
    }

    #[tokio::test]
    async fn a_single_threaded_runtime_copies_inline() {
        assert_eq!(without_stalling(LARGE_BYTES + 1, || 7), 7);
    }
}
