//! The inputs for opening the store: flags, the host's clock and disk, and failpoints for tests.

pub(super) mod cache_size;
pub(super) mod config;
pub(super) mod disk_space;
pub(super) mod disk_watchdog;
pub(super) mod environment;
pub(super) mod failpoint;
pub(super) mod rollup_config;
