//! Runs the fuzz target on its corpus.

#[path = "../../../../fuzz/derived.rs"]
mod derived;

use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus");

#[test]
fn derived_fields() {
    replay(CORPORA, "derived_fields", derived::check);
}
