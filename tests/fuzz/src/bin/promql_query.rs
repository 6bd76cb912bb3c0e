//! Fuzzes the parsing, lowering and evaluation of PromQL.
#![no_main]

#[path = "../../../../vtselect/fuzz/promql.rs"]
mod promql;

use promql::PromqlChecker;
use std::sync::LazyLock;
use vtselect::{SelectConfig, http_router};

static CHECKER: LazyLock<PromqlChecker> = LazyLock::new(PromqlChecker::new);

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    CHECKER.check(data);
});
