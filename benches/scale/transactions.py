#!/usr/bin/env python3
"""Measures cross-shard transactions on three nodes, and their effect on single-shard requests."""

import argparse
import itertools
import selectors
import socket
import statistics
import time
from binascii import crc_hqx
from collections.abc import Callable, Generator
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial

from deployments import Deployment, binary, launcher
from servers import TIMEOUT_S, Request, Server, bulk, encode
from workloads import CLIENTS, DataSet, Workload

SLOTS = 16384
DATA = DataSet(keys=100_000, value_bytes=128)
VALUE = DATA.entry(0)[1]
PLAIN = [
    Workload("SET", 1, 30_000),
    Workload("SET", 16, 200_000),
    Workload("GET", 1, 60_000),
    Workload("GET", 16, 400_000),
]
CPU_RATIO_MAX = 1.1
RATE_RATIO_MIN = 0.25
QUEUED = b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n"

# Yields requests with the number of lines in their replies, and receives the replies.
Session = Generator[tuple[bytes, int], bytes, None]


def multi(first: Request, second: Request) -> tuple[bytes, int]:
    return encode([["MULTI"], first, second, ["EXEC"]]), 6


def expect(reply: bytes, start: bytes) -> None:
    if not reply.startswith(start):
        raise RuntimeError(f"expected {start!r}, but the server replied {reply!r}")


