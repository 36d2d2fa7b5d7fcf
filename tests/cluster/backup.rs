//! Backups by `talus backup`, to a directory and to S3, and clusters that are founded with what they restore.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use needs::needs;
use resp::Reply;
use serde_json::Value;

use crate::processes::{Cluster, Node, free_port, installed, until, url_at};

/// A location, and what `talus` needs to use it.
pub struct Backups {
    pub location: String,
    pub env: Vec<(&'static str, String)>,
    dir: tempfile::TempDir,
}

impl Backups {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { location: format!("{}/backups", dir.path().display()), env: Vec::new(), dir }
    }

    pub fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.dir.path().display())
    }

    /// A single node that uses the location.
    pub fn start_node(&self, args: &[&str]) -> Node {
        let exports = self.env.iter().map(|(name, value)| format!(" && export {name}={value}"));
        let setup = format!("umask 022{}", String::from_iter(exports));
        Node::start_after(
            &setup,
            self.dir.path(),
            &[&["--backup-location", &self.location], args].concat(),
        )
    }

    /// A file with a key.
    fn key(&self, name: &str) -> String {
        std::fs::write(self.path(name), name.repeat(32)).unwrap();
        self.path(name)
    }

    /// Fails unless `talus ARGS` exits with `code` and says all of `words`. Returns what it has said.
    #[track_caller]
    fn talus(&self, args: &[&str], code: i32, words: &[&str]) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_talus"));
        let output = command.args(args).envs(self.env.clone()).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let is_said = words.iter().all(|word| text.contains(word));
        assert!(output.status.code() == Some(code) && is_said, "{args:?}: {text}");
        text
    }

    /// The same of `talus backup VERB LOCATION ARGS`.
    #[track_caller]
    pub fn read(&self, verb: &str, args: &[&str], code: i32, words: &[&str]) -> String {
        self.talus(&[&["backup", verb, &self.location], args].concat(), code, words)
    }

    /// The same of `talus backup ARGS` at a node.
    #[track_caller]
    pub fn ask(&self, node: &Node, args: &[&str], code: i32, words: &[&str]) -> String {
        self.talus(&[&["backup"], args, &["--url", &url_at(node.port, "")]].concat(), code, words)
    }

    /// Takes a backup, and returns how many bytes that has written.
    #[track_caller]
    pub fn create(&self, node: &Node) -> u64 {
        let said = self.ask(node, &["create"], 0, &["is verified"]);
        said.split(" new bytes").next().unwrap().rsplit(' ').next().unwrap().parse().unwrap()
    }

    /// The cluster that is founded with what these options restore.
    #[track_caller]
    pub fn found(&self, name: &str, args: &[&str]) -> Cluster {
        self.read("restore", &[args, &["--data-dir", &self.path(name)]].concat(), 0, &[]);
        Cluster::start_in(&[self.path(name).into()], &[])
    }

    /// The ids of the verified backups.
    pub fn verified(&self) -> Vec<String> {
        let names = self.objects("backups").into_iter().map(|it| it.display().to_string());
        let id = |name: String| Some(name.strip_suffix(".verified")?.rsplit('/').next()?.into());
        names.filter_map(id).collect()
    }

    /// The files in a folder of the one cluster.
    pub fn objects(&self, folder: &str) -> Vec<PathBuf> {
        let inside = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten();
        let objects = inside(self.location.as_ref()).flat_map(|it| inside(&it.path().join(folder)));
        let mut objects = Vec::from_iter(objects.map(|object| object.path()));
        objects.sort();
        objects
    }

    /// Puts a file in the place of the directory for a while.
    pub fn fail_during(&self, work: impl FnOnce()) {
        let (here, away) = (&self.location, self.path("away"));
        std::fs::write(&away, "").unwrap();
        let flags = rustix::fs::RenameFlags::EXCHANGE;
        let swap =
            || rustix::fs::renameat_with(rustix::fs::CWD, here, rustix::fs::CWD, &away, flags);
        swap().unwrap();
        work();
        swap().unwrap();
    }
}

pub fn metric(node: &Node, name: &str) -> Option<f64> {
    let mut answer = ureq::get(url_at(node.port, "/metrics")).call().unwrap();
    jepsen::cluster::http::metric(
        &answer.body_mut().read_to_string().unwrap(),
        &format!("talus_{name}"),
    )
}

/// Waits until all that a node has applied is archived.
pub fn await_archive(node: &Node) {
    let applied = metric(node, "raft_applied_index").unwrap();
    until("the archive", || metric(node, "backup_archived_index") >= Some(applied));
}

pub fn warns(node: &Node, words: &str) -> bool {
    node.get("/v1/cluster")["warnings"].to_string().contains(words)
}

