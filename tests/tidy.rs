//! The shape of the source tree, kept by a test.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use talus::commands::introspection::syntax::{Argument, Kind, parse};
use talus::commands::{Arity, Command, by_id, names};

/// No file is longer, in lines: split it by what it does.
const LINES_MAX: usize = 600;

fn root() -> &'static Path {
    Path::new(".")
}

fn files_below(dir: &str, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut dirs = vec![root().join(dir)];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|e| e == extension) {
                found.push(path);
            }
        }
    }
    found
}

fn sources() -> Vec<PathBuf> {
    let dirs = [
        "src",
        "raft/src",
        "storage/src",
        "resp/src",
        "proto/src",
        "jepsen/src",
        "jepsen/simulation/src",
        "tests",
    ];
    dirs.iter().flat_map(|dir| files_below(dir, "rs")).collect()
}

/// The crates below `src/`. Each may depend only on those after it.
const LAYERS: [&str; 8] =
    ["node", "admin", "server", "backup", "migrate", "replication", "base", "commands"];

/// The workspace crates that the crate in `dir` depends on.
fn dependencies(dir: &str) -> BTreeSet<&'static str> {
    let text = std::fs::read_to_string(root().join(dir).join("Cargo.toml")).unwrap();
    let names = text.lines().filter_map(|line| line.strip_suffix(".workspace = true"));
    let names = BTreeSet::from_iter(names.map(|name| name.trim_start_matches("talus-")));
    let ours = ["lua", "proto", "raft", "resp", "storage"].into_iter().chain(LAYERS);
    ours.filter(|name| names.contains(name)).collect()
}

#[test]
fn crates_depend_in_one_direction() {
    for leaf in ["resp", "proto", "storage", "jepsen"] {
        assert_eq!(dependencies(leaf), BTreeSet::new());
    }
    assert_eq!(dependencies("src/lua"), BTreeSet::from(["resp"]));
    assert_eq!(dependencies("raft"), BTreeSet::from(["proto"]));
    assert_eq!(dependencies("src/commands"), BTreeSet::from(["lua", "resp", "storage"]));
    for (at, layer) in LAYERS.iter().enumerate() {
        let used = dependencies(&format!("src/{layer}"));
        let above = LAYERS[..at].iter().find(|above| used.contains(*above));
        assert_eq!(above, None, "{layer} depends on a higher layer");
    }
}

#[test]
fn commands_know_neither_network_nor_clock() {
    let forbidden = ["tokio", "std::time", "std::net"];
    let is_test = |path: &PathBuf| path.components().any(|part| part.as_os_str() == "tests");
    for path in files_below("src/commands", "rs").into_iter().filter(|path| !is_test(path)) {
        let text = std::fs::read_to_string(&path).unwrap();
        for word in forbidden {
            let uses = text.lines().any(|l| l.trim_start().starts_with("use ") && l.contains(word));
            assert!(!uses, "{} uses {word}", path.display());
        }
    }
}

#[test]
fn files_are_short_and_say_what_they_are() {
    for path in sources() {
        let text = std::fs::read_to_string(&path).unwrap();
        let is_tests = path.ends_with("tests.rs");
        assert!(is_tests || text.starts_with("//!"), "{} does not say what it is", path.display());
        let lines = text.lines().count();
        assert!(lines <= LINES_MAX, "{} has {lines} lines", path.display());
    }
}

/// All that is missing is told at once, with the file that it belongs into.
#[test]
fn every_command_has_all_it_needs() {
    let scripts = files_below("tests/scripts", "txt");
    let scripts: String = scripts.iter().map(|p| std::fs::read_to_string(p).unwrap()).collect();
    let scripts = scripts.to_ascii_lowercase();
    let rows = names().enumerate().filter_map(|(id, _)| by_id(id));
    let missing: Vec<String> = rows.flat_map(|row| missing(row, &scripts)).collect();
    assert!(missing.is_empty(), "missing:\n{}", missing.join("\n"));
}

