//! How much memory a node may have, by a control group (version 1) of its own.
//!
//! A process starts in its group: a server looks for its limit once, and what it has taken before it
//! enters a group is not counted there.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{Access, access};

use super::guard::MEMORY_GROUPS;
use super::{Problem, tool};

/// What this machine lacks to limit memory.
pub fn lacks() -> Vec<String> {
    let root = tool::lacks_root().map(str::to_owned);
    let groups = access(Path::new(MEMORY_GROUPS).join("memory.limit_in_bytes"), Access::WRITE_OK);
    let groups = groups.err().map(|_| "control groups of version 1 for memory".to_owned());
    root.into_iter().chain(groups).collect()
}

/// A group, above whose limit the kernel kills. It goes when it is dropped, if nobody is in it.
#[derive(Debug)]
pub struct Group(PathBuf);

impl Group {
    /// One of so many bytes, none of which are swapped.
    pub fn new(mark: &str, node: u32, bytes: u64) -> Result<Self, Problem> {
        let group = Self(Path::new(MEMORY_GROUPS).join(format!("{mark}-n{node}")));
        let write = |name: &str, value: u64| fs::write(group.0.join(name), value.to_string());
        let made = fs::create_dir_all(&group.0)
            .and_then(|()| write("memory.swappiness", 0))
            .and_then(|()| write("memory.limit_in_bytes", bytes));
        made.map_err(|error| Problem::new(group.0.display(), error))?;
        Ok(group)
    }

    /// The same program with the same arguments, started in the group.
    pub fn around(&self, command: &Command) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"echo $$ > "$0" && exec "$@""#]).arg(self.0.join("cgroup.procs"));
        shell.arg(command.get_program()).args(command.get_args());
        shell
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // What stays is the guard's.
        let _ = fs::remove_dir(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::guard;
    use std::os::unix::process::ExitStatusExt;

    #[needs::needs(root, cgroup_v1)]
    #[test]
    fn who_takes_more_than_its_group_has_is_killed() {
        let group = Group::new(&guard::mark(), 1, 32 << 20).unwrap();
        let takes = |bytes: &str| {
            let mut dd = Command::new("dd");
            dd.args(["if=/dev/zero", "of=/dev/null", "count=1", bytes]);
            group.around(&dd).output().unwrap().status
        };
        assert!(takes("bs=4M").success());
        assert_eq!(takes("bs=64M").signal(), Some(9));
    }
}
