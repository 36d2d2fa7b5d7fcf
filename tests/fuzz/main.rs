//! The libFuzzer entry point. `FUZZ_TARGET` names the target, and `FUZZ_SEEDS` a directory for its seeds.

#![no_main]

use std::sync::LazyLock;

use talus_fuzz::{Sandbox, TARGETS, Target};

static SANDBOX: LazyLock<Sandbox> = LazyLock::new(Sandbox::default);
static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").unwrap_or_default();
    TARGETS.iter().find(|target| target.name == name).expect("FUZZ_TARGET names a target")
});

fn write_seeds() {
    let Ok(dir) = std::env::var("FUZZ_SEEDS") else { return };
    for (number, seed) in (TARGET.seeds)(&SANDBOX).iter().enumerate() {
        std::fs::write(format!("{dir}/seed-{number}"), seed).expect("the corpus is writable");
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    (TARGET.run)(&SANDBOX, input);
});
