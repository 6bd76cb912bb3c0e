//! Fuzzes the masking of OTLP requests.
#![no_main]

#[path = "../../../../common/mask/fuzz/masking.rs"]
#[allow(dead_code, reason = "the other target uses the rest")]
mod masking;

use common_mask::*;
use masking::MaskChecker;
use std::path::Path;
use std::sync::LazyLock;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../common/mask/fuzz");

static CHECKER: LazyLock<MaskChecker> = LazyLock::new(|| MaskChecker::new(Path::new(FOLDER)));

libfuzzer_sys::fuzz_target!(|data: &[u8]| CHECKER.check_request(data));
