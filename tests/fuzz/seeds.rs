//! Initial corpora, derived from the golden scripts and the settings table.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use bytes::BytesMut;
use resp::Reply;
use talus_base::config::SETTINGS;

use crate::{SEPARATOR, Sandbox};

type Request = Vec<Vec<u8>>;
type Seeds = Vec<Vec<u8>>;

fn entries(dir: &Path) -> BTreeSet<PathBuf> {
    dir.read_dir().into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// The requests of each golden script.
fn scripts() -> Vec<Vec<Request>> {
    let requests = |file| {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        let lines = text.lines().filter_map(|line| line.strip_prefix("> "));
        let requests = lines.filter_map(|line| resp::split_arguments(line.as_bytes()));
        requests.filter(|request| !request.is_empty()).collect()
    };
    let families = entries(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts").as_ref());
    families.iter().flat_map(|family| entries(family)).map(requests).collect()
}

pub fn requests(_: &Sandbox) -> Seeds {
    let encode = |requests: &[Request]| {
        let mut out = BytesMut::new();
        requests.iter().for_each(|request| resp::encode_request(request, &mut out));
        out.to_vec()
    };
    scripts().iter().flat_map(|script| script.chunks(8)).map(encode).collect()
}

pub fn resp(_: &Sandbox) -> Seeds {
    let seeds = [
        "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*0\r\n*-1\r\n",
        "SET \"a\\x00\\n\" 'b\\''\r\n\r\nPING\n",
        "%1\r\n+a\r\n~2\r\n:1\r\n,1.5\r\n>2\r\n#t\r\n_\r\n",
        "|1\r\n+a\r\n(1\r\n=5\r\ntxt:a\r\n-ERR a\r\n!1\r\na\r\n$-1\r\n",
    ];
    seeds.map(Vec::from).into()
}

/// One file for each value that a script restores or leaves in a key.
pub fn rdb(sandbox: &Sandbox) -> Seeds {
    let mut payloads = BTreeSet::new();
    for script in scripts() {
        let mut session = sandbox.session();
        for request in script.iter().filter(|request| request.len() > 2) {
            session.run_owned(request);
            payloads.extend(request.get(3).filter(|_| request[0] == b"RESTORE").cloned());
            if let Some(Reply::Bulk(payload)) = session.run(&[b"DUMP", &request[1][..]]) {
                payloads.insert(payload.to_vec());
            }
        }
    }
    let file = |payload: &Vec<u8>| {
        let (kind, value) = payload[..payload.len() - 10].split_at(1);
        // A checksum of zero is not verified.
        [b"REDIS0012", kind, b"\x01k", value, b"\xff", &[0; 8]].concat()
    };
    payloads.iter().filter(|payload| (11..2000).contains(&payload.len())).map(file).collect()
}

pub fn config(_: &Sandbox) -> Seeds {
    let lines = SETTINGS.iter().flat_map(|setting| {
        let toml = format!("[{}]\n{} = \"{}\"\n", setting.section, setting.key, setting.default);
        [toml, format!("{} {}\n", setting.config_name(), setting.default)]
    });
    let others = [
        "user app on >secret ~app:* +@read\nrename-command KEYS \"\"\n",
        "port : 9221\ndb-path : ./db/\n",
    ];
    lines.chain(others.map(String::from)).map(Vec::from).collect()
}

pub fn json(_: &Sandbox) -> Seeds {
    let (mut document, mut seeds) = (Vec::new(), Vec::new());
    for request in scripts().concat() {
        match &request[..] {
            [name, _, path, value] if name == b"JSON.SET" && path == b"$" => {
                document.clone_from(value)
            }
            [name, _, path, ..] if name.starts_with(b"JSON.") => {
                seeds.push([&document[..], path].join(&SEPARATOR))
            }
            _ => {}
        }
    }
    seeds
}

pub fn lua(_: &Sandbox) -> Seeds {
    let sources = scripts().concat().into_iter().filter_map(|request| match &request[..] {
        [name, source, ..] if name == b"EVAL" => Some(source.clone()),
        [name, .., source] if name == b"FUNCTION" && source.starts_with(b"#!") => {
            Some(source.clone())
        }
        _ => None,
    });
    sources.chain(include_str!("../../src/lua/tests/language.lua").lines().map(Vec::from)).collect()
}

pub fn lua_libraries(_: &Sandbox) -> Seeds {
    let seeds: [[&[u8]; 3]; 8] = [
        [br#"{"a":[1.5e3,null,"\ud83d\ude00\n"]}"#, b"0", b"0"],
        [b"\x82\xa1a\x93\x01\xc0\xcd\x01\x00\xd9\x01b\xca\x00\x00\x00\x00", b"1", b"0"],
        [b"key=(value) 12", b"^(%w+)=(%b())%s-()%f[%d][^a-z]*$", b"%2%0"],
        [b"abab", b"(a.)%1", b"-4"],
        [b"%-5.2s %q %%", b"text", b"\n"],
        [b"%+08.3g %#x", b"1e308", b"-9223372036854775808"],
        [b">!4i3xd", b"2147483647", b"1"],
        [b"<Bc0sI8", b"\x01ab\x0012345678", b"1"],
    ];
    seeds.map(|fields| fields.join(&SEPARATOR)).into()
}
