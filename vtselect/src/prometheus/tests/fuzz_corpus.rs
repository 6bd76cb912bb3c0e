//! Runs the fuzz target on its corpus.

#[path = "../../../fuzz/promql.rs"]
mod promql;

use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus");

#[test]
fn promql_query() {
    let checker = promql::PromqlChecker::new();
    replay(CORPORA, "promql_query", |data| checker.check(data));
}
