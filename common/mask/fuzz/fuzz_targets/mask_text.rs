//! Fuzzes the masking of strings, including JSON.
#![no_main]

#[path = "../masking.rs"]
#[allow(dead_code, reason = "the other target uses the rest")]
mod masking;

use common_mask::*;
use masking::MaskChecker;
use std::path::Path;
use std::sync::LazyLock;

static CHECKER: LazyLock<MaskChecker> = LazyLock::new(|| MaskChecker::new(Path::new(env!("CARGO_MANIFEST_DIR"))));

libfuzzer_sys::fuzz_target!(|data: &[u8]| CHECKER.check_text(data));
