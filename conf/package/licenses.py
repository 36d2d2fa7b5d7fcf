#!/usr/bin/env python3
"""Prints the licences of what is linked into `talus`, each text once. Standard input is what `sbom.py` prints."""
import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

METADATA = """cargo metadata --locked --format-version 1
              --filter-platform x86_64-unknown-linux-gnu --filter-platform aarch64-unknown-linux-gnu""".split()
# It is no dependency of the program, but has the sources that one compiles.
SOURCES = {"lua-src"}


def texts(crate):
    """Also those of C libraries in it. RocksDB and zstd offer GNU's as other choices, which are not taken."""
    files = Path(crate["manifest_path"]).parent.rglob("*")
    named = (it for it in files if re.match("licen[sc]e|copying|copyright|notice", it.name, re.I) and it.is_file())
    found = (it.read_text(errors="replace").strip() for it in sorted(named))
    return [text for text in found if "GENERAL PUBLIC LICENSE" not in text[:500]]


linked = {(it["name"], it["version"]) for it in json.load(sys.stdin)["components"] if "purl" in it}
users = defaultdict(set)
for crate in json.loads(subprocess.check_output(METADATA))["packages"]:
    if (crate["name"], crate["version"]) in linked or crate["name"] in SOURCES:
        for text in texts(crate) or [f"{crate['license']}; the text is at {crate['repository']}"]:
            users[text].add(f"{crate['name']} {crate['version']}")

print("Talus contains the work of others, under these licences.")
for text, crates in users.items():
    print("", "=" * 80, *sorted(crates), "=" * 80, text, sep="\n")
