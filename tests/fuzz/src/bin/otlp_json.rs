//! Fuzzes the OTLP/JSON parser.
#![no_main]

#[path = "../../../../vtinsert/fuzz/readers.rs"]
#[allow(dead_code, reason = "the other target uses the rest")]
mod readers;

libfuzzer_sys::fuzz_target!(|data: &[u8]| readers::json(data));
