#!/usr/bin/env bash
# How long clients are not served after kill -9 of the leader: p50, p99 and max for four libraries, through one address,
# Sentinel and Redis Cluster's protocol. Needs `make setup-test`.
#
#     benches/failover.sh [KILLS]
#
# The time ends with the first step that a client has begun after the kill. So it includes the retries of the library,
# a pause of 20 ms and up to four requests; tests/clients/doors.rs has the rules.
set -euo pipefail
cd "$(dirname "$0")/.."
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$HOME/.cache/talus/target}
KILLS=${1:-100} cargo test --release --workspace --test integration clients::doors:: -- --nocapture --test-threads=3
