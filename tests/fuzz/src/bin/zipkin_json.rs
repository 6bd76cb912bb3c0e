//! Fuzzes the translation of Zipkin's v1 and v2 JSON messages to OTLP.
#![no_main]
#![allow(dead_code, reason = "this target uses only a part of the included modules")]

#[path = "../../../../vtinsert/fuzz/readers.rs"]
mod readers;
#[path = "../../../../vtinsert/fuzz/translators.rs"]
mod translators;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    translators::zipkin_json(data);
});
