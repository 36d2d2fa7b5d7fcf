//! The commands of README and `docs/`, typed one after the other as a newcomer would.
//!
//! Each page has a terminal of its own, in an empty directory and, where the machine allows it, with a
//! network of its own, so that ports such as 6379 are free. A block of code is run unless it names a
//! language. A command must succeed, unless its comment says what it prints:
//!
//! ```text
//! redis-cli GET greeting    # → hello
//! talus cluster health      # soon → healthy       (repeated until it does)
//! ```
//!
//! A page that links to README's cluster of three begins with that. One page alone: `PAGE=grow`.

use std::fs::{File, read_dir, read_to_string, write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use needs::needs;
use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag};

/// The heading in README of the cluster that other pages practise with, and the link to it.
const PRACTICE: (&str, &str) =
    ("### Start a cluster of three", "README.md#start-a-cluster-of-three");

/// Commands that serve until they are stopped. Without a `&` they go on as if in another terminal.
const SERVERS: [&str; 4] = ["make run", "talus serve", "talus playground --", "redis-server"];

/// Pages at a time, where each has its own network. Most of their time is waiting.
const LANES: usize = 3;

/// What the commands mean here: `make run` starts the test binary, clients fail when the server answers with an
/// error, and all ends when whoever holds the standard input is gone. Every process inherits the lock on
/// the lane, so the next page begins when the last of them has ended.
const TERMINAL: &str = r#"
set -eu
exec 3<&0 </dev/null 4>"$LANE"
{ cat <&3; kill -KILL 0; } >/dev/null 2>&1 & disown
flock 4
ip link set lo up || true
make() { [[ $* == run ]] || { echo "a page may only run: make run"; return 1; }; talus serve; }
redis-cli() { command redis-cli -e "$@"; }
curl() { command curl -f "$@"; }
servers=0
serve() {
  local log=server-$((++servers)).log _
  "$@" >"$log" 2>&1 & disown
  for _ in $(seq 600); do
    if grep -q -e ready -e Ready "$log"; then return; fi
    kill -0 $! || break
    sleep 0.1
  done
  cat "$log"
  return 1
}
prints() {
  local end=$((SECONDS + $1)) said
  until said=$(set +v; eval "$3" 2>&1 || true); [[ $said == *"$2"* ]]; do
    if ((SECONDS >= end)); then echo "$said"; return 1; fi
    sleep 0.2
  done
}
set -v
"#;

/// The lines of the blocks of code that name no language.
fn commands(text: &str) -> Vec<String> {
    let events = Vec::from_iter(Parser::new(text));
    let is_run = |event: &Event| matches!(event, Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(name))) if name.is_empty());
    let blocks = events.split(is_run).skip(1).flat_map(|after| {
        after
            .iter()
            .map_while(|event| if let Event::Text(text) = event { Some(&**text) } else { None })
    });
    String::from_iter(blocks).lines().map(String::from).collect()
}

/// A line as the terminal gets it.
fn typed(line: &str) -> String {
    let (command, comment) = line.split_once(" # ").unwrap_or((line, ""));
    let quoted = |text: &str| format!("'{}'", text.trim().replace('\'', r"'\''"));
    let serves = SERVERS.iter().any(|server| command.starts_with(server));
    match comment.split_once("→ ") {
        Some(("", text)) => format!("prints 0 {} {}\n", quoted(text), quoted(command)),
        Some(("soon ", text)) => format!("prints 90 {} {}\n", quoted(text), quoted(command)),
        Some(_) => panic!("neither `# →` nor `# soon →`: {line}"),
        None if serves && !command.trim_end().ends_with('&') => format!("serve {command}\n"),
        None => format!("{command}\n"),
    }
}

fn script(page: &Path) -> String {
    let (text, readme) = (read_to_string(page).unwrap(), read_to_string("README.md").unwrap());
    let practice = readme.split_once(PRACTICE.0).unwrap().1.split("\n##").next().unwrap();
    let before = if text.contains(PRACTICE.1) { commands(practice) } else { Vec::new() };
    before.iter().chain(&commands(&text)).map(|line| typed(line)).collect()
}

