//! Fuzzes the rollup reader with damaged files.
#![no_main]

#[path = "../../../../vtstorage/format/fuzz/rollup_damage.rs"]
mod rollup_damage;

use rollup_damage::RollupChecker;
use std::sync::LazyLock;
use vtstorage_format::rollup;

static CHECKER: LazyLock<RollupChecker> = LazyLock::new(RollupChecker::new);

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    CHECKER.check(data);
});
