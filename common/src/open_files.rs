//! How many files and connections the process may have open. What takes them (connections, a store's files) keeps to a
//! share of that, so that one cannot starve the other.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Lets the process open as many files as it may. Service managers begin programs with a limit of 1,024 that these may
/// raise themselves; some hundred clients would reach it. To be called before anything asks for [`limit`].
pub fn raise_limit() {
    let mut limits = getrlimit(Resource::Nofile);
    limits.current = limits.maximum;
    // Where the system refuses, it stays at what it was: connections are bounded by that then.
    if let Err(error) = setrlimit(Resource::Nofile, limits) {
        tracing::warn!(%error, limit = limit(), "cannot raise the limit on open files");
    }
}

/// How many files and connections the process may have open.
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_raised_as_far_as_allowed() {
        raise_limit();
        assert_eq!(limit(), getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX));
    }
}
