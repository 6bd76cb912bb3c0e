//! Fuzzes the normalization of SQL statements, URLs and error messages.
#![no_main]

#[path = "../../../../common/plan/fuzz/derived.rs"]
mod derived;

use common_plan::query;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    derived::check(data);
});
