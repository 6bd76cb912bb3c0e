//! Runs the fuzz target on its corpus.

#[path = "../../../fuzz/damage.rs"]
mod damage;

#[test]
fn corpus_satisfies_the_invariants() {
    let checker = damage::BlockChecker::new();
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/block_read")).unwrap() {
        checker.check(&std::fs::read(entry.unwrap().path()).unwrap());
    }
}
