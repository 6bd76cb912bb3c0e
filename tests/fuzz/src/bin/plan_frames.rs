//! Fuzzes the requests and response frames of federation.
#![no_main]
#![allow(dead_code, reason = "this target uses only a part of the included modules")]

#[path = "../../../../vtselect/fuzz/frames.rs"]
mod frames;
#[path = "../../../../vtselect/src/federation/protocol.rs"]
mod protocol;

use frames::FrameChecker;
use std::sync::LazyLock;

static CHECKER: LazyLock<FrameChecker> = LazyLock::new(FrameChecker::new);

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    CHECKER.check(data);
});
