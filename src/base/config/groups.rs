//! Control groups: what they allow this process to have of memory.
//!
//! A process is in one group of every hierarchy, and the limits of all groups above that one apply
//! as well. `/proc/self/cgroup` names the group, `/proc/self/mountinfo` says where the hierarchy can
//! be seen. In a container that may be a part of it only, whose root is the container's own group.

use std::path::{Path, PathBuf};

use super::memory::Memory;

/// The two kinds of hierarchies. A machine may have both at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    One,
    Two,
}

impl Version {
    /// Files of a group with a limit each. Above `memory.high` a group is slowed down until it is
    /// of no use, above the others it loses a process.
    fn files(self) -> &'static [&'static str] {
        match self {
            Self::One => &["memory.limit_in_bytes"],
            Self::Two => &["memory.max", "memory.high"],
        }
    }

    /// The group in a line of `/proc/self/cgroup`, if it is one of this kind that limits memory.
    fn group(self, line: &str) -> Option<&str> {
        let (number, rest) = line.split_once(':')?;
        let (controllers, group) = rest.split_once(':')?;
        let is_meant = match self {
            Self::One => controllers.split(',').any(|controller| controller == "memory"),
            Self::Two => number == "0" && controllers.is_empty(),
        };
        is_meant.then_some(group)
    }
}

/// A place where groups can be seen.
struct Mount {
    version: Version,
    /// The group that is seen there.
    root: String,
    place: PathBuf,
}

impl Mount {
    /// A line of `/proc/self/mountinfo`, if it is about groups that limit memory.
    fn parse(line: &str) -> Option<Self> {
        let (mount, system) = line.split_once(" - ")?;
        let mut system = system.split(' ');
        let version = match (system.next()?, system.nth(1)?) {
            ("cgroup2", _) => Version::Two,
            ("cgroup", options) if options.split(',').any(|o| o == "memory") => Version::One,
            _ => return None,
        };
        let mut mount = mount.split(' ').skip(3).map(unescape);
        Some(Self { version, root: mount.next()?, place: mount.next()?.into() })
    }

    /// The directories of a group and of those above it, as far as they are seen here. A group that
    /// is not seen here is taken to be below the root, which errs on the side of less memory.
    fn directories(&self, group: &str) -> Vec<PathBuf> {
        let below = Path::new(group).strip_prefix(&self.root).unwrap_or(Path::new(""));
        let own = self.place.join(below);
        let seen = own.ancestors().take_while(|directory| directory.starts_with(&self.place));
        seen.map(Path::to_owned).collect()
    }

    /// All limits on a group.
    fn limits(&self, group: &str, read: &impl Fn(&Path) -> Option<String>) -> Vec<Memory> {
        let directories = self.directories(group);
        let files = directories
            .iter()
            .flat_map(|directory| self.version.files().iter().map(|name| directory.join(name)));
        let limit = |file: PathBuf| Some(Memory::new(read(&file)?.trim().parse().ok()?, &file));
        let mut limits: Vec<Memory> = files.filter_map(limit).collect();
        // Of the groups above those that are seen, too; the first version only.
        let stat = directories.first().map(|own| own.join("memory.stat"));
        limits.extend(stat.and_then(|file| Some(Memory::new(inherited(&read(&file)?)?, &file))));
        limits
    }
}

/// The limit that a group has from those above it, in its `memory.stat`.
fn inherited(stat: &str) -> Option<u64> {
    let value = stat.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "))?;
    value.trim().parse().ok()
}

/// Blanks and backslashes are written as `\` and three octal digits.
fn unescape(field: &str) -> String {
    let mut parts = field.split('\\');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        let (digits, rest) = part.split_at_checked(3).unwrap_or(("", part));
        match u8::from_str_radix(digits, 8) {
            Ok(code) => text + &char::from(code).to_string() + rest,
            Err(_) => text + "\\" + part,
        }
    })
}

