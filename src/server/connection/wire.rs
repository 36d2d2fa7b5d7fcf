//! The bytes of one connection: what was read and is not understood yet, what is to be written.
//!
//! Invariants
//! * Of a reply that the client does not want to hear nothing is ever among what is to be written.
//! * Replies that a client does not take yet do not keep its requests from being read, up to
//!   the query buffer limit. So it may send a long pipeline before it reads anything.
//! * All but the backlog is charged to the budget of all clients. Of a reply that is made while it is
//!   written that is one piece, for which there is always room.
//! * A client that takes nothing for `STALL_MAX` while replies wait is given up; one that takes
//!   them slowly only if others lack what is held for it.
//! * What is pushed to the client is written between replies, never amid one.

mod read_ahead;

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use resp::{PIECE_BYTES, Protocol, Reply};
use tokio::sync::mpsc;

use super::limits::{KEEP_BYTES, READ_BYTES_MAX, READ_BYTES_MIN, WRITE_BYTES};
use super::socket::{Passed, Socket};
use crate::resources::backlog::Backlog;
use crate::resources::budget::{PATIENCE, Share};
use crate::{Client, Server, now};

/// How long a client may leave its replies unread, and a large request unfinished.
const STALL_MAX: Duration = Duration::from_secs(60);
/// Who takes longer for a piece of a long reply is slow.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// When something began on a connection.
#[derive(Clone, Copy)]
pub struct Begun {
    at: Instant,
    /// How long others had waited for the client by then.
    waited: Duration,
    /// See [`Wire::produced`].
    produced: u64,
}

/// Both directions of a connection.
pub struct Wire {
    server: Arc<Server>,
    client: Arc<Client>,
    socket: Socket,
    /// Read and not understood yet.
    pub input: BytesMut,
    /// Read ahead; follows `input`.
    backlog: Backlog,
    /// Bytes read since the stall timer was last restarted.
    sent_while_stalled: usize,
    /// To be written.
    pub output: BytesMut,
    /// Bytes written so far.
    written: u64,
    /// Bytes of requests that were understood and are still needed.
    pub kept: usize,
    /// Whether the client wants to hear the reply to the request in hand: see CLIENT REPLY.
    pub is_heard: bool,
    /// How long others have waited for the client to take replies, all together.
    waited: Duration,
    /// Bytes of the request that is arriving, as far as they are announced and there is room.
    announced: usize,
    share: Share,
    /// Bytes read at once.
    read_bytes: usize,
    /// When replies that wait began to wait, or the client last took some of them.
    stalled: Option<Instant>,
    /// Since when more waits than the soft limit allows.
    over_soft: Option<Instant>,
}

enum Step {
    Read(usize),
    Wrote(usize),
    Pushed,
    Killed,
    Late,
}

impl Wire {
    /// A connection on which nothing has been said.
    pub fn new(server: Arc<Server>, client: Arc<Client>, socket: Socket) -> Self {
        let share = server.budget.share();
        Self {
            backlog: Backlog::new(Arc::clone(&server.budget)),
            sent_while_stalled: 0,
            server,
            client,
            socket,
            input: BytesMut::new(),
            output: BytesMut::new(),
            written: 0,
            kept: 0,
            is_heard: true,
            waited: Duration::ZERO,
            announced: 0,
            share,
            read_bytes: READ_BYTES_MIN,
            stalled: None,
            over_soft: None,
        }
    }

    /// The same connection, on the threads on which this is called.
    ///
    /// # Errors
    /// When there are no descriptors left to wait with.
    pub fn moved(self) -> io::Result<Self> {
        Ok(Self { socket: self.socket.moved()?, ..self })
    }

    /// Nothing more is written.
    pub fn close(&mut self) {
        self.socket.close();
    }

    /// Who is at the other end.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Something begins whose time is to be taken.
    pub fn begin(&self) -> Begun {
        self.begun_at(now())
    }

