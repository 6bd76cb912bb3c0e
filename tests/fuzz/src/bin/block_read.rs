//! Fuzzes the block reader with damaged blocks.
#![no_main]

#[path = "../../../../vtstorage/format/fuzz/damage.rs"]
mod damage;

use damage::BlockChecker;
use std::sync::LazyLock;
use vtstorage_format::*;

static CHECKER: LazyLock<BlockChecker> = LazyLock::new(BlockChecker::new);

libfuzzer_sys::fuzz_target!(|data: &[u8]| CHECKER.check(data));
