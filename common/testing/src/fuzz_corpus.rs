//! Runs the check of a fuzz target on its corpus.

use std::fs;
use std::path::Path;

/// Calls `check` with each input of `target` in the folder `corpora`. It returns whether the input was accepted.
///
/// # Panics
/// Panics if an input named `valid_*` is rejected, or if there is none: the fuzzer needs them to get past the first
/// checks of a parser.
pub fn replay(corpora: &str, target: &str, check: impl Fn(&[u8]) -> bool) {
    let mut has_valid_input = false;
    for entry in fs::read_dir(Path::new(corpora).join(target)).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        // Identifies the input if the check panics.
        eprintln!("{target}/{name}");
        let is_accepted = check(&fs::read(entry.path()).unwrap());
        if name.starts_with("valid_") {
            assert!(is_accepted, "{target} rejects {name}");
            has_valid_input = true;
        }
    }
    assert!(has_valid_input, "the corpus of {target} has no valid input");
}
