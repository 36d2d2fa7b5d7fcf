//! The tables of the code as Markdown: commands, settings, metrics and the command line.
//!
//! Each entry's heading is its name as code, which makes it a term that other pages link to.

use clap::Arg;

use super::CommandLine;
use talus_base::config::settings::SECTIONS;
use talus_base::config::{SETTINGS, Setting};
use talus_base::telemetry::Family;
use talus_commands::{Command, Group};
use talus_server::metric_catalog;

/// Every command that a client may call, by group.
pub fn commands() -> String {
    let rows = talus_commands::all().flat_map(|row| std::iter::once(row).chain(row.subcommands));
    let mut rows = Vec::from_iter(rows.filter(|row| !row.is_internal()));
    rows.sort_by_key(|row| (row.group as u8, row.name));
    rows.chunk_by(|one, next| one.group == next.group)
        .map(|rows| group(rows[0].group, rows))
        .collect()
}

fn group(group: Group, rows: &[&Command]) -> String {
    let names = codes(rows.iter().map(|row| spoken(row)));
    let entries = String::from_iter(rows.iter().map(|row| command(row)));
    format!("## {} commands\n\n{names}\n\n{entries}", group.name())
}

fn command(row: &Command) -> String {
    let (name, docs) = (spoken(row), row.docs);
    let categories = codes(row.categories().map(|category| format!("@{}", category.name())));
    let facts = [
        Some(format!("Since {}", docs.since)),
        docs.deprecated.map(|(since, instead)| {
            format!("**deprecated** since {since}: use {}", instead.replace("`!", "`"))
        }),
        Some(format!("complexity: {}", docs.complexity.replace('*', "\\*"))),
        Some(format!("ACL: {categories}")),
    ];
    let (syntax, summary, facts) = (untyped(docs.syntax), docs.summary, line(facts));
    format!("### `{name}`\n\n```text\n{name} {syntax}\n```\n\n{summary}\\\n{facts}\n\n")
}

/// `client|list` as it is typed.
fn spoken(row: &Command) -> String {
    row.name.replace('|', " ").to_ascii_uppercase()
}

/// `EX seconds:integer` as `EX seconds`.
fn untyped(syntax: &str) -> String {
    let mut parts = syntax.split(':');
    let is_of_type = |sign: char| sign.is_ascii_lowercase() || sign == '-';
    parts.next().into_iter().chain(parts.map(|part| part.trim_start_matches(is_of_type))).collect()
}

/// Every setting, by section.
pub fn settings() -> String {
    let section = |(name, about): &(&str, &str)| {
        let rows = SETTINGS.iter().filter(|row| row.section == *name);
        format!("## [{name}]\n\n{}\n\n{}", prose(about), String::from_iter(rows.map(setting)))
    };
    SECTIONS.iter().map(section).collect()
}

fn setting(row: &Setting) -> String {
    let default = if row.default.is_empty() { "empty".into() } else { codes([row.default]) };
    let facts = line([
        Some(format!("Default: {default}")),
        row.memory_share.map(|parts| format!("by default at most 1/{parts} of memory")),
        row.disk_share.map(|parts| format!("by default at most 1/{parts} of the disk")),
        row.bounds.map(|(min, max)| format!("range: {min} to {max}")),
        row.flag.map(|flag| format!("option `--{}`", flag.name)),
        row.redis_name.map(|name| format!("Redis name `{name}`")),
        Some(if row.is_live { "**live**" } else { "requires a restart" }.into()),
    ]);
    format!("### `{}`\n\n{}\\\n{facts}\n\n", row.path(), prose(row.doc))
}

/// Every metric, by name.
pub fn metrics() -> String {
    let mut families = metric_catalog();
    families.sort_by_key(Family::full_name);
    format!("## All metrics\n\n{}", String::from_iter(families.iter().map(metric)))
}

fn metric(family: &Family) -> String {
    let labels = (!family.labels.is_empty()).then(|| format!("labels: {}", codes(family.labels)));
    let facts = line([Some(family.kind.as_str().into()), labels]);
    format!("### `{}`\n\n{}\\\n{facts}\n\n", family.full_name(), prose(family.help))
}

/// Every subcommand with its options. Not clap's own help: that shows the values of variables.
pub fn command_line(command_line: CommandLine) -> String {
    let root = command_line();
    let verbs = root.get_subcommands().filter(|verb| !verb.is_hide_set());
    verbs.map(|it| verb("##", root.get_name(), it, "")).collect()
}

/// A subcommand, and those below it. `inherited` names the options that it has from above.
fn verb(level: &str, above: &str, command: &clap::Command, inherited: &str) -> String {
    let name = format!("{above} {}", command.get_name());
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let about = about.trim_end_matches('.');
    let usage = command.clone().bin_name(&name).render_usage();
    let args = || command.get_arguments().filter(|arg| !arg.is_hide_set());
    let options = String::from_iter(args().map(option));
    let gap = if options.is_empty() { "" } else { "\n" };
    let passed_on = match args().any(Arg::is_global_set) {
        true => {
            let global = args().filter(|arg| arg.is_global_set()).filter_map(Arg::get_long);
            format!(
                "Options inherited from `{name}`: {}.\n\n",
                codes(global.map(|long| format!("--{long}")))
            )
        }
        false => inherited.into(),
    };
    let below =
        String::from_iter(command.get_subcommands().map(|it| verb("###", &name, it, &passed_on)));
    format!(
        "{level} `{name}`\n\n{about}.\n\n```text\n{usage}\n```\n\n{options}{gap}{inherited}{below}"
    )
}

fn option(arg: &Arg) -> String {
    let takes_value = arg.get_action().takes_values();
    let values = arg.get_value_names().filter(|_| takes_value).unwrap_or_default();
    let long = arg.get_long().map(|long| format!("--{long}"));
    let name = Vec::from_iter(long.into_iter().chain(values.iter().map(ToString::to_string)));
    let choices = if takes_value { arg.get_possible_values() } else { Vec::new() };
    let default = arg.get_default_values().first().filter(|default| !default.is_empty());
    let facts = line([
        arg.get_help().map(ToString::to_string),
        (!choices.is_empty())
            .then(|| format!("one of {}", codes(choices.iter().map(|it| it.get_name())))),
        default.map(|default| format!("default `{}`", default.display())),
        arg.get_env().map(|variable| format!("environment variable `{}`", variable.display())),
    ]);
    format!("- `{}`: {facts}\n", name.join(if arg.is_require_equals_set() { "=" } else { " " }))
}

/// A doc comment as one line.
fn prose(comment: &str) -> String {
    Vec::from_iter(comment.split_whitespace()).join(" ")
}

/// Those of some facts that there are.
fn line<const N: usize>(facts: [Option<String>; N]) -> String {
    Vec::from_iter(facts.into_iter().flatten()).join(" · ")
}

fn codes(words: impl IntoIterator<Item: std::fmt::Display>) -> String {
    Vec::from_iter(words.into_iter().map(|word| format!("`{word}`"))).join(" ")
}
