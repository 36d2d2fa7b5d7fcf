//! ACL files that Redis, Valkey or a person wrote grant the same permissions in Talus.

use std::path::Path;

use needs::needs;

use super::redis_server::items;
use super::shards::play;
use super::sources::{Source, redis, valkey};
use crate::processes::{Node, flat};

fn start(file: &Path) -> Node {
    Node::start(file.parent().unwrap(), &[&format!("--set=server.acl_file={}", file.display())])
}

#[needs(redis, valkey)]
#[test]
fn saved_files_load_with_the_same_permissions() {
    const REQUESTS: &str = "GET a,GET b,SET a 1,SET b 1,FLUSHALL,KEYS *,CONFIG GET x,CONFIG SET x y,PUBLISH c m,\
        PUBLISH d m,SELECT 1,SELECT 2,MOVE a 1,MOVE a 2,SWAPDB 0 2,WATCH a,PING";
    for (program, tenant) in [(redis(), "-select +select|1"), (valkey(), "db=0,1 (+select db=2)")] {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("users.acl");
        std::fs::write(&file, "").unwrap();
        let source = Source::start(&program, &format!("--aclfile {}", file.display()));
        let names = items(source.client().request(&["COMMAND", "LIST"]).unwrap());
        let each = Vec::from_iter(names.iter().map(|name| format!("-{}", flat(name)))).join(" ");
        let saved = source.say(&format!(
            "ACL SETUSER app on >pw %R~a &c +@all -@dangerous +config|get skip-sanitize-payload (+set ~b); \
             ACL SETUSER tenant on +@all ~* {tenant}; ACL SETUSER each on ~* +@all {each} +get; ACL SAVE"
        ));
        assert_eq!(saved, "OK");
        let node = start(&file);
        assert_eq!(node.say("AUTH app pw"), "OK");
        for user in ["default", "app", "tenant", "each"] {
            for line in REQUESTS.split(',').map(|it| format!("ACL DRYRUN {user} {it}")) {
                assert_eq!(node.say(&line) == "OK", source.say(&line) == "OK", "{line}");
            }
        }
    }
}

#[test]
fn edited_files_load_in_any_encoding_and_keep_unsupported_rules() {
    let text =
        "# users\n\n  USER\tapp on nopass  +@all -@search -FT.DROPINDEX -host: -get alldbs \n";
    let utf16 = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("users.acl");
    std::fs::write(&file, text).unwrap();
    let node = start(&file);
    for bytes in [utf16, windows.into_bytes(), text.replace('\n', "\r").into_bytes()] {
        std::fs::write(&file, bytes).unwrap();
        play(
            &mut node.client().unwrap(),
            "ACL DELUSER app → 1
             ACL LOAD → OK
             ACL LIST → user app on nopass sanitize-payload resetchannels +@all -@search -ft.dropindex -host: -get",
        );
    }
}

#[test]
fn database_rules_hold_in_transactions_and_scripts() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("users.acl");
    std::fs::write(&file, "user u on >pw +@all ~* &* db=1,2 (+select +get ~* db=3)").unwrap();
    let node = start(&file);
    let client = &mut node.client().unwrap();
    play(
        client,
        "AUTH u pw → OK
         GET k → NOPERM No permissions to access database
         SCAN 0 → NOPERM
         MOVE k 1 → NOPERM
         COPY k k DB 1 → NOPERM
         MULTI → OK
         SELECT 1 → QUEUED
         SET k v → QUEUED
         EXEC → OK OK
         SELECT 0 → NOPERM
         COPY k 0 DB 2 → 1
         COPY k k DB 2 DB 0 → NOPERM
         SWAPDB 1 0 → NOPERM
         FLUSHALL → NOPERM
         TALUS CHANGES → NOPERM
         EVAL redis.call('select',0) 0 → ERR ACL failure in script
         EVAL redis.call('select',3)redis.call('del','k') 0 → ERR ACL failure in script
         MULTI → OK
         SELECT 3 → QUEUED
         GET k → QUEUED
         DEL k → NOPERM
         EXEC → EXECABORT
         MULTI → OK
         DEL k → QUEUED",
    );
    assert_eq!(node.say("ACL SETUSER u resetdbs"), "OK");
    play(client, "EXEC → EXECABORT \n GET k → NOPERM");
}
