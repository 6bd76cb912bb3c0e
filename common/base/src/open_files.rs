//! The limit on open files and connections. Each consumer (connections, a store's files) stays within a share of it, so
//! that one cannot starve the other.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Raises the soft limit on open files to the hard limit. Service managers start processes with a soft limit of 1,024,
/// which a few hundred clients would reach. Call this before the first call to [`limit`].
pub fn raise_limit() {
    let mut limits = getrlimit(Resource::Nofile);
    limits.current = limits.maximum;
    // If the system rejects the change, the old limit remains and bounds the number of connections.
    if let Err(error) = setrlimit(Resource::Nofile, limits) {
        tracing::warn!(%error, limit = limit(), "cannot raise the limit on open files");
    }
}

/// Maximum number of files and connections that the process may have open.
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
