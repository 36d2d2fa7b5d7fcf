#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn read(payload: &'static [u8]) -> Value {
    decode(&Bytes::from_static(payload), &Steps::default()).unwrap()
}

fn strings(text: &str) -> Vec<Bytes> {
    text.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

fn members(members: &[(&'static str, f64)]) -> Value {
    Value::SortedSet(members.iter().map(|&(member, score)| (member.into(), score)).collect())
}

/// A body with a version and the right checksum.
fn sealed(mut body: Vec<u8>) -> Bytes {
    body.extend_from_slice(&11_u16.to_le_bytes());
    let checksum = crc64::crc64(&body);
    body.extend_from_slice(&checksum.to_le_bytes());
    body.into()
}

// Payloads of Redis 7.0 and Valkey 9.1. Older ones are in the script `keys/restore_*`.

#[test]
fn lists_of_real_servers() {
    let packed = b"\x12\x01\x02\xc3@P@\x8b\x1f\x8b\x00\x00\x00\x11\x00\x00\x01\x7f\x01\xc0\x80\x02\
        \xdf\xff\x02\xcf\xff\x02\xd0\x00\x02\xf1\x00\x10\x03\xf1\x00\x80\x03\xf1\xff\r\x7f\x03\xf2\
        \xff\xff\x7f\x04\xf2\x00\x00\x80\x04\xf3\xff \n\x01\x05\xf3 1\x02\x80\x05\xf4 \x0b@\x00\t\
        \x7f\t\x80\x01\x81a\x02\xe0@y\xe06\x00\x01B\xff\n\x00\xcez\xfak\x14\xc7\xe9r";
    let integers = "0 127 128 -1 4095 -4096 4096 -32768 32767 8388607 -8388608 2147483647 \
         -2147483648 9223372036854775807";
    let expected = strings(&format!("{integers}  a {}", "y".repeat(64)));
    assert_eq!(read(packed), Value::List(expected));
    let nodes =
        b"\x12\x02\x02\r\r\x00\x00\x00\x02\x00\x81a\x02\x81b\x02\xff\x02\n\n\x00\x00\x00\x01\
        \x00\x81c\x02\xffP\x00i+[9id\xd24";
    assert_eq!(read(nodes), Value::List(strings("a b c")));
}

#[test]
fn sets_of_real_servers() {
    for (payload, expected) in [
        (&b"\x0b\x0c\x02\x00\x00\x00\x02\x00\x00\x00\xff\xff\x03\x00\n\x00*\xa8\t\x93I\xa4\xbf\x82"[..], "-1 3"),
        (
            b"\x0b\x10\x04\x00\x00\x00\x02\x00\x00\x00\xff\xff\xff\xffp\x11\x01\x00P\x00u\x9b\x0f\xf4 \
            {\x9eB",
            "-1 70000",
        ),
        (
            b"\x0b\x18\x08\x00\x00\x00\x02\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00\
            \x00\x01\x00\x00\n\x00\x19\x8bt\xb3|\x13\x8b*",
            "-1 1099511627776",
        ),
        (b"\x14\x0c\x0c\x00\x00\x00\x02\x00\x81a\x02\x01\x01\xffP\x00F\xb5\x94\xd14\xd665", "a 1"),
        (b"\x02\x02\x01a\xc0\x01\n\x00\xce8~\x02\x9c\xe1>r", "a 1"),
    ] {
        assert_eq!(read(payload), Value::Set(strings(expected)));
    }
}

#[test]
fn hashes_of_real_servers() {
    let packed = b"\x10\x14\x14\x00\x00\x00\x04\x00\x81f\x02\x01\x01\x81b\x02\x83two\x04\xff\n\x00\
        \xc9c\xdf\xdf\xf7\xad,\x98";
    let fields = vec![("f".into(), "1".into(), None), ("b".into(), "two".into(), None)];
    assert_eq!(read(packed), Value::Hash(fields));
    let plain = b"\x04\x01\x01f\x00P\x00\x85\x08-\xfd5\x95\xf0\xf2";
    assert_eq!(read(plain), Value::Hash(vec![("f".into(), "".into(), None)]));
}

#[test]
fn sorted_sets_of_real_servers() {
    let packed =
        b"\x11\x18\x18\x00\x00\x00\x04\x00\x81b\x02\x84-inf\x05\x81a\x02\x831.5\x04\xffP\x00\
        \xad\xa9u\xf3\xe5\x9b u";
    assert_eq!(read(packed), members(&[("b", f64::NEG_INFINITY), ("a", 1.5)]));
    let plain =
        b"\x05\x02\x01a\x00\x00\x00\x00\x00\x00\xf8?\x01b\x00\x00\x00\x00\x00\x00\xf0\xff\n\x00H\
        \x97~3e\x9ef\x0b";
    assert_eq!(read(plain), members(&[("a", 1.5), ("b", f64::NEG_INFINITY)]));
}

#[test]
fn what_is_written_is_read() {
    let long = vec![b'x'; 70_000];
    let strings: [&[u8]; 10] =
        [b"", b"a", b"0", b"-1", b"127", b"300", b"-70000", b"2147483648", &long[..100], &long];
    let mut output = Output::default();
    output.raw(&[LIST]);
    output.length(strings.len() as u64);
    strings.iter().for_each(|string| output.string(string));
    let expected = strings.map(Bytes::copy_from_slice).to_vec();
    let payload = output.finish().into();
    assert_eq!(decode(&payload, &Steps::default()), Ok(Value::List(expected)));
}

#[test]
fn a_changed_byte_is_noticed() {
    let mut payload = sealed(b"\x00\x05value".to_vec()).to_vec();
    payload[2] ^= 1;
    let refusal = |payload: Vec<u8>| decode(&payload.into(), &Steps::default()).unwrap_err();
    assert!(refusal(payload).to_string().contains("checksum"));
    assert!(refusal(b"short".to_vec()).to_string().contains("checksum"));
}

#[test]
fn the_version_tells_early_redis_hashes_from_valkey_hashes() {
    let valkey: &[u8] = b"\x16\x01\x01a\x01x\x09\0\0\0\0\0\0\0\x50\0";
    let plain = b"\x16\x01\x09\x01a\x01x\x0c\0";
    let packed = b"\x17\x0f\x0f\0\0\0\x03\0\x81a\x02\x81x\x02\x09\x01\xff\x0c\0";
    for body in [valkey, plain, packed] {
        let payload = [body, &crc64::crc64(body).to_le_bytes()].concat().into();
        let expected = Value::Hash(vec![("a".into(), "x".into(), Some(9))]);
        assert_eq!(decode(&portable(&payload), &Steps::default()), Ok(expected));
    }
}

/// A few bytes may claim to be a large value.
#[test]
fn what_is_unpacked_is_charged_before() {
    let steps = Steps::default();
    steps.grant(1_000_000);
    let claims = sealed(b"\x00\xc3\x02\x80\x10\x00\x00\x00\x00a".to_vec());
    assert!(decode(&claims, &steps).is_err() && steps.check().is_err());
}

proptest! {
    #[test]
    fn no_payload_makes_it_panic(kind in 0..=27_u8, body in vec(any::<u8>(), 0..80)) {
        let _ = decode(&portable(&sealed([&[kind][..], &body].concat())), &Steps::default());
    }

    #[test]
    fn no_packed_form_makes_it_panic(
        kind in prop::sample::select(vec![9_u8, 10, 11, 12, 13, 16, 17, 20]),
        encodings in vec((any::<u8>(), 0..6_u8), 0..20),
    ) {
        // Bytes that are read as an encoding now and then, with a header that is right.
        let body: Vec<u8> = encodings.iter().flat_map(|&(byte, zeros)| {
            std::iter::once(byte).chain(std::iter::repeat_n(0, zeros.into()))
        }).collect();
        for header in [1, 4, 6, 8, 10] {
            let len = header + body.len() + 1;
            let mut packed = [&(len as u32).to_le_bytes()[..], &[0; 6]].concat();
            packed.truncate(header);
            packed.extend_from_slice(&body);
            packed.push(0xff);
            let length = (0x4000 | len as u16).to_be_bytes();
            let _ = decode(&sealed([&[kind][..], &length, &packed].concat()), &Steps::default());
        }
    }
}
