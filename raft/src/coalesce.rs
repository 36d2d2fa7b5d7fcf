//! Combines the frames that all shards send to a peer into one socket write.
//!
//! h2 flushes after nearly every data frame. That costs a system call per shard, and the peer starts an fsync for the
//! first append while the others are still being written. Here a task writes the frames once the other ready tasks have run.
//!
//! Invariants
//! * The byte stream is unchanged, so each shard keeps its own HTTP/2 stream and flow control.
//! * Buffered bytes are written without a further call. A flush does not wait for them, but a shutdown does.
//! * A connection holds at most two buffers, and none while it is idle.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf, ReadHalf};
use tokio::task::{AbortHandle, yield_now};
use tonic::codegen::Service;
use tonic::codegen::http::Uri;

use crate::peers::Wire;

/// A full buffer is written at once and blocks the sender.
const BUFFER_BYTES_MAX: usize = 256 << 10;

/// Wraps a peer connection so that its writes are combined by a task on the current runtime.
pub fn coalesce_writes(wire: impl Wire + 'static) -> Box<dyn Wire> {
    let (reader, writer) = tokio::io::split(wire);
    let state = Arc::new(Mutex::new(State::default()));
    let shared = Arc::clone(&state);
    let task = tokio::spawn(async move {
        let result = write_until_shutdown(writer, &shared).await;
        let mut state = shared.lock();
        state.result = Some(result.map_err(|error| error.kind()));
        wake(&mut state.sender);
    });
    Box::new(Coalesced { reader, state, task: task.abort_handle() })
}

/// A connector that applies [`coalesce_writes`] to the connections of another.
pub(crate) struct Coalescing<C>(pub C);

impl<C, T> Service<Uri> for Coalescing<C>
where
    C: Service<Uri, Response = TokioIo<T>>,
    C::Future: Send + 'static,
    C::Error: 'static,
    T: Wire + 'static,
{
    type Response = TokioIo<Box<dyn Wire>>;
    type Error = C::Error;
    type Future = BoxFuture<'static, Result<Self::Response, C::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), C::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, address: Uri) -> Self::Future {
        let connecting = self.0.call(address);
        Box::pin(async move {
            connecting.await.map(|wire| TokioIo::new(coalesce_writes(wire.into_inner())))
        })
    }
}

struct Coalesced<T> {
    reader: ReadHalf<T>,
    state: Arc<Mutex<State>>,
    task: AbortHandle,
}

#[derive(Default)]
struct State {
    buffer: Vec<u8>,
    is_closing: bool,
    /// Set when the task has ended.
    result: Option<Result<(), io::ErrorKind>>,
    /// Waits for buffer space or for the result.
    sender: Option<Waker>,
    /// Waits for bytes or for the shutdown.
    task: Option<Waker>,
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

impl State {
    /// Returns the number of buffered bytes, which is 0 only at the shutdown.
    fn poll_buffered(&mut self, context: &Context<'_>) -> Poll<usize> {
        if self.buffer.is_empty() && !self.is_closing {
            self.task = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(self.buffer.len())
    }

    fn take_buffer(&mut self) -> Vec<u8> {
        wake(&mut self.sender);
        std::mem::take(&mut self.buffer)
    }

    fn check(&self) -> io::Result<()> {
        self.result.unwrap_or(Ok(())).map_err(io::Error::from)
    }
}

async fn write_until_shutdown(
    mut writer: impl AsyncWrite + Unpin,
    state: &Mutex<State>,
) -> io::Result<()> {
    loop {
        let buffered = poll_fn(|context| state.lock().poll_buffered(context)).await;
        if buffered == 0 {
            return writer.shutdown().await;
        }
        if buffered < BUFFER_BYTES_MAX {
            yield_now().await;
        }
        let bytes = state.lock().take_buffer();
        writer.write_all(&bytes).await?;
        writer.flush().await?;
    }
}

impl<T: AsyncRead> AsyncRead for Coalesced<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reader).poll_read(context, buffer)
    }
}

impl<T> AsyncWrite for Coalesced<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.state.lock();
        state.check()?;
        if state.is_closing {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let before = state.buffer.len();
        if before == BUFFER_BYTES_MAX {
            state.sender = Some(context.waker().clone());
            return Poll::Pending;
        }
        for slice in slices {
            let count = slice.len().min(BUFFER_BYTES_MAX - state.buffer.len());
            state.buffer.extend_from_slice(&slice[..count]);
        }
        wake(&mut state.task);
        Poll::Ready(Ok(state.buffer.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.state.lock().check())
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.state.lock();
        if state.result.is_some() {
            return Poll::Ready(state.check());
        }
        state.is_closing = true;
        state.sender = Some(context.waker().clone());
        wake(&mut state.task);
        Poll::Pending
    }
}

impl<T> Drop for Coalesced<T> {
    /// A peer that reads nothing must not keep the task and the socket alive.
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, duplex};

    use super::*;

    #[tokio::test]
    async fn flushed_frames_arrive_together_without_a_further_call() {
        let (near, mut far) = duplex(64);
        let (mut near, mut received) = (coalesce_writes(near), [0; 64]);
        for frame in [b"one", b"two"] {
            near.write_all(frame).await.expect("buffered");
            near.flush().await.expect("open");
            assert!(far.read(&mut received).now_or_never().is_none());
        }
        let count = far.read(&mut received).await.expect("open");
        assert_eq!(&received[..count], b"onetwo");
    }

    #[tokio::test]
    async fn a_shutdown_delivers_everything_in_order() {
        let (near, mut far) = duplex(1000);
        let (mut near, mut received) = (coalesce_writes(near), Vec::new());
        let sent = Vec::from_iter((0..3 * BUFFER_BYTES_MAX + 7).map(|at| (at % 251) as u8));
        let send = async {
            near.write_all(&sent).await.expect("written");
            near.shutdown().await.expect("closed");
            drop(near);
        };
        let ((), read) = tokio::join!(send, far.read_to_end(&mut received));
        assert_eq!(read.expect("read"), sent.len());
        assert!(received == sent);
    }

    #[tokio::test]
    async fn a_stalled_peer_blocks_the_sender_until_the_connection_fails() {
        let (near, far) = duplex(1);
        let mut near = coalesce_writes(near);
        near.write_all(&vec![0; 2 * BUFFER_BYTES_MAX]).await.expect("buffered");
        assert!(near.write_all(b"x").now_or_never().is_none());
        drop(far);
        let error = near.write_all(b"x").await.expect_err("the peer is gone");
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    }

    #[tokio::test]
    async fn dropping_closes_the_connection() {
        let (near, mut far) = duplex(1);
        drop(coalesce_writes(near));
        assert_eq!(far.read(&mut [0]).await.expect("closed"), 0);
    }
}
