//! Deletes obsolete partition variants. A block belongs to one variant, so it is deleted whole. The remaining work is
//! derived from the blocks, so a crash at any step is harmless.

use super::ExpiryWorker;
use crate::store::control::variants::has_variants;
use crate::store::disk::keys;
use crate::store::policy::variants::VariantSelector;
use crate::store::rewrite::BlockEdit;
use crate::store::setup::failpoint::Failpoint;
use common_model::date::Date;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

impl ExpiryWorker {
    /// Returns the blocks that are obsolete according to the current variants. Skips partitions that have left the
    /// trash, which are dropped whole.
    pub(crate) fn obsolete_blocks(&self) -> Vec<Arc<StoredBlock>> {
        let variants = self.variants.get();
        if !has_variants(&variants, &self.context.rocks) {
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

    /// Returns the size of the downsampled copies whose full partition is still needed.
    pub(crate) fn pending_copy_bytes(&self) -> u64 {
        let variants = self.variants.get();
        if !has_variants(&variants, &self.context.rocks) {
            return 0;
        }
        let is_pending = |block: &&Arc<StoredBlock>| {
            block.epoch().is_downsampled()
                && !variants.includes(VariantSelector::MostComplete, block.day, block.epoch())
        };
        let partitions = self.heads.partitions();
        let blocks = partitions.values().flat_map(|view| &view.blocks);
        blocks.filter(is_pending).map(|block| block.summary.bytes).sum()
    }

    /// Deletes those of `blocks` that are still obsolete. The known variants must date from after the blocks were
    /// created.
    pub(crate) fn delete_obsolete(&self, mut blocks: Vec<Arc<StoredBlock>>) -> Result<(), StorageError> {
        // Holding the lock ensures that the index is not compacted on every pass of the `expiry` thread.
        let _pass_guard = self.lock_pass();
        let is_obsolete = |block: &Arc<StoredBlock>| self.variants.get().for_day(block.day).is_obsolete(block.epoch());
        blocks.retain(is_obsolete);
        let mut days: BTreeMap<Date, Vec<BlockId>> = BTreeMap::new();
        for block in &blocks {
            if !block.epoch().is_downsampled() {
                self.mark_permanently_downsampled(block.day)?;
            }
            days.entry(block.day).or_default().push(block.id);
        }
        // Names go first, because only a remaining block resumes the work after a crash. An error is returned last, so
        // that it does not keep the blocks on disk.
        let mut names_outcome = Ok(());
        for (day, ids) in &days {
            let tenants = self.heads.partitions().get(day).map(|view| view.catalog.tenants());
            for tenant in tenants.unwrap_or_default() {
                names_outcome = names_outcome.and(self.blocks.remove_names_before_deletion(*day, tenant, ids));
            }
        }
        let mut spans = 0;
        for block in blocks.into_iter().filter(is_obsolete) {
            self.context.ensure_open()?;
            spans += self.rewrite(block, |_| Ok(BlockEdit::RemoveAll))?;
            self.context.hit_failpoint(Failpoint::VariantBlockDeleted)?;
        }
        for day in days.keys() {
            tracing::info!(%day, "deleted the inactive copy (full or downsampled) of a partition");
        }
        self.context.counters.surplus_rows.add(spans);
        names_outcome
    }

    /// Deletes the blocks of a downsampled variant that an earlier attempt left behind. No head may contain rows of it.
    pub(crate) fn delete_downsampled_blocks(&self, day: Date) -> Result<(), StorageError> {
        if self.variants.get().permanently_downsampled.contains(&day) {
            let reason =
                "this node has deleted the full copy of the partition, but the cluster state has no record of that";
            return Err(StorageError::corrupt("record of downsampled partitions", reason));
        }
        let _pass_guard = self.lock_pass();
        // One block at a time, because a concurrent merge may produce another one.
        let next = || {
            let view = self.heads.partitions().get(&day).cloned()?;
            view.blocks.iter().find(|block| block.epoch().is_downsampled()).cloned()
        };
        while let Some(block) = next() {
            self.rewrite(block, |_| Ok(BlockEdit::RemoveAll))?;
        }
        Ok(())
    }

    /// Forgets that expired partitions were downsampled. After the retention is raised, their days can receive new
    /// spans, which the record would hide.
    pub(crate) fn forget_expired_variants(&self) -> Result<(), StorageError> {
        let _write_guard = self.variants.write_lock.lock();
        let recorded = &self.variants.get().permanently_downsampled;
        let first_day = self.retention_floor.first_stored_day();
        let partitions = self.heads.partitions();
        let mut days = recorded.clone();
        days.retain(|day| *day >= first_day || partitions.contains_key(day));
        if days.len() < recorded.len() {
            self.context
                .rocks
                .write_json_synced(keys::PERMANENTLY_DOWNSAMPLED, &days)?;
            self.variants.set_permanently_downsampled(days);
        }
        Ok(())
    }

    fn mark_permanently_downsampled(&self, day: Date) -> Result<(), StorageError> {
        let _write_guard = self.variants.write_lock.lock();
        let mut days = self.variants.get().permanently_downsampled.clone();
        if !days.insert(day) {
            return Ok(());
        }
        let partitions = self.heads.partitions();
        days.retain(|day| partitions.contains_key(day));
        self.context
            .rocks
            .write_json_synced(keys::PERMANENTLY_DOWNSAMPLED, &days)?;
        self.variants.set_permanently_downsampled(days);
        self.context.hit_failpoint(Failpoint::VariantFinal)
    }
}
