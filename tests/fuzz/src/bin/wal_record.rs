//! Fuzzes the decoders of WAL records.
#![no_main]
#![allow(dead_code, reason = "this target uses only a part of the included modules")]

#[path = "../../../../vtstorage/engine/src/store/wal/record.rs"]
mod record;
#[path = "../../../../vtstorage/engine/fuzz/wal.rs"]
mod wal;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    wal::check(data);
});
