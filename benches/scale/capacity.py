#!/usr/bin/env python3
"""Measures one node that holds far more data than its memory limit. Needs root for cgroups.

Each step starts the node on DIR/node and ends with kill -9, so a later call can continue a run:

  load=GB   write incompressible values until the node holds this many gigabytes
  verify    read a sample of the keys and compare their values
  replica   add a replica under the same memory limit, verify it and remove it
  delete    delete every second key and wait until the disk space is free
  split=N   split the cluster into N shards
"""

import argparse
import os
import random
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.request import urlopen

from servers import Server, bulk, encode, memory_limit, run, wait_for

VALUE_BYTES = 4000
BATCH = 1000
POOL = random.Random(1).randbytes(64 << 20)


def key(number: int) -> bytes:
    return b"key:%d" % number


def value(number: int) -> bytes:
    start = number * 2654435761 % (len(POOL) - VALUE_BYTES)
    return POOL[start : start + VALUE_BYTES]


def expect(actual: bytes, expected: bytes) -> None:
    if actual != expected:
        unexpected = set(actual.splitlines()) - set(expected.splitlines())
        raise RuntimeError(f"unexpected reply: {str(unexpected)[:400]}")


def stored_keys(node: Server) -> range:
    """The numbers of the keys that must exist. Only odd numbers remain after `delete`."""
    count = int(node.call("DBSIZE")[1:])
    is_complete = count == 0 or node.call("EXISTS", key(0)) == b":1\r\n"
    return range(count) if is_complete else range(1, 2 * count, 2)


def verify(node: Server, numbers: range) -> None:
    expect(node.call("DBSIZE"), b":%d\r\n" % len(numbers))
    for seed in range(100):
        sample = random.Random(seed).choices(numbers, k=100)
        replies = node.send(encode(["GET", key(number)] for number in sample))
        expect(replies, b"".join(bulk(value(number)) for number in sample))


def change_cluster(talus: str, node: Server, *words: str) -> None:
    command = [talus, "cluster", *words, "--url", f"http://127.0.0.1:{node.port + 1}"]
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)


def pinned_mib(node: Server) -> float:
    """Index and filter blocks that the block cache cannot evict."""
    with urlopen(f"http://127.0.0.1:{node.port + 1}/metrics") as page:
        return float(page.read().partition(b"\ntalus_store_pinned_bytes ")[2].split()[0]) / 2**20


@dataclass
class Step:
    """One step and the extremes that were observed during it."""

    args: argparse.Namespace
    peak_gb: float = 0
    longest_wait_s: float = 0

    @contextmanager
    def start(self, name: str, port: int, *options: str) -> Iterator[Server]:
        directory = self.args.dir / name
        command = [self.args.talus, "serve", "--data-dir", str(directory), *options]
        command += ["--http", f"127.0.0.1:{port + 1}", "--raft-port", str(port + 2)]
        with (
            memory_limit(name, self.args.memory_mib) as prefix,
            run(prefix + command, port, directory.with_suffix(".log")) as node,
        ):
            yield node

    def disk_gb(self) -> float:
        """Includes the log and snapshots; hard links count once."""
        blocks = {}
        for directory, _, files in os.walk(self.args.dir / "node"):
            for name in files:
                with suppress(FileNotFoundError):
                    status = os.stat(os.path.join(directory, name))
                    blocks[status.st_ino] = status.st_blocks
        used = sum(blocks.values()) * 512 / 1e9
        self.peak_gb = max(self.peak_gb, used)
        return used

    def write(self, node: Server, requests: bytes, expected: bytes) -> None:
        begun = time.monotonic()
        expect(node.send(requests), expected)
        self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - begun)

    def batches(self, numbers: range) -> Iterator[range]:
        for first in range(0, len(numbers), BATCH):
            if first % (50 * BATCH) == 0:
                self.disk_gb()
            yield numbers[first : first + BATCH]

    def load(self, node: Server, gigabytes: float) -> None:
        missing = range(stored_keys(node).stop, int(gigabytes * 1e9 / VALUE_BYTES))
        for batch in self.batches(missing):
            requests = encode(["SET", key(number), value(number)] for number in batch)
            self.write(node, requests, b"+OK\r\n" * len(batch))

    def delete(self, node: Server) -> None:
        for batch in self.batches(stored_keys(node)[::2]):
            self.write(node, encode([["DEL", *map(key, batch)]]), b":%d\r\n" % len(batch))
        # One gigabyte allows for the log and the reserve file.
        goal_gb = 1.3 * len(stored_keys(node)) * VALUE_BYTES / 1e9 + 1

        def is_free() -> bool:
            time.sleep(2)
            return self.disk_gb() <= goal_gb

        wait_for(f"disk usage to fall to {goal_gb:.1f} GB", is_free, timeout_s=3600)

    def replica(self, node: Server) -> int:
        """Returns the peak memory of the replica."""
        port = node.port + 10
        with self.start("replica", port, "--join", f"127.0.0.1:{node.port}", "--replica") as it:
            verify(it, stored_keys(node))
            peak = it.peak_memory_mib()
        change_cluster(self.args.talus, node, "remove", f"127.0.0.1:{port}")
        shutil.rmtree(self.args.dir / "replica")
        return peak

    def measure(self, step: str) -> str:
        begun = time.monotonic()
        with self.start("node", self.args.port) as node:
            ready, replica = time.monotonic(), ""
            match step.split("="):
                case ["load", gigabytes]:
                    self.load(node, float(gigabytes))
                case ["verify"]:
                    verify(node, stored_keys(node))
                case ["replica"]:
                    replica = f"; replica {self.replica(node)}"
                case ["delete"]:
                    self.delete(node)
                case ["split", shards]:
                    change_cluster(self.args.talus, node, "split", "--shards", shards)
                case _:
                    raise SystemExit(f"unknown step {step!r}; see --help")
            return (
                f"| {step} | {ready - begun:.1f} | {time.monotonic() - ready:.0f} "
                f"| {node.cpu_seconds():.0f} | {self.longest_wait_s:.1f} "
                f"| {node.peak_memory_mib()}{replica} | {self.disk_gb():.1f} | {self.peak_gb:.1f} "
                f"| {node.open_files()} | {pinned_mib(node):.1f} |"
            )


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("talus", help="the server binary")
    parser.add_argument("dir", type=Path, help="directory for data and logs; it is kept")
    steps = ["load=15", "replica", "load=30", "verify", "delete", "verify"]
    parser.add_argument("steps", nargs="*", default=steps, help=f"default: {' '.join(steps)}")
    parser.add_argument("--memory-mib", type=int, default=1024)
    parser.add_argument("--port", type=int, default=7600, help="the first of 20 ports")
    args = parser.parse_args()
    args.dir.mkdir(parents=True, exist_ok=True)
    print("| Step | Start, s | Time, s | CPU, s | Longest write, s | Peak RSS, MiB ", end="")
    print("| Disk, GB | Peak disk, GB | Open files | Pinned, MiB |\n|---" + "|--:" * 9 + "|")
    for step in args.steps:
        print(Step(args).measure(step), flush=True)


if __name__ == "__main__":
    main()