def key_in(shard: int, shards: int, prefix: str) -> str:
    keys = (f"{prefix}:{number}" for number in itertools.count())
    return next(it for it in keys if crc_hqx(it.encode(), 0) % SLOTS * shards // SLOTS == shard)


def two_writes(shards: int, spans: bool, client: int, count: int) -> Session:
    """Each client has its own keys, so no transactions conflict."""
    distance = 1 + client % (shards - 1) if spans else 0
    first = key_in(client % shards, shards, f"first:{client}")
    second = key_in((client + distance) % shards, shards, f"second:{client}")
    request = multi(["SET", first, VALUE], ["SET", second, VALUE])
    for _ in range(count):
        expect((yield request), QUEUED + b"+OK\r\n+OK\r\n")


def jobs(shards: int, tag: str, client: int, count: int) -> Session:
    """Adds a job to a queue that all clients share, claims the oldest job and completes it."""
    waiting, active = tag + key_in(0, shards, "waiting"), tag + key_in(1, shards, "active")
    for number in range(count):
        new = f"{tag}job:{client}:{number}"
        expect((yield multi(["HSET", new, "data", VALUE], ["LPUSH", waiting, new])), QUEUED)
        reply = yield encode([["LMOVE", waiting, active, "RIGHT", "LEFT"]]), 2
        job = reply.split(b"\r\n")[1]
        expect(reply, bulk(job))
        expect((yield multi(["LREM", active, 1, job], ["DEL", job])), QUEUED + b":1\r\n:1\r\n")


def drive(start: Callable[[int, int], Session], total: int, server: Server) -> float:
    """Runs one session per connection, and returns operations per second."""
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        address = ("127.0.0.1", server.port)
        links = [stack.enter_context(socket.create_connection(address)) for _ in range(CLIENTS)]
        sessions = [start(client, total // CLIENTS) for client in range(CLIENTS)]
        pending, replies = [next(it) for it in sessions], [b""] * CLIENTS
        begun = time.monotonic()
        for client, link in enumerate(links):
            selector.register(link, selectors.EVENT_READ, client)
            link.sendall(pending[client][0])
        while selector.get_map():
            ready = selector.select(TIMEOUT_S)
            if not ready:
                raise TimeoutError("the server does not reply")
            for key, _ in ready:
                client, link = key.data, links[key.data]
                received = link.recv(4096)
                replies[client] += received
                # Only errors and nulls contain a hyphen.
                if not received or b"-" in received:
                    raise RuntimeError(f"a request failed: {replies[client]!r}")
                if replies[client].count(b"\n") < pending[client][1]:
                    continue
                try:
                    pending[client] = sessions[client].send(replies[client])
                    replies[client] = b""
                    link.sendall(pending[client][0])
                except StopIteration:
                    selector.unregister(link)
        return total / (time.monotonic() - begun)


@dataclass
class Case:
    label: str
    cluster: Deployment
    operations: int
    run: Callable[[Server], float]
    rates: list[float] = field(default_factory=list)
    cpu_us: list[float] = field(default_factory=list)

    def measure(self) -> None:
        self.cluster.settle(3)
        before = self.cluster.cpu_seconds()
        self.rates.append(self.run(self.cluster.nodes[0]))
        self.cpu_us.append((self.cluster.cpu_seconds() - before) / self.operations * 1e6)


def compare(cases: list[Case], rounds: int, target: str) -> None:
    """Prints one row per case. The first case is the baseline."""
    for case in cases:
        case.run(case.cluster.nodes[0])
    for number in range(rounds):
        for case in reversed(cases) if number % 2 else cases:
            case.measure()
    base_rate, base_cpu = statistics.median(cases[0].rates), statistics.median(cases[0].cpu_us)
    for case in cases:
        rate, cpu = statistics.median(case.rates), statistics.median(case.cpu_us)
        cells = [case.label, f"{rate:,.0f}", f"{min(case.rates):,.0f} to {max(case.rates):,.0f}"]
        cells += [f"{rate / base_rate:.2f}", f"{cpu:,.1f}"]
        cells += [f"{cpu / base_cpu:.2f}" if base_cpu else "", "" if case is cases[0] else target]
        print("|", " | ".join(cells), "|", flush=True)


def compare_transactions(cluster: Deployment, shards: int, rounds: int, scale: float) -> None:
    def case(label: str, operations: int, start: Callable[[int, int], Session]) -> Case:
        total = CLIENTS * max(1, round(operations * scale / CLIENTS))
        return Case(label, cluster, total, partial(drive, start, total))

    one = case("MULTI, one shard", 20_000, partial(two_writes, shards, False))
    two = case("MULTI, two shards", 10_000, partial(two_writes, shards, True))
    compare([one, two], rounds, f"rate ratio ≥ {RATE_RATIO_MIN}")
    tagged = case("Jobs, with a hash tag", 10_000, partial(jobs, shards, "{queue}"))
    untagged = case("Jobs, without hash tags", 500, partial(jobs, shards, ""))
    compare([tagged, untagged], rounds, "")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("talus", type=binary, help="the build to measure")
    parser.add_argument("--previous", type=binary, help="the baseline for single-shard requests")
    parser.add_argument("--shards", type=int, choices=[2, 4, 8, 16, 32, 64], default=16)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the request counts")
    parser.add_argument("--port", type=int, default=7700, help="the first of 18 ports")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE")
    options = parser.parse_args()
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be positive")
    print("| Workload | Operations/s | Range | Rate ratio | CPU, µs | CPU ratio | Target |")
    print("|---|--:|--:|--:|--:|--:|---|")
    with launcher(options.port, options.set) as launch:
        current = Deployment("current", launch.cluster(options.talus.path, options.shards))
        if options.previous:
            previous = Deployment("previous", launch.cluster(options.previous.path, options.shards))
            DATA.write(launch.directory / "data")
            for cluster in previous, current:
                DATA.load(launch.directory / "data", cluster.nodes[0])
            for load in (it.scaled(options.scale) for it in PLAIN):
                cases = [
                    Case(f"{load}, {it.label}", it, load.requests, partial(load.run, DATA))
                    for it in (previous, current)
                ]
                compare(cases, options.rounds, f"CPU ratio ≤ {CPU_RATIO_MAX}")
            previous.shut_down()
        compare_transactions(current, options.shards, options.rounds, options.scale)


if __name__ == "__main__":
    main()
