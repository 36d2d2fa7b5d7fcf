//! Servers as real processes on loopback, each with a directory of its own.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use resp::Reply;
use resp::client::{Client, Timeouts};
use tempfile::TempDir;

use super::script::Flavor;
use super::target::{Link, Target, connect_to};
use crate::processes::{PATIENCE, free_port, installed};

/// One server, killed when dropped.
pub struct Process {
    flavor: Flavor,
    child: Child,
    addr: SocketAddr,
    _dir: TempDir,
}

impl Process {
    /// Debian's Redis.
    pub fn redis() -> io::Result<Self> {
        let program = PathBuf::from("redis-server");
        Self::start(Flavor::Redis, &program, redis_arguments)
    }

    /// The Redis 8 named by the environment.
    pub fn redis8() -> io::Result<Self> {
        Self::start(Flavor::Redis8, &installed("TALUS_REDIS8"), redis_arguments)
    }

    /// The Valkey named by the environment.
    pub fn valkey() -> io::Result<Self> {
        let program = installed("TALUS_VALKEY");
        Self::start(Flavor::Valkey, &program, redis_arguments)
    }

    /// One node of Talus.
    pub fn talus(program: PathBuf) -> io::Result<Self> {
        Self::start(Flavor::Talus, &program, |port, dir| {
            let dir = dir.display().to_string();
            vec!["serve".into(), "--port".into(), port.to_string(), "--data-dir".into(), dir]
        })
    }

    fn start(
        flavor: Flavor,
        program: &Path,
        arguments: impl FnOnce(u16, &Path) -> Vec<String>,
    ) -> io::Result<Self> {
        let dir = tempfile::tempdir()?;
        let port = free_port();
        let child = Command::new(program)
            .args(arguments(port, dir.path()))
            .current_dir(dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let addr = SocketAddr::from(([127, 0, 0, 1], port));
        let mut process = Self { flavor, child, addr, _dir: dir };
        process.wait_until_ready()?;
        Ok(process)
    }

    fn wait_until_ready(&mut self) -> io::Result<()> {
        let begin = Instant::now();
        while begin.elapsed() < PATIENCE {
            if let Some(status) = self.child.try_wait()? {
                return Err(io::Error::other(format!("{:?} ended: {status}", self.flavor)));
            }
            if takes_writes(self.addr) {
                return Ok(());
            }
            thread::sleep(Duration::from_millis(20));
        }
        Err(io::Error::new(io::ErrorKind::TimedOut, format!("{:?} is not ready", self.flavor)))
    }
}

impl Target for Process {
    fn flavor(&self) -> Flavor {
        self.flavor
    }

    fn connect(&self, _client: usize) -> io::Result<Box<dyn Link>> {
        connect_to(self.addr)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already; then there is nothing to do.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn redis_arguments(port: u16, dir: &Path) -> Vec<String> {
    let port = port.to_string();
    let dir = dir.display().to_string();
    let pairs = [
        ("--port", port.as_str()),
        ("--dir", &dir),
        ("--bind", "127.0.0.1"),
        ("--save", ""),
        ("--appendonly", "no"),
        ("--enable-debug-command", "yes"),
    ];
    pairs.iter().flat_map(|(name, value)| [(*name).to_owned(), (*value).to_owned()]).collect()
}

fn takes_writes(addr: SocketAddr) -> bool {
    let timeout = Duration::from_secs(5);
    let timeouts = Timeouts { connect: timeout, io: Some(timeout) };
    let flushed =
        Client::connect_within(addr, timeouts).and_then(|mut client| client.request(&["FLUSHALL"]));
    matches!(flushed, Ok(reply) if reply == Reply::OK)
}
