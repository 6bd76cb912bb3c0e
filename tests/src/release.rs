//! The programs of an earlier release, for tests that run them beside those of today.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The folder of the programs that a commit has, which are built if need be. `None`, with a line that says so, where they cannot
/// be had.
///
/// # Panics
/// When the script that builds them cannot be run.
pub fn programs(commit: &str) -> Option<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/earlier-programs.sh");
    let built = Command::new(script)
        .arg(commit)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .expect("run scripts/earlier-programs.sh");
    if !built.status.success() {
        common::skip::skip_test(&format!("needs the programs of commit {commit}, which cannot be built"));
        return None;
    }
    let folder = String::from_utf8(built.stdout).expect("a path in UTF-8");
    Some(folder.trim_end().into())
}
