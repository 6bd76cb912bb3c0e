//! Binaries of earlier releases, for tests that run them alongside the current build.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns the directory with the binaries of a commit, building them if necessary. Returns `None` and reports the test
/// as skipped if they cannot be built.
///
/// # Panics
/// If the build script cannot be run.
pub fn binary_dir(commit: &str) -> Option<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/build-old-binaries.sh");
    let output = Command::new(script)
        .arg(commit)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .expect("run scripts/build-old-binaries.sh");
    if !output.status.success() {
        common_testing::skip::skip_test(&format!("needs the programs of commit {commit}, which cannot be built"));
        return None;
    }
    let folder = String::from_utf8(output.stdout).expect("a path in UTF-8");
    Some(folder.trim_end().into())
}
