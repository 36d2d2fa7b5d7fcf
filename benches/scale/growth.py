#!/usr/bin/env python3
"""Times each command family at several sizes on Talus and on Redis with appendfsync always.

Flags a row if Talus refuses it, answers differently, or slows down more than three times as much
as Redis between the two largest sizes. Exits with 1 after a refusal or a different answer.
"""

import argparse
import re
import tempfile
import time
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

from families import FAMILIES, Row
from servers import Server, encode, run

GROWTH_TOLERANCE = 3
# Shorter times are dominated by fsync and scheduling.
NOISE_S = 0.01
ERROR = re.compile(rb"^-([A-Z]+ .*)\r$", re.MULTILINE)


@dataclass
class Result:
    size: int
    exponent: int
    talus_s: float
    # None if Redis lacks the command.
    redis_s: float | None
    failure: str | None

    def cell(self) -> str:
        peer = "–" if self.redis_s is None else f"{self.redis_s * 1000:,.0f}"
        return f"{self.talus_s * 1000:,.0f} / {peer}"


def timed(server: Server, requests: bytes) -> tuple[float, bytes]:
    begun = time.monotonic()
    replies = server.send(requests)
    return time.monotonic() - begun, replies


def measure(talus: Server, redis: Server, row: Row, size: int) -> Result:
    requests = encode(row.requests)
    redis_s, expected = timed(redis, requests)
    talus_s, actual = timed(talus, requests)
    has_peer = not expected.startswith(b"-ERR unknown command")
    failure = None
    if error := ERROR.search(actual):
        failure = f"refused at {size:,}: {error[1].decode(errors='replace')}"
    elif has_peer and row.compare and actual != expected:
        failure = f"different answer at {size:,}"
    return Result(size, row.exponent, talus_s, redis_s if has_peer else None, failure)


def flag(results: list[Result]) -> str:
    failure = next((it.failure for it in results if it.failure), "")
    if failure or len(results) < 2:
        return failure
    small, large = results[-2:]
    if small.redis_s is None or large.redis_s is None:
        expected = (large.size / small.size) ** large.exponent
    else:
        expected = max(1, large.redis_s / small.redis_s)
    growth = large.talus_s / max(small.talus_s, NOISE_S)
    is_worse = growth > GROWTH_TOLERANCE * expected
    return f"grows {growth:.0f}x, expected {expected:.0f}x" if is_worse else ""


def run_family(args: argparse.Namespace, family: str) -> dict[str, list[Result]]:
    results = defaultdict(list)
    for size in args.sizes:
        with tempfile.TemporaryDirectory() as directory:
            ours = [args.talus, "serve", "--data-dir", f"{directory}/talus", "--http", "off"]
            peer = [args.redis, "--dir", directory, "--bind", "127.0.0.1", "--save", ""]
            peer += ["--appendonly", "yes", "--appendfsync", "always"]
            peer += ["--auto-aof-rewrite-percentage", "0"]
            log = Path(directory, "log")
            with run(ours, args.port, log) as talus, run(peer, args.port + 1, log) as redis:
                for row in FAMILIES[family](size):
                    results[row.name].append(measure(talus, redis, row, size))
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("talus", help="the server binary")
    parser.add_argument("families", nargs="*", default=FAMILIES, help=", ".join(FAMILIES))
    parser.add_argument("--redis", default="redis-server", help="the peer's binary")
    parser.add_argument("--sizes", type=int, nargs="+", default=[10_000, 100_000, 1_000_000])
    parser.add_argument("--port", type=int, default=7700, help="the first of two ports")
    args = parser.parse_args()
    if unknown := set(args.families) - set(FAMILIES):
        parser.error(f"unknown families: {', '.join(sorted(unknown))}")
    args.sizes.sort()
    print("Milliseconds, Talus / Redis\n")
    print(f"| Family | Row | {' | '.join(f'{it:,}' for it in args.sizes)} | Flag |")
    print("|---|---" + "|--:" * len(args.sizes) + "|---|")
    has_failed = False
    for family in args.families:
        for name, results in run_family(args, family).items():
            cells = " | ".join(it.cell() for it in results)
            print(f"| {family} | {name} | {cells} | {flag(results)} |", flush=True)
            has_failed |= any(it.failure for it in results)
    return int(has_failed)


if __name__ == "__main__":
    raise SystemExit(main())