/// The options with which `unshare` gives a program a network and process ids of its own, if it can.
fn apart() -> Option<&'static [&'static str]> {
    const OWN: &[&str] = &["--map-root-user", "--net", "--pid", "--fork", "--kill-child"];
    let tried = |options: &[&str]| Command::new("unshare").args(options).arg("true").status();
    [&OWN[1..], OWN].into_iter().find(|options| tried(options).is_ok_and(|it| it.success()))
}

/// The Markdown files directly in `docs/`. Design notes have no commands to run.
fn pages() -> Vec<PathBuf> {
    let docs = read_dir("docs").unwrap().map(|page| page.unwrap().path());
    let mut pages =
        Vec::from_iter(docs.filter(|page| page.extension().is_some_and(|it| it == "md")));
    pages.sort();
    pages
}

#[needs(redis_cli, ip)]
#[test]
fn the_readme_tour_works() {
    assert!(script("README.md".as_ref()).matches("prints").count() > 8, "README checks little");
    run_all(&["README.md".into()]);
}

#[needs(redis, curl, ip)]
#[test]
fn what_the_pages_say_works() {
    let mut pages = pages();
    if let Ok(name) = std::env::var("PAGE") {
        pages.retain(|page| page.file_stem().unwrap() == name.as_str());
    }
    pages.retain(|page| !script(page).is_empty());
    assert!(!pages.is_empty(), "no page with commands was selected");
    run_all(&pages);
}

fn run_all(pages: &[PathBuf]) {
    let (apart, own) = (apart(), tempfile::tempdir().unwrap());
    // Without network namespaces, all pages of both tests share the ports, and hence one lock.
    let shared = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let (lanes, locks) = if apart.is_some() { (LANES, own.path()) } else { (1, shared) };
    let failures = std::thread::scope(|scope| {
        let runs = Vec::from_iter(pages.iter().enumerate().map(|(at, page)| {
            let lane = locks.join(format!("lane-{}", at % lanes));
            scope.spawn(move || run(page, apart, &lane))
        }));
        String::from_iter(runs.into_iter().filter_map(|run| run.join().unwrap().err()))
    });
    assert!(failures.is_empty(), "{failures}");
}

#[test]
fn the_targets_that_are_named_exist() {
    let makefiles = ["Makefile", "conf/package/packages.mk"].map(|it| read_to_string(it).unwrap());
    let makefiles = makefiles.concat();
    let rules = makefiles.lines().filter(|line| !line.starts_with(['#', '\t']));
    let targets = Vec::from_iter(rules.filter_map(|line| Some(line.split_once(':')?.0)));
    let targets = Vec::from_iter(targets.iter().flat_map(|names| names.split(' ')));
    let pages = pages().into_iter().chain(["README.md".into()]);
    let text = String::from_iter(pages.map(|page| read_to_string(page).unwrap()));
    let in_blocks = text.split("```").skip(1).step_by(2).flat_map(|it| it.split("\nmake ").skip(1));
    for named in text.split("`make ").skip(1).chain(in_blocks) {
        let target = named.split([' ', '`', '\n']).next().unwrap();
        assert!(targets.contains(&target), "no target {target}");
    }
}

/// Runs the commands of a page in an empty directory. If one fails, returns all that was said.
fn run(page: &Path, apart: Option<&[&str]>, lane: &Path) -> Result<(), String> {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    write(at("script"), TERMINAL.to_owned() + &script(page)).unwrap();
    let output = File::create(at("output")).unwrap();
    let binaries = Path::new(env!("CARGO_BIN_EXE_talus")).parent().unwrap();
    let path = format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap());
    let mut terminal = Command::new(if apart.is_some() { "unshare" } else { "env" })
        .args(apart.unwrap_or_default())
        .args(["bash", "script"])
        .current_dir(dir.path())
        .envs([("HOME", dir.path()), ("TMPDIR", dir.path()), ("LANE", lane)])
        .env("PATH", path)
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(output.try_clone().unwrap())
        .stderr(output)
        .spawn()
        .unwrap();
    let held = terminal.stdin.take();
    let status = terminal.wait().unwrap();
    drop(held);
    let said = || format!("--- {}\n{}\n", page.display(), read_to_string(at("output")).unwrap());
    if status.success() { Ok(()) } else { Err(said()) }
}
