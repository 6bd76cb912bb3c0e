//! Deletes obsolete partition variants, and persists the store's downsampling state. A block belongs to one variant, so
//! it is deleted whole. The remaining work is derived from the blocks, so a crash at any step is harmless.

use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::policy::variants::VariantSnapshot;
use crate::engine::store::setup::failpoint::Failpoint;
use common::cluster::DownsamplingState;
use common::date::Date;
use rocksdb::WriteBatch;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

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

    fn write_json(&self, key: &[u8], value: &impl Serialize) -> Result<(), StorageError> {
        let bytes = serde_json::to_vec(value).map_err(|e| StorageError::Directory(e.to_string()))?;
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.rocks.family(families::META)?, key, bytes);
        self.rocks.write_synced(batch)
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
            Ok(true) => self.write_json(keys::DOWNSAMPLING, &standalone)?,
            unchanged => return Ok(unchanged.map(drop)),
        }
        // Writers check for read-only partitions while they hold the tombstone lock. Taking it ensures that no write
        // based on the previous state is still in flight.
        let _tombstones_guard = self.erasures.tombstones.write();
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

    /// True if any row may belong to a hidden variant. It is not enough that the cluster state lists no downsampled
    /// partition, because it may have lost track of one.
    pub(crate) fn has_variants(&self, variants: &VariantSnapshot) -> bool {
        variants.first_untouched_day() > 0 || self.rocks.directory().may_have_variants()
    }

    /// Returns the blocks that are obsolete according to the current variants. Skips partitions that have left the
    /// trash, which are dropped whole.
    pub(crate) fn obsolete_blocks(&self) -> Vec<Arc<StoredBlock>> {
        let variants = self.variants.get();
        if !self.has_variants(&variants) {
            return Vec::new();
        }
        let partitions = self.heads.partitions();
        let retained = partitions.range(self.retention_floor.first_stored_day()..);
        let obsolete = retained.flat_map(|(day, view)| {
            let visibility = variants.for_day(*day);
            view.blocks
                .iter()
                .filter(move |block| visibility.is_obsolete(block.epoch()))
        });
        obsolete.cloned().collect()
    }

    /// Deletes those of `blocks` that are still obsolete. The known variants must date from after the blocks were
    /// created.
    pub(crate) fn delete_obsolete(&self, blocks: Vec<Arc<StoredBlock>>) -> Result<(), StorageError> {
        // Holding the lock ensures that files are compacted once, after all blocks, and not on every pass of the
        // `expiry` thread.
        let _pass_guard = self.expiry.pass_lock.lock();
        let mut days = BTreeSet::new();
        let mut spans = 0;
        let is_obsolete = |block: &Arc<StoredBlock>| self.variants.get().for_day(block.day).is_obsolete(block.epoch());
        for block in blocks.into_iter().filter(is_obsolete) {
            if !block.epoch().is_downsampled() {
                self.mark_permanently_downsampled(block.day)?;
            }
            days.insert(block.day);
            spans += self.delete_block(block)?;
            self.hit_failpoint(Failpoint::VariantBlockDeleted)?;
        }
        for day in days {
            let view = self.heads.partitions().get(&day).cloned();
            let tenants = view.map(|view| view.catalog.tenants()).unwrap_or_default();
            (tenants.into_iter()).try_for_each(|tenant| self.remove_unused_names(day, tenant))?;
            tracing::info!(day = %Date(day), "deleted the inactive copy (full or downsampled) of a partition");
        }
        self.counters.surplus_rows.add(spans);
        Ok(())
    }

    /// Deletes the blocks of a downsampled variant that an earlier attempt left behind. No head may contain rows of it.
    pub(crate) fn delete_downsampled_blocks(&self, day: u32) -> Result<(), StorageError> {
        if self.variants.get().permanently_downsampled.contains(&day) {
            let reason =
                "this node has deleted the full copy of the partition, but the cluster state has no record of that";
            return Err(StorageError::corrupt("record of downsampled partitions", reason));
        }
        let _pass_guard = self.expiry.pass_lock.lock();
        // One block at a time, because a concurrent merge may produce another one.
        let next = || {
            let view = self.heads.partitions().get(&day).cloned()?;
            view.blocks.iter().find(|block| block.epoch().is_downsampled()).cloned()
        };
        while let Some(block) = next() {
            self.delete_block(block)?;
        }
        Ok(())
    }

    fn mark_permanently_downsampled(&self, day: u32) -> Result<(), StorageError> {
        let _write_guard = self.variants.write_lock.lock();
        let mut days = self.variants.get().permanently_downsampled.clone();
        if !days.insert(day) {
            return Ok(());
        }
        let partitions = self.heads.partitions();
        days.retain(|day| partitions.contains_key(day));
        self.write_json(keys::PERMANENTLY_DOWNSAMPLED, &days)?;
        self.variants.set_permanently_downsampled(days);
        self.hit_failpoint(Failpoint::VariantFinal)
    }

    /// Deletes a block, unless a merge has replaced it in the meantime. Returns the number of deleted rows.
    fn delete_block(&self, block: Arc<StoredBlock>) -> Result<u64, StorageError> {
        self.ensure_open()?;
        let started = Instant::now();
        // Recorded first: after a crash, nothing else would show that this partition's files contain deleted data.
        self.rocks.set_unreclaimed(block.day, true)?;
        let spans = self.drop_block(block)?;
        self.throttle_for_queries(started);
        Ok(spans)
    }
}
