//! Fuzz targets for the parsers that read input from clients and files. `make fuzz` runs them.
//!
//! No input may cause a panic, a storage fault, a hang or unbounded memory use.

mod sandbox;
mod seeds;

use bytes::BytesMut;
use resp::{Decoder, Limits, Reply, ReplyDecoder};
use talus_base::config::Sources;
use talus_commands::rdb::{self, Part, Record};

pub use sandbox::Sandbox;

/// Separates the fields of an input that has several.
const SEPARATOR: u8 = 0x1f;
const STRING_BYTES_MAX: usize = 1 << 20;

/// A parser with its initial corpus.
pub struct Target {
    /// The name for `make fuzz TARGETS=`.
    pub name: &'static str,
    /// Returns whether the input was accepted.
    pub run: fn(&Sandbox, &[u8]) -> bool,
    /// Mostly valid inputs to start from.
    pub seeds: fn(&Sandbox) -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target { name: "resp", run: resp, seeds: seeds::resp },
    Target { name: "rdb", run: rdb, seeds: seeds::rdb },
    Target { name: "aof", run: aof, seeds: seeds::requests },
    Target { name: "config", run: config, seeds: seeds::config },
    Target { name: "json", run: json, seeds: seeds::json },
    Target { name: "lua", run: lua, seeds: seeds::lua },
    Target { name: "lua-libraries", run: lua_libraries, seeds: seeds::lua_libraries },
];

fn fields<const N: usize>(input: &[u8]) -> [&[u8]; N] {
    let mut fields = input.splitn(N, |byte| *byte == SEPARATOR);
    std::array::from_fn(|_| fields.next().unwrap_or_default())
}

/// Requests and replies must decode alike however the network divides them.
fn resp(_: &Sandbox, input: &[u8]) -> bool {
    let decode = |size| {
        let (mut requests, mut replies) =
            (Decoder::new(Limits::default()), ReplyDecoder::default());
        requests.set_authenticated(true);
        let requests = decode_all(input.chunks(size), |buffer| requests.decode(buffer));
        (requests, decode_all(input.chunks(size), |buffer| replies.decode(buffer)))
    };
    let whole = decode(usize::MAX);
    // Compared as text, because NaN differs from itself.
    assert_eq!(format!("{whole:?}"), format!("{:?}", decode(1 + input.len() % 7)));
    !whole.0.is_empty()
}

fn decode_all<'a, T, E>(
    chunks: impl Iterator<Item = &'a [u8]>,
    mut decode: impl FnMut(&mut BytesMut) -> Result<Option<T>, E>,
) -> Vec<T> {
    let (mut buffer, mut decoded) = (BytesMut::new(), Vec::new());
    for chunk in chunks {
        buffer.extend_from_slice(chunk);
        while let Some(next) = decode(&mut buffer).transpose() {
            let Ok(next) = next else { return decoded };
            decoded.push(next);
        }
    }
    decoded
}

/// The file reader, and `RESTORE` of the values that it finds.
fn rdb(sandbox: &Sandbox, input: &[u8]) -> bool {
    let (mut session, mut restored) = (sandbox.session(), false);
    let read = rdb::read_file(input, STRING_BYTES_MAX as u64, &mut |record| {
        if let Record::Whole(_, Part::Dump(payload)) = record {
            session.run(&[b"RESTORE", b"key", b"0", &payload, b"REPLACE"]);
            restored |= matches!(session.run(&[b"DUMP", b"key"]), Some(Reply::Bulk(_)));
            session.run(&[b"XINFO", b"STREAM", b"key", b"FULL"]);
            session.run(&[b"PFCOUNT", b"key"]);
            session.run(&[b"BF.ADD", b"key", b"item"]);
            session.run(&[b"CMS.INCRBY", b"key", b"item", b"1"]);
            session.run(&[b"CF.ADD", b"key", b"item"]);
            session.run(&[b"TOPK.ADD", b"key", b"item"]);
            session.run(&[b"TDIGEST.QUANTILE", b"key", b"0.5"]);
        }
        Ok(())
    });
    read.is_ok() && restored
}

