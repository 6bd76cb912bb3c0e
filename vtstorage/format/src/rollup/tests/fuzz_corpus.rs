//! Runs the fuzz target on its corpus.

#[path = "../../../fuzz/rollup_damage.rs"]
mod rollup_damage;

use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus");

#[test]
fn rollup_read() {
    let checker = rollup_damage::RollupChecker::new();
    replay(CORPORA, "rollup_read", |data| checker.check(data));
}
