#!/usr/bin/env bash
# Builds the fastest `talus` there is, for `make dist`: optimised as a whole (LTO), and by a profile of what
# it does most (PGO). The profile is taken from short runs of compare.sh and scale/headline.py.
#
#   benches/dist.sh RELEASE_DIR LLVM_PROFDATA
#
# RELEASE_DIR is that of an ordinary build. The result is in `dist` beside it.
set -euo pipefail

release=${1:?directory of an ordinary build}
profdata=${2:?llvm-profdata of the version that rustc has}
dist=$(dirname "$release")/dist
profiles=$dist/profiles

# RUSTC_OPTION...: for our own crates alone, so that the others are compiled once
build() {
  printf '#!/bin/sh\nexec "$@" %s\n' "${*@Q}" >"$dist/rustc"
  chmod +x "$dist/rustc"
  cargo clean --quiet --profile dist --workspace
  RUSTC_WORKSPACE_WRAPPER=$dist/rustc cargo build --locked --profile dist --bin talus
  cp "$release/examples/load" "$dist/examples/"
}

rm -rf "$profiles"
mkdir -p "$profiles" "$dist/examples"
build -Cprofile-generate="$profiles"
# A process writes its profile when it ends in order.
STOP_SIGNAL=TERM SCALE=0.1 "$(dirname "$0")/compare.sh" "$dist" 1 writes-50 writes-50x16 reads-50 reads-50x16 \
  get-missing pop-and-count set-3x16 eval-write eval-read xadd group job-queue publish with-acl with-tracking \
  with-notifications shards >/dev/null
"$(dirname "$0")/scale/headline.py" --talus "$dist/talus" --scale 0.2 --rounds 2 --graceful >/dev/null
"$profdata" merge --output "$profiles/all" "$profiles"/*.profraw
build -Cprofile-use="$profiles/all"
echo "built: $dist/talus"
