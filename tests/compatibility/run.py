#!/usr/bin/env python3
"""Redis's own tests against Talus: what Redis passes, Talus passes too, or DIFFERENCES.md says why not.

Each unit runs against a fresh server of either kind, both at the same time. The run fails where Talus fails a test
that Redis passes and no row explains it, and where a row explains a test that Talus passes or that there is not.
"""

import argparse
import concurrent.futures
import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
# These run with all their tests but those of replication.
UNITS = """type/hash type/list type/list-2 type/list-3 type/set type/zset type/stream type/stream-cgroups
    type/incr type/string keyspace expire scan sort dump geo hyperloglog bitops bitfield pubsub""".split()
# Left out of the fast part: what does one thing over and over, or waits, for seconds.
SLOW_UNITS = {"sort", "type/list-2"}
SLOW = "/(?i)" + "|".join(["fuzz", "stress", "ziplist implementation", "long chain", "regression test for issue",
                           "merge returns", "cached connections", "numeric keys", "should be 10000", "payload random",
                           "setnx against expired"])

# All other units run without the tests that look into Redis's memory and files. Many have none for a server that the
# harness has not started. These few are in the fast part.
OTHER_TAGS = "-slow -needs:debug -needs:repl -needs:save -needs:config-maxmemory"
OTHER_FAST_UNITS = "tracking introspection info-command slowlog pause protocol quit".split()

# What a unit is said to have failed that broke off or took too long.
END = "the end of the unit"
# A write is answered once it is on disk, and the tests wait for hundreds of thousands, one after the other.
MEMORY = Path("/dev/shm")


class Server:
    """A server in a directory of its own, for the length of a `with` block."""

    def __init__(self, command, first_port, shards=1, **environment):
        self.shards = shards
        self.port, self.command, self.environment = free_port(first_port), command, environment

    def __enter__(self):
        self.dir = tempfile.mkdtemp(prefix="talus-compatibility-", dir=MEMORY if MEMORY.is_dir() else None)
        command = [word.format(port=self.port, dir=self.dir) for word in self.command]
        with open(f"{self.dir}/log", "w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.dir)
        deadline = time.monotonic() + 30 + 10 * (self.shards - 1)
        while not (self.has_its_shards() and self.takes_writes()):
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.process.kill()
                raise RuntimeError(f"{command[0]} does not start:\n{Path(self.dir, 'log').read_text()}")
            time.sleep(0.05)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.dir, ignore_errors=True)

    def has_its_shards(self):
        if self.shards == 1:
            return True
        connection = http.client.HTTPConnection("127.0.0.1", self.port + 15_000, timeout=5)
        try:
            connection.request("GET", "/v1/shards")
            view = json.load(connection.getresponse())
            return view.get("is_steady") and len(view["shards"]) == self.shards
        except OSError:
            return False
        finally:
            connection.close()

    def takes_writes(self):
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=5) as connection:
                connection.sendall(b"FLUSHALL\r\n")
                return connection.recv(1) == b"+"
        except OSError:
            return False


def free_port(port):
    """The first one from there on that is free, as are those where Talus serves nodes and HTTP."""
    try:
        for above in (0, 10_000, 15_000):
            socket.create_server(("127.0.0.1", port + above)).close()
        return port
    except OSError:
        return free_port(port + 1)


def all_units(options):
    """Those that the harness runs by default."""
    harness = Path(options.tests, "tests/test_helper.tcl").read_text()
    return [path.removeprefix("unit/") for path in re.search(r"set ::all_tests {(.*?)}", harness, re.DOTALL)[1].split()]


def path_of(unit):
    return unit if unit.startswith("integration/") else f"unit/{unit}"


def run(unit, server, options, skipped):
    """What the harness says of a unit: for each test an empty text if the server passes it, or what was wrong."""
    words = ["tclsh", "tests/test_helper.tcl", "--host", "127.0.0.1", "--port", server.port,
             "--baseport", server.port + 200, "--single", path_of(unit), "--durable",
             "--tags", options.tags or ("-needs:repl" if unit in UNITS else OTHER_TAGS)]
    words += [word for row in skipped for word in ("--skiptest", f"/^{row.pattern.pattern}$")]
    words += ["--skiptest", SLOW] if options.fast else []
    with server:
        environment = os.environ | server.environment | {
            "TERM": "dumb", "PRELUDE": str(HERE / "prelude.tcl"), "SERVER_PID": str(server.process.pid)}
        if options.shards > 1 and not options.keep_hash_tags:
            environment["WITHOUT_HASH_TAGS"] = "1"
        harness = subprocess.Popen(map(str, words), cwd=options.tests, env=environment, stdout=subprocess.PIPE,
                                   stderr=subprocess.STDOUT, text=True, errors="replace", start_new_session=True)
        try:
            output, _ = harness.communicate(timeout=options.seconds)
        except subprocess.TimeoutExpired:
            os.killpg(harness.pid, signal.SIGKILL)
            output, _ = harness.communicate()
    return results(unit, output)


