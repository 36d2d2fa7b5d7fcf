//! Large JSON documents: branches against text, their effects, and what a path costs.

use bytes::{Bytes, BytesMut};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use resp::{Protocol, Reply, ReplyDecoder};
use storage::json::Node;
use storage::{Quota, TxnRng};

use super::Keyspace;
use super::keyspace::{heard, refusal};
use crate::run;

const BUDGET: u64 = 1 << 40;

/// A keyspace at a feature level, and what its last request did.
struct Replica {
    keyspace: Keyspace,
    level: u32,
    memory: u64,
    records_effects: bool,
    steps: u64,
    effects: Vec<Bytes>,
    has_changed: bool,
}

impl Replica {
    fn new(level: u32) -> Self {
        let (keyspace, effects) = (Keyspace::new(), Vec::new());
        Self {
            keyspace,
            level,
            memory: u64::MAX,
            records_effects: false,
            steps: 0,
            effects,
            has_changed: false,
        }
    }

    fn request(&mut self, request: &[Bytes]) -> Reply {
        let (reply, touched) = self.keyspace.commit(|txn| {
            txn.set_level(self.level);
            txn.record_effects(self.records_effects);
            txn.steps().grant_quota(Quota {
                steps: BUDGET,
                memory: self.memory,
                ..Quota::UNLIMITED
            });
            let reply = run(txn, request);
            self.steps = BUDGET - txn.steps().budget();
            self.effects = txn.take_effects().into_iter().map(|it| it.request).collect();
            txn.steps().exceeded().map_or(reply, |limit| Ok(Reply::simple(format!("{limit:?}"))))
        });
        self.has_changed = touched.changes().len() > 0;
        if matches!(reply, Reply::ByProtocol(_)) { heard(&reply, Protocol::Resp2) } else { reply }
    }

    /// Runs a request whose words are separated by spaces.
    fn ask(&mut self, line: &str) -> Reply {
        self.request(&Vec::from_iter(line.split(' ').map(|word| word.to_owned().into())))
    }

    fn set(&mut self, text: &str) {
        assert_eq!(self.ask(&format!("JSON.SET k $ {text}")), Reply::OK);
    }

    fn is_split(&mut self, key: &str) -> bool {
        let (reply, _) = self.keyspace.commit(|txn| {
            Ok(Reply::Bool(matches!(txn.view().json(key.as_bytes())?, Some(Node::Branch(_)))))
        });
        reply == Reply::Bool(true)
    }

    fn replay(&mut self, effect: &[u8]) {
        let decoded = ReplyDecoder::new(1 << 30).decode(&mut BytesMut::from(effect)).unwrap();
        let Some(Reply::Array(words)) = decoded else { panic!("not a request") };
        let word = |word| if let Reply::Bulk(word) = word { word } else { panic!("not a word") };
        assert!(!self.request(&Vec::from_iter(words.into_iter().map(word))).is_error());
    }
}

fn joined(count: usize, part: impl FnMut(usize) -> String) -> String {
    Vec::from_iter((0..count).map(part)).join(",")
}

