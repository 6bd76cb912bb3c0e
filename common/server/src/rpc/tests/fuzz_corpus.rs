//! Runs the fuzz target on its corpus.

#[path = "../../../fuzz/batches.rs"]
mod batches;

use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus");

#[test]
fn write_stream() {
    replay(CORPORA, "write_stream", batches::check);
}
