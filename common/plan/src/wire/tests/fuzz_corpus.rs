//! Runs the fuzz targets on their corpora.

#[path = "../../../fuzz/decoders.rs"]
mod decoders;

use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus");

#[test]
fn wire_plan() {
    replay(CORPORA, "wire_plan", decoders::check_plan);
}

#[test]
fn wire_result() {
    replay(CORPORA, "wire_result", decoders::check_result);
}
