//! Fuzzes the translation of Jaeger's Thrift messages to OTLP.
#![no_main]
#![allow(dead_code, reason = "the other targets use the rest")]

#[path = "../../../../vtinsert/fuzz/readers.rs"]
mod readers;
#[path = "../../../../vtinsert/fuzz/thrift.rs"]
mod thrift;
#[path = "../../../../vtinsert/fuzz/translators.rs"]
mod translators;

libfuzzer_sys::fuzz_target!(|data: &[u8]| thrift::jaeger(data));
