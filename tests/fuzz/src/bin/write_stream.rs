//! Fuzzes the decoder of the write stream between nodes.
#![no_main]

#[path = "../../../../common/server/fuzz/batches.rs"]
mod batches;

use common_server::rpc;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    batches::check(data);
});
