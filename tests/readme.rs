//! The commands of README and `docs/`, typed one after the other as a newcomer would.
//!
//! They run in a directory and, where the machine allows it, in a network of their own, so that ports
//! such as 6379 are free. What serves goes on in the background, as if in another terminal.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::collections::BTreeSet;
use std::fs::{File, read_dir, read_to_string, write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// What is not run here, and why. It must be in README and in the Makefile.
const NOT_RUN: [(&str, &str); 5] = [
    ("test", "it runs this test"),
    ("compat", "it takes minutes, and a part of it is in `make test`"),
    ("jepsen", "it takes minutes, and is a part of `make test`"),
    ("jepsen-full", "it takes most of an hour"),
    ("jepsen-mutants", "it builds the server once more"),
];

/// Commands that serve until they are stopped.
const SERVERS: [&str; 4] = ["make run", "talus serve", "talus playground --", "redis-server"];

/// What the commands mean here: `make` builds nothing, clients fail when the server answers with an
/// error, and all ends when whoever holds the standard input is gone.
const TERMINAL: &str = r#"
set -eu
exec 3<&0 </dev/null
{ cat <&3; kill -KILL 0; } >/dev/null 2>&1 &
ip link set lo up || true
make() { command make -f "$CHECKOUT/Makefile" -o build RELEASE="$RELEASE" "$@"; }
redis-cli() { command redis-cli -e "$@"; }
curl() { command curl -f "$@"; }
servers=0
serve() {
  local log=server-$((++servers)).log _
  "$@" >"$log" 2>&1 &
  for _ in $(seq 600); do
    if grep -q -e ready -e Ready "$log"; then return; fi
    kill -0 $! || break
    sleep 0.1
  done
  cat "$log"
  return 1
}
set -v
"#;

/// The lines of all code blocks, without their comments.
fn commands() -> Vec<String> {
    let docs = BTreeSet::from_iter(read_dir("docs").unwrap().map(|page| page.unwrap().path()));
    let pages = std::iter::once("README.md".into()).chain(docs);
    let text: String = pages.map(|page| read_to_string(page).unwrap()).collect();
    let blocks = text.split("\n```").skip(1).step_by(2);
    let lines = blocks.flat_map(|block| block.lines().skip(1));
    lines.map(|line| line.split(" #").next().unwrap().trim_end().to_owned()).collect()
}

/// Starts a program with a network and process ids of its own, if that is possible.
fn apart(program: &str) -> Command {
    const OWN: [&str; 5] = ["--map-root-user", "--net", "--pid", "--fork", "--kill-child"];
    let unshare = |options: &[&str], program: &str| {
        let mut command = Command::new("unshare");
        command.args(options).arg(program);
        command
    };
    let works = |options: &&[&str]| unshare(options, "true").status().is_ok_and(|s| s.success());
    match [&OWN[1..], &OWN].into_iter().find(works) {
        Some(options) => unshare(options, program),
        None => Command::new(program),
    }
}

#[test]
fn what_readme_says_works() {
    let makefile = read_to_string("Makefile").unwrap();
    let mut commands = commands();
    for (target, why) in NOT_RUN {
        let place = commands.iter().position(|line| *line == format!("make {target}"));
        commands.remove(place.unwrap_or_else(|| panic!("not in README: {target} ({why})")));
        assert!(makefile.contains(&format!("\n{target}:")), "no target {target}");
    }
    assert!(commands.len() > 8, "README has hardly any commands: {commands:?}");
    let serves = |line: &String| SERVERS.iter().any(|server| line.starts_with(server));
    let typed = commands.iter().map(|line| match serves(line) {
        true => format!("serve {line}\n"),
        false => format!("{line}\n"),
    });
    let script = TERMINAL.to_owned() + &typed.collect::<String>();
    let (is_right, output) = run(&script);
    assert!(is_right, "{output}\n(`make setup-test` installs what is missing)");
}

/// Runs a script in an empty directory. Returns whether it succeeded, and what it said.
fn run(script: &str) -> (bool, String) {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    write(at("script"), script).unwrap();
    let output = File::create(at("output")).unwrap();
    let release = Path::new(env!("CARGO_BIN_EXE_talus")).parent().unwrap();
    let path = format!("{}:{}", release.display(), std::env::var("PATH").unwrap());
    let mut terminal = apart("bash")
        .arg(at("script"))
        .current_dir(dir.path())
        .envs([("HOME", dir.path()), ("TMPDIR", dir.path()), ("RELEASE", release)])
        .env("PATH", path)
        .env("CHECKOUT", std::env::current_dir().unwrap())
        .env_remove("MAKEFLAGS")
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(output.try_clone().unwrap())
        .stderr(output)
        .spawn()
        .unwrap();
    let held = terminal.stdin.take();
    let status = terminal.wait().unwrap();
    drop(held);
    (status.success(), read_to_string(at("output")).unwrap())
}
