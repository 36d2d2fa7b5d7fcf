//! JSON: texts against another parser, paths against plain recursion, and the limits.

use std::cell::RefCell;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use resp::{Protocol, Reply};
use serde_json::{Value, json};

use super::Keyspace;
use super::keyspace::{heard, refusal};

/// A keyspace with one document.
struct Document(RefCell<Keyspace>);

impl Document {
    fn new() -> Self {
        Self(RefCell::new(Keyspace::new()))
    }

    fn ask(&self, verb: &str, args: &[&str]) -> Reply {
        let name = format!("JSON.{verb}");
        let words = [&[&name, "k"], args].concat().into_iter().map(|word| word.to_owned().into());
        self.0.borrow_mut().request(&words.collect::<Vec<_>>())
    }

    fn set(&self, json: &str) -> Reply {
        self.ask("SET", &["$", json])
    }

    fn get(&self, path: &str) -> Value {
        let Reply::Bulk(text) = self.ask("GET", &[path]) else { panic!("nothing at {path}") };
        serde_json::from_slice(&text).unwrap()
    }
}

fn values() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![(0..4).prop_map(Value::from), "(?s).{0,3}".prop_map(Value::from)];
    leaf.prop_recursive(4, 60, 4, |inner| {
        let object = btree_map("[ab]", inner.clone(), 0..3).prop_map(Value::from_iter);
        prop_oneof![vec(inner, 0..6).prop_map(Value::from), object]
    })
}

/// A selector, and whether it takes a child, told by its parent, its name or index, and itself.
type Selector = (&'static str, fn(&Value, &str, &Value) -> bool);

const SELECTORS: [Selector; 7] = [
    ("[*]", |_, _, _| true),
    ("['a']", |_, name, _| name == "a"),
    ("[0,2]", |_, name, _| ["0", "2"].contains(&name)),
    ("[1::2]", |_, name, _| ["1", "3"].contains(&name)),
    ("[-2:]", |all, name, _| name.parse().is_ok_and(|at: usize| all.get(at + 2).is_none())),
    ("[?(@ > 1)]", |_, _, child| child.as_i64() > Some(1)),
    ("[?(@.b || @[0] == 1)]", |_, _, child| child.get("b").is_some() || child[0] == 1),
];

/// The JSON pointers of what segments select below one. Each says whether it descends.
fn pointers(root: &Value, from: &str, segments: &[(bool, Selector)]) -> Vec<String> {
    let [(descends, (_, takes)), rest @ ..] = segments else { return vec![from.into()] };
    let parent = root.pointer(from).unwrap();
    let (mut own, mut deeper) = (Vec::new(), Vec::new());
    for name in ["0", "1", "2", "3", "4", "a", "b"] {
        let pointer = format!("{from}/{name}");
        let Some(child) = root.pointer(&pointer) else { continue };
        if takes(parent, name, child) {
            own.extend(pointers(root, &pointer, rest));
        }
        if *descends {
            deeper.extend(pointers(root, &pointer, segments));
        }
    }
    [own, deeper].concat()
}

fn without_nulls(value: &Value) -> Option<Value> {
    let member = |(name, value): (&String, &Value)| Some((name.clone(), without_nulls(value)?));
    match value {
        Value::Null => None,
        Value::Array(all) => Some(all.iter().filter_map(without_nulls).collect()),
        Value::Object(all) => Some(all.iter().filter_map(member).collect()),
        scalar => Some(scalar.clone()),
    }
}

#[test]
fn paths_get_set_and_delete_what_plain_recursion_finds() {
    let (document, segment) = (Document::new(), (any::<bool>(), select(&SELECTORS[..])));
    proptest!(|(root in vec(values(), 3).prop_map(Value::from), segments in vec(segment, 1..3))| {
        let texts = segments.iter().flat_map(|(down, it)| [if *down { ".." } else { "" }, it.0]);
        let path = format!("${}", texts.collect::<String>());
        let (pointers, mut nulled) = (pointers(&root, "", &segments), root.clone());
        for pointer in &pointers {
            nulled.pointer_mut(pointer).map(Value::take);
        }
        document.set(&format!("{root:#}"));
        let selected: Vec<_> = pointers.iter().map(|pointer| root.pointer(pointer)).collect();
        prop_assert_eq!(document.get(&path), json!(selected));
        document.ask("DEL", &[&path]);
        prop_assert_eq!(Some(document.get(".")), without_nulls(&nulled));
        document.set(&root.to_string());
        document.ask("SET", &[&path, "null", "XX"]);
        prop_assert_eq!(document.get("."), nulled);
    });
}

#[test]
fn a_text_is_json_if_another_parser_says_so() {
    let document = Document::new();
    let texts = prop_oneof![
        "[-+.e01]{1,5}",
        r#""(\\ud83d|\\ude00|\\u00|[\\né'\t"]|41){0,3}""#,
        r#"[\[{](1|,|"a":|\[\]|null| ){0,4}[\]}]"#,
    ];
    proptest!(ProptestConfig::with_cases(3000), |(text in texts)| {
        let read = (document.set(&text) == Reply::OK).then(|| document.get("."));
        let expected = serde_json::from_str::<Value>(&text).ok();
        // That parser is not exact to the last digit.
        let exact = |value: Value| if value.is_f64() { json!(0.0) } else { value };
        prop_assert_eq!(read.map(exact), expected.map(exact));
    });
}

#[test]
fn doubles_keep_every_bit() {
    let document = Document::new();
    proptest!(|(double: f64)| {
        document.set(&format!("{double:e}"));
        prop_assert_eq!(document.ask("RESP", &[]), Reply::Double(double));
    });
}

#[test]
fn any_path_is_answered() {
    let document = Document::new();
    document.set(r#"{"a":[1,"é",{"a":null}]}"#);
    let paths = r#"\$\.\.\[(\?@|[\]\[().*:,'"\\aé1!-]|=~|<|&&|-?922337203685477580[78]){1,6}\]"#;
    proptest!(ProptestConfig::with_cases(3000), |(path in paths)| {
        prop_assert!(matches!(document.ask("GET", &[&path]), Reply::Bulk(_) | Reply::Error(_)));
    });
}

#[test]
fn depth_is_bounded() {
    let (document, nested) = (Document::new(), |depth| "[".repeat(depth) + &"]".repeat(depth));
    assert_eq!(document.set(&nested(128)), Reply::OK);
    for reply in [
        document.set(&nested(129)),
        document.set(&nested(100_000)),
        document.ask("ARRAPPEND", &["$..*", &nested(128)]),
        document.ask("SET", &["$[0]", &nested(128)]),
        document.ask("GET", &[&format!("$[?{}", "(!".repeat(100_000))]),
        document.ask("GET", &[&format!("${}", "[?@".repeat(100_000))]),
    ] {
        assert_eq!(refusal(reply).to_string(), "ERR recursion limit exceeded");
    }
    let in_transaction = Reply::Array(vec![document.ask("RESP", &["$"])]);
    assert_eq!(heard(&in_transaction, Protocol::Node), in_transaction);
}

#[test]
fn patterns_neither_backtrack_nor_overflow_the_stack() {
    let document = Document::new();
    document.set(&json!(["a".repeat(200)]).to_string());
    let (groups, stars) = ("(".repeat(1000), format!("a{}b", "*".repeat(1000)));
    for pattern in ["(a*)*b", "(((){999}){999}){999}b", &groups, &stars] {
        assert_eq!(document.get(&format!("$[?(@ =~ '{pattern}')]")), json!([]));
    }
}