/// Writes so many values of 100 kB that cannot be packed.
pub fn fill(node: &Node, name: &str, count: usize) {
    let mut client = node.client().unwrap();
    for number in 0..count {
        let (key, mut value) = (format!("{name}{number}"), vec![0_u8; 100_000]);
        rand::fill(&mut value[..]);
        assert_eq!(client.request(&[b"SET", key.as_bytes(), &value]).unwrap(), Reply::OK);
    }
}

/// The log index and the digest of the state of a node.
pub fn state(node: &Node) -> (String, String) {
    let view = node.get("/v1/digest");
    (view["index"].to_string(), view["replicas"][0]["digest"].as_str().unwrap().into())
}

#[test]
fn every_moment_since_a_backup_is_restored_and_founds_a_cluster() {
    let backups = Backups::new();
    let mut node = Node::start(backups.dir.path(), &["--backup-location", &backups.location]);
    backups.read("list", &[], 1, &["has no backups"]);
    node.say("HSET hash field 1");
    fill(&node, "large", 50);
    let whole = backups.create(&node);
    node.say("SET volatile 1 EX 1000");
    assert!(backups.create(&node) < whole / 10, "files are stored again");

    for line in ["SADD set a b c d", "SPOP set", "XADD stream * f v", "INCR count"] {
        node.say(line);
    }
    node.ask(&["EVAL", "redis.call('SET', 'chance', math.random(1e9))", "0"]);
    let (index, digest) = state(&node);
    let moment = talus::backup::time_text(talus::clock::wall_clock_ms());
    node.kill();
    node.restart();
    node.client().unwrap().pipeline(&[vec!["INCR", "count"], vec!["FLUSHALL"]]).unwrap();
    node.say("SET after 1");
    await_archive(&node);
    let (last, last_digest) = state(&node);
    let old = node.get("/v1/cluster")["cluster"].take();
    drop(node);

    backups.read("list", &[], 0, &["verified", &format!("to {last} can be restored")]);
    backups.read("verify", &[], 0, &[" 1 keys", &last_digest]);
    backups.read("verify", &["--to-index", &index], 0, &[&digest]);
    backups.read("verify", &["--to-time", &moment], 0, &[&digest]);
    backups.read("verify", &["--to-index", "1000000"], 1, &[&format!("reaches log index {last}")]);

    let mut cluster = backups.found("restored", &["--before-flush"]);
    cluster.join(&[]);
    cluster.wait_for("two voters", |c| c.voters() == 2);
    assert_eq!(cluster.nodes[1].say("INCR count"), "3");
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    cluster.await_health();
    assert_eq!(cluster.nodes[0].say("EXISTS hash large49 volatile stream after"), "4");
    assert_ne!(cluster.nodes[0].get("/v1/cluster")["cluster"], old);
    cluster.assert_equal_digests();
}

#[test]
fn nothing_is_restored_over_data_and_nothing_is_served_that_is_half_restored() {
    let backups = Backups::new();
    let mut node = Node::start(backups.dir.path(), &["--backup-location", &backups.location]);
    fill(&node, "large", 5);
    backups.create(&node);
    let own = node.dir().display().to_string();
    backups.read("restore", &["--data-dir", &own], 1, &["in use"]);
    node.kill();
    backups.read("restore", &["--data-dir", &own], 1, &["has data already"]);

    let (dir, port) = (backups.path("restored"), free_port().to_string());
    let mut slow = Command::new(env!("CARGO_BIN_EXE_talus"));
    slow.args(["backup", "restore", &backups.location, "--data-dir", &dir, "--bytes-per-s", "1kb"]);
    let slow = Running(slow.spawn().unwrap());
    until("the restore", || Path::new(&dir).join("SEED.new/store-1").exists());
    drop(slow);
    let serve = ["serve", "--port", &port, "--data-dir", &dir];
    backups.talus(&serve, 1, &["has not finished"]);
    backups.read("restore", &["--data-dir", &dir], 0, &["5 keys"]);
    backups.talus(&[&serve[..], &["--join", &node.address()]].concat(), 1, &["without --join"]);
    assert_eq!(Node::start_in(dir.into(), &[]).say("DBSIZE"), "5");
}

