//! Runs the fuzz target on its corpus.

#[path = "../../../../vtselect/fuzz/frames.rs"]
mod frames;
#[path = "../../../../vtselect/src/federation/protocol.rs"]
#[allow(dead_code, reason = "the check only decodes")]
mod protocol;

use common_testing::fuzz_corpus::replay;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../vtselect/fuzz/corpus");

#[test]
fn plan_frames() {
    let checker = frames::FrameChecker::new();
    replay(CORPORA, "plan_frames", |data| checker.check(data));
}
