#!/bin/sh
# Checks that each test in tests.txt passes without its mutant and fails with it. Arguments select mutants.
set -eu
unset TALUS_MUTANT
export PROPTEST_RNG_SEED=1
table=$(dirname "$0")/tests.txt
# nextest's exit code for a failed test, as opposed to a failed build or an empty selection.
test_failed=100

run() {
  cargo nextest run --workspace --locked --features talus/mutants --ignore-default-filter \
    --filterset "test(/::$1\$/)" </dev/null
}

for mutant in "$@"; do
  grep -q "^$mutant " "$table" || { echo "$mutant is not in $table" >&2; exit 2; }
done
missed=
while read -r mutant name; do
  case $mutant in '#'*) continue ;; esac
  case " ${*:-$mutant} " in *" $mutant "*) ;; *) continue ;; esac
  run "$name"
  code=0
  (export TALUS_MUTANT="$mutant"; run "$name") || code=$?
  if [ "$code" = "$test_failed" ]; then echo "caught: $mutant"; else missed="$missed $mutant"; fi
done <"$table"
[ -z "$missed" ] || { echo "not caught:$missed" >&2; exit 1; }
