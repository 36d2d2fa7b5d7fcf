//! Probes the machine for the tools and privileges that tests declare with `#[needs(...)]`.
//!
//! A rerun recompiles the tests, so the script watches only what can change its result.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use Probe::{File, Program, Shell};

enum Probe {
    /// A program in `PATH` or in [`SYSTEM_DIRS`].
    Program(&'static str),
    /// An environment variable, and the suffix that makes its value the path of a file.
    File(&'static str, &'static str),
    /// A description, and a shell command that succeeds if the machine provides it.
    Shell(&'static str, &'static str),
}

const ROOT: Probe = Shell("root with CAP_SYS_ADMIN", "[ $(id -u) = 0 ] && unshare --mount true");
const CLIENTS: Probe = File("TALUS_CLIENTS", "/versions");
const CGROUP_V1: &str = "[ -w /sys/fs/cgroup/memory/memory.limit_in_bytes ]";
const CGROUP: &str = "cd /sys/fs/cgroup && { [ -w memory ] || { [ -w . ] && grep -w memory cgroup.subtree_control; }; }";

const NEEDS: &[(&str, &[Probe])] = &[
    ("browser", &[CLIENTS, Program("node"), Program("chromium")]),
    ("cgroup", &[Shell("a writable memory cgroup", CGROUP)]),
    ("cgroup_v1", &[Shell("a writable version 1 memory cgroup", CGROUP_V1)]),
    ("clients", &[CLIENTS, Program("node")]),
    ("curl", &[Program("curl")]),
    (
        "disks",
        &[
            ROOT,
            Shell("loop devices", "[ -e /dev/loop-control ]"),
            Program("mkfs.ext4"),
            Program("mount"),
            Program("fsfreeze"),
            Program("perl"),
        ],
    ),
    ("exporter", &[Program("prometheus-redis-exporter")]),
    ("ip", &[Program("ip")]),
    ("namespaces", &[ROOT, Program("ip"), Program("nft"), Program("tc"), Program("ss")]),
    ("network", &[Shell("a default IPv4 route", "cut -f2 /proc/net/route | grep -x 00000000")]),
    ("openssl", &[Program("openssl")]),
    ("prometheus", &[Program("prometheus"), Program("promtool")]),
    ("rclone", &[File("TALUS_RCLONE", "")]),
    ("redis", &[Program("redis-server"), Program("redis-cli"), Program("redis-check-rdb")]),
    ("redis8", &[File("TALUS_REDIS8", "")]),
    ("redis_cli", &[Program("redis-cli")]),
    ("root", &[ROOT]),
    ("script", &[Program("script")]),
    ("strace", &[Program("strace")]),
    ("valkey", &[File("TALUS_VALKEY", "")]),
];

const SYSTEM_DIRS: [&str; 3] = ["/usr/local/bin", "/usr/bin", "/usr/sbin"];

impl Probe {
    /// Describes what is missing, and adds the places where it may appear to `awaited`.
    fn missing(&self, awaited: &mut Vec<PathBuf>) -> Option<String> {
        let (what, files, dirs) = match *self {
            Shell(what, script) => {
                let output = Command::new("sh").args(["-c", script]).output();
                return (!output.is_ok_and(|it| it.status.success())).then(|| what.to_owned());
            }
            Program(name) => {
                let path = env::var_os("PATH").unwrap_or_default();
                let system = SYSTEM_DIRS.map(PathBuf::from);
                let dirs = system.iter().cloned().chain(env::split_paths(&path));
                (name.to_owned(), Vec::from_iter(dirs.map(|dir| dir.join(name))), system.to_vec())
            }
            File(variable, suffix) => {
                println!("cargo::rerun-if-env-changed={variable}");
                let file = env::var(variable).ok().map(|value| PathBuf::from(value + suffix));
                let dir = file.as_deref().and_then(Path::parent).filter(|it| it.ends_with("bin"));
                let dirs = Vec::from_iter(dir.map(Path::to_owned));
                (format!("the file ${variable}{suffix}"), Vec::from_iter(file), dirs)
            }
        };
        if let Some(file) = files.iter().find(|file| file.is_file()) {
            println!("cargo::rerun-if-changed={}", file.display());
            return None;
        }
        // Package managers preserve a file's modification time; only its directory shows the change.
        awaited.extend(files.into_iter().chain(dirs));
        Some(what)
    }
}

/// Reruns the script when one of `paths` appears or changes.
///
/// Cargo treats a missing watched path as always changed. Within a watched directory, however, it
/// follows symbolic links and ignores dangling ones.
fn watch(mut paths: Vec<PathBuf>, dir: &Path) -> io::Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    fs::create_dir(dir)?;
    paths.sort();
    paths.dedup();
    // Backdated, so that the links themselves do not count as a change.
    let mut touch = Command::new("touch");
    touch.args(["-h", "-t", "200001010000"]).arg(dir);
    for (number, path) in paths.iter().enumerate() {
        let link = dir.join(number.to_string());
        std::os::unix::fs::symlink(path, &link)?;
        touch.arg(link);
    }
    println!("cargo::rerun-if-changed={}", dir.display());
    touch.status().map(drop)
}

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let (mut awaited, mut rows) = (Vec::new(), String::new());
    for (name, probes) in NEEDS {
        let missing = Vec::from_iter(probes.iter().filter_map(|it| it.missing(&mut awaited)));
        if !missing.is_empty() {
            println!("cargo::rerun-if-env-changed=CI\ncargo::rerun-if-env-changed=TALUS_TEST_ALL");
        }
        rows += &format!("({name:?}, &{missing:?}),\n");
    }
    watch(awaited, &out.join("awaited"))?;
    let is_required = env::var("CI").is_ok_and(|value| value == "true")
        || env::var_os("TALUS_TEST_ALL").is_some_and(|value| !value.is_empty());
    let code = format!(
        "const IS_REQUIRED: bool = {is_required};\nconst PROBED: &[(&str, &[&str])] = &[\n{rows}];\n"
    );
    fs::write(out.join("probed.rs"), code)
}
