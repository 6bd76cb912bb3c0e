//! Runs the fuzz target on its corpus.

#[path = "../../../../fuzz/sampling.rs"]
mod sampling;

use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus");

#[test]
fn trace_state() {
    let checker = sampling::WeightChecker::new();
    replay(CORPORA, "trace_state", |data| checker.check(data));
}
