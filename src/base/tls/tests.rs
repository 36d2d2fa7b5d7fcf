//! Who passes the handshake of nodes, and which files are of use.

use super::*;
use tempfile::TempDir;
use tokio::net::TcpListener;

const OLD: &str = "the old secret, long enough";
const NEW: &str = "the new secret, long enough";

/// Settings that name files with these contents.
fn config(dir: &TempDir, files: &[(&str, &str)]) -> Config {
    let mut config = Config::default();
    for (name, contents) in files {
        let path = dir.path().join(name).display().to_string();
        std::fs::write(&path, contents).expect("it can be written");
        let row = crate::config::redis::setting(name).expect("a setting");
        row.assign(&mut config, &path).expect("any text will do");
    }
    config.tls.cluster = !config.tls.ca_cert_file.is_empty();
    config
}

fn keys(files: &[(&str, &str)]) -> Result<Keys, String> {
    Keys::of(&Sources::read(&config(&tempfile::tempdir().expect("a directory"), files)))
}

fn with_secret(secret: &str) -> Keys {
    keys(&[("raft.secret_file", secret)]).expect("they are right")
}

/// Of a holder with a certificate by one CA, who trusts another or the same.
fn with_certificate(holder: &Holder, by: &Issued, trusted: &Issued, secret: Option<&str>) -> Keys {
    let own = Authority::open(&by.key).and_then(|it| it.issue(holder, 1)).expect("a certificate");
    let mut files = vec![
        ("tls.cert_file", own.certificate.as_str()),
        ("tls.key_file", &own.key),
        ("tls.ca_cert_file", &trusted.certificate),
    ];
    files.extend(secret.map(|secret| ("raft.secret_file", secret)));
    keys(&files).expect("they are right")
}

async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let near = TcpStream::connect(listener.local_addr().expect("it is bound")).await;
    (near.expect("it listens"), listener.accept().await.expect("it has connected").0)
}

fn said<T>(outcome: io::Result<T>) -> String {
    outcome.map_or_else(|error| error.to_string(), |_| String::new())
}

/// What dialer and acceptor say; nothing if they agree.
async fn meet(dialer: &Keys, acceptor: &Keys) -> [String; 2] {
    let (near, far) = pair().await;
    let (dialled, accepted) = tokio::join!(nodes::dial(dialer, near), nodes::accept(acceptor, far));
    [said(dialled), said(accepted)]
}

fn refused(why: &str) -> [String; 2] {
    [format!("it refuses this node: {why}"), why.to_owned()]
}

#[tokio::test]
async fn one_secret_in_common_is_enough() {
    let (old, new) = (with_secret(OLD), with_secret(NEW));
    let both = with_secret(&format!("{NEW}\r\n{OLD}\n"));
    for (dialer, acceptor) in [(&old, &old), (&old, &both), (&both, &old), (&both, &new)] {
        assert_eq!(meet(dialer, acceptor).await, ["", ""]);
    }
    assert_eq!(meet(&old, &new).await, refused("wrong cluster secret"));
    assert_eq!(meet(&keys(&[]).expect("none"), &new).await, refused("no cluster secret"));
}

#[tokio::test]
async fn each_side_judges_the_certificate_of_the_other() {
    let [ours, theirs] = [(); 2].map(|()| Authority::generate().expect("a CA"));
    let node = with_certificate(&Holder::Node("a"), &ours, &ours, None);
    assert_eq!(meet(&node, &node).await, ["", ""]);
    let client = with_certificate(&Holder::Client, &ours, &ours, None);
    assert_eq!(meet(&client, &node).await, refused("certificate for another purpose"));
    let foreign = with_certificate(&Holder::Node("a"), &theirs, &ours, None);
    let mut lines = refused("no certificate of a trusted CA");
    assert_eq!(meet(&foreign, &node).await, lines);
    lines.reverse();
    assert_eq!(meet(&node, &foreign).await, lines);
    let both = with_certificate(&Holder::Node("a"), &ours, &ours, Some(OLD));
    assert_eq!(meet(&node, &both).await, ["", ""]);
    assert_eq!(meet(&with_secret(OLD), &both).await, ["", ""]);
}

#[tokio::test]
async fn somebody_between_two_nodes_cannot_pass_a_proof_on() {
    let (member, stranger) = (with_secret(OLD), with_secret(NEW));
    let ((near, from_dialer), (to_acceptor, far)) = (pair().await, pair().await);
    tokio::spawn(async move {
        let mut one = TlsAcceptor::from(stranger.acceptor.clone()).accept(from_dialer).await?;
        let mut other = nodes::encrypt(&stranger.dialer, to_acceptor).await?;
        tokio::io::copy_bidirectional(&mut one, &mut other).await
    });
    let (dialled, accepted) = tokio::join!(nodes::dial(&member, near), nodes::accept(&member, far));
    assert_eq!([said(dialled), said(accepted)], refused("wrong cluster secret"));
}

#[tokio::test]
async fn a_client_cannot_borrow_the_certificate_of_its_node() {
    use tokio::io::AsyncWriteExt;
    let ours = Authority::generate().expect("a CA");
    let (node, (near, far)) =
        (with_certificate(&Holder::Node("a"), &ours, &ours, None), pair().await);
    let migrate = async {
        // Zeros are verdicts that agree; calls of gRPC could follow them.
        let mut request = bytes::BytesMut::new();
        resp::encode_request(&[&b"AUTH"[..], &[0; 99]], &mut request);
        let mut stream = nodes::dial_as_client(&node, near).await?;
        stream.write_all(&request).await.map(|()| stream)
    };
    let (_open, accepted) = tokio::join!(migrate, nodes::accept(&node, far));
    assert_eq!(said(accepted), "the peer is not a Talus node");
}

#[test]
fn files_that_are_of_no_use_are_named() {
    let [one, other] = [(); 2].map(|()| Authority::generate().expect("a CA"));
    let (certificate, three) = (one.certificate.as_str(), [OLD; 3].join("\n"));
    for (files, why) in [
        (&[("raft.secret_file", "short")][..], "raft.secret_file: not one or two lines"),
        (&[("raft.secret_file", "\n")], "raft.secret_file: not one or two lines"),
        (&[("raft.secret_file", &three)], "raft.secret_file: not one or two lines"),
        (
            &[("tls.ca_cert_file", &certificate[..99])],
            "tls.ca_cert_file: no complete PEM certificates",
        ),
        (&[("tls.cert_file", certificate), ("tls.key_file", "")], "key_file: no private key"),
        (&[("tls.cert_file", certificate), ("tls.key_file", &other.key)], "not the key of"),
    ] {
        let said = keys(files).err().unwrap_or_default();
        assert!(said.contains(why), "{said}");
    }
}

#[tokio::test]
async fn byte_order_marks_are_not_part_of_secrets_or_certificates() {
    let marked = |text: &str| format!("\u{feff}{text}").replace('\n', "\r\n");
    let current = with_secret(&marked(OLD));
    assert_eq!(meet(&current, &with_secret(OLD)).await, ["", ""]);
    let mut released = with_secret(NEW);
    released.secrets = vec![ring::hmac::Key::new(ring::hmac::HMAC_SHA256, marked(OLD).as_bytes())];
    assert_eq!(meet(&current, &released).await, ["", ""]);
    let own = Authority::generate().expect("a CA");
    let (certificate, key) = (marked(&own.certificate), marked(&own.key));
    assert_eq!(keys(&[("tls.cert_file", &certificate), ("tls.key_file", &key)]).err(), None);
}
