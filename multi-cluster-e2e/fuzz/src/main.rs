//! Runs the target `FUZZ_TARGET` with libFuzzer. If `FUZZ_CORPUS` is set, it first writes the seeds
//! into that directory.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;

use multi_cluster_e2e_fuzz::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.into_iter().find(|target| target.name == name);
    target.unwrap_or_else(|| {
        panic!(
            "set FUZZ_TARGET to one of {:?}",
            TARGETS.map(|target| target.name)
        )
    })
});

fn write_seeds() {
    let Some(corpus) = std::env::var_os("FUZZ_CORPUS") else {
        return;
    };
    for (number, seed) in (TARGET.seeds)().into_iter().enumerate() {
        let file = Path::new(&corpus).join(format!("seed-{number}"));
        std::fs::write(file, seed).expect("FUZZ_CORPUS is a writable directory");
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    (TARGET.check)(input);
});
