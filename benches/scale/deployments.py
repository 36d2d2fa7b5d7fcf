"""Starts the single servers and clusters that a benchmark compares."""

import json
import shutil
import signal
import sys
import tempfile
import time
from argparse import ArgumentTypeError
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from servers import Server, memory_limit, run, wait_for
from workloads import execute

# A node is idle below this share of a core.
IDLE_CPU = 0.05
CLUSTER_TIMEOUT_S = 180


@dataclass(frozen=True)
class Binary:
    label: str
    path: str


def binary(argument: str) -> Binary:
    """Parses a command-line argument of the form [LABEL=]PATH."""
    label, _, path = argument.rpartition("=")
    if not shutil.which(path):
        raise ArgumentTypeError(f"{path} is not an executable file")
    return Binary(label or "/".join(Path(path).parts[-2:]), path)


def admin_get(node: Server, route: str) -> Any:
    with closing(HTTPConnection("127.0.0.1", node.port + 1, CLUSTER_TIMEOUT_S)) as connection:
        connection.request("GET", route)
        return json.load(connection.getresponse())


def has_three_voters(node: Server) -> bool:
    status = admin_get(node, "/v1/cluster")
    return bool(status.get("health") == "healthy" and status["quorum"]["voters"] == 3)


def has_even_leaders(node: Server) -> bool:
    status = admin_get(node, "/v1/shards")
    if not status.get("is_steady"):
        return False
    led = Counter(shard["leader"] for shard in status["shards"])
    return None not in led and len(led) == 3 and max(led.values()) - min(led.values()) <= 1


@dataclass(eq=False)
class Deployment:
    """One server or cluster. All clients connect to its first node."""

    label: str
    nodes: list[Server]
    baseline: "Deployment | None" = None
    has_target: bool = False

    def cpu_seconds(self) -> float:
        return sum(node.cpu_seconds() for node in self.nodes)

    def settle(self, limit_s: int) -> tuple[float, bool]:
        """Waits for background work. Returns its CPU seconds, and whether it finished."""
        first = last = self.cpu_seconds()
        for _ in range(limit_s):
            time.sleep(1)
            before, last = last, self.cpu_seconds()
            if last - before < IDLE_CPU * len(self.nodes):
                return before - first, True
        return last - first, False

    @contextmanager
    def turn(self) -> Iterator[Server]:
        """Pauses a single server afterwards. A paused cluster would hold elections."""
        first = self.nodes[0]
        first.process.send_signal(signal.SIGCONT)
        yield first
        if len(self.nodes) == 1:
            first.process.send_signal(signal.SIGSTOP)

    def shut_down(self) -> None:
        for node in self.nodes:
            node.socket.close()
            node.process.send_signal(signal.SIGCONT)
            node.process.terminate()
        for node in self.nodes:
            node.process.wait(CLUSTER_TIMEOUT_S)


@dataclass
class Launcher:
    """Gives each server three ports and a directory."""

    stack: ExitStack
    directory: Path
    next_port: int
    talus_settings: Sequence[str]
    # A cgroup limit for each server, which includes its page cache.
    memory_mib: int | None = None
    wrapper: Sequence[str] = ()

    def _start(self, command: Sequence[str], directory_flag: str) -> Server:
        port = self.next_port
        self.next_port += 3
        directory = self.directory / str(port)
        directory.mkdir()
        words = [*self.wrapper, *command, "--bind", "127.0.0.1", directory_flag, str(directory)]
        if self.memory_mib:
            words = self.stack.enter_context(memory_limit(str(port), self.memory_mib)) + words
        return self.stack.enter_context(run(words, port, directory.with_suffix(".log")))

    def redis(self, path: str) -> Server:
        command = [path, "--save", "", "--appendonly", "yes", "--appendfsync", "always"]
        return self._start(command, "--dir")

    def kvrocks(self, path: str, cache_mib: int, blob_files: bool = False) -> Server:
        command = [path, "--rocksdb.compression", "lz4", "--rocksdb.write_options.sync", "no"]
        command += ["--rocksdb.block_cache_size", str(cache_mib)]
        command += ["--rocksdb.enable_blob_files", "yes" if blob_files else "no"]
        return self._start(command, "--dir")

    def talus(self, path: str, *options: str) -> Server:
        command = [path, "serve", *options, *(f"--set={it}" for it in self.talus_settings)]
        command += ["--http", f"127.0.0.1:{self.next_port + 1}"]
        command += ["--raft-port", str(self.next_port + 2)]
        return self._start(command, "--data-dir")

    def cluster(self, path: str, shards: int) -> list[Server]:
        first = self.talus(path)
        others = [self.talus(path, "--join", f"127.0.0.1:{first.port}") for _ in range(2)]
        wait_for("three voters", lambda: has_three_voters(first), CLUSTER_TIMEOUT_S)
        if shards > 1:
            url = f"http://127.0.0.1:{first.port + 1}"
            execute(path, "cluster", "split", "--shards", shards, "--url", url)
            wait_for("evenly spread leaders", lambda: has_even_leaders(first), CLUSTER_TIMEOUT_S)
        return [first, *others]


@contextmanager
def launcher(port: int, talus_settings: Sequence[str]) -> Iterator[Launcher]:
    """Removes all servers and their files afterwards. A failure prints the end of each log."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="talus-bench-") as directory, ExitStack() as stack:
        try:
            yield Launcher(stack, Path(directory), port, talus_settings)
        except Exception:
            for log in sorted(Path(directory).glob("*.log")):
                for line in log.read_text(errors="replace").splitlines()[-5:]:
                    print(f"port {log.stem}: {line}", file=sys.stderr)
            raise
