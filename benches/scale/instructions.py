#!/usr/bin/env python3
"""Counts the user-space instructions per GET and SET of single servers with callgrind.

Prints a Markdown table, and keeps one profile per row for callgrind_annotate.
"""

import re
import shutil
from argparse import ArgumentParser, Namespace
from collections.abc import Callable
from functools import partial
from pathlib import Path

from deployments import Binary, Launcher, binary, launcher
from servers import Server
from workloads import WARM_UP, DataSet, Workload, execute

# Reads come first, so that they are not charged for the background work of writes.
WORKLOADS = [
    Workload("GET", 1, 15_000),
    Workload("GET", 16, 96_000),
    Workload("SET", 1, 15_000),
    Workload("SET", 16, 96_000),
]


def total_instructions(profile: Path) -> int:
    total = re.search(rb"^totals: (\d+)", profile.read_bytes(), re.MULTILINE)
    if not total:
        raise RuntimeError(f"the callgrind profile {profile} is incomplete")
    return int(total[1])


def count(program: Binary, start: Callable[[Launcher, str], Server], args: Namespace) -> None:
    data = DataSet(args.keys, args.value_bytes)
    # Under callgrind, every write would be slow enough for the slow log.
    with launcher(args.port, ["log.slower_than_us=-1", *args.set]) as launch:
        pipes = f"--vgdb-prefix={launch.directory}/vgdb"
        launch.wrapper = [
            *("valgrind", "--quiet", "--tool=callgrind", "--fair-sched=yes", "--instr-atstart=no"),
            *(pipes, f"--callgrind-out-file={launch.directory}/profile.%p"),
        ]
        server = start(launch, program.path)
        control = partial(execute, "vgdb", pipes, f"--pid={server.process.pid}")
        data.write(launch.directory / "data.resp")
        data.load(launch.directory / "data.resp", server)
        control("instrumentation", "on")
        for dump, workload in enumerate((it.scaled(args.scale) for it in WORKLOADS), 1):
            workload.scaled(WARM_UP).run(data, server)
            control("zero")
            workload.run(data, server)
            control("dump")
            profile = args.out / "-".join(re.findall(r"\w+", f"{program.label} {workload}".lower()))
            shutil.move(launch.directory / f"profile.{server.process.pid}.{dump}", profile)
            each = total_instructions(profile) / workload.requests
            print(f"| {program.label} | {workload} | {each:,.0f} | {profile} |", flush=True)


def main() -> None:
    parser = ArgumentParser(description=__doc__)
    add = parser.add_argument
    add_binary = partial(add, type=binary, action="append", default=[], metavar="[LABEL=]PATH")
    add_binary("--talus", required=True, help="a Talus binary; may be repeated")
    add_binary("--redis", help="a Redis or Valkey binary; may be repeated")
    add("--out", type=Path, required=True, help="the directory for the profiles")
    add("--set", action="append", default=[], metavar="KEY=VALUE", help="a Talus setting")
    add("--keys", type=int, default=10_000, help="the number of keys")
    add("--value-bytes", type=int, default=128, help="the size of each value")
    add("--scale", type=float, default=1, help="a factor for the number of requests")
    add("--port", type=int, default=7900, help="the first of three ports")
    args = parser.parse_args()
    if min(args.keys, args.value_bytes, args.scale) <= 0:
        parser.error("--keys, --value-bytes and --scale must be positive")
    if len({it.label for it in args.talus + args.redis}) < len(args.talus + args.redis):
        parser.error("two binaries have the same label; name them with LABEL=PATH")
    args.out.mkdir(parents=True, exist_ok=True)
    print("| Server | Workload | Instructions per request | Profile |\n|---|---|--:|---|")
    for program in args.talus:
        count(program, Launcher.talus, args)
    for program in args.redis:
        count(program, Launcher.redis, args)


if __name__ == "__main__":
    main()
