//! Nodes of a cluster in one process, each with a runtime and a port of its own.

pub mod list;
pub mod proxy;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use raft::{
    ClusterId, Consensus, ConsensusService, Node, NodeId, Options, PeerOptions, Peers, Setup,
    ShardId, Speakers, Starts, WriteError,
};
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::runtime::Runtime;

use list::{List, Shared};
use raft::log::{Wal, WalOptions};

pub const CLUSTER: ClusterId = ClusterId(*b"cluster-of-tests");
/// A wait that takes longer than this counts as a hang.
pub const LONG: Duration = Duration::from_secs(60);

/// What survives the death of a process.
pub struct Disk {
    pub id: NodeId,
    pub address: SocketAddr,
    pub advertised: SocketAddr,
    pub dir: TempDir,
    pub starts: Starts,
    _port: TcpSocket,
}

/// A running node.
pub struct TestNode {
    pub disk: Arc<Disk>,
    pub consensus: Consensus<List>,
    pub list: Shared,
    /// Why it must not go on.
    #[allow(dead_code, reason = "only `raft/src/tests.rs` brings one about")]
    pub fault: Arc<Mutex<Option<String>>>,
    /// No sync of its log ends while this is set.
    pub disk_hangs: Arc<AtomicBool>,
    wal: Wal,
    runtime: Option<Runtime>,
}

pub fn info(address: SocketAddr) -> Node {
    Node { rpc: address.to_string(), ..Node::default() }
}

/// Binds without listening: connections are refused, the kernel gives the port to no other test, and a node can still
/// listen on it. Fails while a node listens.
fn reserve(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

impl Disk {
    pub async fn new(id: NodeId) -> Self {
        let port = reserve(([127, 0, 0, 1], 0).into()).expect("binds");
        let address = port.local_addr().expect("bound");
        let dir = tempfile::tempdir().expect("creates");
        Self { id, address, advertised: address, dir, starts: Starts::default(), _port: port }
    }

    /// From now on others are to reach it by a proxy.
    pub async fn proxy(&mut self) -> proxy::Proxy {
        let proxy = proxy::Proxy::start(self.address).await;
        self.advertised = proxy.address;
        proxy
    }

    pub async fn start(self, options: Options) -> TestNode {
        self.start_in(CLUSTER, options).await
    }

    pub async fn start_in(self, cluster: ClusterId, options: Options) -> TestNode {
        self.start_with(Shared::default(), cluster, options).await
    }

    /// Starts a node whose state machine has kept its state.
    pub async fn start_with(
        mut self,
        list: Shared,
        cluster: ClusterId,
        options: Options,
    ) -> TestNode {
        self.starts.count(0);
        let runtime = raft::runtime(1).expect("starts");
        let peers = Peers::new(runtime.handle().clone(), PeerOptions::default());
        let service = ConsensusService::default();
        let disk_hangs = Arc::default();
        let options_of_log = log_options(Arc::clone(&disk_hangs));
        let wal = open_log(&self.dir.path().join("log"), &options_of_log).await;
        let fault = Arc::<Mutex<Option<String>>>::default();
        let heard = Arc::clone(&fault);
        let setup = Setup {
            cluster,
            shard: ShardId(0),
            node: self.id,
            addresses: info(self.advertised),
            clock: Arc::new(|| 0),
            speakers: Speakers::open(&self.dir.path().join("PEERS"), self.starts.clone())
                .expect("opens"),
            dir: self.dir.path().join("shard"),
            machine: List(list.clone()),
            log: wal.shard(ShardId(0), None),
            peers: peers.clone(),
            options,
            on_fault: Arc::new(move |fault| {
                *heard.lock() = Some(fault.to_owned());
                panic!("{fault}");
            }),
            on_stage: raft::unwatched(),
        };
        let consensus = Consensus::open(setup).await.expect("opens");
        service.register(consensus.clone());
        let server = raft::server().add_service(service.server(peers.message_bytes_max()));
        let address = self.address;
        eventually("the previous listener to close", || reserve(address).is_ok()).await;
        runtime.spawn(async move { server.serve(address).await.expect("serves") });
        let (disk, runtime) = (Arc::new(self), Some(runtime));
        TestNode { disk, consensus, list, fault, disk_hangs, wal, runtime }
    }
}

impl TestNode {
    pub fn id(&self) -> NodeId {
        self.disk.id
    }

    pub fn info(&self) -> Node {
        info(self.disk.address)
    }

    /// How many tasks it has, some for each stream.
    pub fn tasks(&self) -> usize {
        self.runtime.as_ref().map_or(0, |runtime| runtime.metrics().num_alive_tasks())
    }

    /// Keeps its thread of consensus from doing anything, until the result is dropped.
    pub fn hold_up(&self) -> std::sync::mpsc::Sender<()> {
        let (held, released) = std::sync::mpsc::channel();
        self.runtime.as_ref().expect("runs").spawn(async move { released.recv() });
        held
    }

    pub fn items(&self) -> Vec<Bytes> {
        self.list.lock().items.clone()
    }

    /// Dies without a word.
    pub fn kill(self) -> Disk {
        let disk = Arc::clone(&self.disk);
        drop(self);
        Arc::into_inner(disk).expect("no other handle")
    }

    pub async fn write(&self, text: &str) -> Result<Option<usize>, WriteError> {
        self.consensus.write(Bytes::copy_from_slice(text.as_bytes())).await
    }
}

fn log_options(disk_hangs: Arc<AtomicBool>) -> WalOptions {
    let on_sync = Arc::new(move |_| {
        while disk_hangs.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(5));
        }
    });
    WalOptions { on_fatal: Arc::new(|_| ()), on_sync, ..WalOptions::default() }
}

/// The threads of a node that was dropped may hold its log for a moment.
async fn open_log(dir: &Path, options: &WalOptions) -> Wal {
    let started = Instant::now();
    while started.elapsed() < LONG {
        if let Ok((wal, _)) = Wal::open(dir, options.clone()) {
            return wal;
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
    Wal::open(dir, options.clone()).expect("opens").0
}

/// Three voters with a leader.
pub async fn three(options: Options) -> Vec<TestNode> {
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(Disk::new(id).await.start(options.clone()).await);
    }
    let members: BTreeMap<NodeId, Node> =
        nodes.iter().map(|node| (node.id(), node.info())).collect();
    nodes[0].consensus.initialize(members).await.expect("founded");
    leader(&nodes).await;
    nodes
}

/// The position of a node that leads and says so itself.
pub async fn leader(nodes: &[TestNode]) -> usize {
    let found = || {
        let leads = |node: &TestNode| {
            let status = node.consensus.status();
            status.is_leader()
                && status.applied >= status.last_log
                && nodes.iter().all(|other| other.consensus.status().leader == Some(node.id()))
        };
        nodes.iter().position(leads)
    };
    let mut position = None;
    eventually("a leader", || {
        position = found();
        position.is_some()
    })
    .await;
    let position = position.expect("just seen");
    // From its first quorum on it takes writes.
    nodes[position].consensus.read_index().await.expect("a barrier");
    position
}

/// Waits for something that must happen soon.
pub async fn eventually(what: &str, mut happened: impl FnMut() -> bool) {
    let started = Instant::now();
    while !happened() {
        assert!(started.elapsed() < LONG, "still waiting for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        // Dropping a runtime waits, which a task of another runtime may not do.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        self.disk_hangs.store(false, Ordering::Relaxed);
        self.wal.close();
    }
}
