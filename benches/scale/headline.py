#!/usr/bin/env python3
"""Compares the throughput and CPU time per request of Talus, Kvrocks, Redis and Valkey.

Prints one Markdown table per group. A peer whose binary is not given is left out. Exits with 1
if a group fails, but not if it misses a target. benches/METHOD.md describes the method.
"""

import os
import subprocess
import sys
import tempfile
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from statistics import median

from deployments import Deployment, Launcher, binary, launcher
from servers import Server
from workloads import CLIENTS, WARM_UP, DataSet, Workload, execute

CACHE_MIB = 128
# The lower bound of storage.memory_bytes.
CACHE_MIB_MIN = 32
SHARDS = 16
LOAD_SETTLE_S = 45
ROUND_SETTLE_S = 8


def with_peers(
    launch: Launcher, args: Namespace, peers: list[Deployment], *options: str
) -> list[Deployment]:
    """Adds one node of each Talus binary. The baseline is the first peer, or the first binary."""
    ours = [
        Deployment(it.label, [launch.talus(it.path, *options)], has_target=bool(peers))
        for it in args.talus
    ]
    baseline, *others = peers + ours
    for deployment in others:
        deployment.baseline = baseline
    return ours + peers


def deploy_hot(launch: Launcher, args: Namespace) -> list[Deployment]:
    peers = [Deployment(it.label, [launch.redis(it.path)]) for it in args.redis]
    return with_peers(launch, args, peers)


def deploy_cold(launch: Launcher, args: Namespace, blob_files: bool = False) -> list[Deployment]:
    cache_mib = max(CACHE_MIB_MIN, round(CACHE_MIB * args.scale))
    peers = []
    for it in args.kvrocks:
        peers.append(Deployment(it.label, [launch.kvrocks(it.path, cache_mib)]))
        if blob_files:
            node = launch.kvrocks(it.path, cache_mib, blob_files)
            peers.append(Deployment(f"{it.label}, blob files", [node]))
    return with_peers(launch, args, peers, f"--set=storage.memory_bytes={cache_mib}mb")


def deploy_limited(launch: Launcher, args: Namespace) -> list[Deployment]:
    launch.memory_mib = args.memory_mib
    return deploy_cold(launch, args)


def deploy_shards(launch: Launcher, args: Namespace) -> list[Deployment]:
    deployments = []
    for it in args.talus:
        one = Deployment(f"{it.label}, 1 shard", launch.cluster(it.path, 1))
        nodes = launch.cluster(it.path, SHARDS)
        many = Deployment(f"{it.label}, {SHARDS} shards", nodes, baseline=one, has_target=True)
        deployments += [many, one]
    return deployments


@dataclass(frozen=True)
class Group:
    deploy: Callable[[Launcher, Namespace], list[Deployment]]
    data: DataSet
    workloads: list[Workload]
    reports_load: bool = False
    load_target: float | None = None


# Cold reads precede the overwrites, which repeat one value and so make the data compressible.
GROUPS = {
    "cold": Group(
        deploy_cold,
        DataSet(3_000_000, 512),
        [
            Workload("GET", 1, 100_000, 1.2),
            Workload("GET", 16, 400_000, 1.2),
            Workload("SET", 16, 400_000, 1.2),
        ],
        reports_load=True,
        load_target=1.2,
    ),
    "shards": Group(
        deploy_shards,
        DataSet(100_000, 128),
        [
            Workload("SET", 1, 20_000, 0.5),
            Workload("SET", 16, 160_000, 0.6),
            Workload("GET", 1, 60_000, 0.8),
            Workload("GET", 16, 640_000, 0.8),
        ],
    ),
    "hot": Group(
        deploy_hot,
        DataSet(100_000, 128),
        [Workload("SET", 16, 800_000, 1.5), Workload("GET", 16, 2_000_000, 1.1)],
    ),
    "cold-limited": Group(
        deploy_limited,
        DataSet(3_000_000, 512),
        [Workload("GET", 1, 60_000), Workload("GET", 16, 120_000), Workload("SET", 16, 200_000)],
        reports_load=True,
    ),
    "cold-16k": Group(
        partial(deploy_cold, blob_files=True),
        DataSet(100_000, 16_384),
        [Workload("GET", 1, 60_000), Workload("GET", 16, 80_000), Workload("SET", 16, 20_000)],
        reports_load=True,
    ),
}
DEFAULT_GROUPS = ["cold", "shards", "hot"]


@dataclass(frozen=True)
class Sample:
    rate: float
    cpu_us: float
    # CPU time per request between the last reply and the end of background work.
    deferred_us: float
    is_settled: bool


def measure(
    deployment: Deployment, send: Callable[[Server], float], requests: int, settle_s: int
) -> Sample:
    # Otherwise, one server's fsyncs would wait for the unsynced writes of another.
    execute("sync", "--file-system", tempfile.gettempdir())
    with deployment.turn() as server:
        before = deployment.cpu_seconds()
        rate = send(server)
        cpu_s = deployment.cpu_seconds() - before
        deferred_s, is_settled = deployment.settle(settle_s) if settle_s else (0, True)
        if b"keyspace_misses:0\r\n" not in server.call("INFO", "stats"):
            raise RuntimeError(f"{deployment.label} reported reads of missing keys")
    return Sample(rate, cpu_s * 1e6 / requests, deferred_s * 1e6 / requests, is_settled)


