//! Clusters of real processes on loopback, with data that goes away with the test.

use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net as unix;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use resp::Reply;
use resp::client::Client;
use rustix::process::{Pid, Signal, kill_process};
use talus::config::address::{HTTP_ABOVE, RPC_ABOVE};

/// How long a test waits before it reports a hang. This is not a latency bound.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// Polls until a condition holds, and returns how long that took.
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) -> Duration {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < PATIENCE, "timed out waiting for {what}");
        // Backing off leaves the CPU to the servers.
        std::thread::sleep(Duration::from_millis(20 + 10 * begun.elapsed().as_secs().min(8)));
    }
    begun.elapsed()
}

/// The path of an outside tool, from an environment variable such as `TALUS_VALKEY`.
///
/// It is read at compile time, as `#[needs]` does, because nextest ignores `.cargo/local.toml`.
pub fn installed(variable: &str) -> PathBuf {
    let path = match variable {
        "TALUS_CLIENTS" => option_env!("TALUS_CLIENTS"),
        "TALUS_RCLONE" => option_env!("TALUS_RCLONE"),
        "TALUS_REDIS8" => option_env!("TALUS_REDIS8"),
        "TALUS_VALKEY" => option_env!("TALUS_VALKEY"),
        _ => None,
    };
    path.unwrap_or_else(|| panic!("{variable} was not set at compile time")).into()
}

/// A process of `talus serve`. Dropping it kills it.
pub struct Node {
    /// Its port for Redis clients.
    pub port: u16,
    dir: PathBuf,
    /// The version it runs.
    program: PathBuf,
    args: Vec<String>,
    /// What a shell does before it becomes the process, such as `ulimit -Sn 256`.
    first: Option<String>,
    child: Option<Child>,
    frozen: bool,
}

impl Node {
    /// Starts a node with data below `dir`, and waits until it answers.
    pub fn start(dir: &Path, args: &[&str]) -> Self {
        Self::start_in(dir.join(format!("node-{}", free_number())), args)
    }

    /// Starts a node with its data in `dir`, its log beside it, and waits until it answers.
    pub fn start_in(dir: PathBuf, args: &[&str]) -> Self {
        let mut node = Self::new(dir, args);
        node.restart();
        node
    }

    /// As `start`, in a shell that does something first, such as `ulimit -Sn 256`.
    pub fn start_after(first: &str, dir: &Path, args: &[&str]) -> Self {
        let mut node = Self::new(dir.join(format!("node-{}", free_number())), args);
        node.first = Some(first.to_owned());
        node.restart();
        node
    }

    /// A node that is not started yet.
    pub fn new(dir: PathBuf, args: &[&str]) -> Self {
        Self {
            port: free_port(),
            dir,
            program: env!("CARGO_BIN_EXE_talus").into(),
            args: args.iter().map(|arg| (*arg).to_owned()).collect(),
            first: None,
            child: None,
            frozen: false,
        }
    }

    /// The node that runs at the same ports from now on, with its data elsewhere.
    pub fn move_to(mut self, dir: PathBuf, args: &[&str]) -> Self {
        self.kill();
        self.dir = dir;
        self.args = args.iter().map(|arg| (*arg).to_owned()).collect();
        self.restart();
        self
    }

    /// Is another version from its next start on.
    pub fn run_as(&mut self, program: PathBuf) {
        self.program = program;
    }

