//! Runs the fuzz target on its corpus.

#[path = "../../../../fuzz/jwt.rs"]
mod jwt;

#[test]
fn corpus_satisfies_the_invariants() {
    let checker = jwt::JwtChecker::new();
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/jwt")).unwrap() {
        let entry = entry.unwrap();
        let is_accepted = checker.check(&std::fs::read(entry.path()).unwrap());
        // If no token were accepted, the invariants would hold trivially.
        let is_valid = entry.file_name().to_string_lossy().starts_with("valid_");
        assert!(is_accepted || !is_valid, "{entry:?} is rejected");
    }
}