    /// The same a moment ago, since when nobody has waited for the client.
    pub fn begun_at(&self, at: Instant) -> Begun {
        Begun { at, waited: self.waited, produced: self.produced() }
    }

    /// The bytes of all output so far, written or not.
    pub fn produced(&self) -> u64 {
        self.written + self.output.len() as u64
    }

    /// The bytes of output since something began.
    pub fn produced_since(&self, begun: Begun) -> u64 {
        self.produced().saturating_sub(begun.produced)
    }

    /// How long it has taken until now, less what the client took to take replies.
    pub fn took(&self, begun: Begun) -> Duration {
        begun.at.elapsed().saturating_sub(self.waited - begun.waited)
    }

    /// Puts a reply behind those that wait, unless the client does not want to hear it.
    pub fn reply(&mut self, reply: &Reply, protocol: Protocol) {
        if let Reply::Error(error) = reply {
            self.server.telemetry.error(&error.to_string());
        }
        if self.is_heard {
            let encode = || resp::encode(reply, protocol, &mut self.output);
            proto::codec::without_stalling(reply.held_bytes(), encode);
        }
    }

    /// Reads once, unless something is pushed first, and writes meanwhile. False at the client's end,
    /// after a kill or too long a silence.
    ///
    /// # Errors
    /// When the connection broke, or replies were not taken.
    pub async fn receive(&mut self) -> io::Result<bool> {
        loop {
            self.write_pushes()?;
            self.settle();
            if self.backlog.pop_into(&mut self.input) {
                tokio::task::coop::consume_budget().await;
                return Ok(true);
            }
            match self.step(true, true).await? {
                Step::Read(bytes) => {
                    self.read(bytes);
                    return Ok(bytes > 0);
                }
                Step::Wrote(bytes) => self.wrote(bytes),
                // It is written with the next call, perhaps on other threads.
                Step::Pushed => return Ok(true),
                Step::Killed => return Ok(false),
                Step::Late if self.output.is_empty() => return Ok(false),
                Step::Late => return Err(self.give_up("the client is not reading its replies")),
            }
        }
    }

    /// Waits for something on behalf of the client, who may be silent for as long. Meanwhile replies and pushes are
    /// written, and requests are read: only so is it noticed that the client is gone.
    ///
    /// # Errors
    /// When it is gone or was killed, or replies were not taken.
    pub async fn while_connected<T>(&mut self, awaited: impl Future<Output = T>) -> io::Result<T> {
        self.push().await?;
        let since = now();
        self.client.note_blocked(true);
        let ended = tokio::select! {
            biased;
            Err(gone) = self.stay_connected() => Err(gone),
            awaited = awaited => Ok(awaited),
        };
        self.client.note_blocked(false);
        self.waited += since.elapsed();
        let awaited = ended?;
        self.finish_push().await?;
        Ok(awaited)
    }