#[test]
fn damage_and_wrong_keys_are_named_and_the_next_backup_shares_no_damage() {
    let backups = Backups::new();
    let (key, other) = (backups.key("key"), backups.key("other"));
    let args = ["--backup-location", &backups.location, "--backup-key-file", &key];
    let node = Node::start(backups.dir.path(), &args);
    fill(&node, "large", 5);
    let whole = backups.create(&node);
    node.say("SET confidential confidential");
    await_archive(&node);
    let [mut chunks, log] = ["files", "log"].map(|folder| backups.objects(folder));
    for object in chunks.iter().chain(&log) {
        let text = String::from_utf8_lossy(&std::fs::read(object).unwrap()).into_owned();
        assert!(!text.contains("confidential") && !text.contains("rocksdb"), "{object:?}");
    }
    backups.read("verify", &[], 1, &["no key file is configured"]);
    backups.read("verify", &["--key-file", &other], 1, &["another key"]);
    backups.read("verify", &["--key-file", &key], 0, &["6 keys"]);

    let dir = backups.path("restored");
    let restore = ["--key-file", &key, "--data-dir", &dir];
    std::fs::write(&log[0], "talus").unwrap();
    backups.read("restore", &restore, 1, &[&format!("{}: damaged", log[0].display())]);
    chunks.sort_by_key(|chunk| chunk.metadata().unwrap().len());
    let largest = chunks.last().unwrap();
    std::fs::remove_file(largest).unwrap();
    backups.read("restore", &restore, 1, &[&format!("{}: missing", largest.display())]);
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);

    backups.ask(&node, &["create"], 1, &["is not verified", "missing"]);
    assert!(warns(&node, "is not verified"));
    assert!(backups.create(&node) >= whole * 9 / 10);
    assert!(!warns(&node, "is not verified"));
    backups.read("list", &["--key-file", &key], 0, &["damaged"]);
    backups.read("restore", &restore, 0, &["6 keys"]);
}

#[test]
fn a_schedule_outlasts_its_leader_and_a_restart_of_all() {
    let backups = Backups::new();
    let args = ["--backup-location", &backups.location, "--set", "backup.keep=2"];
    let mut cluster = Cluster::start_with(3, &args);
    let leader = cluster.await_leader();
    let (follower, leader_id) = ((leader + 1) % 3, cluster.id(leader));
    cluster.nodes[leader].say("SET before 1");
    backups.ask(&cluster.nodes[follower], &["schedule", "--every", "2s"], 0, &["every 2s"]);
    until("a backup", || !backups.verified().is_empty());
    let first = backups.verified().remove(0);
    assert!(!first.ends_with(&format!("-{leader_id}")), "the leader has taken {first}");

    cluster.nodes[leader].kill();
    until("a write", || cluster.nodes[follower].say("SET after 1") == "OK");
    until("the first to be pruned", || !backups.verified().contains(&first));
    cluster.nodes.iter_mut().for_each(Node::kill);
    let before = backups.verified();
    cluster.nodes.iter_mut().for_each(Node::restart);
    until("one more", || backups.verified().last() > before.last());
    let age = |node| metric(node, "backup_verified_age_seconds").is_some_and(|age| age < 100.0);
    until("all to know of it", || cluster.nodes.iter().all(age));

    let node = &cluster.nodes[0];
    backups.ask(node, &["schedule", "--off"], 0, &["no backups are scheduled"]);
    let mut doctor = Command::new(env!("CARGO_BIN_EXE_talus"));
    doctor.args(["doctor", "--port", &node.port.to_string(), "--data-dir"]).arg(node.dir());
    let said = String::from_utf8(doctor.args(args).output().unwrap().stdout).unwrap();
    assert!(said.contains("the last verified backup is"), "{said}");
    drop(cluster);
    backups.read("verify", &[], 0, &["2 keys"]);
}

#[test]
fn a_follower_archives_what_its_leader_does_not() {
    let backups = Backups::new();
    let mut cluster = Cluster::start(1);
    cluster.join(&["--replica", "--backup-location", &backups.location]);
    cluster.await_health();
    let [leader, follower] = &cluster.nodes[..] else { unreachable!() };
    backups.ask(leader, &["create"], 3, &["has no backup location"]);
    backups.create(follower);
    leader.say("SET key 1");
    assert_eq!(follower.say("GET key"), "1");
    await_archive(follower);
    backups.read("verify", &[], 0, &[" 1 keys"]);
}

#[test]
fn a_cluster_that_is_set_back_adds_nothing_to_the_backups_of_its_lost_future() {
    let backups = Backups::new();
    let mut cluster = Cluster::start_with(1, &["--backup-location", &backups.location]);
    let (older, mut node) = (backups.path("older"), cluster.nodes.remove(0));
    node.stop();
    assert!(Command::new("cp").arg("-r").arg(node.dir()).arg(&older).status().unwrap().success());
    node.restart();
    (0..20).for_each(|key| drop(node.say(&format!("SET future:{key} 1"))));
    backups.create(&node);
    node.kill();

    let args = ["--backup-location", &backups.location, "--original-is-gone"];
    let node = Node::start_in(older.into(), &args);
    // Before it has reached the log index of the backup, and after.
    for writes in [0, 40] {
        (0..writes).for_each(|key| drop(node.say(&format!("SET present:{key} 1"))));
        backups.ask(&node, &["create"], 1, &["another history"]);
        until("a warning", || warns(&node, "another history"));
    }
    backups.read("verify", &[], 0, &[" 20 keys"]);
    std::fs::rename(&backups.location, backups.path("lost")).unwrap();
    backups.create(&node);
    backups.read("verify", &[], 0, &[" 40 keys"]);
}

