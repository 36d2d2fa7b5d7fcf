//! Recognizes valid commands that still cannot be replayed, because they involve values of unsupported formats.

use bytes::Bytes;

use super::shown;
use talus_commands::Group;
use talus_commands::rdb::Part;

/// The RDB types of module values and of arrays.
const OPAQUE_TYPES: [u8; 2] = [7, 28];

/// Describes a request that must be reported instead of applied.
///
/// Once data has been skipped, any cuckoo filter, top-k sketch or t-digest may be missing. A write such as `CF.ADD` would then
/// create a new value that silently lacks the earlier items.
pub fn unsupported(request: &[Bytes], has_omissions: bool) -> Option<String> {
    let command = talus_commands::resolve(request).ok()?;
    let is_foreign = |payload: &Bytes| {
        payload.first().is_some_and(|kind| OPAQUE_TYPES.contains(kind))
            && Part::decode(payload).is_none()
    };
    let reason = match command.group {
        Group::Cuckoo | Group::TopK | Group::TDigest if has_omissions => {
            "its value may have been skipped"
        }
        _ if matches!(command.name, "restore" | "restore-asking") && is_foreign(&request[3]) => {
            "unsupported value type"
        }
        _ => return None,
    };
    Some(format!("{} ({reason})", shown(request)))
}

#[cfg(test)]
mod tests {
    use crate::commands::Commands;

    /// The number of applied requests, and the descriptions of the others.
    fn replay(has_omissions: bool, lines: &[&str]) -> (usize, Vec<String>) {
        let mut commands = Commands::new(0, 0, 1000);
        commands.set_omissions(has_omissions);
        let (mut applied, mut reported) = (0, Vec::new());
        for line in lines {
            let mut bytes = bytes::BytesMut::new();
            resp::encode_request(&Vec::from_iter(line.split(' ').map(str::as_bytes)), &mut bytes);
            commands.feed(&bytes);
            let unit = commands.next().unwrap().unwrap();
            applied += unit.requests.len();
            reported.extend(unit.unknown);
        }
        (applied, reported)
    }

    #[test]
    fn a_skipped_sketch_is_not_recreated_by_later_writes() {
        let writes = ["CF.ADD f a", "TOPK.ADD t a", "TDIGEST.MERGE d 1 s", "BF.ADD b a"];
        assert_eq!(replay(false, &writes), (4, Vec::new()));
        assert_eq!(replay(true, &writes).0, 1);
        for foreign in
            ["CF.LOADCHUNK f 1 header", "RESTORE f 0 \x07module", "RESTORE f 0 \x1carray"]
        {
            let (applied, reported) = replay(false, &[foreign, "CF.ADD f a"]);
            assert_eq!(applied, 0, "{foreign}");
            assert_eq!(reported[1], "CF.ADD f (its value may have been skipped)");
        }
    }
}
