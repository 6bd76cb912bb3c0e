//! Runs the fuzz target on its corpus.

#[path = "../../../fuzz/unpack.rs"]
mod unpack;

use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../fuzz/corpus");

#[test]
fn logsql_unpack() {
    replay(CORPORA, "logsql_unpack", unpack::check);
}
