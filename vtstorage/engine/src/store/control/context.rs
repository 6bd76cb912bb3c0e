//! The resources that every component of the store uses.

use super::counters::Counters;
use crate::store::disk::rocks::RocksStore;
use crate::store::setup::config::StorageConfig;
use crate::store::setup::environment::StoreEnvironment;
use crate::store::setup::failpoint::Failpoint;
use common_model::time::UnixNanos;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockOptions;

/// The flags, the host, the database and the counters of one store. It has no locks of its own, and refers to no
/// component.
#[derive(Debug)]
pub(crate) struct StoreContext {
    pub(crate) config: StorageConfig,
    pub(crate) environment: StoreEnvironment,
    pub(crate) rocks: Arc<RocksStore>,
    pub(crate) counters: Counters,
    is_closed: AtomicBool,
}

impl StoreContext {
    pub(crate) fn new(config: StorageConfig, environment: StoreEnvironment, rocks: Arc<RocksStore>) -> Self {
        Self {
            config,
            environment,
            rocks,
            counters: Counters::default(),
            is_closed: AtomicBool::default(),
        }
    }

    /// Reads the wall clock, which may be wrong.
    pub(crate) fn now(&self) -> UnixNanos {
        (self.environment.now)()
    }

    /// Starts the shutdown: writes are rejected, and long passes stop at their next block.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Returns an error once the store is shutting down.
    pub(crate) fn ensure_open(&self) -> Result<(), StorageError> {
        if self.is_closed() {
            Err(StorageError::Closed)
        } else {
            Ok(())
        }
    }

    pub(crate) fn block_options(&self) -> BlockOptions {
        BlockOptions {
            max_columns: self.config.storage_max_columns_per_block,
            ..BlockOptions::default()
        }
    }

    pub(crate) fn hit_failpoint(&self, point: Failpoint) -> Result<(), StorageError> {
        self.environment.failpoints.hit(point)
    }
}
