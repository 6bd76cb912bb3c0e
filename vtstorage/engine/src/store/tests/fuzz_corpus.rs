//! Runs the fuzz target on its corpus.

#[path = "../../../fuzz/wal.rs"]
mod wal;

use crate::store::wal::record;
use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus");

#[test]
fn wal_record() {
    replay(CORPORA, "wal_record", wal::check);
}
