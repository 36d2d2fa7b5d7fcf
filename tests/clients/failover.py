"""Runs a module of applications/ while the leader is killed; ../clients.rs has the rules.

    failover.py APPLICATION {connected | disconnected} PORT PORT

A module has `step(number)`, which does some work through both ports and checks it, and
`verify(numbers)`, which checks what the steps that succeeded have left. It imports its settings from here.
"""

import atexit
import collections
import contextlib
import faulthandler
import importlib
import itertools
import multiprocessing
import os
import select
import sys
import tempfile
import time

from redis.backoff import ExponentialBackoff
from redis.retry import Retry

APPLICATION, NAME = sys.argv[1:3]
PORTS = [int(port) for port in sys.argv[3:]]
STAYS_CONNECTED = NAME == "connected"
# Seconds to wait for a message or a result. They may be lost with a connection.
TIMEOUT = 30 if STAYS_CONNECTED else int(os.environ.get("LOST_AFTER_SECONDS", "3"))
# As redis-py documents it. Where the connection stays there is nothing to retry, so nothing is hidden.
BACKOFF, RETRIES = ExponentialBackoff(cap=0.2), 0 if STAYS_CONNECTED else 200
OPTIONS = {"retry": Retry(BACKOFF, RETRIES), "socket_timeout": 60}


def wait_for(what, holds, seconds=TIMEOUT):
    deadline = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.01)


def start_worker(work):
    """Calls a function in another process, which ends with this one."""
    worker = multiprocessing.get_context("fork").Process(target=work)
    worker.start()
    atexit.register(worker.kill)


class Jobs:
    """Which jobs were enqueued, and which ran: in a file, so that the server has no say in it."""

    def __init__(self):
        self.enqueued = set()
        self.file = tempfile.TemporaryFile("a+b", buffering=0)

    def run(self, job):
        self.file.write(b"%d\n" % job)
        return job * job

    def runs(self):
        return collections.Counter(map(int, os.pread(self.file.fileno(), 1 << 20, 0).split()))

    def verify(self):
        if STAYS_CONNECTED:
            assert self.runs() == collections.Counter(self.enqueued), self.runs()
        else:
            # As on Redis, the reply to the worker's pop may be lost with its connection.
            wait_for("all jobs but one", lambda: len(self.enqueued - set(self.runs())) <= 1, 30)


def main():
    faulthandler.dump_traceback_later(180, exit=True)
    application = importlib.import_module(f"applications.{APPLICATION}")
    numbers, done = itertools.count(), []

    def step_until(is_over):
        deadline = time.monotonic() + 60
        while not is_over():
            may_fail = not STAYS_CONNECTED and time.monotonic() < deadline
            with contextlib.suppress(Exception if may_fail else ()):
                application.step(number := next(numbers))
                done.append(number)
            time.sleep(0.002)

    step_until(lambda: len(done) == 3)
    print("running", flush=True)
    step_until(lambda: select.select([sys.stdin], [], [], 0)[0])
    before = len(done)
    step_until(lambda: len(done) == before + 3)
    application.verify(done)
    print(f"{APPLICATION}, {NAME}: {len(done)} of {next(numbers)} steps", file=sys.stderr)


if __name__ == "__main__":
    main()
