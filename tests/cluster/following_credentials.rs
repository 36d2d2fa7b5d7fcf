//! The password of a migration's source stays out of data and backups, and a new leader can still use it.

use std::fs;
use std::path::Path;
use std::process::Command;

use needs::needs;

use super::following::{await_no_lag, replace_leader, status};
use super::sources::{Source, expect, redis};
use crate::processes::{Cluster, Node, until};

const PASSWORD: &str = "Zq7xKw2Vj9Hy4Bn6";
const SECRETS: [&str; 3] = ["first-0123456789ab", "second-0123456789ab", "third-0123456789ab"];
const ENCRYPTED: &str = "encrypted the migration credentials";

/// A source that only the user `mover` may replicate, with the documented permissions.
fn source() -> Source {
    let source = Source::start(&redis(), "");
    let mover = format!("ACL SETUSER mover on >{PASSWORD} +psync +replconf +info +time +config");
    assert_eq!(source.say(&format!("{mover}; ACL SETUSER default -psync")), "OK");
    source
}

fn start_command(source: &Source) -> String {
    format!("migrate start redis://mover:{PASSWORD}@127.0.0.1:{}", source.port)
}

/// Uses grep, which quickly skips the zeros of preallocated files.
fn contains_password(dir: &Path) -> bool {
    Command::new("grep").args(["-rqsF", PASSWORD]).arg(dir).status().unwrap().success()
}

fn assert_reconnects(source: &Source, node: &Node) {
    let count = source.say("CLIENT KILL TYPE replica; INCR count");
    until("the write to arrive", || node.say("GET count") == count);
    await_no_lag(node);
}

#[needs(redis)]
#[test]
fn a_new_leader_resumes_with_the_secret_or_the_password_file() {
    for (setting, content) in
        [("raft.secret_file", SECRETS[0]), ("node.source_password_file", PASSWORD)]
    {
        let (source, file) = (source(), tempfile::NamedTempFile::new().unwrap());
        let backups = tempfile::tempdir().unwrap();
        fs::write(&file, format!("{content}\n")).unwrap();
        let setting = format!("{setting}={}", file.path().display());
        let location = format!("backup.location={}", backups.path().display());
        let mut cluster = Cluster::start_with(3, &["--set", &setting, "--set", &location]);
        expect(&cluster.nodes[1], &start_command(&source), 0, &[]);
        expect(&cluster.nodes[2], &start_command(&source), 0, &["already"]);
        await_no_lag(&cluster.nodes[0]);
        expect(&cluster.nodes[0], "backup create", 0, &[]);
        let other = replace_leader(&mut cluster);
        assert_reconnects(&source, &cluster.nodes[other]);
        expect(&cluster.nodes[other], "migrate cutover", 0, &[]);
        assert!(!contains_password(cluster.dir()) && !contains_password(backups.path()));
    }
}

#[needs(redis)]
#[test]
fn a_migration_survives_an_upgrade_a_rotation_and_a_lost_secret() {
    let (source, file) = (source(), tempfile::NamedTempFile::new().unwrap());
    fs::write(&file, SECRETS[0]).unwrap();
    let path = file.path().to_str().unwrap();
    let cluster =
        Cluster::start_with(1, &["--secret-file", path, "--set", "node.feature_level_max=4"]);
    let node = &cluster.nodes[0];
    expect(node, &start_command(&source), 0, &["stored unencrypted", "feature level 5"]);
    await_no_lag(node);
    assert_eq!(node.say("CONFIG SET node.feature_level_max 0"), "OK");
    for (round, secrets) in [&SECRETS[..1], &SECRETS[..2], &SECRETS[1..2]].iter().enumerate() {
        fs::write(&file, secrets.join("\n")).unwrap();
        until("the encryption", || node.log().matches(ENCRYPTED).count() > round);
    }
    assert_reconnects(&source, node);

    fs::write(&file, SECRETS[2]).unwrap();
    until("a problem", || status(node)["problem"].to_string().contains("raft.secret_file"));
    expect(node, &start_command(&source), 0, &["new credentials"]);
    assert_reconnects(&source, node);
    assert_eq!(status(node)["copies"], 1);
}

#[needs(redis)]
#[test]
fn an_unprotected_password_gives_a_warning() {
    let (source, cluster) = (source(), Cluster::start(1));
    let said = ["warning", "raft.secret_file", "node.source_password_file"];
    expect(&cluster.nodes[0], &start_command(&source), 0, &said);
    assert!(contains_password(cluster.dir()));
}
