//! Engine methods for corrupt data, used by query execution and repair.

use super::Engine;
use crate::store::disk::corruption_record::CorruptPart;
use crate::store::memory::view::StoreView;
use crate::store::policy::variants::VariantSelector;
use common_cluster::{Extent, LossCause};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use vtstorage_disk::error::StorageError;

impl Engine {
    /// Returns the parts that are unreadable and excluded from queries.
    pub fn corrupt_parts(&self) -> Vec<CorruptPart> {
        self.inner.blocks.corruption().parts()
    }

    /// Records that spans are about to be given up, so that later backups do not replace those that have them.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn record_loss(&self, cause: LossCause) -> Result<(), StorageError> {
        self.blocking(move |inner| inner.record_loss(cause)).await
    }

    /// Returns the number of unreadable parts.
    pub fn corrupt_part_count(&self) -> u32 {
        u32::try_from(self.corrupt_parts().len()).unwrap_or(u32::MAX)
    }

    /// True if spans that start in `range` and belong to the extent may be missing because of corruption.
    pub fn has_corruption_in(&self, range: TimeRange, extent: Option<&Extent>) -> bool {
        self.inner.blocks.corruption().affects(range, extent)
    }

    /// Returns the current view of a tenant, and whether requested data is missing from it. Corruption in the trash
    /// does not count.
    pub fn tenant_view(&self, tenant: TenantId, range: TimeRange, extent: Option<&Extent>) -> (StoreView, bool) {
        let (mut view, is_incomplete) =
            self.view_for(VariantSelector::Visible, self.visible_range(tenant, range), extent);
        view.retain_from(self.tenant_first_day(tenant));
        (view, is_incomplete)
    }

    /// Like `tenant_view`, but includes the trash, and both variants of a partition whose downsampling can still be
    /// undone.
    pub fn checked_stored_view(&self, range: TimeRange, extent: Option<&Extent>) -> (StoreView, bool) {
        self.view_for(VariantSelector::Replicated, range, extent)
    }

    /// Accepts a WAL loss as permanent because no other replica exists. It is logged once, and no longer reported as
    /// missing.
    pub fn accept_wal_loss(&self) {
        // A store must also start on a full disk.
        if self.inner.blocks.corruption().has_wal_loss()
            && let Err(error) = self.inner.record_loss(LossCause::IncompleteWal)
        {
            tracing::error!(%error, "cannot record the loss: later backups may replace those that have its spans");
        }
        self.inner.blocks.corruption().accept_wal_loss();
    }

    /// Reads all damaged parts now, and serves those that verify. This also happens in the background.
    ///
    /// # Errors
    /// If no thread can be started.
    pub async fn retry_corrupt_parts(&self) -> Result<(), StorageError> {
        self.blocking(move |inner| {
            inner.retry_hidden_parts();
            Ok(())
        })
        .await
    }

    /// Stops reporting these parts as missing. Blocks stay on disk, and are served again if they become readable.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn accept_loss(&self, parts: Vec<CorruptPart>) -> Result<(), StorageError> {
        self.blocking(move |inner| {
            let (kept, gone): (Vec<_>, Vec<_>) = parts.into_iter().partition(CorruptPart::can_be_retried);
            if !kept.is_empty() {
                inner.blocks.corruption().accept(&kept)?;
            }
            if !gone.is_empty() {
                inner.blocks.delete_repaired(&gone)?;
            }
            inner.merges.retry_failed(&inner.heads);
            Ok(())
        })
        .await
    }

    /// Drops a whole partition, including its readable data, so that it can be fetched again without its corrupt files.
    ///
    /// # Errors
    /// On a disk error, or if its index is readable again.
    pub async fn drop_partition_for_repair(&self, day: Date) -> Result<(), StorageError> {
        self.blocking(move |inner| {
            inner.retry_hidden_parts();
            {
                let _commit = inner.blocks.lock_commit();
                let corruption = inner.blocks.corruption();
                if !corruption.has_damaged_index(day) {
                    return Err(StorageError::ReadableAgain);
                }
                corruption.mark_deleted_for_repair(day)?;
                inner.blocks.retire_partitions(&[day])?;
            }
            inner.blocks.purge()
        })
        .await
    }

    /// Deletes corrupt parts whose spans have been repaired, and stops reporting them as missing.
    ///
    /// # Errors
    /// On a disk error. The parts then remain unchanged.
    pub async fn mark_repaired(&self, parts: Vec<CorruptPart>) -> Result<(), StorageError> {
        self.blocking(move |inner| inner.blocks.delete_repaired(&parts)).await
    }
}
