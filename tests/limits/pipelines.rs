//! Pipelines that are sent in full before any reply is read, and that exceed the node's buffers.

use std::io::Write;

use super::{MB, Raw, node};
use crate::processes::until;

const SMALL_BUDGET: &str = "--set=limits.clients_bytes_max=1mb";
const ECHO_BYTES: usize = 20_000;
/// Together they exceed the kernel's socket buffers in both directions.
const ECHOES: usize = 4000;

/// Requests whose replies have increasing lengths.
fn echoes() -> Vec<u8> {
    let mut requests = bytes::BytesMut::new();
    for at in 0..ECHOES {
        resp::encode_request(&["ECHO", &"x".repeat(ECHO_BYTES + at)], &mut requests);
    }
    requests.into()
}

fn assert_echoes(raw: &mut Raw) {
    (0..ECHOES).for_each(|at| assert_eq!(raw.bulk(), ECHO_BYTES + at));
}

#[test]
fn a_pipeline_is_read_behind_pending_streamed_and_blocked_replies() {
    let (_dir, node) = node(&[SMALL_BUDGET]);
    node.say(&format!("SETRANGE large {} x", 20 * MB - 1));
    for (first, length) in [("ECHO x", 1), ("GET large", 20 * MB), ("BLMOVE a b LEFT LEFT 0", 3)] {
        let mut raw = Raw::open(&node);
        raw.send(format!("DEL a\r\n{first}\r\n").as_bytes());
        raw.send(&echoes());
        node.say("RPUSH a job");
        assert!(raw.line().starts_with(':'));
        assert_eq!(raw.bulk(), length, "{first}");
        assert_echoes(&mut raw);
    }
}

#[test]
fn pending_replies_do_not_abort_the_transactions_of_their_pipeline() {
    let (_dir, node) = node(&[SMALL_BUDGET]);
    let mut raw = Raw::open(&node);
    let echo = format!("*2\r\n$4\r\nECHO\r\n$100000\r\n{}\r\n", "x".repeat(100_000));
    raw.send(format!("MULTI\r\n{}EXEC\r\n", echo.repeat(3)).repeat(200).as_bytes());
    raw.stream.get_ref().shutdown(std::net::Shutdown::Write).unwrap();
    for _ in 0..200 {
        assert_eq!([(); 5].map(|()| raw.line()), ["+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3"]);
        assert_eq!([(); 3].map(|()| raw.bulk()), [100_000; 3]);
    }
}

#[test]
fn a_client_above_the_query_buffer_limit_is_disconnected_with_a_reason() {
    let (_dir, node) = node(&[SMALL_BUDGET, "--set=server.query_buffer_bytes_max=2mb"]);
    let requests = echoes();
    for (first, count) in [("PING\r\n", 1), ("BLPOP a 0\r\n", 2)] {
        let mut raw = Raw::open(&node);
        raw.send(first.as_bytes());
        assert!((0..4).any(|_| raw.stream.get_mut().write_all(&requests).is_err()));
        assert_eq!(node.number("client_query_buffer_limit_disconnections"), count);
    }
    until("the reason", || node.log().contains("exceed client-query-buffer-limit"));
}

#[test]
fn writes_above_the_pending_limit_are_slowed_and_not_refused() {
    let (_dir, node) = node(&["--set=limits.pending_bytes_max=1mb"]);
    let request = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$600000\r\n{}\r\n", "x".repeat(600_000));
    let write = || {
        let mut raw = Raw::open(&node);
        raw.send(request.repeat(5).as_bytes());
        assert_eq!([(); 5].map(|()| raw.line()), ["+OK"; 5]);
    };
    std::thread::scope(|scope| (0..12).for_each(|_| _ = scope.spawn(write)));
}
