//! Fuzzes the translation of Jaeger's Thrift messages to OTLP.
#![no_main]
#![allow(dead_code, reason = "the other targets use the rest")]

#[path = "../readers.rs"]
mod readers;
#[path = "../thrift.rs"]
mod thrift;

libfuzzer_sys::fuzz_target!(|data: &[u8]| thrift::jaeger(data));
