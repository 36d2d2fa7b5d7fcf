use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::{Defaults, User, file};

fn words(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|word| Bytes::from(word.to_owned())).collect()
}

fn user(rules: &str) -> User {
    User::new(b"u", Defaults::STORED).with(&words(rules), Defaults::STORED).unwrap()
}

fn may(user: &User, line: &str) -> bool {
    let request = words(line);
    user.check(crate::resolve(&request).unwrap(), &request).is_ok()
}

#[test]
fn sketch_categories_apply_from_level_5() {
    for (rule, line) in
        [("+@cuckoo", "CF.ADD k a"), ("+@topk", "TOPK.LIST k"), ("+@tdigest", "TDIGEST.MIN k")]
    {
        let allowed = user(&format!("~k {rule}"));
        assert!(may(&allowed, line) && !may(&allowed, "BF.ADD k a"), "{rule}");
        assert!(allowed.with(&words(rule), Defaults { level: 4, ..Defaults::STORED }).is_err());
    }
}

#[test]
fn rules_for_newer_commands_need_level_5_and_the_right_spelling() {
    let error = |rule: &str, level: u32| {
        let changed = user("+@all").with(&words(rule), Defaults { level, ..Defaults::STORED });
        changed.err().map(|error| error.to_string())
    };
    for rule in ["-delex", "-hotkeys", "-commandlog|get", "-script|show"] {
        assert!(error(rule, 4).unwrap().contains("needs feature level 5"), "{rule}");
        assert_eq!(error(rule, 5), None);
    }
    for rule in ["-hotkeys|strat", "-commandlog|gte"] {
        assert!(error(rule, 5).unwrap().contains("Unknown command"), "{rule}");
    }
}

const RULES: &str = "on off nopass resetpass >a <a reset clearselectors allkeys resetkeys ~ ~a) ~a* %R~* %W~* \
    %R~a* %~a ~a\nb &* &c & resetchannels +@all -@all +@read -@string +get -get +get|A +get|a\nb +config \
    -config|set ( ) (+set ~b) (~a)\t+get) () skip-sanitize-payload";

proptest! {
    #[test]
    fn a_user_is_read_back_as_it_was(
        changes in vec(vec(select(words(RULES)), 1..4), 0..30),
        all_channels: bool,
    ) {
        let defaults = Defaults { all_channels, ..Defaults::STORED };
        let mut user = User::new(b"u", defaults);
        for rules in changes {
            user = user.clone().with(&rules, defaults).unwrap_or(user);
            prop_assert_eq!(User::decode(b"u", &user.encode()).describe(), user.describe());
        }
    }
}

#[test]
fn keys_cannot_hide_behind_words_that_look_like_options() {
    let user = user("+@all ~[^x]*");
    for line in [
        "GEORADIUS a 0 0 1 m STORE a STORE ?",
        "GEORADIUSBYMEMBER a b 1 m STORE STOREDIST STOREDIST ?",
        "SORT a STORE get STORE ?",
        "XREADGROUP COUNT 1 GROUP g STREAMS STREAMS ? >",
    ] {
        assert!(may(&user, &line.replace('?', "b")), "{line}");
        assert!(!may(&user, &line.replace('?', "x")), "{line}");
    }
    assert!(!may(&user, "SORT a STORE limit GET x*"));
    assert!(may(&user, "SORT a BY nosort GET #"));
    assert!(may(&user, "PKSCANRANGE string a z"));
    assert!(!may(&user, "PKRSCANRANGE string_with_value z a"));
    assert!(!may(&user, "PKPATTERNMATCHDEL *"));
}

#[test]
fn credentials_include_earlier_ones_unless_somebody_is_locked_out() {
    let include = |new, old| user(new).credentials.include(&user(old).credentials);
    assert!(
        include("on >a >b", "on >a") && include("on nopass", "on >a") && include("on", "off >a")
    );
    assert!(
        !include("on >b", "on >a") && !include("on >a", "on nopass") && !include("off >a", "on >a")
    );
}

#[test]
fn a_user_cannot_grow_without_limit() {
    let long = |letter: &str| format!("~{}", letter.repeat(10_000));
    assert!(user(&long("a")).with(&[long("b")], Defaults::STORED).is_err());
}

#[test]
fn a_wrong_file_is_told_by_its_line_and_without_its_secrets() {
    let error = |text: &str| file::parse(text.as_bytes(), Defaults::STORED).unwrap_err();
    assert_eq!(error("# users\n\nuser a on secret"), "3: Syntax error");
    assert_eq!(error("user a\r\nuser a"), "2: Duplicate user 'a' found");
    assert_eq!(error("a on"), "1: should start with user keyword followed by the username");
}