def results(unit, output):
    reports, has_ended, _ = output.partition("\n                   The End\n")
    found = {} if has_ended else {END: output[-1000:]}
    for kind, text in re.findall(r"^\[(ok|err)\]: (.*?)(?=^\[|\Z)", reports, re.MULTILINE | re.DOTALL):
        if kind == "ok":
            # Some tests have the same name; a failure of one counts.
            found.setdefault(re.sub(r" \(\d+ ms\)\n.*", "", text, flags=re.DOTALL), "")
        else:
            name, _, why = text.partition(f" in tests/{path_of(unit)}.tcl")
            found[name.strip()] = why.strip() or "failed"
    return found


class Row:
    """A row of the table: tests of a unit, in whose names `*` stands for anything."""

    def __init__(self, unit, tests, reason):
        self.unit, self.tests, self.is_skipped = unit, tests, reason.startswith("not run:")
        self.pattern = re.compile(".*".join(map(re.escape, tests.split("*"))))

    def explains(self, test):
        return self.pattern.fullmatch(test) is not None


def table(has_shards):
    common, _, sharded = (HERE / "DIFFERENCES.md").read_text().partition("## With shards")
    rows = re.findall(r"^\| ([\w/-]+) \| `(.+?)` \| (.+) \|$", common + sharded if has_shards else common, re.MULTILINE)
    return [Row(*row) for row in rows]


def judge(passed, of_talus, rows, is_whole):
    """How many tests Redis passes, Talus passes and rows explain; then what is wrong: tests with reasons."""
    failed = {test: of_talus.get(test, "did not run") for test in passed if of_talus.get(test, "did not run")}
    explained = {test for test in failed if any(row.explains(test) for row in rows)}
    wrong = [(test, why) for test, why in failed.items() if test not in explained]
    for row in rows:
        tests = [test for test in passed if row.explains(test)]
        wrong += [(test, "passes, though DIFFERENCES.md explains why not") for test in tests if test not in failed]
        if not tests and is_whole:
            wrong.append((row.tests, "is in DIFFERENCES.md, but no test that Redis passes"))
    return (len(passed), len(passed) - len(failed), len(explained)), wrong


def compare(unit, options, rows):
    """Runs a unit, prints its line, and returns what `judge` says."""
    begun = time.monotonic()
    # Units that begin at the same moment must not find the same port free.
    port = options.port + 2 * all_units(options).index(unit)
    talus = Server([options.talus, "serve", "--port", "{port}", "--data-dir", "{dir}/data", "--shards", str(options.shards),
                    "--set", "limits.request_steps_max=1000000000"], port, options.shards, FIXED_PACKING="1")
    redis = Server(["redis-server", "--port", "{port}", "--dir", "{dir}", "--save", "",
                    "--enable-debug-command", "yes"], port + 400)
    # Redis passes all tests of these units, as the whole run shows, so the fast part goes without it.
    servers = [talus] if options.fast else [talus, redis]
    rows = [row for row in rows if row.unit == unit]
    skipped = [row for row in rows if row.is_skipped]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        found = list(pool.map(lambda server: run(unit, server, options, skipped if server is talus else []), servers))
    broken_off = [(END, them.pop(END)) for them in found if END in them]
    passed = [test for test, why in found[-1].items() if options.fast or not why]
    counts, wrong = judge(passed, found[0], rows, not (options.fast or options.tags))
    if passed:
        show(unit, *counts, round(time.monotonic() - begun))
    elif unit in UNITS + OTHER_FAST_UNITS:
        wrong.append(("all of it", "no test ran"))
    return counts, [f"{unit}: {test}\n    {why}" for test, why in wrong + broken_off]


def show(*cells):
    print("{:<22}{:>8}{:>8}{:>11}{:>9}".format(*cells), flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--talus", required=True, help="the program")
    parser.add_argument("--tests", required=True, help="Redis's source, prepared by `make compat`")
    parser.add_argument("--fast", action="store_true", help="without the tests that take seconds")
    parser.add_argument("--tags", help="for all units, such as --tags='-slow -needs:debug'")
    parser.add_argument("--shards", type=int, default=1, help="run the units about data on this many shards")
    parser.add_argument("--keep-hash-tags", action="store_true", help="with --shards, keep the {t} in the tests' keys")
    parser.add_argument("--seconds", type=int, default=600, help="the longest that a unit may take")
    parser.add_argument("--port", type=int, default=17_100, help="from which free ones are looked for")
    parser.add_argument("units", nargs="*", help="such as type/hash; all by default")
    options = parser.parse_args()
    fast_units = [unit for unit in UNITS + OTHER_FAST_UNITS if unit not in SLOW_UNITS]
    usual = fast_units if options.fast else all_units(options)
    units = options.units or [unit for unit in usual if options.shards == 1 or unit in UNITS]
    begun, rows = time.monotonic(), table(options.shards > 1)
    show("unit", "Redis", "Talus", "explained", "seconds")
    # The fast part mostly waits, so two units run at a time.
    with concurrent.futures.ThreadPoolExecutor(2 if options.fast else 1) as pool:
        found = list(pool.map(lambda unit: compare(unit, options, rows), units))
    totals = [sum(column) for column in zip(*(counts for counts, _ in found))]
    show("all", *totals, round(time.monotonic() - begun))
    wrong = [line for _, lines in found for line in lines]
    sys.exit("\n".join(["", *wrong]) if wrong else 0)


if __name__ == "__main__":
    main()