fn missing(row: &'static Command, scripts: &str) -> Vec<String> {
    let (name, docs) = (row.name, &row.docs);
    let table = table_of(row);
    let family = table.parent().and_then(Path::file_name).unwrap_or_default().display();
    let needs_script = !name.contains('|') && !row.is_internal() && !name.starts_with("talus");
    let is_called = ["\n", " "].iter().any(|end| scripts.contains(&format!("> {name}{end}")));
    let (told, arity) = (documented_arity(row), row.arity);
    // QUIT takes anything and asks for nothing.
    let is_told = told == arity || !row.subcommands.is_empty() || name == "quit";
    let table = table.display();
    [
        (!docs.since.is_empty(), format!("{table}: {name} does not say since when it exists")),
        (!docs.complexity.is_empty(), format!("{table}: {name} does not say what it costs")),
        (docs.summary.ends_with('.'), format!("{table}: {name} has no sentence that sums it up")),
        (is_told, format!("{table}: {name} documents {told:?} words and takes {arity:?}")),
        (
            is_called || !needs_script,
            format!("tests/scripts/{family}/{name}.txt: no script calls {name}"),
        ),
    ]
    .into_iter()
    .filter_map(|(is_there, what)| (!is_there).then_some(what))
    .collect()
}

/// The file in which the row is.
fn table_of(row: &Command) -> PathBuf {
    let name = format!("(\"{}\"", row.name);
    static TABLES: LazyLock<Vec<(String, PathBuf)>> = LazyLock::new(|| {
        let read = |path: PathBuf| (std::fs::read_to_string(&path).unwrap(), path);
        let files = files_below("src/commands", "rs").into_iter().map(read);
        files.filter(|(text, _)| text.contains("Command::")).collect()
    });
    let table = TABLES.iter().find(|(text, _)| text.contains(&name));
    table.map(|(_, path)| path.clone()).unwrap_or_default()
}

fn documented_arity(row: &Command) -> Arity {
    let arguments = parse(row.docs.syntax);
    let name_words = row.name.split('|').count();
    let words = (name_words + arguments.iter().map(fewest_words).sum::<usize>()) as u8;
    let is_open = arguments.iter().any(is_open);
    if is_open { Arity::AtLeast(words) } else { Arity::Exactly(words) }
}

fn fewest_words(argument: &Argument) -> usize {
    if argument.optional {
        return 0;
    }
    let parts = argument.parts.iter().map(fewest_words);
    let token = usize::from(argument.token.is_some() && argument.kind != Kind::Token);
    token
        + match argument.kind {
            Kind::OneOf => parts.min().unwrap_or_default(),
            Kind::Block => parts.sum(),
            _ => 1,
        }
}

fn is_open(argument: &Argument) -> bool {
    let choices = argument.parts.iter().map(fewest_words);
    let is_uneven = argument.kind == Kind::OneOf && choices.clone().min() != choices.max();
    argument.optional || argument.multiple || is_uneven || argument.parts.iter().any(is_open)
}

/// The harness links nothing of the server, so the names of the bugs are in both. Tests catch the remaining bugs.
#[test]
fn the_harness_looks_for_every_known_bug() {
    let named = |path: &str, before: &str| -> BTreeSet<String> {
        let text = std::fs::read_to_string(root().join(path)).unwrap();
        let quoted = text.split(before).skip(1).filter_map(|rest| {
            let name = rest.trim_start().strip_prefix('"')?.split('"').next()?;
            // Of several words, unlike the name of the feature.
            name.contains('-').then(|| name.to_owned())
        });
        quoted.collect()
    };
    let built = named("raft/src/mutant.rs", " = ");
    assert!(built.len() > 10, "{built:?}");
    let mut listed = named("jepsen/src/run/mutants.rs", "mutant(");
    let code: String = sources().iter().map(|it| std::fs::read_to_string(it).unwrap()).collect();
    let table = std::fs::read_to_string(root().join("tests/mutants/tests.txt")).unwrap();
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        let (mutant, test) = line.split_once(' ').unwrap();
        assert!(code.contains(&format!("fn {test}(")), "{mutant}: there is no test {test}");
        listed.insert(mutant.to_owned());
    }
    assert_eq!(listed, built);
}
