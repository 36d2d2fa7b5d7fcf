//! The names that clients, scripts and dashboards depend on, checked against `interface.txt`.
//!
//! Each line of that file is one fact, so a compatible change only adds lines. `UPDATE_SNAPSHOTS=1`
//! records additions. It never removes a line: a removal fails until the name is restored.

use std::collections::BTreeSet;
use std::fs::{read_to_string, write};

use serde_json::Value;
use talus::config::SETTINGS;
use talus::config::redis::{ALIASES, CONSTANTS};

use super::{talus_in, unpack};
use crate::processes::{Cluster, Node, url_at};

const SNAPSHOT: &str = "tests/released/interface.txt";

#[test]
fn the_interface_snapshot_is_current() {
    let current = Interface::current().0;
    let mut recorded =
        BTreeSet::from_iter(read_to_string(SNAPSHOT).unwrap().lines().map(String::from));
    if std::env::var_os("UPDATE_SNAPSHOTS").is_some() {
        recorded.extend(current.iter().cloned());
        write(SNAPSHOT, String::from_iter(recorded.iter().flat_map(|line| [line, "\n"]))).unwrap();
    }
    let removed = Vec::from_iter(recorded.difference(&current));
    assert!(
        removed.is_empty(),
        "released names must keep working, but these are gone: {removed:#?}"
    );
    let added = Vec::from_iter(current.difference(&recorded));
    assert!(added.is_empty(), "record these in {SNAPSHOT} with UPDATE_SNAPSHOTS=1: {added:#?}");
}

/// The lines of a snapshot.
#[derive(Default)]
struct Interface(BTreeSet<String>);

impl Interface {
    fn current() -> Self {
        let cluster = Cluster::start(1);
        cluster.await_health();
        let node = &cluster.nodes[0];
        let mut interface = Self::default();
        interface.commands();
        interface.command_line("cli talus", &talus::cli::command());
        interface.settings();
        interface.metrics();
        interface.info(node);
        interface.http(node);
        interface.cli_output(node);
        interface
    }

    fn add(&mut self, line: String) {
        self.0.insert(line);
    }

    fn commands(&mut self) {
        let rows =
            talus::commands::all().flat_map(|row| std::iter::once(row).chain(row.subcommands));
        for row in rows.filter(|row| !row.is_internal()) {
            self.add(format!("command {}", row.name));
        }
    }

