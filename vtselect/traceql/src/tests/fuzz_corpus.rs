//! Runs the fuzz target on its corpus.

#[path = "../../../fuzz/traceql.rs"]
mod traceql;

#[test]
fn corpus_satisfies_the_invariants() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../fuzz/corpus/traceql_parse");
    for entry in std::fs::read_dir(folder).unwrap() {
        let input = std::fs::read(entry.unwrap().path()).unwrap();
        traceql::check(&String::from_utf8_lossy(&input));
    }
}
