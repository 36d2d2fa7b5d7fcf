//! Rewrites replicated commands of newer Redis and Valkey versions into equivalent supported ones.
//!
//! A master replicates many options exactly as the client sent them, but only for commands that succeeded.

use bytes::Bytes;
use resp::{Request, number};

use super::shown;
use talus_commands::{Args, COMPATIBILITY_LEVEL, content_iid, rdb};

/// Returns the requests that have the effect of `request` at a feature level. What has no equivalent is added to
/// `unsupported`.
pub fn translate(mut request: Request, level: u32, unsupported: &mut Vec<String>) -> Vec<Request> {
    let downgrades = level < COMPATIBILITY_LEVEL;
    let mut requests = match &request[0].to_ascii_lowercase()[..] {
        // The state of idempotent producers, which snapshots lose as well.
        b"xcfgset" | b"xidmprecord" if downgrades => Vec::new(),
        // The source has made the checks, by its own clock.
        b"xidmprecord" => vec![[&request!["TALUS.XIDMPRECORD"][..], &request[1..]].concat()],
        b"xadd" | b"xtrim" => stream_write(&request, downgrades, unsupported),
        b"xdelex" if downgrades => vec![as_xdel(&request).unwrap_or(request)],
        b"msetex" => as_sets(&request).unwrap_or_else(|| vec![request]),
        name => {
            match name {
                b"delex" if request.len() == 2 => request[0] = "DEL".into(),
                b"set" => remove_comparison(&mut request),
                b"hsetex" => move_fields_last(&mut request, 2),
                b"hexpire" | b"hpexpire" | b"hexpireat" | b"hpexpireat" | b"hgetex" => {
                    move_fields_last(&mut request, 1);
                }
                b"restore" | b"restore-asking" if downgrades && request.len() > 3 => {
                    request[3] = rdb::portable(&request[3]);
                }
                _ => {}
            }
            vec![request]
        }
    };
    unsupported.extend(requests.extract_if(.., |it| !is_supported(it, level)).map(|it| shown(&it)));
    requests
}

fn is_supported(request: &[Bytes], level: u32) -> bool {
    talus_commands::resolve(request).is_ok_and(|command| {
        let mut args = Args::new(command, request);
        args.set_level(level);
        command.since_level <= level && args.are_valid()
    })
}

fn is_among(word: &Bytes, options: &[&str]) -> bool {
    options.iter().any(|option| word.eq_ignore_ascii_case(option.as_bytes()))
}

fn count(word: &Bytes) -> Option<usize> {
    number::parse_u64(word)?.try_into().ok()
}

/// `XADD` or `XTRIM` as a client may send it. With `downgrades`, it has no options of feature level 5.
fn stream_write(
    request: &[Bytes],
    downgrades: bool,
    unsupported: &mut Vec<String>,
) -> Vec<Request> {
    let (head, mut rest) = request.split_at(request.len().min(2));
    let (mut head, mut trim) = (head.to_vec(), &rest[..0]);
    let (mut policy, mut producer) = (None, &rest[..0]);
    while let Some(option) = rest.first().map(|word| word.to_ascii_lowercase()) {
        let length = match &option[..] {
            b"nomkstream" | b"keepref" | b"delref" | b"acked" => 1,
            // Redis makes an approximate trim exact but leaves its LIMIT, which replicas ignore.
            b"limit" | b"idmpauto" => 2,
            b"idmp" => 3,
            b"maxlen" | b"minid" => {
                2 + usize::from(rest.get(1).is_some_and(|it| is_among(it, &["=", "~"])))
            }
            _ => break,
        };
        let Some((words, after)) = rest.split_at_checked(length) else { break };
        match &option[..] {
            b"nomkstream" => head.extend_from_slice(words),
            b"maxlen" | b"minid" => trim = words,
            b"delref" | b"acked" => policy = words.first(),
            b"idmp" | b"idmpauto" => producer = &words[1..],
            _ => {}
        }
        rest = after;
    }
    // Redis replicates a rejected duplicate too. It is the only XADD whose ID is not filled in.
    if !producer.is_empty() && rest.first().is_some_and(|id| id == "*") {
        return Vec::new();
    }
    if let Some(policy) = policy.filter(|_| downgrades && !trim.is_empty()) {
        // Skipping only the trim keeps the new entry.
        unsupported.push(format!("{} (trimming with {})", shown(request), policy.escape_ascii()));
        return Vec::from_iter((!rest.is_empty()).then(|| [&head[..], rest].concat()));
    }
    head.extend(policy.filter(|_| !downgrades).cloned());
    let mut requests = vec![[&head[..], trim, rest].concat()];
    // IDMP cannot be combined with the explicit ID that the source has filled in.
    if !downgrades && let ([name, iid @ ..], [id, fields @ ..]) = (producer, rest) {
        let iid = iid.first().cloned().unwrap_or_else(|| content_iid(fields));
        requests.push(request!["TALUS.XIDMPRECORD", head[1], name, iid, id]);
    }
    requests
}