    fn command_line(&mut self, path: &str, command: &clap::Command) {
        self.add(path.into());
        for (at, arg) in command.get_positionals().enumerate() {
            self.argument(&format!("{path} <{}>", at + 1), arg);
        }
        for arg in command.get_arguments() {
            for long in arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default())
            {
                self.argument(&format!("{path} --{long}"), arg);
            }
            self.0.extend(arg.get_short().map(|short| format!("{path} -{short}")));
        }
        for subcommand in command.get_subcommands() {
            for name in subcommand.get_all_aliases().chain([subcommand.get_name()]) {
                self.command_line(&format!("{path} {name}"), subcommand);
            }
        }
    }

    fn argument(&mut self, path: &str, arg: &clap::Arg) {
        self.add(path.into());
        self.0.extend(arg.get_env().map(|variable| format!("{path} env {}", variable.display())));
        if arg.get_action().takes_values() {
            for value in arg.get_possible_values() {
                self.0.extend(value.get_name_and_aliases().map(|name| format!("{path} = {name}")));
            }
        }
    }

    fn settings(&mut self) {
        for setting in SETTINGS {
            let line = format!("setting {}", setting.path());
            self.0.extend(setting.redis_name.map(|name| format!("{line} redis {name}")));
            self.0.extend(setting.is_live.then(|| format!("{line} live")));
            self.add(line);
        }
        // One kind of line for all three, so that a constant can become a real setting.
        let others = ALIASES.iter().chain(CONSTANTS).map(|(name, _)| *name);
        for name in SETTINGS.iter().filter_map(|setting| setting.redis_name).chain(others) {
            self.add(format!("redis-config {name}"));
        }
    }

    fn metrics(&mut self) {
        for family in talus::server::metric_catalog() {
            let name = family.full_name();
            self.add(format!("metric {name} {}", family.kind.as_str()));
            self.0.extend(family.labels.iter().map(|label| format!("metric {name} label {label}")));
        }
    }

    fn info(&mut self, node: &Node) {
        // The fields of these sections depend on the requests that the node has served.
        const VARIABLE: [&str; 6] =
            ["Bigkeys", "Commandstats", "Errorstats", "Hotkeys", "Keyspace", "Latencystats"];
        let mut section = "";
        for line in node.say("INFO everything").lines() {
            if let Some(name) = line.strip_prefix("# ") {
                section = name;
                self.add(format!("info {section}"));
            } else if !VARIABLE.contains(&section) {
                self.0.extend(
                    line.split_once(':').map(|(field, _)| format!("info {section} {field}")),
                );
            }
        }
    }

    fn http(&mut self, node: &Node) {
        // The OpenAPI description omits these.
        for path in ["/", "/api/openapi.json", "/console", "/console/", "/docs", "/docs/"] {
            if ureq::get(url_at(node.port, path)).call().is_ok() {
                self.add(format!("http {path} GET"));
            }
        }
        let description = node.get("/api/openapi.json");
        for (path, operations) in entries(&description["paths"]) {
            let routed = routed_methods(node, path);
            for (method, operation) in entries(operations) {
                let method = method.to_ascii_uppercase();
                assert!(routed.contains(&method), "{method} {path} is described but not served");
                self.operation(&format!("http {path} {method}"), operation);
            }
        }
        for (name, schema) in entries(&description["components"]["schemas"]) {
            self.schema(&format!("json {name}"), schema);
        }
    }

    fn operation(&mut self, route: &str, operation: &Value) {
        self.add(route.into());
        for parameter in items(&operation["parameters"]) {
            let name = parameter["name"].as_str().unwrap();
            self.schema(&format!("{route} parameter {name}"), &parameter["schema"]);
        }
        let responses =
            entries(&operation["responses"]).filter(|(status, _)| status.starts_with('2'));
        for (role, body) in responses.chain([("body", &operation["requestBody"])]) {
            for (_, content) in entries(&body["content"]) {
                self.schema(&format!("{route} {role}"), &content["schema"]);
            }
        }
    }

    /// The fields, types and enumerated values of a JSON schema.
    fn schema(&mut self, path: &str, schema: &Value) {
        let types = items(&schema["type"]).chain([&schema["type"], &schema["$ref"]]);
        for name in types.filter_map(Value::as_str).filter(|name| *name != "null") {
            self.add(format!("{path}: {}", name.trim_start_matches("#/components/schemas/")));
        }
        self.0.extend(items(&schema["enum"]).map(|value| format!("{path} = {value}")));
        for (name, field) in entries(&schema["properties"]) {
            self.schema(&format!("{path}.{name}"), field);
        }
        for element in ["items", "additionalProperties"].iter().filter_map(|key| schema.get(key)) {
            self.schema(&format!("{path}[]"), element);
        }
        for part in ["allOf", "anyOf", "oneOf"].iter().flat_map(|key| items(&schema[key])) {
            self.schema(path, part);
        }
    }

    /// JSON that the command line produces itself, which has no OpenAPI schema.
    fn cli_output(&mut self, node: &Node) {
        let dir = unpack("format-5-shards");
        let verify = format!("--output json --url {}", url_at(node.port, ""));
        for (verb, args) in
            [("version", "--json"), ("backup list", "backups --json"), ("cluster verify", &verify)]
        {
            let output = talus_in(dir.path(), &format!("{verb} {args}"));
            self.fields(&format!("output talus {verb} $"), &serde_json::from_str(&output).unwrap());
        }
    }

    fn fields(&mut self, path: &str, value: &Value) {
        for (name, field) in entries(value) {
            let path = format!("{path}.{name}");
            self.fields(&path, field);
            self.add(path);
        }
        items(value).for_each(|item| self.fields(&format!("{path}[]"), item));
    }
}

/// The `Allow` header of a path, which lists its methods without running any of them.
fn routed_methods(node: &Node, path: &str) -> String {
    let request = ureq::options(url_at(node.port, &path.replace("{id}", "1")));
    let response = request.config().http_status_as_error(false).build().call().unwrap();
    response.headers().get("allow").map_or("", |methods| methods.to_str().unwrap()).into()
}

fn entries(object: &Value) -> impl Iterator<Item = (&str, &Value)> {
    object.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value))
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
