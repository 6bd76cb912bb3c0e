//! Runs the fuzz target on its corpus.

#[path = "../../fuzz/files.rs"]
mod files;

use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus");

#[test]
fn trace_file() {
    replay(CORPORA, "trace_file", files::check);
}