/// The tightest limit on this process, given the contents of `/proc/self/cgroup` and of
/// `/proc/self/mountinfo`. A group without a limit says `max`, or a number beyond any machine's
/// memory.
pub(super) fn tightest(
    groups: &str,
    mounts: &str,
    read: impl Fn(&Path) -> Option<String>,
) -> Option<Memory> {
    let limits = |mount: Mount| {
        let group = groups.lines().find_map(|line| mount.version.group(line))?;
        Some(mount.limits(group, &read))
    };
    let limits = mounts.lines().filter_map(Mount::parse).filter_map(limits).flatten();
    limits.min_by_key(|limit| limit.bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    /// The limit in MB and who sets it, where these files are all there are.
    fn found(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<(u64, String)> {
        let read = |path: &Path| {
            let file = files.iter().find(|(name, _)| Path::new(name) == path);
            file.map(|(_, text)| (*text).to_owned())
        };
        tightest(groups, mounts, read).map(|limit| (limit.bytes / MB, limit.source))
    }

    fn at(megabytes: u64, source: &str) -> Option<(u64, String)> {
        Some((megabytes, source.to_owned()))
    }

    const TWO: &str = "29 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw\n";

    #[test]
    fn a_service_of_systemd_has_the_limits_of_its_slice_as_well() {
        let own = "/sys/fs/cgroup/system.slice/talus.service/memory.max";
        let slice = "/sys/fs/cgroup/system.slice/memory.max";
        let limit = |unit: &str, all: &str| {
            found("0::/system.slice/talus.service\n", TWO, &[(own, unit), (slice, all)])
        };
        assert_eq!(limit("536870912\n", "max\n"), at(512, own));
        assert_eq!(limit("536870912\n", "268435456\n"), at(256, slice));
        assert_eq!(limit("max\n", "max\n"), None);
        let high = "/sys/fs/cgroup/system.slice/talus.service/memory.high";
        let files = [(own, "536870912\n"), (high, "314572800\n")];
        assert_eq!(found("0::/system.slice/talus.service\n", TWO, &files), at(300, high));
    }

    #[test]
    fn the_first_version_has_a_hierarchy_for_memory() {
        let groups = "9:name=systemd:/a\n4:memory:/jobs/one\n1:cpu,cpuacct:/b\n0::/a\n";
        let mounts = "33 32 0:30 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
                      36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                      42 32 0:39 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let own = "/sys/fs/cgroup/memory/jobs/one/memory.limit_in_bytes";
        let jobs = "/sys/fs/cgroup/memory/jobs/memory.limit_in_bytes";
        let root = "/sys/fs/cgroup/memory/memory.limit_in_bytes";
        let none = "9223372036854771712\n";
        let files = [(own, none), (jobs, "1073741824\n"), (root, none)];
        assert_eq!(found(groups, mounts, &files), at(1024, jobs));
        let other = "/sys/fs/cgroup/memory/jobs/two/memory.limit_in_bytes";
        let files = [(own, "1073741824\n"), (other, "1048576\n"), (root, none)];
        assert_eq!(found(groups, mounts, &files), at(1024, own));
    }

    #[test]
    fn a_container_sees_its_own_group_as_the_root() {
        let file = "/sys/fs/cgroup/memory/memory.limit_in_bytes";
        let mounts = "9 8 0:3 /docker/abc /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n";
        let files = [(file, "536870912\n")];
        for group in ["/docker/abc", "/", "/docker"] {
            let groups = format!("4:memory:{group}\n");
            assert_eq!(found(&groups, mounts, &files), at(512, file), "{group}");
        }
        let inner = "/sys/fs/cgroup/memory/inner/memory.limit_in_bytes";
        let files = [(file, "536870912\n"), (inner, "104857600\n")];
        assert_eq!(found("4:memory:/docker/abc/inner\n", mounts, &files), at(100, inner));
        let two = [("/sys/fs/cgroup/memory.max", "536870912\n")];
        assert_eq!(found("0::/\n", TWO, &two), at(512, two[0].0));
    }

    #[test]
    fn limits_above_what_is_seen_are_inherited() {
        let mounts = "9 8 0:3 /pod/abc /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n";
        let (file, stat) =
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "/sys/fs/cgroup/memory/memory.stat");
        let files = [
            (file, "9223372036854771712\n"),
            (stat, "cache 0\nhierarchical_memory_limit 268435456\ntotal_cache 0\n"),
        ];
        assert_eq!(found("4:memory:/pod/abc\n", mounts, &files), at(256, stat));
    }

    #[test]
    fn names_with_blanks_and_backslashes_are_found() {
        let mounts = r"9 8 0:3 /a\134x2db /mnt/my\040groups rw - cgroup2 none rw";
        let file = "/mnt/my groups/c/memory.max";
        assert_eq!(found("0::/a\\x2db/c\n", mounts, &[(file, "1048576\n")]), at(1, file));
        assert_eq!(unescape(r"\0"), r"\0");
    }

    #[test]
    fn nonsense_is_no_limit() {
        for text in ["", "\n", ":", "a - b", "1 2 3 - cgroup2", "0::/\n"] {
            assert_eq!(found(text, text, &[]), None);
            assert_eq!(found("0::/\n", text, &[]), None);
        }
        assert_eq!(found("0::/\n", TWO, &[("/sys/fs/cgroup/memory.max", "much\n")]), None);
    }
}
