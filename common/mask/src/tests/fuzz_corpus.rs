//! Runs the fuzz targets on their corpora.

#[path = "../../fuzz/masking.rs"]
mod masking;

use masking::MaskChecker;
use std::path::Path;

fn run_corpus(target: &str, check: fn(&MaskChecker, &[u8])) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz");
    let checker = MaskChecker::new(&folder);
    for entry in std::fs::read_dir(folder.join("corpus").join(target)).unwrap() {
        check(&checker, &std::fs::read(entry.unwrap().path()).unwrap());
    }
}

#[test]
fn request_corpus_satisfies_the_invariants() {
    run_corpus("mask_request", MaskChecker::check_request);
}

#[test]
fn text_corpus_satisfies_the_invariants() {
    run_corpus("mask_text", MaskChecker::check_text);
}