/// `XDELEX key [KEEPREF] IDS count id ...`
fn as_xdel(request: &[Bytes]) -> Option<Request> {
    let [_, key, rest @ ..] = request else { return None };
    let rest = Vec::from_iter(rest.iter().filter(|word| !is_among(word, &["keepref"])).cloned());
    let [keyword, length, ids @ ..] = &rest[..] else { return None };
    (is_among(keyword, &["ids"]) && count(length)? == ids.len())
        .then(|| [&request!["XDEL", key][..], ids].concat())
}

/// Moves options that follow `FIELDS count ...` in front of it. Each field takes `width` words.
fn move_fields_last(request: &mut [Bytes], width: usize) {
    let Some(at) = (2..request.len()).find(|at| is_among(&request[*at], &["fields"])) else {
        return;
    };
    let tail = &mut request[at..];
    let length = tail.get(1).and_then(|fields| count(fields)?.checked_mul(width)?.checked_add(2));
    if let Some(length) = length.filter(|length| *length < tail.len()) {
        tail.rotate_left(length);
    }
}

/// Removes the comparison with the old value, which has already held at the source.
fn remove_comparison(set: &mut Request) {
    let mut options = set.split_off(set.len().min(3)).into_iter();
    while let Some(option) = options.next() {
        if !is_among(&option, &["ifeq", "ifne", "ifdeq", "ifdne"]) || options.next().is_none() {
            set.push(option);
        }
    }
}