    async fn stay_connected(&mut self) -> io::Result<Infallible> {
        self.input.reserve(READ_BYTES_MIN);
        loop {
            self.write_pushes()?;
            match self.step(true, true).await? {
                Step::Read(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Step::Read(bytes) => {
                    self.read_ahead(bytes);
                    if let Some(overflow) = self.overflow() {
                        return Err(self.disconnect_for(overflow));
                    }
                }
                Step::Wrote(bytes) => self.wrote(bytes),
                Step::Pushed => {}
                Step::Killed => return Err(io::Error::other("killed")),
                Step::Late => return Err(self.give_up("the client is not reading its replies")),
            }
        }
    }

    /// Writes what has been pushed, as far as the client takes it at once. Of the rest only a part is held here.
    fn write_pushes(&mut self) -> io::Result<()> {
        if self.client.mailbox.has_some() {
            let room = WRITE_BYTES.saturating_sub(self.output.len());
            self.client.mailbox.take(self.client.protocol(), &mut self.output, room);
            if !self.write_now()? {
                self.stalled.get_or_insert_with(now);
            }
        }
        Ok(())
    }

    /// Puts the rest of a push of which a part was written behind it, before anything else is.
    ///
    /// # Errors
    /// As [`Wire::push`].
    pub async fn finish_push(&mut self) -> io::Result<()> {
        if self.client.mailbox.has_some() {
            self.take_pushed(self.client.mailbox.begun(), self.client.protocol()).await?;
        }
        Ok(())
    }

    /// Puts all that has been pushed until now behind the replies that wait.
    ///
    /// # Errors
    /// As [`Wire::push`].
    pub async fn take_pushes(&mut self, protocol: Protocol) -> io::Result<()> {
        let (_, bytes) = self.client.mailbox.held();
        self.take_pushed(bytes, protocol).await
    }

    /// Takes so many bytes of what has been pushed, no faster than there is room for them: all clients share what
    /// is in their mailboxes, and nobody shares what is here.
    async fn take_pushed(&mut self, mut bytes: usize, protocol: Protocol) -> io::Result<()> {
        while bytes > 0 {
            let some = bytes.min(WRITE_BYTES);
            self.client.mailbox.take(protocol, &mut self.output, some);
            bytes -= some;
            if self.output.len() >= WRITE_BYTES {
                self.push().await?;
            }
        }
        Ok(())
    }

    /// Whatever the connection is ready for first.
    async fn step(&mut self, reads: bool, takes_pushes: bool) -> io::Result<Step> {
        let deadline = self.deadline();
        let has_room = self.output.len() < WRITE_BYTES;
        Ok(tokio::select! {
            biased;
            passed = self.socket.pass(reads.then_some(&mut self.input), &self.output) => {
                match passed? {
                    Passed::In(bytes) => Step::Read(bytes),
                    Passed::Out(bytes) => Step::Wrote(bytes),
                }
            }
            () = self.client.killed_or_pushed(takes_pushes && has_room) => {
                if self.client.is_killed() { Step::Killed } else { Step::Pushed }
            }
            () = until(deadline) => Step::Late,
        })
    }

    /// When the client has been silent, or idle with its replies, for too long.
    fn deadline(&self) -> Option<Instant> {
        let config = self.server.config.now();
        let soft = config.server.output_limits.normal.soft_s.duration();
        let silence = config.server.idle_timeout_s.duration();
        // Who listens has nothing to say, nor has who waits.
        let waits = self.client.is_blocked();
        let listens = || self.client.is_subscriber() || self.client.is_monitor();
        let may_be_silent = silence.is_zero() || listens() || waits;
        let silent = (!may_be_silent && self.stalled.is_none()).then(|| now() + silence);
        let unfinished = (self.announced > 0 && !waits).then(|| now() + STALL_MAX);
        let stalled = self.stalled.map(|since| since + STALL_MAX);
        let over_soft = self.over_soft.map(|since| since + soft);
        [silent, unfinished, stalled, over_soft].into_iter().flatten().min()
    }

    fn read(&mut self, bytes: usize) {
        self.server.telemetry.counters.net_input_bytes.add(bytes as u64);
        self.server.telemetry.counters.net_reads.increment();
        self.note_sending(bytes);
        let much = bytes >= self.read_bytes;
        self.read_bytes = if much { READ_BYTES_MAX } else { READ_BYTES_MIN };
        self.note();
    }

    fn wrote(&mut self, bytes: usize) {
        self.server.telemetry.counters.net_output_bytes.add(bytes as u64);
        self.server.telemetry.counters.net_writes.increment();
        let _ = self.output.split_to(bytes);
        self.written += bytes as u64;
        self.stalled = (!self.output.is_empty()).then(now);
        if self.output.is_empty() {
            self.over_soft = None;
        }
    }

    /// Writes what the client takes at once. The rest waits if there is room for it; if not, the
    /// client has to take it first.
    ///
    /// # Errors
    /// When the connection broke, or replies were not taken.
    pub async fn push(&mut self) -> io::Result<()> {
        if self.write_now()? {
            return Ok(());
        }
        self.stalled.get_or_insert_with(now);
        self.check_limits()?;
        if self.share.try_set(self.held()) { Ok(()) } else { self.drain().await }
    }

    /// Writes what the client takes at once. Whether that is all.
    fn write_now(&mut self) -> io::Result<bool> {
        if !self.output.is_empty() {
            match self.socket.try_write(&self.output) {
                Ok(bytes) => self.wrote(bytes),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(self.output.is_empty())
    }

    /// Writes a reply while it is made elsewhere.
    ///
    /// The client may be sending a long pipeline before it takes anything, so that is read meanwhile.
    ///
    /// # Errors
    /// As [`Wire::drain`], and when others lacked what was held for a client that is slow.
    pub async fn relay(&mut self, mut pieces: mpsc::Receiver<BytesMut>) -> io::Result<()> {
        // If it is not heard, whoever makes it learns now that nobody takes it.
        while self.is_heard
            && let Some(piece) = self.next(&mut pieces).await?
        {
            self.make_way().await?;
            self.output = piece;
            self.share.set(self.held());
            self.write_now()?;
        }
        Ok(())
    }

    /// Sees to it that the client takes what waits, at a piece in `STALL_MAX` or faster: whoever makes
    /// the rest holds a thread, a snapshot and perhaps much more meanwhile. If others lack that, who is
    /// slow has to go.
    async fn make_way(&mut self) -> io::Result<()> {
        let pieces = self.output.len().div_ceil(PIECE_BYTES).max(1) as u32;
        let shortage = Arc::clone(&self.server.long.shortage);
        loop {
            let backlog = self.backlog.bytes();
            let is_too_slow = async {
                tokio::time::sleep(SLOW_AFTER * pieces).await;
                let rest = (STALL_MAX - SLOW_AFTER) * pieces;
                tokio::time::timeout(rest, shortage.reaches_me()).await.is_ok()
            };
            let blocks_others = tokio::select! {
                biased;
                taken = self.drain() => return taken,
                blocks_others = is_too_slow => blocks_others,
            };
            let is_sending = self.backlog.bytes() >= backlog + READ_BYTES_MAX;
            if blocks_others || !is_sending {
                return Err(self.give_up("the client is reading a large reply too slowly"));
            }
        }
    }

    async fn next(&self, pieces: &mut mpsc::Receiver<BytesMut>) -> io::Result<Option<BytesMut>> {
        tokio::select! {
            piece = pieces.recv() => Ok(piece),
            () = self.client.killed() => Err(io::Error::other("killed")),
        }
    }

    /// Redis's limits of what may wait for one client.
    fn check_limits(&mut self) -> io::Result<()> {
        let limit = self.server.config.now().server.output_limits.normal;
        let is_over = |limit: usize| limit > 0 && self.output.len() > limit;
        if is_over(limit.hard.as_usize()) {
            return Err(self.give_up("output buffer limit"));
        }
        let since = self.over_soft.unwrap_or_else(now);
        self.over_soft = is_over(limit.soft.as_usize()).then_some(since);
        Ok(())
    }

    /// Makes room for a request of which so many bytes are announced. False if there was none for
    /// too long.
    ///
    /// # Errors
    /// As [`Wire::drain`].
    pub async fn expect(&mut self, announced: usize) -> io::Result<bool> {
        if announced > 0 && announced == self.announced {
            // An admitted request is not rejected halfway because its buffer has grown.
            return Ok(true);
        }
        self.announced = 0;
        let mut fits = self.share.try_set(self.held_with(announced));
        if !fits {
            self.drain().await?;
            fits = self.await_memory(self.held_with(announced)).await;
        }
        if fits {
            self.announced = announced;
        }
        Ok(fits)
    }

    /// Whether a reply that begins at `start` of the output may wait there. If not, it is taken
    /// away again.
    pub fn admit(&mut self, start: usize) -> bool {
        let fits = self.share.try_set(self.held());
        if !fits {
            self.output = BytesMut::from(self.output.get(..start).unwrap_or_default());
        }
        fits
    }

    /// Adds a reply that was encoded elsewhere, once there is room for it. False if there was none for
    /// too long.
    ///
    /// # Errors
    /// As [`Wire::drain`].
    pub async fn add(&mut self, reply: BytesMut) -> io::Result<bool> {
        let bytes = reply.capacity();
        if !self.share.try_set(self.held() + bytes) && !self.make_room(bytes).await? {
            return Ok(false);
        }
        match self.output.is_empty() {
            true => self.output = reply,
            false => self.output.extend_from_slice(&reply),
        }
        Ok(true)
    }

    /// Makes room for a reply so large, after those before it. False if there was none for too long.
    ///
    /// # Errors
    /// As [`Wire::drain`].
    pub async fn make_room(&mut self, bytes: usize) -> io::Result<bool> {
        self.drain().await?;
        Ok(self.await_memory(self.held() + bytes).await)
    }

    /// Waits until this connection may hold so many bytes. Requests behind a long write keep their memory until it ends.
    async fn await_memory(&mut self, held: usize) -> bool {
        let deadline =
            self.server.replica.load().consensus.progress().deadline(raft::Wait::Memory, PATIENCE);
        while !self.share.wait_for(held).await {
            if deadline.has_passed() || self.client.is_killed() {
                return false;
            }
        }
        true
    }

    /// Whether so many bytes of requests may be kept, after pending replies have been written if necessary.
    ///
    /// # Errors
    /// As [`Wire::drain`].
    pub async fn keep(&mut self, kept: usize) -> io::Result<bool> {
        if self.try_keep(kept) {
            return Ok(true);
        }
        self.drain().await?;
        let progress = self.server.replica.load().consensus.progress().clone();
        if progress.has_advanced(raft::Wait::Memory, PATIENCE) {
            Box::pin(self.await_memory(self.held() - self.kept + kept)).await;
        }
        Ok(self.try_keep(kept))
    }

    fn try_keep(&mut self, kept: usize) -> bool {
        // The announced request has arrived and is part of `kept`.
        self.announced = 0;
        let before = std::mem::replace(&mut self.kept, kept);
        let fits = self.share.try_set(self.held());
        if !fits {
            self.kept = before;
        }
        fits
    }

    /// What this connection holds.
    fn held(&self) -> usize {
        self.held_with(self.announced)
    }

    /// What it would hold if the request that is arriving were so long.
    fn held_with(&self, announced: usize) -> usize {
        self.input.capacity().max(announced) + self.output.capacity() + self.kept
    }

    /// Gives back what is not needed, and makes room for what is read next.
    fn settle(&mut self) {
        // The few bytes of capacity behind a large reply keep its whole allocation alive.
        if self.output.is_empty() && self.output.try_reclaim(16 * WRITE_BYTES) {
            self.output = BytesMut::new();
        }
        for buffer in [&mut self.input, &mut self.output] {
            if buffer.is_empty() && buffer.capacity() > KEEP_BYTES {
                *buffer = BytesMut::new();
            }
        }
        self.input.reserve(self.read_bytes);
        self.share.set(self.held());
        self.note();
    }

    /// For CLIENT LIST.
    fn note(&self) {
        let free = self.input.capacity() - self.input.len();
        let unread = self.input.len() + self.backlog.bytes();
        let total = self.held() + self.backlog.bytes() + size_of::<Self>();
        self.client.note_memory([unread, free, self.kept, self.output.len(), total]);
    }

    /// Says why a client that does not read its replies is disconnected.
    fn give_up(&self, reason: &'static str) -> io::Error {
        self.server.telemetry.counters.output_limit_disconnections.increment();
        tracing::warn!(client = %self.client.describe(), "closed: {reason}");
        io::Error::other(reason)
    }
}

async fn until(deadline: Option<Instant>) {
    match deadline {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}
