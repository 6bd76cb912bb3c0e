//! Golden tests for the formats that earlier releases store and send. Each sample is one line of a file in the nearest
//! `golden` directory at or above the crate. The current code must still write the same bytes, and must be able to read
//! them.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;

/// Set this environment variable to add lines for samples that do not have one yet.
const ADD_MISSING_ENV_VAR: &str = "VT_GOLDEN";

fn path(file: &str) -> PathBuf {
    // At run time, this is the directory of the crate under test.
    let package = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR").expect("Cargo runs the test"));
    let mut folders = package.ancestors().map(|folder| folder.join("golden"));
    let folder = folders.find(|folder| folder.is_dir()).expect("a golden directory");
    folder.join(file)
}

/// Returns the sample called `name`. If it is missing and adding is enabled, appends the output of `written` and
/// returns that.
#[track_caller]
pub fn load_sample(file: &str, name: &str, written: impl FnOnce() -> String) -> String {
    let lines = fs::read_to_string(path(file)).unwrap_or_default();
    let mut lines = lines.lines().filter_map(|line| line.split_once('\t'));
    if let Some((_, text)) = lines.find(|(known, _)| *known == name) {
        return text.to_owned();
    }
    assert!(
        std::env::var_os(ADD_MISSING_ENV_VAR).is_some(),
        "golden/{file} has no line for {name}: {ADD_MISSING_ENV_VAR}=1 adds it"
    );
    let written = written();
    let mut file = OpenOptions::new().create(true).append(true).open(path(file)).unwrap();
    file.write_all(format!("{name}\t{written}\n").as_bytes()).unwrap();
    written
}

/// Asserts that `written`, which must not contain line breaks, equals the sample called `name`.
#[track_caller]
pub fn assert_text_matches(file: &str, name: &str, written: &str) {
    let released = load_sample(file, name, || written.to_owned());
    assert!(
        released == written,
        "{name} is written in another form than golden/{file} has.\n\
         Nodes of the last release send that form and read no other, and what they have stored must open. So leave that line \
         as it is, give the new form a version of its own, go on reading the old one, and add a line for the new one. \
         docs/internals/changing-a-format.md explains how to do that for each format.\n\
         released: {released}\n\
         written:  {written}"
    );
}

/// Like [`assert_text_matches`], for bytes.
#[track_caller]
pub fn assert_bytes_match(file: &str, name: &str, written: &[u8]) {
    assert_text_matches(file, name, &to_hex(written));
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