fn pick(rng: &mut TxnRng, words: &'static str) -> &'static str {
    Vec::from_iter(words.split_whitespace()).choose(rng).unwrap()
}

fn string(rng: &mut TxnRng, size: usize) -> String {
    let unit = pick(rng, r#"x é\" \\ ],{:} \u0001\n \u0041\/"#);
    format!("\"{}\"", unit.repeat(size / unit.len()))
}

/// JSON text of roughly `size` bytes.
fn value(rng: &mut TxnRng, size: usize) -> String {
    if size < 30 {
        return pick(rng, r#"0 1 2 1.50 true false null "x" [] {} {"a":1,"a":null} [1,2]"#).into();
    }
    let count = *[1, 2, 3, 4, 4, 1 + size / 150].choose(rng).unwrap();
    let child = |rng: &mut TxnRng| {
        let size = if rng.random_bool(0.3) { 0 } else { size * 5 / 4 / count.max(2) };
        value(rng, size)
    };
    let name =
        |at: usize| ["a", "b", r#"q\":"#].get(at).map_or(format!("m{at}"), |it| it.to_string());
    match rng.random_range(0..if size < 400 { 12 } else { 7 }) {
        0..3 => format!("[{}]", joined(count, |_| child(rng))),
        3..6 => format!("{{{}}}", joined(count, |at| format!("\"{}\":{}", name(at), child(rng)))),
        _ => string(rng, size),
    }
}

fn path(rng: &mut TxnRng) -> String {
    const SEGMENTS: &str = r#".a .a .a .b .b .b .m3 .m9 .new ['q":'] [0] [0] [1] [-1] [7] [*] [*] [*] ..a ..* ..[1]
        [1:30] [::3] [1,0,1] ['b','a'] [?@.a] [?@>0] [?@>'a'] [?@==$.a] [?@!=$.b[0]] [?@..b==1] [?@=~'^x']"#;
    let mut segments = String::new();
    if rng.random_bool(0.9) {
        segments += pick(rng, ".a .m3 .b .b[0] .*");
    }
    segments.extend((0..rng.random_range(0..3)).map(|_| pick(rng, SEGMENTS)));
    if segments.is_empty() || rng.random_bool(0.8) { format!("${segments}") } else { segments }
}

fn request(rng: &mut TxnRng) -> String {
    const FORMS: &str = "GET,p GET,p,p GET,INDENT,_,NEWLINE,|,SPACE,~,p GET,INDENT,_,p,p MGET,none,p TYPE,p STRLEN,p
        ARRLEN,p OBJLEN,p OBJKEYS,p RESP,p ARRINDEX,p,1,i ARRINDEX,p,v SET,p,v SET,p,v,NX SET,p,v,XX MERGE,p,v
        MERGE,p,v MSET,p,v,k,p,v DEL,p DEL,p CLEAR,p TOGGLE,p NUMINCRBY,p,i NUMMULTBY,p,1e308 STRAPPEND,p,s
        ARRAPPEND,p,v,v ARRINSERT,p,i,v ARRPOP,p,i ARRTRIM,p,i,i";
    let (name, arguments) = pick(rng, FORMS).split_once(',').unwrap();
    let size = *[0, 0, 100, 1500, 5000].choose(rng).unwrap();
    let words = arguments.split(',').map(|word| match word {
        "p" => path(rng),
        "v" => value(rng, size),
        "s" => string(rng, size),
        "i" => pick(rng, "0 1 2 -1 -2 20 -20").into(),
        word => word.into(),
    });
    format!("JSON.{name} k {}", Vec::from_iter(words).join(" "))
}

#[test]
fn branches_behave_like_text_and_their_effects_reproduce_them() {
    let [mut text, mut follower, mut split] = [4, 4, 5].map(Replica::new);
    split.records_effects = true;
    let mut changes_of_branches = 0;
    for seed in 0..80 {
        let rng = &mut TxnRng::seed_from_u64(seed);
        let mut long = std::iter::repeat_with(|| value(rng, 12_000)).filter(|it| it.len() > 6000);
        let [a, b, c] = [(); 3].map(|()| long.next().unwrap());
        let document = format!(r#"{{"a":{a},"b":[{b},1,true],"m3":{c}}}"#);
        split.level = if seed % 5 == 0 { 4 } else { 5 };
        [&mut text, &mut follower, &mut split].into_iter().for_each(|it| it.set(&document));
        split.level = 5;
        for _ in 0..25 {
            let (line, was_split) = (request(rng), split.is_split("k"));
            let context = format!("seed {seed}: {line:.200}");
            assert!(split.ask(&line) == text.ask(&line), "{context}");
            assert_eq!(split.has_changed, text.has_changed, "{context}");
            changes_of_branches += usize::from(was_split && split.has_changed);
            split.effects.iter().for_each(|effect| follower.replay(effect));
            let expected = text.ask("JSON.GET k");
            assert!(split.ask("JSON.GET k") == expected, "{context}");
            assert!(follower.ask("JSON.GET k") == expected, "{context}");
            assert_eq!(split.ask("MEMORY USAGE k"), text.ask("MEMORY USAGE k"), "{context}");
            if !matches!(expected, Reply::Bulk(it) if (1000..200_000).contains(&it.len())) {
                break;
            }
        }
    }
    assert!(changes_of_branches > 150, "only {changes_of_branches} changes reached a branch");
}

/// A long array, a wide object and a long string within `depth` objects.
fn catalog(count: usize, depth: usize) -> String {
    let rows = joined(count, |at| format!(r#"{{"id":{at},"ok":true,"name":"row{at}"}}"#));
    let (wide, text) = (joined(count, |at| format!(r#""m{at}":{at}"#)), "abcdefgh".repeat(count));
    let (open, close) = (r#"{"in":"#.repeat(depth), "}".repeat(depth));
    format!(r#"{open}{{"rows":[{rows}],"wide":{{{wide}}},"text":"{text}"}}{close}"#)
}

const BY_PATH: &str = r#"GET k $.rows[300]; GET k $.wide.m300 $.rows[-3:]; MGET k k $.rows[9].id; TYPE k $.*;
    STRLEN k $.text; ARRLEN k $.rows; OBJLEN k $.wide; OBJKEYS k $; RESP k $.rows[7]; DEBUG MEMORY k $.rows;
    ARRINDEX k $.rows 1 5 9; GET k $[?@==1]; SET k $.rows[300].name "a-longer-name"; SET k $.wide.new 1;
    MSET k $.wide.m1 [] k $.rows[1] 1; MERGE k $ {"wide":{"m2":null,"m3":{},"other":1}}; DEL k $.wide.m4;
    DEL k $.rows[4]; CLEAR k $.rows[5]; TOGGLE k $.rows[6].ok; NUMINCRBY k $.wide.m9 100; NUMMULTBY k $.rows[7].* 2;
    NUMPOWBY k $.wide.m9 2; STRAPPEND k $.text "more"; ARRAPPEND k $.rows 1; ARRINSERT k $.rows 200 1;
    ARRPOP k $.rows 0; ARRPOP k $.rows; ARRTRIM k $.rows 2 -3"#;

fn by_path() -> impl Iterator<Item = String> {
    BY_PATH.split(';').map(|line| format!("JSON.{}", line.trim()))
}

#[test]
fn a_path_costs_the_same_in_a_document_forty_times_as_large() {
    let [mut small, mut large] = [5, 5].map(Replica::new);
    for depth in [0, 100] {
        small.set(&catalog(500, depth));
        large.set(&catalog(20_000, depth));
        for line in by_path() {
            let request = line.replace('$', &format!("${}", ".in".repeat(depth)));
            assert!(!small.ask(&request).is_error() && !large.ask(&request).is_error(), "{line}");
            assert!(large.steps < 2 * small.steps, "{line}: {} and {}", small.steps, large.steps);
        }
    }
}

/// Consumers of the change feed rely on the whole document.
#[test]
fn effects_are_the_same_at_both_levels() {
    let [text, split] = [4, 5].map(|level| {
        let mut replica = Replica { records_effects: true, ..Replica::new(level) };
        replica.set(&catalog(500, 0));
        replica.ask("JSON.ARRAPPEND k $.rows 1");
        replica.effects
    });
    assert!(text.len() == 2 && text == split);
}

#[test]
fn bulk_changes_of_tall_trees_agree_with_text() {
    let mut both = [4, 5].map(Replica::new);
    both.iter_mut().for_each(|it| it.set(&catalog(9000, 0)));
    let patch = joined(1500, |at| format!(r#""m{}":{}"#, at * 7, ["null", "[0]"][at % 2]));
    let names = joined(9000, |at| format!("'m{at}'"));
    for line in [
        "JSON.NUMMULTBY k $.wide.* 1000",
        "JSON.DEL k $.wide[?@>1000000&&@<8000000]",
        &format!("JSON.MERGE k $.wide {{{patch}}}"),
        &format!("JSON.GET k $.wide[{names}]"),
        "JSON.DEL k $.rows[::2]",
        &format!(
            "JSON.ARRINSERT k $.rows 50 {}",
            joined(700, |at| at.to_string()).replace(',', " ")
        ),
        "JSON.ARRTRIM k $.rows 100 1000",
        "JSON.GET k",
        "JSON.DEL k $.*.*",
        "JSON.GET k",
    ] {
        let [text, split] = both.each_mut().map(|it| it.ask(line));
        assert!(!text.is_error() && text == split, "{line:.60}");
    }
}

#[test]
fn released_text_stays_text_until_a_change_at_level_5() {
    let mut replica = Replica::new(4);
    replica.set(&catalog(2000, 0));
    replica.ask("PEXPIRE k 5000");
    replica.ask("JSON.NUMINCRBY k $.wide.m1 1");
    replica.level = 5;
    assert_eq!(replica.ask("JSON.NUMINCRBY k $.wide.m1 0"), Reply::bulk("[2]"));
    assert!(!replica.is_split("k"));
    assert_eq!(replica.ask("JSON.NUMINCRBY k $.wide.m1 1"), Reply::bulk("[3]"));
    assert!(replica.is_split("k"));
    assert_eq!(replica.ask("PTTL k"), Reply::Integer(5000));
}

#[test]
fn key_commands_carry_the_whole_document() {
    let (mut replica, text) = (Replica::new(5), catalog(2000, 2));
    replica.set(&text);
    let Reply::Bulk(dump) = replica.ask("DUMP k") else { panic!("no payload") };
    replica.request(&["RESTORE".into(), "restored".into(), "0".into(), dump]);
    for line in ["COPY k a", "COPY k b", "RENAME b c", "EXPIRE c 9", "JSON.DEL k $..rows", "DEL k"]
    {
        assert!(!replica.ask(line).is_error(), "{line}");
    }
    for key in ["restored", "a", "c"] {
        assert!(replica.is_split(key), "{key}");
        assert!(replica.ask(&format!("JSON.GET {key}")) == Reply::bulk(text.clone()), "{key}");
        assert_eq!(replica.ask(&format!("JSON.NUMINCRBY {key} $..m7 1")), Reply::bulk("[8]"));
    }
}

#[test]
fn the_depth_limit_counts_branches() {
    let (mut replica, path) = (Replica::new(5), format!("${}", ".in".repeat(125)));
    replica.set(&catalog(500, 125));
    for (form, deepest) in [
        ("SET k $.rows[0]", "[]"),
        ("ARRAPPEND k $.rows", "[]"),
        ("SET k $.wide.new", "[]"),
        ("SET k $.text", "[[]]"),
    ] {
        let line = format!("JSON.{}", form.replace('$', &path));
        let error = refusal(replica.ask(&format!("{line} [{deepest}]")));
        assert_eq!(error.to_string(), "ERR recursion limit exceeded");
        assert!(!replica.ask(&format!("{line} {deepest}")).is_error(), "{form}");
    }
}

#[test]
fn memory_is_charged_for_results_and_not_for_what_is_searched() {
    let (mut replica, text) = (Replica::new(5), catalog(20_000, 0));
    replica.memory = 8 * text.len() as u64;
    replica.set(&text);
    replica.memory = 300_000;
    assert_eq!(replica.ask("JSON.GET k $.rows[?@.id==$.wide.m7].name"), Reply::bulk(r#"["row7"]"#));
    assert_eq!(replica.ask("JSON.GET k $..m7"), Reply::bulk("[7]"));
    for line in
        ["GET k", "GET k $.rows[*]", "TYPE k $..*", "OBJKEYS k $.wide", "RESP k", "DEL k $..id"]
    {
        assert!(replica.ask(&format!("JSON.{line}")) == Reply::simple("Memory"), "{line}");
    }
}

#[test]
fn level_5_rejects_the_same_texts_with_the_same_errors() {
    let (mut both, rng) = ([4, 5].map(Replica::new), &mut TxnRng::seed_from_u64(1));
    for _ in 0..2000 {
        let tokens = r#"[ ] { } , , "a": "a":1 "\u0061":2, "b":[] 1.0e1 -0 null ""#;
        let inner: String = (0..rng.random_range(0..4)).map(|_| pick(rng, tokens)).collect();
        let line = format!("JSON.SET k $ {}", pick(rng, "[_] {_} _").replace('_', &(inner + "\t")));
        let [old, new] = both.each_mut().map(|it| [it.ask(&line), it.ask("JSON.GET k")]);
        assert_eq!(old, new, "{line}");
    }
}

#[test]
fn long_patterns_match_from_level_5() {
    let pattern = joined(1000, |at| format!("word{at}")).replace(',', "|");
    for (level, expected) in [(4, "[]"), (5, r#"["word999"]"#)] {
        let mut replica = Replica::new(level);
        replica.set(r#"["word999","other"]"#);
        assert_eq!(
            replica.ask(&format!("JSON.GET k $[?@=~'^({pattern})$']")),
            Reply::bulk(expected)
        );
        for nested in ["(".repeat(50_000), format!("a{}", "*".repeat(50_000))] {
            assert_eq!(replica.ask(&format!("JSON.GET k $[?@=~'{nested}']")), Reply::bulk("[]"));
        }
    }
}

#[test]
fn level_4_keeps_its_charges() {
    // Measured with release 806a00f.
    const STEPS: [u64; 32] = [
        18068, 24079, 35516, 16001, 15859, 15859, 15859, 27391, 18044, 20140, 25381, 28564, 24800,
        23832, 45217, 24403, 23709, 23366, 22970, 24201, 23922, 25114, 23922, 22697, 22918, 22918,
        22612, 22612, 20809, 85848, 2091, 15531,
    ];
    let more = ["GET k $..[?@.name=~'w1'||@.id>$.wide.m5]", "GET k", "OBJLEN k .rows"];
    let mut replica = Replica::new(4);
    let steps = by_path().chain(more.map(|line| format!("JSON.{line}"))).map(|line| {
        replica.set(&catalog(10, 0));
        replica.ask(&line.replace("00", ""));
        replica.steps
    });
    assert_eq!(Vec::from_iter(steps), STEPS);
}
