"""Data sets and request streams, sent with redis-cli and redis-benchmark."""

import csv
import random
import subprocess
import time
from dataclasses import dataclass, replace
from pathlib import Path

from servers import TIMEOUT_S, Server, bulk, encode

CLIENTS = 50
SAMPLED_KEYS = 200
# The length of a warm-up, relative to a measured run.
WARM_UP = 0.25
POOL = random.Random(1).randbytes(16 << 20)


def execute(*command: object, stdin: Path = Path("/dev/null")) -> str:
    """Returns the output of a command. A failure includes the end of that output."""
    words = [str(it) for it in command]
    with stdin.open("rb") as file:
        done = subprocess.run(words, stdin=file, capture_output=True, text=True, timeout=TIMEOUT_S)
    if done.returncode:
        raise RuntimeError(f"{' '.join(words)} failed: {done.stdout[-400:]}{done.stderr[-400:]}")
    return done.stdout


@dataclass(frozen=True)
class DataSet:
    """Every key that `redis-benchmark -r KEYS` can request, with incompressible values."""

    keys: int
    value_bytes: int

    def __str__(self) -> str:
        return f"{self.keys:,} keys of {self.value_bytes:,} bytes"

    def entry(self, number: int) -> tuple[bytes, bytes]:
        start = number * 2654435761 % (len(POOL) - self.value_bytes)
        return b"key:%012d" % number, POOL[start : start + self.value_bytes]

    def write(self, path: Path) -> None:
        """Prepares the input of `load`, so that generating it is not measured."""
        request = b"*3\r\n$3\r\nSET\r\n$16\r\n%%b\r\n$%d\r\n%%b\r\n" % self.value_bytes
        with path.open("wb") as file:
            file.writelines(request % self.entry(number) for number in range(self.keys))

    def load(self, path: Path, server: Server) -> float:
        """Returns keys per second, and checks a sample of the stored values."""
        begun = time.monotonic()
        execute("redis-cli", "-p", server.port, "--pipe", "--pipe-timeout", 0, stdin=path)
        rate = self.keys / (time.monotonic() - begun)
        sample = dict(map(self.entry, random.Random(1).choices(range(self.keys), k=SAMPLED_KEYS)))
        replies = server.send(encode(["GET", key] for key in sample))
        if replies != b"".join(map(bulk, sample.values())):
            raise RuntimeError(f"the server on port {server.port} did not return the loaded values")
        return rate


@dataclass(frozen=True)
class Workload:
    """One command on uniformly random keys."""

    command: str
    pipeline: int
    requests: int
    # The throughput to reach, relative to the baseline.
    target: float | None = None

    def __str__(self) -> str:
        return self.command + (f", pipeline {self.pipeline}" if self.pipeline > 1 else "")

    def scaled(self, factor: float) -> "Workload":
        """Rounds to whole pipelines, because redis-benchmark sends no partial ones."""
        unit = CLIENTS * self.pipeline
        return replace(self, requests=unit * max(1, round(self.requests * factor / unit)))

    def run(self, data: DataSet, server: Server) -> float:
        """Returns requests per second. An error reply makes redis-benchmark fail."""
        output = execute(
            *("redis-benchmark", "-p", server.port, "--csv", "-c", CLIENTS),
            *("-t", self.command, "-P", self.pipeline, "-n", self.requests),
            *("-r", data.keys, "-d", data.value_bytes),
        )
        return float(list(csv.reader(output.splitlines()))[-1][1])
