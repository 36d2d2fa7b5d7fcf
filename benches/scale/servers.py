"""Server processes and a minimal RESP client for the benchmarks in this directory."""

import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

Word = bytes | str | int | float
Request = Sequence[Word]

END_MARKER = b"end-of-the-benchmark-pipeline"
TIMEOUT_S = 900


def bulk(word: Word) -> bytes:
    data = word if isinstance(word, bytes) else str(word).encode()
    return b"$%d\r\n%b\r\n" % (len(data), data)


def encode(requests: Iterable[Request]) -> bytes:
    return b"".join(b"*%d\r\n%b" % (len(it), b"".join(map(bulk, it))) for it in requests)


def wait_for(what: str, condition: Callable[[], bool], timeout_s: float = TIMEOUT_S) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.1)


class Server:
    """A running process and one connection to it."""

    def __init__(self, process: subprocess.Popen[bytes], port: int) -> None:
        self.process = process
        self.port = port
        wait_for(f"port {port}", self._connect)

    def _connect(self) -> bool:
        if self.process.poll() is not None:
            raise RuntimeError(f"the server exited with status {self.process.returncode}")
        try:
            self.socket = socket.create_connection(("127.0.0.1", self.port), TIMEOUT_S)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.socket.sendall(encode([["DBSIZE"]]))
            return self.socket.recv(4096).startswith(b":")
        except ConnectionError:
            return False

    def send(self, requests: bytes) -> bytes:
        """Returns the replies unparsed, so that the client's speed does not affect a result."""
        self.socket.sendall(requests + encode([["ECHO", END_MARKER]]))
        replies, end = bytearray(), bulk(END_MARKER)
        while not replies.endswith(end):
            received = self.socket.recv(1 << 20)
            if not received:
                raise ConnectionError(f"the server closed the connection after {replies[-200:]!r}")
            replies += received
        return bytes(replies[: -len(end)])

    def call(self, *request: Word) -> bytes:
        return self.send(encode([request]))

    def cpu_seconds(self) -> float:
        """Includes child processes that have exited, such as Redis's AOF rewrites."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")

    def open_files(self) -> int:
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))

    def peak_memory_mib(self) -> int:
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) >> 10


@contextmanager
def run(command: Sequence[str], port: int, log: Path) -> Iterator[Server]:
    """Starts a server, waits until it serves reads, and kills it afterwards."""
    # Fails if the port is taken: the benchmark must not write to another server.
    socket.create_server(("127.0.0.1", port)).close()
    with log.open("ab") as output:
        process = subprocess.Popen([*command, "--port", str(port)], stdout=output, stderr=output)
    try:
        yield Server(process, port)
    finally:
        process.kill()
        process.wait()


@contextmanager
def memory_limit(name: str, mebibytes: int) -> Iterator[list[str]]:
    """Creates a cgroup, and yields the prefix that starts a command in it."""
    root, limit = Path("/sys/fs/cgroup"), "memory.max"
    if (root / "memory").is_dir():
        # A child of our own cgroup stays within its limits. Version 2 forbids this while the parent has processes.
        own = Path("/proc/self/cgroup").read_text().partition(":memory:/")[2].partition("\n")[0]
        root, limit = root / "memory", "memory.limit_in_bytes"
        if (root / own).is_dir():  # In a container, our cgroup may be mounted as the root.
            root /= own
    group = root / f"talus-bench-{os.getpid()}-{name}"
    group.mkdir()
    try:
        (group / limit).write_text(str(mebibytes << 20))
        yield ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', str(group)]
    finally:
        group.rmdir()
