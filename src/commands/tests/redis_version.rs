//! Redis 7.4 behavior that affects log entries starts at feature level 5.

use resp::Reply;

use super::Keyspace;
use super::keyspace::refusal;
use crate::{FEATURE_LEVEL, REDIS_VERSION};

fn at_level(level: u32) -> Keyspace {
    let mut keyspace = Keyspace::new();
    keyspace.commit(|txn| {
        txn.set_level(level);
        Ok(Reply::OK)
    });
    keyspace
}

fn eval(keyspace: &mut Keyspace, expression: &str) -> Reply {
    keyspace.ask(&format!(r#"EVAL "return {expression}" 0"#))
}

#[test]
fn scripts_and_libraries_see_the_version_of_their_level() {
    let library = "#!lua name=l\nlocal version = redis.REDIS_VERSION \
        redis.register_function('f' .. redis.REDIS_VERSION_NUM, function() return version end)";
    let (old, new) = ((4, "7.2.4", 0x07_02_04), (5, "7.4.0", 0x07_04_00));
    for (level, version, number) in [old, new, old] {
        let keyspace = &mut at_level(level);
        assert_eq!(eval(keyspace, "redis.REDIS_VERSION"), Reply::bulk(version));
        assert_eq!(eval(keyspace, "redis.REDIS_VERSION_NUM"), Reply::Integer(number));
        let info = format!("# Server\r\nredis_version:{version}\r\n");
        assert_eq!(eval(keyspace, "redis.call('INFO')"), Reply::bulk(info));
        keyspace.request(&["FUNCTION".into(), "LOAD".into(), library.into()]);
        assert_eq!(keyspace.ask(&format!("FCALL f{number} 0")), Reply::bulk(version));
    }
    assert_eq!(
        eval(&mut at_level(FEATURE_LEVEL), "redis.REDIS_VERSION"),
        Reply::bulk(REDIS_VERSION)
    );
}

#[test]
fn scripts_can_call_waiting_commands_from_level_5() {
    let (mut old, mut new) = (at_level(4), at_level(5));
    let block = "ERR XREAD command is not allowed with BLOCK option from scripts";
    let wait = "ERR This Redis command is not allowed from script";
    for (arguments, error, reply) in [
        ("'XREAD', 'BLOCK', 0, 'STREAMS', 's', '$'", block, Reply::Null),
        ("'WAIT', 1, 0", wait, Reply::Integer(0)),
        ("'WAITAOF', 0, 1, 0", wait, Reply::Array(vec![Reply::Integer(0); 2])),
    ] {
        let call = format!("redis.pcall({arguments})");
        assert_eq!(refusal(eval(&mut old, &call)).to_string(), error);
        assert_eq!(eval(&mut new, &call), reply);
    }
}

#[test]
fn the_sandbox_is_extended_from_level_5() {
    let (mut old, mut new) = (at_level(4), at_level(5));
    for (expression, before, after) in [
        ("type(rawget(_G, 'server'))", "nil", "table"),
        ("type(cjson.decode_array_with_array_mt)", "nil", "function"),
        ("cjson.encode(setmetatable({}, {__is_cjson_array = true}))", "{}", "[]"),
    ] {
        assert_eq!(eval(&mut old, expression), Reply::bulk(before));
        assert_eq!(eval(&mut new, expression), Reply::bulk(after));
    }
    for (keyspace, expected) in [(&mut old, "ERR Invalid command"), (&mut new, "ERR Wrong number")]
    {
        let error = refusal(eval(keyspace, "redis.acl_check_cmd('eval')")).to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn loading_a_script_of_level_4_again_stores_its_source_and_access() {
    let source = "return server.call('INCR', 'n')";
    let digest = lua::sha1_hex(source.as_bytes()).escape_ascii().to_string();
    let (load, show) = (format!(r#"SCRIPT LOAD "{source}""#), format!("SCRIPT SHOW {digest}"));
    let keyspace = &mut at_level(4);
    keyspace.ask(&load);
    keyspace.commit(|txn| {
        txn.set_level(5);
        Ok(Reply::OK)
    });
    assert_eq!(refusal(keyspace.ask(&show)).to_string(), "NOSCRIPT No matching script.");
    assert_eq!(eval(keyspace, "server.call('INCR', 'n')"), Reply::Integer(1));
    keyspace.ask(&load);
    assert_eq!(keyspace.ask(&show), Reply::bulk(source));
    assert_eq!(keyspace.ask(&format!("EVALSHA {digest} 0")), Reply::Integer(2));
}

#[test]
fn bit_ranges_are_checked_before_the_key_from_level_5() {
    let (mut old, mut new) = (at_level(4), at_level(5));
    for request in ["BITCOUNT none a b", "BITCOUNT none 0", "BITPOS none 0 a"] {
        assert_eq!(old.touched(request).0, Reply::Integer(0));
        assert_eq!(refusal(new.touched(request).0).code(), "ERR");
    }
}
