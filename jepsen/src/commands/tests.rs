#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use super::draw::Draw;
use super::state::{Guesses, State};
use super::*;

fn calls(text: &str) -> Vec<Call> {
    let words = |command: &str| -> Vec<Word> {
        command.split_whitespace().map(|word| word.as_bytes().to_vec()).collect()
    };
    text.split(';').map(|command| Call::new(&words(command)).unwrap()).collect()
}

/// The answer to the last of these commands, each a transaction of its own.
fn last(commands: &[&str]) -> Answer {
    let mut state = State::default();
    let mut answers = Vec::new();
    for command in commands {
        (answers, state) = carry_out(&state, &calls(command));
    }
    answers.pop().unwrap()
}

#[test]
fn every_form_of_every_row_can_be_drawn_and_is_answered() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    for row in all() {
        let mut state = State::default();
        for _ in 0..200 {
            let words = Draw { plot: 1, rng: &mut rng }.form(row);
            state = carry_out(&state, &[Call::new(&words).unwrap()]).1;
        }
    }
}

#[test]
fn what_stands_for_something_is_never_sent_as_it_is_written() {
    let mut rng = ChaCha8Rng::seed_from_u64(3);
    for word in all().flat_map(|row| row.forms.split([' ', '|'])) {
        // An x is what is wrong wherever a number belongs.
        if !word.is_empty() && word.chars().all(|it| it.is_ascii_lowercase()) && word != "x" {
            let drawn = Draw { plot: 1, rng: &mut rng }.word(word);
            assert_ne!(drawn, word.as_bytes(), "{word}");
        }
    }
}

#[test]
fn what_only_reads_changes_nothing_but_what_expires() {
    let mut rng = ChaCha8Rng::seed_from_u64(2);
    let (_, state) = carry_out(&State::default(), &calls("SET {plot:1}a 12; SET {plot:1}b x"));
    for _ in 0..2000 {
        let words = Draw { plot: 1, rng: &mut rng }.command(false);
        assert_eq!(carry_out(&state, &[Call::new(&words).unwrap()]).1, state, "{words:?}");
    }
}

#[test]
fn of_a_key_whose_time_may_have_come_both_is_possible_and_then_one() {
    let (_, state) = carry_out(&State::default(), &calls("SET a x PX 100"));
    let seen = [Reply::Bulk(b"x".to_vec())];
    assert_eq!(outcomes(&state, &calls("GET a"), None).len(), 2);
    assert_eq!(outcomes(&state, &calls("GET a"), Some(&seen)).len(), 1);
    let gone = outcomes(&state, &calls("GET a"), Some(&[Reply::Nil])).pop_first().unwrap();
    assert!(outcomes(&gone, &calls("GET a"), Some(&seen)).is_empty());
    // No time passes in a transaction.
    let both = [Reply::Nil, Reply::Bulk(b"x".to_vec())];
    assert!(outcomes(&state, &calls("GET a; GET a"), Some(&both)).is_empty());
}

#[test]
fn all_ways_are_taken_once() {
    let (mut guesses, mut ways) = (Guesses::default(), BTreeSet::new());
    loop {
        let mut moment = Moment::new(&State::default(), &mut guesses);
        let first = moment.guess();
        // The second question depends on the first answer.
        let way = if first { vec![first] } else { vec![first, moment.guess()] };
        assert!(ways.insert(way));
        if !guesses.turn() {
            break;
        }
    }
    assert_eq!(ways.len(), 3);
}

#[test]
fn some_answers_are_known_by_heart() {
    for (commands, expected) in [
        (&["SET a 10", "INCRBY a -3"][..], Reply::Integer(7)),
        (&["SET a foobar", "BITCOUNT a"], Reply::Integer(26)),
        (&["SET a foobar", "BITCOUNT b 0 -1"], Reply::Integer(0)),
        (&["SET a ohmytext; SET b mynewtext", "LCS a b LEN"], Reply::Integer(6)),
        (&["SET a Hello", "GETRANGE a -3 -2"], Reply::Bulk(b"ll".to_vec())),
        (&["INCRBYFLOAT a 10.5", "INCRBYFLOAT a -0.5"], Reply::Bulk(b"10".to_vec())),
        (&["SET a x; COPY a b", "DEL a b"], Reply::Integer(2)),
        (&["SET a x; MOVE a 1", "SELECT 1; GET a"], Reply::Bulk(b"x".to_vec())),
    ] {
        assert_eq!(last(commands), Answer::Is(expected), "{commands:?}");
    }
}