#[test]
fn the_log_waits_for_a_location_that_fails_but_not_for_ever() {
    let backups = Backups::new();
    let short = ["log_segment_bytes", "log_keep_bytes", "snapshot_log_bytes"];
    let short = short.map(|name| format!("--set=raft.{name}=1mb"));
    let args = ["--backup-location", &backups.location, &short[0], &short[1], &short[2]];
    let node = Node::start(backups.dir.path(), &args);
    backups.create(&node);
    backups.fail_during(|| {
        fill(&node, "kept", 25);
        node.say("BGREWRITEAOF");
        until("a warning", || warns(&node, "cannot use the backup location"));
        until("the rewrite", || node.info("aof_rewrite_in_progress") == "0");
        backups.ask(&node, &["create"], 1, &["no backup was taken", "Not a directory"]);
    });
    await_archive(&node);
    backups.read("verify", &[], 0, &["25 keys"]);

    backups.fail_during(|| {
        fill(&node, "dropped", 1);
        let dropped = metric(&node, "raft_applied_index").unwrap();
        fill(&node, "later", 70);
        until("a purge", || metric(&node, "raft_purged_index") >= Some(dropped));
    });
    await_archive(&node);
    until("word of the gap", || warns(&node, "has a gap"));
    backups.read("verify", &[], 1, &["the archive reaches"]);
    backups.ask(&node, &["schedule", "--every", "1day"], 0, &[]);
    until("a backup", || backups.verified().len() == 2);
    until("no warning", || node.get("/v1/cluster")["warnings"] == Value::Array(Vec::new()));
    backups.read("verify", &[], 0, &["96 keys"]);
}

/// A process that ends with the test.
pub struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// rclone's S3, which checks signatures, with one bucket.
pub fn serve_s3(backups: &mut Backups) -> Running {
    let (address, root) = (format!("127.0.0.1:{}", free_port()), backups.path("s3"));
    std::fs::create_dir_all(format!("{root}/bucket")).unwrap();
    let mut rclone = Command::new(installed("TALUS_RCLONE"));
    rclone.args(["serve", "s3", &root, "--addr", &address, "--auth-key", "name,hush-hush"]);
    let server = Running(rclone.stderr(Stdio::null()).spawn().unwrap());
    until("rclone", || TcpStream::connect(&address).is_ok());
    backups.location = "s3://bucket/some/path".into();
    backups.env = vec![
        ("AWS_ENDPOINT", format!("http://{address}")),
        ("AWS_ALLOW_HTTP", "true".into()),
        ("AWS_ACCESS_KEY_ID", "name".into()),
        ("AWS_SECRET_ACCESS_KEY", "hush-hush".into()),
    ];
    server
}

#[needs(rclone)]
#[test]
fn a_bucket_serves_as_a_directory_does() {
    let mut backups = Backups::new();
    let _server = serve_s3(&mut backups);
    let node = backups.start_node(&["--set", "backup.keep=1"]);
    fill(&node, "large", 50);
    backups.create(&node);
    node.say("SET small 1");
    backups.create(&node);
    node.say("SET archived 1");
    await_archive(&node);
    assert!(!node.log().contains("hush"));
    drop(node);
    assert_eq!(backups.read("list", &[], 0, &[]).matches("verified").count(), 1);
    assert_eq!(backups.found("restored", &[]).nodes[0].say("DBSIZE"), "52");

    backups.env.push(("AWS_SECRET_ACCESS_KEY", "wrong-hush".into()));
    let said = backups.read("list", &[], 1, &["s3://bucket/some/path", "403"]);
    assert!(said.lines().count() == 1 && !said.contains("hush"), "{said}");
}

#[test]
fn a_new_backup_directory_is_private() {
    use std::os::unix::fs::MetadataExt;
    let backups = Backups::new();
    backups.create(&backups.start_node(&[]));
    // The folder of the cluster, and the location.
    for dir in backups.objects("files")[0].ancestors().skip(2).take(2) {
        assert_eq!(dir.metadata().unwrap().mode() & 0o777, 0o700, "{dir:?}");
    }
}

#[test]
fn backups_are_verified_in_the_configured_directory() {
    let backups = Backups::new();
    let scratch = backups.path("scratch");
    let node = backups.start_node(&["--set", &format!("backup.verify_dir={scratch}")]);
    backups.ask(&node, &["create"], 1, &["is not verified", &scratch]);
    std::fs::create_dir(scratch).unwrap();
    backups.create(&node);
}
