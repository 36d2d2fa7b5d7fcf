//! The disk that holds the data, and the settings of the kernel.

use super::Finding;
use crate::cli::table::{size, time};
use rustix::fs::{Mode, OFlags};
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};
use talus_base::config::value::Bytes;
use talus_base::config::{Config, Disk};

const ELSEWHERE: &str = "talus serve --data-dir DIR, with a directory on a local SSD";

pub fn examine(config: &Config) -> Vec<Finding> {
    // The data directory will be made in the nearest one that exists.
    let dir = Path::new(&config.node.data_dir).ancestors().find(|dir| dir.exists());
    let dir = dir.unwrap_or(Path::new("."));
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let findings = [
        file_system(dir),
        fsync(dir, config),
        Disk::of(dir).map(|disk| room(disk, dir, config)),
        Some(open_files(config)),
        huge_pages(&read("/sys/kernel/mm/transparent_hugepage/enabled")),
        Some(overcommit(&read("/proc/sys/vm/overcommit_memory"))),
        Some(swap(&read("/proc/swaps"), &read("/proc/sys/vm/swappiness"))),
    ];
    findings.into_iter().flatten().collect()
}

fn file_system(dir: &Path) -> Option<Finding> {
    // The numbers of statfs(2).
    let why = match rustix::fs::statfs(dir).ok()?.f_type as u32 {
        0x0102_1994 | 0x8584_58f6 => Some("it is held in memory and lost on power failure"),
        0x794c_7630 => Some("it is a container layer and is deleted with the container"),
        0x6969 | 0xff53_4d42 | 0xfe53_4d42 => {
            Some("it is a network file system, where file locks may be unreliable")
        }
        _ => None,
    };
    let finding =
        Finding::ok("disk", format!("data is stored on the file system of {}", dir.display()));
    Some(finding.warn_if(why.is_some(), why.unwrap_or_default(), ELSEWHERE))
}

fn fsync(dir: &Path, config: &Config) -> Option<Finding> {
    let (median, slowest) = match time_syncs(dir) {
        Ok(times) => (times[times.len() / 2], times[times.len() - 1]),
        Err(error) if error.kind() == io::ErrorKind::Unsupported => return None,
        Err(error) => {
            let text = format!("cannot write in {}: {error}", dir.display());
            let mend = format!("sudo install -d -o \"$USER\" {}", config.node.data_dir);
            return Some(Finding::failure("fsync", text, mend));
        }
    };
    let [usually, at_worst] = [median, slowest].map(|took| time(took.as_micros() as u64));
    let finding = Finding::ok("fsync", format!("takes {usually}, at worst {at_worst}"));
    let why =
        "every write waits for fsync, and a delay above raft.heartbeat_ms may cause an election";
    let is_slow =
        median > Duration::from_millis(10) || slowest > config.raft.heartbeat_ms.duration();
    Some(finding.warn_if(is_slow, why, ELSEWHERE))
}

/// Of a few small writes, ascending. The file has no name: a node does not start beside a stray one.
fn time_syncs(dir: &Path) -> io::Result<Vec<Duration>> {
    let mut file = File::from(rustix::fs::open(dir, OFlags::TMPFILE | OFlags::WRONLY, Mode::WUSR)?);
    let sync = |_| {
        let begun = Instant::now();
        file.write_all(&[0; 4096]).and_then(|()| file.sync_data()).map(|()| begun.elapsed())
    };
    let mut times = (0..15).map(sync).collect::<io::Result<Vec<_>>>()?;
    times.sort();
    Ok(times)
}

fn room(disk: Disk, dir: &Path, config: &Config) -> Finding {
    let storage = &config.storage;
    let needed = storage.disk_free_min.of(Bytes(disk.bytes)).0 + storage.disk_reserve_bytes.0;
    let why = format!("writes are refused when free space falls to about {}", size(needed));
    let mend = format!("free up disk space; to see what uses it: du -xh -d 1 {}", dir.display());
    let finding = Finding::ok(
        "disk space",
        format!("{} of {} are free", size(disk.free_bytes), size(disk.bytes)),
    );
    finding.warn_if(disk.free_bytes < 2 * needed, &why, mend)
}

fn open_files(config: &Config) -> Finding {
    let (wanted, fit) = (config.server.clients_max, config.provide_files());
    let needed = config.own_files() + u64::from(wanted);
    let mend = format!("ulimit -Hn {needed} as root, or LimitNOFILE={needed} under systemd");
    let finding = Finding::ok("open files", format!("the limit allows {fit} clients"));
    finding.warn_if(fit < wanted, "fewer than server.clients_max", mend)
}

fn huge_pages(enabled: &str) -> Option<Finding> {
    let mode = enabled.split(['[', ']']).nth(1)?;
    let mend = "echo madvise | sudo tee /sys/kernel/mm/transparent_hugepage/enabled";
    let why =
        "transparent huge pages increase memory use and cause stalls during memory compaction";
    Some(Finding::ok("huge pages", mode).warn_if(mode == "always", why, mend))
}

/// Nothing forks here, so unlike with Redis the kernel's default will do.
fn overcommit(mode: &str) -> Finding {
    let finding = Finding::ok("overcommit", format!("vm.overcommit_memory is {}", mode.trim()));
    let why = "allocations may fail and crash the node even when memory is free";
    finding.warn_if(mode.trim() == "2", why, "sudo sysctl vm.overcommit_memory=0")
}

fn swap(swaps: &str, swappiness: &str) -> Finding {
    // The first line names the columns.
    if swaps.lines().count() < 2 {
        return Finding::ok("swap", "none");
    }
    let finding = Finding::ok("swap", format!("vm.swappiness is {}", swappiness.trim()));
    let is_eager = swappiness.trim().parse().is_ok_and(|number: u32| number > 1);
    finding.warn_if(
        is_eager,
        "a node that is swapped out misses heartbeats",
        "sudo sysctl vm.swappiness=1",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_the_kernel_are_judged() {
        let mended = |finding: Finding| finding.mend.is_some();
        assert_eq!(huge_pages("[always] madvise never\n").map(mended), Some(true));
        assert_eq!(huge_pages("always [madvise] never\n").map(mended), Some(false));
        assert!(huge_pages("").is_none());
        assert!(mended(overcommit("2\n")) && !mended(overcommit("0\n")));
        let (none, some) = ("Filename Type\n", "Filename Type\n/swap file\n");
        assert!(
            mended(swap(some, "60\n")) && !mended(swap(some, "1\n")) && !mended(swap(none, "60\n"))
        );
    }
}
