#!/usr/bin/env bash
# A RUSTC_WORKSPACE_WRAPPER that adds libFuzzer's coverage counters to the crates with parsers.
# Unlike RUSTFLAGS, it reuses the dependencies that the tests have built.
case ${CARGO_CRATE_NAME:-} in
  resp | lua | talus_commands | talus_base | talus_migrate)
    set -- "$@" -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-{level=3,inline-8bit-counters,pc-table,trace-compares}
    ;;
esac
exec "$@"
