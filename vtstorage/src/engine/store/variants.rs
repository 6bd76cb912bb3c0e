//! Persists the store's downsampling state.

use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::cluster::DownsamplingState;
use rocksdb::WriteBatch;
use serde::de::DeserializeOwned;
use std::sync::Arc;

impl StoreInner {
    pub(crate) fn load_variants(&self) -> Result<(), StorageError> {
        let standalone: Option<DownsamplingState> = self.read_json(keys::DOWNSAMPLING)?;
        self.variants.set_standalone_state(standalone.map(Arc::new));
        let permanently_downsampled = self.read_json(keys::PERMANENTLY_DOWNSAMPLED)?;
        self.variants
            .set_permanently_downsampled(permanently_downsampled.unwrap_or_default());
        Ok(())
    }

    fn read_json<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StorageError> {
        let stored = self.rocks.db().get_cf(&self.rocks.family(families::META)?, key)?;
        let read = stored.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        read.map_err(|e| StorageError::corrupt("record of downsampled partitions", e.to_string()))
    }

    /// Applies `change` to the downsampling state of a standalone store, and persists it if `change` returns true. The
    /// inner error is that of `change`.
    pub(crate) fn update_standalone_downsampling(
        &self,
        change: impl FnOnce(&mut DownsamplingState) -> Result<bool, String>,
    ) -> Result<Result<(), String>, StorageError> {
        let _write_guard = self.variants.write_lock.lock();
        let mut standalone = DownsamplingState::clone(&self.variants.standalone_state().unwrap_or_default());
        match change(&mut standalone) {
            Ok(true) => self.rocks.write_json_synced(keys::DOWNSAMPLING, &standalone)?,
            unchanged => return Ok(unchanged.map(drop)),
        }
        // Writers check for read-only partitions while they hold the tombstone lock. Taking it ensures that no write
        // based on the previous state is still in flight.
        let _tombstones_guard = self.erasures.pause_writes();
        self.variants.set_standalone_state(Some(standalone.into()));
        Ok(Ok(()))
    }

    pub(crate) fn clear_standalone_downsampling(&self) -> Result<(), StorageError> {
        let _write_guard = self.variants.write_lock.lock();
        let mut batch = WriteBatch::default();
        batch.delete_cf(&self.rocks.family(families::META)?, keys::DOWNSAMPLING);
        self.rocks.write_synced(batch)?;
        self.variants.set_standalone_state(None);
        Ok(())
    }
}
