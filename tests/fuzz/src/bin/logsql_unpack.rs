//! Fuzzes the JSON, logfmt and syslog parsers of LogsQL's pipes.
#![no_main]

#[path = "../../../../vtselect/fuzz/unpack.rs"]
mod unpack;

use vtselect_logsql::exec;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    unpack::check(data);
});
