//! TLS directives and certificates, checked with OpenSSL.

use std::path::Path;

use needs::needs;
use tempfile::TempDir;

use super::{shell, start};
use crate::processes::{Node, free_port, until};

fn run(dir: &Path, script: &str) {
    let (is_ok, output) = shell(dir, script);
    assert!(is_ok, "{output}");
}

/// Creates a CA and a certificate, and the directives that use them.
fn certificates() -> (TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), "key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'; mkdir trusted
        openssl req -x509 $key -subj /CN=ca -keyout ca.key -out trusted/ca.crt
        openssl req $key -subj /CN=node/O=configuration-tests/OU=certificates -keyout node.key -out node.csr
        openssl x509 -req -in node.csr -CA trusted/ca.crt -CAkey ca.key -set_serial 1 -out node.crt \
            -extfile <(echo subjectAltName=DNS:localhost)
        openssl rehash trusted");
    let text = format!(
        "dir {}\ntls-cert-file node.crt\ntls-key-file node.key\ntls-ca-cert-dir trusted\n",
        dir.path().display()
    );
    (dir, text)
}

#[needs(openssl)]
#[test]
fn protocols_and_ciphers_are_enforced() {
    let ((dir, text), port) = (certificates(), free_port());
    let limits = "tls-protocols TLSv1.3\ntls-ciphersuites TLS_AES_128_GCM_SHA256\ntls-ciphers AES128:CHACHA20";
    let node = start(dir.path(), &format!("{text}tls-port {port}\n{limits}"));
    until("the node is ready", || node.is_ready());
    let expect = |options: &str, outcome: &str| {
        let client = "echo QUIT | openssl s_client -ign_eof -cert node.crt -key node.key";
        let (_, output) =
            shell(dir.path(), &format!("{client} -connect 127.0.0.1:{port} {options}"));
        assert!(output.contains(outcome), "{options}: {output}");
        assert_eq!(output.contains("+OK\r"), outcome != "alert", "{options}: {output}");
    };
    let set = |pair: &str| assert_eq!(node.say(&format!("CONFIG SET {pair}")), "OK");
    expect("", "Cipher is TLS_AES_128_GCM_SHA256");
    expect("-ciphersuites TLS_AES_256_GCM_SHA384", "alert");
    expect("-tls1_2", "alert");
    set("tls-protocols TLSv1.2");
    expect("-tls1_3", "alert");
    expect("-cipher AES256", "alert");
    expect("-cipher CHACHA20:AES128", "Cipher is ECDHE-ECDSA-CHACHA20");
    set("tls-prefer-server-ciphers yes");
    expect("-cipher CHACHA20:AES128 -sess_out session", "Cipher is ECDHE-ECDSA-AES128");
    expect("-sess_in session", "Reused");
    set("tls-session-caching no");
    expect("", "Session-ID: \n");
    assert!(node.say("CONFIG SET tls-ciphers RC4").contains("none of the supported ciphers"));
}

#[needs(openssl)]
#[test]
fn a_node_joins_through_a_port_that_allows_only_tls_1_2() {
    let ((dir, text), port) = (certificates(), free_port());
    let text = text + "tls-protocols TLSv1.2\ntls-replication yes\ntls-cluster yes\n";
    let first = start(dir.path(), &format!("{text}tls-port {port}"));
    until("a write", || first.say("SET a b") == "OK");
    let other = tempfile::tempdir().unwrap();
    let second =
        start(other.path(), &format!("{text}tls-port {}\nnode.join 127.0.0.1:{port}", free_port()));
    until("replication", || second.say("GET a") == "b");
}

#[needs(openssl)]
#[test]
fn a_version_1_certificate_is_explained() {
    let (dir, text) = certificates();
    // Recent versions of OpenSSL issue only version 3, so the test removes the version field itself.
    let pem = std::fs::read(dir.path().join("node.crt")).unwrap();
    let mut der = talus::tls::certificates(&pem).unwrap()[0].to_vec();
    assert_eq!(Vec::from_iter(der.drain(8..13)), [0xa0, 3, 2, 1, 2]);
    for at in [2, 6] {
        let length = u16::from_be_bytes([der[at], der[at + 1]]) - 5;
        der[at..at + 2].copy_from_slice(&length.to_be_bytes());
    }
    std::fs::write(dir.path().join("node.der"), der).unwrap();
    run(dir.path(), "openssl x509 -inform DER -in node.der -out node.crt");
    let file = dir.path().join("redis.conf");
    std::fs::write(&file, text).unwrap();
    let mut node = Node::new(dir.path().join("data"), &["--config", file.to_str().unwrap()]);
    node.spawn();
    until("the node exits", || node.has_ended());
    assert!(
        node.log().contains("node.crt: X.509 version 1 certificate; reissue"),
        "{}",
        node.log()
    );
}
