//! Fuzzes the parsers of trace states and sampling rates.
#![no_main]

#[path = "../../../../common/model/fuzz/sampling.rs"]
mod sampling;

use common_model::{ids, span, value};
use sampling::WeightChecker;
use std::sync::LazyLock;

static CHECKER: LazyLock<WeightChecker> = LazyLock::new(WeightChecker::new);

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    CHECKER.check(data);
});
