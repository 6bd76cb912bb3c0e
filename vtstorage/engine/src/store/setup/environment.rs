//! The engine's external inputs other than flags: the clock, the free disk space, failpoints, and the threshold for
//! large blocks. Tests substitute their own.

use super::disk_space::DiskSpace;
use super::failpoint::FailpointConfig;
use common_model::time::UnixNanos;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};
use vtstorage_disk::sync_marker_file;

type WallClockFn = Arc<dyn Fn() -> UnixNanos + Send + Sync>;
type UptimeFn = Arc<dyn Fn() -> Duration + Send + Sync>;
type DiskSpaceFn = Arc<dyn Fn(&Path) -> io::Result<DiskSpace> + Send + Sync>;

/// The engine's interface to its host.
#[derive(Clone)]
pub struct StoreEnvironment {
    /// The wall clock, which may be wrong
    pub now: WallClockFn,
    /// A monotonic clock with an arbitrary origin.
    pub uptime: UptimeFn,
    /// Returns the space of the file system that contains a directory.
    pub disk: DiskSpaceFn,
    pub failpoints: FailpointConfig,
    /// Identifies the current boot of the host. A different id means that unsynced writes may have been lost.
    pub boot_id: String,
    /// Blocks with fewer chunk bytes than this go through RocksDB's log like all other writes. Larger ones bypass it
    /// and are flushed to a file before their commit, which avoids writing them twice.
    pub min_unlogged_block_bytes: usize,
}

/// A smaller block would produce too small a file.
const MIN_UNLOGGED_BLOCK_BYTES: usize = 256 << 10;

impl Default for StoreEnvironment {
    fn default() -> Self {
        let started = Instant::now();
        Self {
            now: Arc::new(UnixNanos::now),
            uptime: Arc::new(move || started.elapsed()),
            disk: Arc::new(DiskSpace::for_path),
            failpoints: FailpointConfig::default(),
            boot_id: sync_marker_file::boot_id(),
            min_unlogged_block_bytes: MIN_UNLOGGED_BLOCK_BYTES,
        }
    }
}

impl fmt::Debug for StoreEnvironment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreEnvironment")
            .field("failpoints", &self.failpoints)
            .finish_non_exhaustive()
    }
}
