#!/usr/bin/env bash
# Fuzzes each target under a memory cap. DIR/TARGET keeps the corpus, the log and the failing inputs.
#
#   run.sh BINARY DIR SECONDS TARGET...
set -euo pipefail
binary=${1:?fuzz binary} dir=${2:?output directory} seconds=${3:?seconds per target}
shift 3

TMPDIR=$(mktemp -d)
export TMPDIR FUZZ_TARGET
trap 'rm -rf "$TMPDIR"' EXIT
# libFuzzer only samples resident memory, so this limit catches a single huge allocation.
ulimit -v $((4 << 20))

status=0
for FUZZ_TARGET; do
  out=$dir/$FUZZ_TARGET
  mkdir -p "$out/corpus" "$out/failures"
  # Earlier failures run again. Their names are digests, so those that still fail reappear.
  find "$out/failures" -type f -exec mv -t "$out/corpus" {} +
  if FUZZ_SEEDS=$out/corpus "$binary" -max_total_time="$seconds" -rss_limit_mb=1024 -timeout=30 -max_len=4096 \
    -artifact_prefix="$out/failures/" "$out/corpus" >"$out/log" 2>&1; then
    echo "$FUZZ_TARGET: $(tail -n 1 "$out/log")"
  else
    echo "$FUZZ_TARGET: failed; see $out/log and $out/failures"
    status=1
  fi
done
exit $status
