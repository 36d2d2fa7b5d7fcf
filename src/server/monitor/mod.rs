//! MONITOR: the requests of the clients of all nodes, a line each (<https://redis.io/docs/latest/commands/monitor/>).
//!
//! A request is shown by the node that gets it, when that begins with it. A node that has monitors asks each other
//! member for a stream of its lines ([`members`]); nobody writes a line while nobody has asked.
//! What a script in the log calls, every node sees for itself.
//!
//! Invariants
//! * The requests of one client are shown in their order. Those of different clients may take effect in another one.
//! * No secret leaves the node that got it.
//! * Nobody waits for a monitor: a client that is slow is disconnected, a member misses lines.

mod line;
mod members;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use resp::Reply;
use storage::Calls;

use super::{Client, Pushes, Server};
use crate::clients::Mailbox;
use crate::session::{Ending, Finished, Plan};
use members::Streams;
pub use members::{MonitorStream, follow_members_for_monitors, serve_monitor};
use talus_base::config::Live;
use talus_base::config::value::OutputLimit;
use talus_commands::{Command, selects};

/// Who is shown the requests of this node.
#[derive(Default)]
pub struct Monitors {
    audience: Mutex<Audience>,
    /// Whether there is anybody: spares the lock.
    has_any: AtomicBool,
    streams: Streams,
}

#[derive(Default)]
struct Audience {
    clients: Vec<Arc<Client>>,
    /// The way to them; it comes with the first.
    pushes: Option<Pushes>,
    /// Each is there as long as the stream to its member.
    members: Vec<Weak<Mailbox>>,
}

impl Monitors {
    /// Whether requests are to be shown.
    pub fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Shows a client nothing any more.
    pub fn remove(&self, client: &Client) {
        if client.is_monitor() {
            client.note_monitor(false);
            self.with_audience(|audience| audience.clients.retain(|it| it.id() != client.id()));
        }
    }

    /// Shows the monitors at this node what scripts in the log have called.
    pub fn show_applied(&self, calls: &Calls) {
        if self.has_any() {
            lines_of(calls).for_each(|line| self.audience.lock().show_clients(line));
        }
    }

    /// Shows the monitors of all nodes the calls of a script that ran only on this node.
    pub(crate) fn show_calls(&self, config: &Live, calls: &Calls) {
        if self.has_any() {
            lines_of(calls).for_each(|line| self.show_everywhere(config, line));
        }
    }

    fn show_everywhere(&self, config: &Live, line: Bytes) {
        let hard = config.now().limits.messages_bytes_max;
        self.with_audience(|audience| {
            audience.show_clients(line.clone());
            for member in audience.members.iter().filter_map(Weak::upgrade) {
                if !member.put(line.clone(), &OutputLimit { hard, ..OutputLimit::default() }) {
                    tracing::warn!("MONITOR buffer limit reached: a member is reading too slowly");
                }
            }
        });
    }

    fn with_audience(&self, work: impl FnOnce(&mut Audience)) {
        let mut audience = self.audience.lock();
        work(&mut audience);
        audience.members.retain(|member| member.upgrade().is_some_and(|it| !it.is_closed()));
        let is_empty = audience.clients.is_empty() && audience.members.is_empty();
        self.has_any.store(!is_empty, Ordering::Relaxed);
    }
}

/// MONITOR. From its reply on, the requests of all members that answer are shown.
pub async fn monitor(server: &Arc<Server>, client: &Arc<Client>) -> Reply {
    if !client.is_monitor() {
        client.note_monitor(true);
        client.expect_pushes();
        server.observers.monitors.with_audience(|audience| {
            audience.pushes = Some(server.pushes.clone());
            audience.clients.push(Arc::clone(client));
        });
        // The permission may have gone while there was no monitor yet that could be closed.
        server.enforce(client);
        members::follow(server).await;
    }
    Reply::OK
}

/// Shows the request of a client that is about to be carried out; before EXEC, those of its transaction.
pub fn show(server: &Server, client: &Client, mut db: u32, plan: &Plan, other: Option<&Finished>) {
    let mut show = |command: &'static Command, request: &[Bytes]| {
        let exists = |db: &u32| *db < server.access().users().config.databases();
        db = selects(command, request).filter(exists).unwrap_or(db);
        if command.is_monitored() {
            let line = line::write(db, client.address(), request);
            server.observers.monitors.show_everywhere(&server.config, line);
        }
    };
    match plan {
        Plan::Read(query) => show(query.command, &query.request),
        Plan::Write(command, item) => item.requests.iter().for_each(|it| show(command, &it.args)),
        Plan::Exec(exec) => exec.requests().for_each(|(command, request)| show(command, request)),
        // These end MONITOR, and their own client is not shown them.
        Plan::Reset(_) | Plan::Close(_) => server.observers.monitors.remove(client),
        _ => {}
    }
    if let Some(finished) = other.filter(|it| it.ending != Ending::Rejected) {
        show(finished.command, &finished.request);
    }
}

/// Counts and shows what scripts have called that were answered as reads.
pub fn report_calls(server: &Server, calls: &Calls) {
    server.telemetry.called_by_scripts(calls.counts());
    server.observers.monitors.show_calls(&server.config, calls);
}

fn lines_of(calls: &Calls) -> impl Iterator<Item = Bytes> {
    calls.requests().map(|(db, request)| line::write(db, "lua", &request))
}

impl Audience {
    fn show_clients(&self, lines: Bytes) {
        let Some(pushes) = &self.pushes else { return };
        let push = pushes.encoded(lines);
        self.clients.iter().for_each(|client| push.send(client));
    }
}
