//! Fuzzes the reader of trace files, in all their formats.
#![no_main]

#[path = "../../../../common/trace-file/fuzz/files.rs"]
mod files;

use common_trace_file::*;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    files::check(data);
});
