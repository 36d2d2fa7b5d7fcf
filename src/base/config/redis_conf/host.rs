//! The parts of a `redis.conf` whose meaning depends on this host: paths and host names.

use std::collections::BTreeSet;
use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};

use crate::config::address::binding;
use crate::config::source::Contents;

/// Holds the data when `dir` also has other files.
const SUBDIRECTORY: &str = "talus-data";

pub(super) fn canonical(file: &Path) -> PathBuf {
    file.canonicalize().unwrap_or_else(|_| file.to_owned())
}

/// The sorted matches of `pattern` in the first of `bases` that has any. Only a wildcard may match nothing.
pub(super) fn find(
    pattern: &str,
    mut bases: impl Iterator<Item = PathBuf>,
) -> Result<Vec<PathBuf>, String> {
    if !pattern.contains(['*', '?', '[']) {
        // A file that cannot be examined is selected, so that reading it reports the cause.
        let base = bases.find(|base| base.join(pattern).try_exists().unwrap_or(true));
        return Ok(vec![base.unwrap_or_default().join(pattern)]);
    }
    let name = |path: &Path| path.file_name().unwrap_or_default().as_encoded_bytes().to_vec();
    let is_hidden = |path: &Path| name(path).starts_with(b".");
    for base in bases {
        let full = Path::new(&glob::Pattern::escape(&base.to_string_lossy())).join(pattern);
        let files = glob::glob(&full.to_string_lossy()).map_err(|error| error.to_string())?;
        let mut files: Vec<_> =
            files.collect::<Result<_, _>>().map_err(|error| error.to_string())?;
        files.retain(|file| !file.is_dir() && is_hidden(file) == is_hidden(&full));
        if !files.is_empty() {
            return Ok(files);
        }
    }
    Ok(Vec::new())
}

/// Resolves host names, and paths that are relative to the `dir` directive.
pub(super) fn adapt(contents: &mut Contents, dir: Option<&Path>) {
    let log = contents.assignments.iter().rfind(|it| it.setting.redis_name == Some("logfile"));
    let log_dir = log
        .filter(|it| !it.text.is_empty())
        .and_then(|it| Some(canonical(Path::new(".").join(&it.text).parent()?)));
    for assignment in contents.assignments.iter_mut().filter(|it| !it.text.is_empty()) {
        let path = Path::new(&assignment.text);
        assignment.text = match (assignment.setting.redis_name.unwrap_or_default(), dir) {
            ("bind", _) => Vec::from_iter(assignment.text.split(' ').map(resolve)).join(" "),
            ("dir", Some(dir)) if dir == path && is_shared(dir, log_dir.as_deref()) => {
                let own = dir.join(SUBDIRECTORY).display().to_string();
                contents.warnings.push(format!(
                    "{}: 'dir' also holds other files, so it selects {own} as the data directory; \
                     RDB and AOF files are NOT loaded, use `talus import` for them",
                    assignment.place
                ));
                own
            }
            (
                "aclfile" | "tls-cert-file" | "tls-key-file" | "tls-ca-cert-file"
                | "tls-ca-cert-dir",
                Some(dir),
            ) if !path.exists() && dir.join(path).exists() => dir.join(path).display().to_string(),
            _ => continue,
        };
    }
}

/// Whether `dir` is used for other files. Any trace of Talus data rules that out, so that a damaged data
/// directory is reported instead of being replaced by an empty one.
fn is_shared(dir: &Path, log_dir: Option<&Path>) -> bool {
    let Ok(entries) = dir.read_dir() else { return false };
    let names = Vec::from_iter(entries.flatten().map(|entry| entry.file_name()));
    let has = |start: &str| names.iter().any(|name| name.to_string_lossy().starts_with(start));
    let has_data = ["CURRENT", "life-", "SEED", crate::identity::RESERVE].into_iter().any(has);
    let has_log = log_dir == Some(canonical(dir).as_path());
    !has_data && (has_log || names.iter().any(|name| name != "lost+found"))
}

/// Replaces a host name by its IPv4 addresses, as Redis does. Other words are left to the check of `server.bind`.
fn resolve(word: &str) -> String {
    if word.is_empty() || word.contains(',') || binding(word, 0).is_some() {
        return word.into();
    }
    let (optional, host) = word.split_at(usize::from(word.starts_with('-')));
    let found = (host, 0).to_socket_addrs().into_iter().flatten().filter(|it| it.is_ipv4());
    let found = BTreeSet::from_iter(found.map(|it| format!("{optional}{}", it.ip())));
    if found.is_empty() { word.into() } else { Vec::from_iter(found).join(" ") }
}