/// `MSETEX count key value ... option ...`, whose condition has held likewise.
fn as_sets(msetex: &[Bytes]) -> Option<Vec<Request>> {
    let words = count(msetex.get(1)?)?.checked_mul(2)?;
    let (pairs, options) = msetex[2..].split_at_checked(words)?;
    let options = Vec::from_iter(options.iter().filter(|it| !is_among(it, &["nx", "xx"])).cloned());
    // Of a repeated expiry option, Redis uses the last and makes only that one absolute.
    let mut options = &options[..];
    while options.len() >= 4 && is_among(&options[0], &["ex", "px", "exat", "pxat"]) {
        options = &options[2..];
    }
    let set = |pair: &[Bytes]| [&["SET".into()], pair, options].concat();
    // KEEPTTL or an expiry time is repeated for every key.
    (options.len() <= 2).then(|| pairs.chunks(2).map(set).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &'static str) -> Request {
        line.split(' ').map(Bytes::from).collect()
    }

    /// Each row is a command, its translation at feature level 4 and what is reported.
    const CASES: &[[&str; 3]] = &[
        ["XADD s KEEPREF MAXLEN = 1 LIMIT 3 1-0 a 1", "XADD s MAXLEN = 1 1-0 a 1", ""],
        ["XADD s NOMKSTREAM IDMP p i 1-0 KEEPREF *", "XADD s NOMKSTREAM 1-0 KEEPREF *", ""],
        ["XADD s IDMPAUTO p DELREF 1-0 a 1", "XADD s 1-0 a 1", ""],
        ["XADD s IDMP p i * a 1", "", ""],
        ["XADD s ACKED MAXLEN 5 1-0 a 1", "XADD s 1-0 a 1", "XADD s (trimming with ACKED)"],
        ["XTRIM s MINID 4 DELREF", "", "XTRIM s (trimming with DELREF)"],
        ["XTRIM s MAXLEN 4 keepref", "XTRIM s MAXLEN 4", ""],
        ["XDELEX s KEEPREF IDS 2 1-0 2-0", "XDEL s 1-0 2-0", ""],
        ["XDELEX s IDS 1 1-0 ACKED", "", "XDELEX s"],
        ["XCFGSET s IDMP-DURATION 5", "", ""],
        ["HPEXPIREAT fields 9 FIELDS 1 NX GT", "HPEXPIREAT fields 9 GT FIELDS 1 NX", ""],
        ["HSETEX h FIELDS 1 a 1 PXAT 9 FNX", "HSETEX h PXAT 9 FNX FIELDS 1 a 1", ""],
        ["HPEXPIREAT h 9 FIELDS 1 a SOON", "", "HPEXPIREAT h"],
        ["MSETEX 1 a 1 NX PXAT 9", "SET a 1 PXAT 9", ""],
        ["MSETEX 1 a 1 EX 5 PXAT 9", "SET a 1 PXAT 9", ""],
        ["SET ifeq ifeq IFEQ x IFEQ ifne KEEPTTL", "SET ifeq ifeq KEEPTTL", ""],
        ["DELEX a", "DEL a", ""],
        ["MOVE a 40", "MOVE a 40", ""],
        ["BITOP DIFF d a b", "", "BITOP DIFF"],
        ["ZUNIONSTORE d 1 z AGGREGATE COUNT", "", "ZUNIONSTORE d"],
        ["GEOSEARCHSTORE d g BYPOLYGON 3 0 0 0 1 1 1", "", "GEOSEARCHSTORE d"],
    ];

    #[test]
    fn newer_syntax_is_translated_or_reported() {
        for [line, expected, reported] in CASES {
            let mut unsupported = Vec::new();
            let expected = Vec::from_iter((!expected.is_empty()).then(|| words(expected)));
            assert_eq!(translate(words(line), 4, &mut unsupported), expected, "{line}");
            assert_eq!(unsupported.concat(), *reported, "{line}");
        }
    }

    #[test]
    fn newer_operations_pass_through_at_level_5() {
        for line in [
            "BITOP DIFF d a b",
            "XADD s ACKED MAXLEN = 5 1-0 a 1",
            "XDELEX s IDS 1 1-0 DELREF",
            "XCFGSET s IDMP-DURATION 5",
            "ZUNIONSTORE d 1 z AGGREGATE COUNT",
            "GEOSEARCHSTORE d g BYPOLYGON 3 0 0 0 1 1 1",
        ] {
            assert_eq!(translate(words(line), 5, &mut Vec::new()), [words(line)]);
        }
    }

    #[test]
    fn idempotent_ids_are_recorded_at_level_5() {
        let expected = ["XADD s 1-0 a 1", "TALUS.XIDMPRECORD s p i 1-0"].map(words);
        assert_eq!(translate(words("XADD s IDMP p i 1-0 a 1"), 5, &mut Vec::new()), expected);
        let automatic = translate(words("XADD s IDMPAUTO p 1-0 a 1"), 5, &mut Vec::new());
        assert_eq!(automatic[1][3], content_iid(&words("a 1")));
    }

    #[test]
    fn incomplete_commands_never_yield_invalid_requests() {
        for request in CASES.iter().map(|[line, ..]| words(line)) {
            for end in 1..request.len() {
                let requests = translate(request[..end].to_vec(), 4, &mut Vec::new());
                assert!(requests.iter().all(|it| is_supported(it, 4)), "{request:?}");
            }
        }
    }
}
