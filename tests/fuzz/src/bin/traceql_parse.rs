//! Fuzzes the TraceQL parser, printer and planner.
#![no_main]

#[path = "../../../../vtselect/fuzz/traceql.rs"]
mod traceql;

use vtselect_traceql::*;

libfuzzer_sys::fuzz_target!(|data: &[u8]| traceql::check(&String::from_utf8_lossy(data)));
