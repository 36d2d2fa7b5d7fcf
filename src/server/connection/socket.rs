//! A client's socket, with or without TLS: one type, so that all above it exists once.
//!
//! Invariants
//! * Nothing waits in TLS unseen. What can be decrypted is in the caller's input at once, and bytes count
//!   as written only when the kernel has them. So until then the caller must offer the same bytes again.

use std::future::poll_fn;
use std::io::{self, Read, Write};
use std::pin::pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use rustls::ServerConnection;
use socket2::SockRef;
use tokio::io::{AsyncReadExt, Interest};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// See the module.
pub struct Socket {
    tcp: TcpStream,
    tls: Option<Box<Tls>>,
}

/// How many bytes have passed, and which way.
pub enum Passed {
    /// From the client; none at its end.
    In(usize),
    /// To the client.
    Out(usize),
}

impl From<TcpStream> for Socket {
    fn from(tcp: TcpStream) -> Self {
        Self { tcp, tls: None }
    }
}

impl From<TlsStream<TcpStream>> for Socket {
    fn from(stream: TlsStream<TcpStream>) -> Self {
        let (tcp, session) = stream.into_inner();
        Self { tcp, tls: Some(Box::new(Tls { session, unsent: 0 })) }
    }
}

impl Socket {
    /// What it runs over.
    pub fn tcp(&self) -> &TcpStream {
        &self.tcp
    }

    /// The same socket, on the threads on which this is called.
    pub fn moved(self) -> io::Result<Self> {
        Ok(Self { tcp: TcpStream::from_std(self.tcp.into_std()?)?, ..self })
    }

    /// Reads into `input`, if there is one, or else writes some of `output`, whichever can be done first.
    /// Nothing is lost if it is given up.
    pub fn pass(
        &mut self,
        mut input: Option<&mut BytesMut>,
        output: &[u8],
    ) -> impl Future<Output = io::Result<Passed>> {
        poll_fn(move |context| {
            if let Some(input) = &mut input
                && let Poll::Ready(read) = self.poll_read(context, input)
            {
                return Poll::Ready(read.map(Passed::In));
            }
            if output.is_empty() {
                return Poll::Pending;
            }
            self.poll_write(context, output).map_ok(Passed::Out)
        })
    }

    fn poll_read(
        &mut self,
        context: &mut Context<'_>,
        input: &mut BytesMut,
    ) -> Poll<io::Result<usize>> {
        match &mut self.tls {
            None => pin!(self.tcp.read_buf(input)).poll(context),
            Some(tls) => tls.poll_read(&mut self.tcp, context, input),
        }
    }

    fn poll_write(&mut self, context: &mut Context<'_>, output: &[u8]) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.tcp.poll_write_ready(context))?;
            match self.try_write(output) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    /// Writes what the client takes at once, as [`TcpStream::try_write`] does.
    pub fn try_write(&mut self, output: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None => self.tcp.try_write(output),
            Some(tls) => tls.try_write(&self.tcp, output),
        }
    }

    /// Tells a client of TLS that nothing was cut off, if it takes that at once.
    pub fn close(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.session.send_close_notify();
            let _ = tls.flush(&self.tcp);
        }
    }
}

struct Tls {
    session: ServerConnection,
    /// So many bytes at the beginning of the caller's output are encrypted, and not all sent.
    unsent: usize,
}

impl Tls {
    #[inline(never)]
    fn poll_read(
        &mut self,
        tcp: &mut TcpStream,
        context: &mut Context<'_>,
        input: &mut BytesMut,
    ) -> Poll<io::Result<usize>> {
        // A request may have come with the end of the handshake.
        let (start, mut records) = (input.len(), Vec::new());
        while self.decrypt(&records, input)? && input.len() == start {
            // Into the room that the caller has made: TLS by itself would read 4 KiB at a time.
            if ready!(pin!(tcp.read_buf(input)).poll(context))? == 0 {
                break;
            }
            records = input[start..].to_vec();
            input.truncate(start);
        }
        Poll::Ready(Ok(input.len() - start))
    }

    /// Adds what is whole now to `input`. Returns whether more may come.
    fn decrypt(&mut self, mut records: &[u8], input: &mut BytesMut) -> io::Result<bool> {
        loop {
            let state = self.session.process_new_packets().map_err(io::Error::other)?;
            let start = input.len();
            input.resize(start + state.plaintext_bytes_to_read(), 0);
            self.session.reader().read_exact(&mut input[start..])?;
            if records.is_empty() || state.peer_has_closed() {
                return Ok(!state.peer_has_closed());
            }
            self.session.read_tls(&mut records)?;
        }
    }

    #[inline(never)]
    fn try_write(&mut self, tcp: &TcpStream, output: &[u8]) -> io::Result<usize> {
        let mut sent = 0;
        while sent < output.len() {
            if self.unsent == 0 {
                // It takes 64 KiB at most.
                self.unsent = self.session.writer().write(&output[sent..])?;
            }
            match self.flush(tcp) {
                Ok(()) => sent += std::mem::take(&mut self.unsent),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && sent > 0 => break,
                Err(error) => return Err(error),
            }
        }
        Ok(sent)
    }

    fn flush(&mut self, tcp: &TcpStream) -> io::Result<()> {
        let socket = SockRef::from(tcp);
        while self.session.wants_write() {
            tcp.try_io(Interest::WRITABLE, || self.session.write_tls(&mut &*socket))?;
        }
        Ok(())
    }
}
