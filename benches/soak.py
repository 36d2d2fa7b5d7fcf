#!/usr/bin/env python3
"""One cluster of three for hours, under a steady load on a bounded set of keys: does anything grow?

    benches/soak.py TALUS OUT [MINUTES]     plays, and writes OUT/soak.csv and OUT/soak.svg

No process is restarted, since that would hide a leak; leadership moves every ten minutes. Each minute is
one line: memory and disk of the node that has most, and how long the pipelines of that minute took.
"""
import csv, pathlib, random, socket, subprocess, sys, time

PORTS = [7811, 7812, 7813]
KEYS = 50_000
PIPELINES_A_SECOND = 8
SETTINGS = ["storage.memory_bytes=64mb", "raft.log_keep_bytes=64mb"]
COLUMNS = ["minute", "memory, MiB", "disk, MiB", "p50, ms", "p99, ms", "commands", "errors"]


def pipeline():
    """Commands of every family, each with a reply of one line. What they add is overwritten, trimmed or expires."""
    for _ in range(12):
        n, value = random.randrange(KEYS), random.randbytes(256).hex()
        yield from [
            f"SET string:{n} {value}", f"SET brief:{random.random()} {value} EX 30",
            f"HSET hash {n} {value[:64]}", f"ZADD ranks {random.random()} {n}", f"SADD set:{n % 100} {n}",
            f"LPUSH list:{n % 10} {value[:64]}", f"LTRIM list:{n % 10} 0 999", f"UNLINK set:{n % 5000}",
            f"EVAL \"return redis.call('INCR', KEYS[1])\" 1 count:{n % 1000}",
        ]
    yield from (f"STRLEN string:{random.randrange(KEYS)}" for _ in range(12))


def start(talus, out, port):
    join = [] if port == PORTS[0] else ["--join", f"127.0.0.1:{PORTS[0]}"]
    settings = [word for setting in SETTINGS for word in ("--set", setting)]
    command = [talus, "serve", "--port", str(port), "--data-dir", out / str(port), *join, *settings]
    node = subprocess.Popen(command, stdout=open(out / f"{port}.log", "w"), stderr=subprocess.STDOUT)
    time.sleep(3)
    return node


def load(connections, seconds):
    """The milliseconds that each pipeline took, sorted; how many commands there were, and how many errors."""
    took, commands, errors, end = [], 0, 0, time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        connection, lines = random.choice(connections), list(pipeline())
        connection.write("".join(f"{line}\r\n" for line in lines).encode())
        connection.flush()
        errors += sum(connection.readline()[:1] not in (b"+", b":") for _ in lines)
        commands += len(lines)
        took.append((time.monotonic() - began) * 1000)
        time.sleep(max(0, began + 1 / PIPELINES_A_SECOND - time.monotonic()))
    return sorted(took), commands, errors


def memory(node):
    return int(open(f"/proc/{node.pid}/statm").read().split()[1]) * 4096 >> 20


def disk(directory):
    return int(subprocess.run(["du", "-sm", directory], capture_output=True).stdout.split()[0])


def play(talus, out, minutes, nodes):
    connections = [socket.create_connection(("127.0.0.1", port), 60).makefile("rwb") for port in PORTS]
    for minute in range(1, minutes + 1):
        if minute % 10 == 0:
            target, url = f"127.0.0.1:{PORTS[minute // 10 % 3]}", f"http://127.0.0.1:{PORTS[0] + 15000}"
            subprocess.run([talus, "cluster", "transfer", target, "--url", url], stdout=subprocess.DEVNULL)
        took, commands, errors = load(connections, 60)
        most = [max(map(memory, nodes)), max(disk(out / str(port)) for port in PORTS)]
        yield [minute, *most, *(round(took[len(took) * p // 100], 1) for p in (50, 99)), commands, errors]


def chart(rows):
    """A panel for each of the four measures, from zero to its highest value."""
    def panel(column):
        top = max(row[column] for row in rows)
        points = " ".join(f"{600 * row[0] / len(rows):.0f},{100 - 80 * row[column] / top:.0f}" for row in rows)
        return (f'<g transform="translate(10,{110 * (column - 1)})"><text y="14">{COLUMNS[column]}: 0 to {top}</text>'
                f'<path d="M0 20V100H600" fill="none" stroke="gray"/>'
                f'<polyline points="{points}" fill="none" stroke="steelblue"/></g>\n')
    return ('<svg xmlns="http://www.w3.org/2000/svg" width="620" height="455" font-family="sans-serif" font-size="12">'
            f'<rect width="620" height="455" fill="white"/>\n{"".join(map(panel, range(1, 5)))}'
            f'<text x="610" y="447" text-anchor="end">{len(rows)} minutes</text></svg>\n')


def main(talus, out, minutes="120"):
    out, nodes, rows = pathlib.Path(out), [], []
    out.mkdir(parents=True)
    try:
        nodes.extend(start(talus, out, port) for port in PORTS)
        with open(out / "soak.csv", "w", buffering=1) as file:
            csv.writer(file).writerow(COLUMNS)
            for row in play(talus, out, int(minutes), nodes):
                rows.append(row)
                csv.writer(file).writerow(row)
                (out / "soak.svg").write_text(chart(rows))
    finally:
        for node in nodes:
            node.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
