//! The version and the commit of the running binary.
//!
//! Each `main` passes its commit to [`set_commit`]. If a library contained it, every commit would recompile all crates
//! that depend on that library.

use std::sync::OnceLock;

#[doc(hidden)]
pub use git_version::git_version;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Expands to the abbreviated commit that is being compiled: the variable `VT_COMMIT` if it is set, as for sources
/// that are not a Git clone, or else Git's `HEAD`, or else `unknown`.
#[macro_export]
macro_rules! build_commit {
    () => {
        match option_env!("VT_COMMIT") {
            Some(commit) if !commit.is_empty() => commit,
            _ => $crate::version::git_version!(args = ["--always", "--abbrev=8", "--exclude=*"], fallback = "unknown"),
        }
    };
}

/// Records the result of [`build_commit!`](crate::build_commit). Call it before parsing the command line.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// Returns the commit of this binary, such as `5fe604ee`, or `unknown`.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}

/// Returns what `--version` prints after the name of the binary, such as `0.8.0 (1a2b3c4d)`.
pub fn with_commit() -> String {
    format!("{} ({})", env!("CARGO_PKG_VERSION"), commit())
}
