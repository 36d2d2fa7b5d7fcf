#!/usr/bin/env python3
"""Prints the crates that are linked into `talus` on either machine, as a CycloneDX bill of materials.

RocksDB, LZ4, zstd, jemalloc and Lua are in the crates whose names end in -sys.
"""
import json
import subprocess
import tomllib
from urllib.parse import quote

TREE = """cargo tree --locked --package talus --edges normal,no-proc-macro --prefix depth --format |{p}|{l}|
          --target x86_64-unknown-linux-gnu --target aarch64-unknown-linux-gnu""".split()

with open("Cargo.lock", "rb") as lock:
    CHECKSUMS = {(it["name"], it["version"]): it.get("checksum") for it in tomllib.load(lock)["package"]}


def component(package, license):
    name, version = package.split()[0], package.split()[1].removeprefix("v")
    purl = f"pkg:cargo/{name}@{quote(version)}"
    found = {"type": "library", "bom-ref": purl, "name": name, "version": version}
    found["licenses"] = [{"expression": " OR ".join(part.strip() for part in license.split("/"))}]
    # Our own crates have none, and are in no registry.
    if checksum := CHECKSUMS[name, version]:
        found |= {"purl": purl, "hashes": [{"alg": "SHA-256", "content": checksum}]}
    return found


components, needs, path = {}, {}, []
for line in filter(None, subprocess.check_output(TREE, text=True).splitlines()):
    depth, package, license, _ = line.split("|")
    crate = component(package, license)
    ref = crate["bom-ref"]
    components[ref] = crate
    needs.setdefault(ref, set())
    path[int(depth):] = [ref]
    if len(path) > 1:
        needs[path[-2]].add(ref)

print(json.dumps({
    "bomFormat": "CycloneDX",
    "specVersion": "1.5",
    "version": 1,
    "metadata": {"component": components.pop(path[0]) | {"type": "application"}},
    "components": [components[ref] for ref in sorted(components)],
    "dependencies": [{"ref": ref, "dependsOn": sorted(needs[ref])} for ref in sorted(needs)],
}, indent=2))