def print_rows(name: str, target: float | None, results: dict[Deployment, list[Sample]]) -> None:
    for deployment, samples in results.items():
        rates = [it.rate for it in samples]
        goal = target if deployment.has_target else None
        ratio = ""
        if deployment.baseline:
            value = median(rates) / median(it.rate for it in results[deployment.baseline])
            ratio = f"**{value:.2f}**" if goal and value < goal else f"{value:.2f}"
        bound = "" if all(it.is_settled for it in samples) else "≥ "
        cells = [
            name,
            deployment.label,
            f"{median(rates):,.0f}",
            f"{min(rates):,.0f}–{max(rates):,.0f}" if len(rates) > 1 else "",
            f"{median(it.cpu_us for it in samples):.1f}",
            f"{bound}{median(it.deferred_us for it in samples):.1f}",
            ratio,
            str(goal or ""),
        ]
        print(f"| {' | '.join(cells)} |", flush=True)


def run_group(name: str, launch: Launcher, args: Namespace) -> None:
    group = GROUPS[name]
    data = replace(group.data, keys=max(1, round(group.data.keys * args.scale)))
    print(f"\n### {name}: {data}\n")
    print("| Workload | Server | Requests/s | Range | CPU µs | Deferred CPU µs | Ratio | Target |")
    print("|---|---" + "|--:" * 6 + "|", flush=True)
    data.write(launch.directory / "data.resp")
    deployments = group.deploy(launch, args)
    load = partial(data.load, launch.directory / "data.resp")
    results = {it: [measure(it, load, data.keys, LOAD_SETTLE_S)] for it in deployments}
    if group.reports_load:
        print_rows("Load with `--pipe`", group.load_target, results)
    for workload in (it.scaled(args.scale) for it in group.workloads):
        settle_s = ROUND_SETTLE_S if workload.command == "SET" else 0
        results = {it: [] for it in deployments}
        for number, step in enumerate([workload.scaled(WARM_UP), *[workload] * args.rounds]):
            first = number % len(deployments)
            for it in deployments[first:] + deployments[:first]:
                sample = measure(it, partial(step.run, data), step.requests, settle_s)
                if number > 0:
                    results[it].append(sample)
        print_rows(str(workload), workload.target, results)
    for it in deployments:
        if len(it.nodes) > 1 and not it.baseline and b"master" not in it.nodes[0].call("ROLE"):
            print(f"\nRepeat this group: the first node of {it.label} lost its leadership.")
        if args.graceful:
            it.shut_down()


def parse_arguments() -> Namespace:
    parser = ArgumentParser(description=__doc__)
    add = parser.add_argument
    choices = f"{', '.join(GROUPS)} (default: {' '.join(DEFAULT_GROUPS)})"
    add("groups", nargs="*", default=DEFAULT_GROUPS, help=choices)
    add_binary = partial(add, type=binary, action="append", default=[], metavar="[LABEL=]PATH")
    add_binary("--talus", required=True, help="a Talus binary; may be repeated")
    add_binary("--redis", help="a Redis or Valkey binary; may be repeated")
    add_binary("--kvrocks", help="a Kvrocks binary; may be repeated")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a Talus setting")
    add("--rounds", type=int, default=3, help="measured runs of each workload")
    add("--scale", type=float, default=1, help="a factor for keys, requests and the cold cache")
    add("--memory-mib", type=int, default=768, help="each server's limit in cold-limited")
    add("--port", type=int, default=7800, help="the first port; each server takes three")
    add("--graceful", action="store_true", help="stop servers cleanly, so they write PGO profiles")
    args = parser.parse_intermixed_args()
    if unknown := set(args.groups) - set(GROUPS):
        parser.error(f"unknown groups: {', '.join(sorted(unknown))}; choose from {choices}")
    if min(args.rounds, args.scale, args.memory_mib) <= 0:
        parser.error("--rounds, --scale and --memory-mib must be positive")
    if "cold-limited" in args.groups and os.geteuid() != 0:
        parser.error("cold-limited creates cgroups; run it as root")
    return args


def main() -> int:
    args = parse_arguments()
    begun = time.monotonic()
    print(f"- Cores: {len(os.sched_getaffinity(0))}; load average: {os.getloadavg()[0]:.1f}")
    print(f"- Clients: {CLIENTS}; rounds: {args.rounds}; scale: {args.scale}", *args.set, sep="; ")
    print(f"- Load generator: {execute('redis-benchmark', '--version').strip()}")
    for it in args.talus + args.redis + args.kvrocks:
        print(f"- {it.label}: {execute(it.path, '--version').strip()}")
    has_failed = False
    for name in args.groups:
        try:
            with launcher(args.port, args.set) as launch:
                run_group(name, launch, args)
        except (OSError, RuntimeError, subprocess.TimeoutExpired) as error:
            print(f"error: group {name} failed: {error}", file=sys.stderr)
            has_failed = True
    print(f"\nThe run took {(time.monotonic() - begun) / 60:.1f} minutes.")
    return int(has_failed)


if __name__ == "__main__":
    raise SystemExit(main())
