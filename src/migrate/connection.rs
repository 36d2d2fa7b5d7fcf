//! A blocking connection to a server, with TLS or without. Every wait has a limit.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use bytes::BytesMut;
use resp::{Reply, ReplyDecoder, Request};
use rustls::{ClientConnection, StreamOwned};

use super::server::{self, Server, strange};
use super::{Endpoint, about};
use talus_commands::databases;

const CONNECT_MAX: Duration = Duration::from_secs(3);
/// How long a server may be silent: Redis's `repl-timeout`.
pub const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Of a reply to a node, which asks for no data.
const BRIEF_BYTES_MAX: usize = 1 << 20;
const READ_BYTES: usize = 64 << 10;

pub trait Stream: Read + Write + Send {}
impl<S: Read + Write + Send> Stream for S {}

/// A connection on which its user is logged in. After an error it is of no more use.
pub struct Connection {
    name: String,
    pub(super) stream: Box<dyn Stream>,
    /// The one beneath the stream, for its options.
    pub(super) socket: TcpStream,
    decoder: ReplyDecoder,
    input: BytesMut,
    buffer: Box<[u8]>,
}

impl Connection {
    /// Connects, and logs in.
    pub fn open(endpoint: &Endpoint) -> io::Result<Self> {
        Self::log_in(endpoint, SILENCE_MAX, ReplyDecoder::default())
    }

    /// The same for a node: each reply must come within a time, and be brief.
    pub fn open_within(endpoint: &Endpoint, silence_max: Duration) -> io::Result<Self> {
        Self::log_in(endpoint, silence_max, ReplyDecoder::new(BRIEF_BYTES_MAX))
    }

    fn log_in(
        endpoint: &Endpoint,
        silence_max: Duration,
        decoder: ReplyDecoder,
    ) -> io::Result<Self> {
        let mut connection =
            Self::connect(endpoint, silence_max, decoder).map_err(about(endpoint))?;
        if let Some(password) = &endpoint.password {
            let login = endpoint.user.iter().chain([password]).map(|word| word.clone().into());
            let auth = request!["AUTH"].into_iter().chain(login).collect();
            // Not in its words: who does not know AUTH repeats the arguments.
            if let Reply::Error(error) = connection.try_ask(auth)? {
                let code = error.code();
                return Err(io::Error::other(format!("{endpoint} rejected the password ({code})")));
            }
        }
        Ok(connection)
    }

    fn connect(
        endpoint: &Endpoint,
        silence_max: Duration,
        decoder: ReplyDecoder,
    ) -> io::Result<Self> {
        let socket = dial(endpoint)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(silence_max))?;
        socket.set_write_timeout(Some(silence_max))?;
        Ok(Self {
            name: endpoint.to_string(),
            stream: secure(endpoint, socket.try_clone()?)?,
            socket,
            decoder,
            input: BytesMut::new(),
            buffer: vec![0; READ_BYTES].into(),
        })
    }

    /// Sends requests, and waits for no reply.
    pub(super) fn send(&mut self, requests: &[Request]) -> io::Result<()> {
        let mut output = BytesMut::new();
        requests.iter().for_each(|request| resp::encode_request(request, &mut output));
        self.stream.write_all(&output).and_then(|()| self.stream.flush()).map_err(broken)
    }

    fn receive(&mut self) -> io::Result<Reply> {
        loop {
            if let Some(reply) = self.decoder.decode(&mut self.input).map_err(io::Error::other)? {
                return Ok(reply);
            }
            match self.stream.read(&mut self.buffer) {
                Ok(0) => return Err(closed()),
                Ok(count) => self.input.extend_from_slice(&self.buffer[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(broken(error)),
            }
        }
    }

    /// What tells the process of the server from others, before and after it.
    pub fn process(&mut self) -> io::Result<String> {
        let info = self.info("server")?;
        let is_id = |line: &&str| line.starts_with("run_id:") || line.starts_with("process_id:");
        Ok(Vec::from_iter(info.lines().filter(is_id)).join(" "))
    }

    /// Counts the server's databases with `SELECT`, since `CONFIG` may be forbidden. If `SELECT` is forbidden too,
    /// the result is the maximum, and the first use of another database fails.
    pub fn count_databases(mut self) -> io::Result<u32> {
        let (mut low, mut high) = (1, databases::MAX);
        while low < high {
            let db = u32::midpoint(low, high);
            match self.try_ask(request!["SELECT", db])? {
                Reply::Error(error) if error.to_string().contains("out of range") => high = db,
                Reply::Error(_) => break,
                _ => low = db + 1,
            }
        }
        Ok(high)
    }

    /// Asks a Talus node that redirects clients to serve all keys on this connection, and returns its reply.
    pub fn request_forwarding(&mut self) -> io::Result<Reply> {
        self.try_ask(request!["CLIENT", "ROUTING", "FORWARD"])
    }

    /// A section of INFO.
    pub(super) fn info(&mut self, section: &'static str) -> io::Result<String> {
        let text = server::bytes(&self.ask(request!["INFO", section])?);
        Ok(String::from_utf8_lossy(&text.ok_or_else(|| strange("INFO"))?).into_owned())
    }
}

impl Server for Connection {
    fn ask_all(&mut self, requests: &[Request]) -> io::Result<Vec<Reply>> {
        let sent = self.send(requests);
        let replies = sent.and_then(|()| requests.iter().map(|_| self.receive()).collect());
        replies.map_err(about(&self.name))
    }

    /// Database 0 is always among them: Kvrocks counts keys only on request.
    fn databases(&mut self) -> io::Result<Vec<u32>> {
        let info = self.info("keyspace")?;
        let number = |line: &str| line.strip_prefix("db")?.split([':', ' ']).next()?.parse().ok();
        let all: std::collections::BTreeSet<u32> =
            info.lines().filter_map(number).chain([0]).collect();
        Ok(all.into_iter().collect())
    }
}

fn dial(endpoint: &Endpoint) -> io::Result<TcpStream> {
    let mut dialed = Err(io::Error::other("the host name does not resolve to an address"));
    for address in (endpoint.host.as_str(), endpoint.port).to_socket_addrs()? {
        dialed = dialed.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_MAX));
    }
    dialed
}

fn secure(endpoint: &Endpoint, socket: TcpStream) -> io::Result<Box<dyn Stream>> {
    if !endpoint.tls {
        return Ok(Box::new(socket));
    }
    let name = endpoint.host.clone().try_into().map_err(io::Error::other)?;
    let client = ClientConnection::new(endpoint.tls_config().map_err(io::Error::other)?, name);
    Ok(Box::new(StreamOwned::new(client.map_err(io::Error::other)?, socket)))
}

pub fn closed() -> io::Error {
    io::Error::other("the connection was closed")
}

/// An error of the connection, as one that another connection may be spared.
pub fn broken(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => {
            io::Error::other("timed out waiting for a reply")
        }
        _ => io::Error::other(talus_base::tls::explained(error).to_string()),
    }
}
