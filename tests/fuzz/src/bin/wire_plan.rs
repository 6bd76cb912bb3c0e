//! Fuzzes the decoder of the plans that nodes exchange.
#![no_main]
#![allow(dead_code, reason = "this target uses only a part of the included modules")]

#[path = "../../../../common/plan/fuzz/decoders.rs"]
mod decoders;

use common_plan::{query, wire};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    decoders::check_plan(data);
});