    /// Starts the process again, with the same data.
    pub fn restart(&mut self) {
        self.spawn();
        let begun = Instant::now();
        while self.try_request(&["PING"]).is_err() {
            let ended = self.child.as_mut().unwrap().try_wait().unwrap();
            assert!(ended.is_none(), "node {} has ended: {ended:?}", self.port);
            assert!(begun.elapsed() < PATIENCE, "node {} does not start", self.port);
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Starts the process again, and does not wait for it.
    pub fn spawn(&mut self) {
        let path = self.dir.with_extension("log");
        let log = std::fs::File::options().create(true).append(true).open(path).unwrap();
        let child = self
            .program()
            .args(["serve", "--port", &self.port.to_string(), "--data-dir"])
            .arg(&self.dir)
            .args(["--until-stdin-closes"])
            .args(&self.args)
            .stdin(Stdio::piped())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        self.child = Some(child.unwrap());
    }

    fn program(&self) -> Command {
        let Some(first) = &self.first else { return Command::new(&self.program) };
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!(r#"{first} && exec "$0" "$@""#)]).arg(&self.program);
        shell
    }

    /// Whether the process is gone, by itself or not.
    pub fn has_ended(&mut self) -> bool {
        self.child.as_mut().is_none_or(|child| child.try_wait().unwrap().is_some())
    }

    /// HOST:PORT for clients.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// kill -9.
    pub fn kill(&mut self) {
        self.frozen = false;
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// kill -STOP: it answers nobody, and nobody is told.
    pub fn freeze(&mut self) {
        self.signal(Signal::STOP);
        self.frozen = true;
        // The signal only asks for it: until a thread has taken it, all go on.
        while !self.threads_have_stopped() {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn threads_have_stopped(&self) -> bool {
        let pid = self.pid().as_raw_nonzero();
        let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
        let mut states = threads.map(|thread| std::fs::read_to_string(thread.path().join("stat")));
        // The state comes after the name, which is in brackets.
        states.all(|stat| stat.is_ok_and(|s| s.rsplit(')').next().unwrap().starts_with(" T")))
    }

    /// kill -CONT.
    pub fn thaw(&mut self) {
        self.signal(Signal::CONT);
        self.frozen = false;
    }

    fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    /// For whoever must kill it while somebody else holds the node.
    pub fn pid(&self) -> Pid {
        Pid::from_child(self.child.as_ref().unwrap())
    }

    fn runs(&self) -> bool {
        self.child.is_some() && !self.frozen
    }

    /// The data directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Everything that the process has said, over all its starts.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.with_extension("log")).unwrap_or_default()
    }

    /// SIGTERM; returns the exit code.
    pub fn stop(&mut self) -> Option<i32> {
        // Closing its standard input is how this process is asked to stop.
        let mut child = self.child.take()?;
        drop(child.stdin.take());
        child.wait().ok()?.code()
    }

    /// A connection that times out if the node hangs.
    pub fn client(&self) -> std::io::Result<Client> {
        let client = Client::connect(self.address())?;
        client.set_timeout(Some(PATIENCE))?;
        Ok(client)
    }

    fn try_request(&self, args: &[&str]) -> std::io::Result<Reply> {
        self.client()?.request(args)
    }

    /// One request on a connection of its own, which must be answered.
    pub fn ask(&self, args: &[&str]) -> Reply {
        self.try_request(args).unwrap_or_else(|error| panic!("{args:?} at {}: {error}", self.port))
    }

    /// The same for the words of a line; see [`flat`].
    pub fn say(&self, line: &str) -> String {
        flat(&self.ask(&Vec::from_iter(line.split(' '))))
    }

    /// The body of a GET over HTTP.
    pub fn get(&self, path: &str) -> serde_json::Value {
        ureq::get(url_at(self.port, path)).call().unwrap().body_mut().read_json().unwrap()
    }

    /// A series of `/metrics`, if it is there.
    pub fn metric(&self, series: &str) -> Option<f64> {
        let answer = ureq::get(url_at(self.port, "/metrics")).call();
        let text = answer.unwrap().body_mut().read_to_string().unwrap();
        text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    /// Whether HTTP says that clients should be sent here.
    pub fn is_ready(&self) -> bool {
        ureq::get(url_at(self.port, "/health/ready")).call().is_ok()
    }

    /// Fails unless `talus cluster ARGS` exits with `code` and says all of `words`.
    #[track_caller]
    pub fn expect(&self, args: &[&str], code: i32, words: &[&str]) {
        let (found, text) = self.cli(args);
        let is_said = words.iter().all(|word| text.contains(word));
        assert!(found == code && is_said, "{args:?} exits with {found}: {text}");
    }

    /// What it says of its cluster, if it answers soon.
    fn status(&self) -> Option<serde_json::Value> {
        const SOON: Duration = Duration::from_secs(10);
        let request =
            ureq::get(url_at(self.port, "/v1/cluster")).config().timeout_global(Some(SOON)).build();
        request.call().ok()?.body_mut().read_json().ok()
    }

    /// `talus cluster ARGS` against this node: exit code and output.
    pub fn cli(&self, args: &[&str]) -> (i32, String) {
        cli_at(self.port, args)
    }

    /// A field of INFO that is a number.
    pub fn number(&self, field: &str) -> u64 {
        self.info(field).parse().unwrap()
    }

    /// A field of INFO.
    pub fn info(&self, field: &str) -> String {
        let (Reply::Bulk(text) | Reply::Verbatim { text, .. }) = self.ask(&["INFO", "everything"])
        else {
            panic!("INFO answers no text");
        };
        let text = String::from_utf8_lossy(&text).into_owned();
        let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        line.unwrap_or_else(|| panic!("no {field} in {text}")).to_owned()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = self.log();
            let tail: Vec<&str> = log.lines().rev().take(15).collect();
            eprintln!("--- node {}", self.port);
            tail.iter().rev().for_each(|line| eprintln!("{line}"));
        }
    }
}

/// A process of another program. Dropping it kills it.
pub struct Tool(pub Child);

impl Tool {
    pub fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }
}

impl Drop for Tool {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// All that is in a reply of RESP2, with blanks between.
pub fn flat(reply: &Reply) -> String {
    match reply {
        Reply::Array(parts) => parts.iter().map(flat).collect::<Vec<_>>().join(" "),
        Reply::Bulk(text) => String::from_utf8_lossy(text).into_owned(),
        Reply::Simple(text) => text.to_string(),
        Reply::Integer(number) => number.to_string(),
        Reply::Error(error) => error.to_string(),
        other => format!("{other:?}"),
    }
}

/// A path of HTTP at the node whose Redis clients are served at `port`.
pub fn url_at(port: u16, path: &str) -> String {
    format!("http://127.0.0.1:{}{path}", port + HTTP_ABOVE)
}

/// `talus cluster ARGS` against the node whose Redis clients are served at `port`.
pub fn cli_at(port: u16, args: &[&str]) -> (i32, String) {
    let url = url_at(port, "");
    let mut command = Command::new(env!("CARGO_BIN_EXE_talus"));
    let output = command.arg("cluster").args(args).args(["--url", &url]).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text).into_owned())
}

/// Nodes of one cluster.
pub struct Cluster {
    /// The nodes, by the order of their start.
    pub nodes: Vec<Node>,
    dir: tempfile::TempDir,
}

impl Cluster {
    /// No node yet.
    pub fn empty() -> Self {
        Self { nodes: Vec::new(), dir: tempfile::tempdir().unwrap() }
    }

    /// So many voters.
    pub fn start(voters: usize) -> Self {
        Self::start_with(voters, &[])
    }

    /// So many voters, with these options.
    pub fn start_with(voters: usize, args: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Self { nodes: vec![Node::start(dir.path(), args)], dir };
        for _ in 1..voters {
            cluster.join(args);
        }
        cluster.await_voters(voters);
        cluster
    }

    /// Starts `voters` nodes, and splits the cluster into `shards` shards.
    pub fn start_sharded(voters: usize, shards: usize) -> Self {
        let cluster = Self::start(voters);
        if shards > 1 {
            cluster.nodes[0].expect(&["split", "--shards", &shards.to_string()], 0, &[]);
            cluster.wait_for("steady shards", |it| {
                let view = it.nodes[0].get("/v1/shards");
                view["is_steady"] == true && view["shards"].as_array().unwrap().len() == shards
            });
            cluster.await_health();
        }
        cluster
    }

    /// So many voters of another version.
    pub fn start_as(program: &Path, voters: usize) -> Self {
        let mut cluster = Self::empty();
        for number in 0..voters {
            let founder = cluster.nodes.first().map(Node::address);
            let args: Vec<&str> = founder.iter().flat_map(|it| ["--join", it]).collect();
            cluster.nodes.push(Node::new(cluster.dir().join(format!("older-{number}")), &args));
            cluster.nodes[number].run_as(program.into());
            cluster.nodes[number].restart();
        }
        cluster.await_voters(voters);
        cluster
    }

    /// A voter with its data in each of these directories.
    pub fn start_in(dirs: &[PathBuf], args: &[&str]) -> Self {
        let founder = Node::start_in(dirs[0].clone(), args);
        let join = founder.address();
        let args = [&["--join", join.as_str()], args].concat();
        let mut cluster = Self { nodes: vec![founder], dir: tempfile::tempdir().unwrap() };
        cluster.nodes.extend(dirs[1..].iter().map(|dir| Node::start_in(dir.clone(), &args)));
        cluster.await_voters(dirs.len());
        cluster
    }

    /// Starts another node that joins; it need not vote yet.
    pub fn join(&mut self, args: &[&str]) {
        let members = self.nodes.iter().filter(|n| n.runs()).map(Node::address);
        let members = members.collect::<Vec<_>>().join(" ");
        let args = [&["--join", &members], args].concat();
        self.nodes.push(Node::start(self.dir.path(), &args));
    }

    /// The temporary directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// What the first node that answers says of the cluster. One that was removed says what was.
    fn status(&self) -> Option<serde_json::Value> {
        self.nodes.iter().filter(|n| n.runs()).find_map(Node::status)
    }

    /// Where clients reach the nodes.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(Node::address).collect()
    }

    /// Waits until the cluster is healthy, all members have probed each other and every running node is ready.
    ///
    /// Health alone is one node's view, which can still name a leader that has since restarted.
    #[track_caller]
    pub fn await_health(&self) {
        self.wait_for("health", |c| {
            c.status().is_some_and(|s| s["health"] == "healthy" && has_converged(&s, 0))
                && c.nodes.iter().filter(|n| n.runs()).all(Node::is_ready)
        });
    }

    /// Waits until there are `count` voters and every member knows them. All members must be running.
    #[track_caller]
    pub fn await_voters(&self, count: usize) {
        self.wait_for("all to vote", |c| c.voters() == count);
        self.await_convergence();
    }

    /// Waits until every member has applied the first node's current log and has probed its peers.
    ///
    /// A leader reports a membership change when it appends it, before the other members receive it.
    #[track_caller]
    pub fn await_convergence(&self) {
        let index = self.nodes[0].metric("talus_raft_last_log_index").unwrap() as u64;
        self.wait_for("the members to converge", |c| {
            c.status().is_some_and(|s| has_converged(&s, index))
        });
    }

    /// Waits until no node takes another for down.
    pub fn await_acquaintance(&self) {
        let knows_all = |node: &Node| {
            node.say("CLUSTER NODES").matches(" connected").count() == self.nodes.len()
        };
        self.wait_for("all to know each other", |it| it.nodes.iter().all(knows_all));
    }

    /// So many members, voters or not.
    pub fn members(&self) -> usize {
        self.status().map_or(0, |s| s["members"].as_array().map_or(0, Vec::len))
    }

    /// How many members have a vote.
    pub fn voters(&self) -> usize {
        self.status().map_or(0, |s| s["quorum"]["voters"].as_u64().unwrap_or(0) as usize)
    }

    /// The place in `nodes` of the leader.
    pub fn leader(&self) -> Option<usize> {
        self.leader_in(&self.status()?)
    }

    /// Whether any node already knows a running leader.
    pub fn has_leader(&self) -> bool {
        let mut views = self.nodes.iter().filter(|n| n.runs()).filter_map(Node::status);
        views.any(|status| self.leader_in(&status).is_some())
    }

    fn leader_in(&self, status: &serde_json::Value) -> Option<usize> {
        let leader = status["leader"].as_u64()?;
        let members = status["members"].as_array()?;
        let address = members.iter().find(|m| m["id"] == leader)?["resp"].as_str()?;
        self.nodes.iter().position(|n| n.runs() && n.address() == address)
    }

    /// The member id of a node.
    pub fn id(&self, node: usize) -> u64 {
        self.id_at(&self.nodes[node].address())
    }

    /// The id of the member whose clients are served at an address.
    pub fn id_at(&self, address: &str) -> u64 {
        let status = self.status().unwrap();
        let members = status["members"].as_array().unwrap().clone();
        let member = members.iter().find(|m| m["resp"] == address);
        member.unwrap_or_else(|| panic!("{address} is no member"))["id"].as_u64().unwrap()
    }

    /// Waits until something holds.
    #[track_caller]
    pub fn wait_for(&self, what: &str, holds: impl Fn(&Self) -> bool) -> Duration {
        until(what, || holds(self))
    }

    /// Waits for a leader that confirms its role.
    pub fn await_leader(&self) -> usize {
        let found = std::cell::Cell::new(0);
        let confirms =
            |at: usize| self.nodes[at].status().is_some_and(|s| s["leader"] == s["node"]);
        self.wait_for("a leader", |it| {
            it.leader().inspect(|at| found.set(*at)).is_some_and(confirms)
        });
        found.get()
    }

    /// Fails unless every replica has the same state at one log index.
    pub fn assert_equal_digests(&self) {
        self.wait_for("a digest of each replica of each shard", |it| {
            let url = url_at(it.nodes[it.await_leader()].port, "/v1/digest");
            let view: serde_json::Value = match ureq::get(url).call() {
                // The leader has changed meanwhile.
                Err(ureq::Error::StatusCode(503)) => return false,
                answer => answer.unwrap().body_mut().read_json().unwrap(),
            };
            assert_eq!(view["equal"], true, "replicas differ: {view}");
            let shards = view["shards"].as_array().into_iter().flatten().chain([&view]);
            let mut replicas = shards.flat_map(|shard| shard["replicas"].as_array().unwrap());
            replicas.all(|replica| replica["digest"].is_string())
        });
    }
}

/// Whether every member in a `/v1/cluster` response has applied `index` and has had its probes answered.
fn has_converged(status: &serde_json::Value, index: u64) -> bool {
    status["members"].as_array().unwrap().iter().all(|member| {
        member["applied"].as_u64() >= Some(index)
            && member["unheard"].as_array().is_none_or(Vec::is_empty)
    })
}

/// A free port whose companions for HTTP and gRPC are free too. All are below those that the kernel
/// gives to connections.
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    const PORTS: u16 = HTTP_ABOVE - RPC_ABOVE;
    let offset = (std::process::id() as u16).wrapping_mul(97) % PORTS;
    loop {
        let port = 12_000 + (offset + NEXT.fetch_add(1, Ordering::Relaxed)) % PORTS;
        let free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        if reserve(port) && free(port) && free(port + HTTP_ABOVE) && free(port + RPC_ABOVE) {
            return port;
        }
    }
}

/// Keeps other tests from a port until this process ends. It looks free while its node is down, but that node's
/// clients and peers keep coming.
fn reserve(port: u16) -> bool {
    let name = unix::SocketAddr::from_abstract_name(format!("talus-test-{port}")).unwrap();
    unix::UnixDatagram::bind_addr(&name).map(std::mem::forget).is_ok()
}

fn free_number() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
