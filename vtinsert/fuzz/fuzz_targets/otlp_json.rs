//! Fuzzes the OTLP/JSON parser. Run `cargo +nightly fuzz run otlp_json` in the `vtinsert` directory.
#![no_main]

#[path = "../readers.rs"]
#[allow(dead_code, reason = "the other target uses the rest")]
mod readers;

libfuzzer_sys::fuzz_target!(|data: &[u8]| readers::json(data));
