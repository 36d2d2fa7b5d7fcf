//! A Redis client within this process, for somebody who has come over HTTP.
//!
//! It has a connection like any other, over a pair of sockets. So it passes the same gates, is charged to the same
//! budgets, and CLIENT LIST, MONITOR and the slow log show it with the address of its caller.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;

use bytes::BytesMut;
use resp::{Reply, ReplyDecoder, ReplyError, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

use crate::Server;
use crate::connection::Connection;
use crate::connection::listener::refusal;
use crate::session::Gatekeeper;
use talus_commands::SessionVerb;

/// The caller's end of the connection, which ends when this is dropped.
pub struct Guest {
    stream: UnixStream,
    /// So many bytes of replies it still takes.
    room: usize,
}

impl Guest {
    /// Connects as the user of a revision whose password was proven, or else as a client that has told none.
    ///
    /// # Errors
    /// What a Redis client would hear.
    pub fn connect(
        server: &Arc<Server>,
        address: SocketAddr,
        revision: Option<u64>,
        reply_bytes_max: usize,
    ) -> Result<Self, ReplyError> {
        Self::check(server, address, revision)?;
        let (stream, socket) =
            sockets().map_err(|error| ReplyError::Raw(format!("ERR {error}")))?;
        let nowhere = SocketAddr::from(([0; 4], 0));
        let client = server.clients.add(address, nowhere, socket.as_raw_fd());
        let mut connection = Connection::new(Arc::clone(server), socket.into(), client);
        if let Some(revision) = revision {
            // First: a change between the two is noticed at the first request.
            let generation = server.access().generation();
            let user = server.users().by_revision(revision).cloned();
            let user = user.ok_or(ReplyError::OutdatedUser)?;
            connection.session.log_in(&user);
            connection.session.update_user(user, generation);
        }
        let hello = SessionVerb::Hello { version: Some(3), auth: None, name: Some("http".into()) };
        connection.session.carry_out(hello, &**server)?;
        connection.decoder.set_authenticated(true);
        tokio::spawn(connection.run());
        Ok(Self { stream, room: reply_bytes_max })
    }

    /// Whether the port for Redis clients would let the same caller in.
    ///
    /// # Errors
    /// What a Redis client would hear.
    pub fn check(
        server: &Server,
        address: SocketAddr,
        revision: Option<u64>,
    ) -> Result<(), ReplyError> {
        server.access().check_seeded()?;
        match refusal(server, address) {
            Some(line) => Err(ReplyError::Raw(line[1..].trim_end().into())),
            None if revision.is_none() && server.requires_password() => Err(ReplyError::NoAuth),
            None => Ok(()),
        }
    }

    /// The replies to some requests, each of which must have one.
    ///
    /// # Errors
    /// When they are too long, or the connection was closed.
    pub async fn ask(&mut self, requests: &[Request]) -> io::Result<Vec<Reply>> {
        let mut output = BytesMut::new();
        requests.iter().for_each(|request| resp::encode_request(request, &mut output));
        self.stream.write_all(&output).await?;
        let (mut decoder, mut input) = (ReplyDecoder::default(), BytesMut::new());
        let mut replies = Vec::new();
        while replies.len() < requests.len() {
            match decoder.decode(&mut input).map_err(io::Error::other)? {
                Some(reply) => replies.push(reply),
                None => self.read(&mut input).await?,
            }
        }
        Ok(replies)
    }

    async fn read(&mut self, input: &mut BytesMut) -> io::Result<()> {
        input.reserve(64 << 10);
        let bytes = self.stream.read_buf(input).await?;
        if bytes == 0 {
            return Err(io::Error::other("the connection was closed"));
        }
        let too_long = || io::Error::other("the replies are too long");
        self.room = self.room.checked_sub(bytes).ok_or_else(too_long)?;
        Ok(())
    }
}

/// A connection only reads and writes its socket, for which it is all the same that this one is not of TCP.
fn sockets() -> io::Result<(UnixStream, TcpStream)> {
    let (ours, theirs) = UnixStream::pair()?;
    Ok((ours, TcpStream::from_std(OwnedFd::from(theirs.into_std()?).into())?))
}