/// The command stream of an AOF or a master, and the argument parsers of its commands.
fn aof(sandbox: &Sandbox, input: &[u8]) -> bool {
    let (mut session, mut applied) = (sandbox.session(), false);
    let mut commands = talus_migrate::Commands::new(0, 0, STRING_BYTES_MAX);
    commands.feed(input);
    while let Ok(Some(unit)) = commands.next() {
        for (_, request) in unit.requests {
            applied |= session.run_owned(&request).is_some();
        }
    }
    applied
}

fn config(sandbox: &Sandbox, input: &[u8]) -> bool {
    // The result would depend on other files of this machine.
    if input.windows(7).any(|word| word.eq_ignore_ascii_case(b"include")) {
        return false;
    }
    let load = |name| {
        let file = sandbox.dir.path().join(name);
        std::fs::write(&file, input).expect("the scratch directory is writable");
        Sources { file: Some(file), ..Sources::default() }.load().is_ok()
    };
    ["talus.toml", "redis.conf", "pika.conf"].map(load).contains(&true)
}

/// A document and a path.
fn json(sandbox: &Sandbox, input: &[u8]) -> bool {
    const COMMANDS: [&[&str]; 11] = [
        &["JSON.TYPE"],
        &["JSON.NUMINCRBY", "1"],
        &["JSON.STRAPPEND", "\"a\""],
        &["JSON.ARRINSERT", "0", "[1]"],
        &["JSON.ARRPOP"],
        &["JSON.ARRTRIM", "1", "1"],
        &["JSON.TOGGLE"],
        &["JSON.MERGE", r#"{"a":null,"b":1}"#],
        &["JSON.SET", "[{}]"],
        &["JSON.CLEAR"],
        &["JSON.DEL"],
    ];
    let (mut session, [document, path]) = (sandbox.session(), fields(input));
    let set: [&[u8]; 4] = [b"JSON.SET", b"key", b"$", document];
    if session.run(&set).and_then(|_| session.run(&[b"JSON.GET", b"key", path])).is_none() {
        return false;
    }
    for command in COMMANDS {
        let mut request = Vec::from_iter(command.iter().map(|word| word.as_bytes()));
        request.splice(1..1, [b"key", path]);
        session.run(&request);
        session.run(&[b"JSON.GET", b"key"]);
        session.run(&set);
    }
    true
}

/// Source code. Clients cannot send bytecode, so the loader and the machine see only what the compiler emits.
fn lua(sandbox: &Sandbox, input: &[u8]) -> bool {
    let mut session = sandbox.session();
    let ran = session.run(&[b"EVAL", input, b"1", b"key", b"1", b"text"]);
    ran.or_else(|| session.run(&[b"FUNCTION", b"LOAD", input])).is_some()
}

/// Three arguments for the library functions that parse data, patterns or formats.
fn lua_libraries(sandbox: &Sandbox, input: &[u8]) -> bool {
    const SCRIPT: &[u8] = b"
        local a, b, c = unpack(ARGV)
        for _, f in ipairs{cjson.decode, cmsgpack.unpack, struct.size, tonumber} do
            local ok, value = pcall(f, a)
            if ok then pcall(cjson.encode, value) pcall(cmsgpack.pack, value) end
        end
        for _, f in ipairs{string.find, string.match, string.gsub, string.format, string.sub, string.byte,
            struct.pack, struct.unpack, cmsgpack.unpack_one, cmsgpack.unpack_limit, bit.tohex, tonumber} do
            pcall(f, a, b, c)
        end
        pcall(function() for _ in string.gmatch(a, b) do end end)";
    let [a, b, c] = fields(input);
    sandbox.session().run(&[b"EVAL", SCRIPT, b"0", a, b, c]).is_some()
}

#[cfg(test)]
mod tests {
    use super::{Sandbox, TARGETS};

    /// A target whose seeds are all rejected would fuzz only the first check of its parser.
    #[test]
    fn targets_accept_their_seeds() {
        let sandbox = Sandbox::default();
        for target in TARGETS {
            let seeds = (target.seeds)(&sandbox);
            let accepted = seeds.iter().filter(|seed| (target.run)(&sandbox, seed)).count();
            assert!(accepted > seeds.len() / 4, "{}: {accepted} of {}", target.name, seeds.len());
        }
    }
}
