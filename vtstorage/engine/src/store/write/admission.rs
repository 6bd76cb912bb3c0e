//! The checks that decide whether spans are accepted: disk space, retention, read-only partitions and erasure.

use crate::store::control::context::StoreContext;
use crate::store::control::erasures::ErasureControl;
use crate::store::control::retained_days::RetainedDays;
use crate::store::control::variants::VariantControl;
use crate::store::disk_monitor::DiskMonitor;
use crate::store::memory::view::HeadBatch;
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::time::UnixNanos;
use common_plan::contract::WriteError;
use std::sync::Arc;
use vtstorage_disk::error::RETRY_AFTER_READ_ONLY;

/// The disk space that a write may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SpaceAllowance {
    AboveFloor,
    /// Also a third of the minimum free space. The rest is needed to drop spans.
    IntoFloor,
}

/// A read-only view of the state that restricts writes, for the span writer and for hints.
#[derive(Debug)]
pub(crate) struct WriteAdmission {
    context: Arc<StoreContext>,
    disk: Arc<DiskMonitor>,
    retained_days: Arc<RetainedDays>,
    variants: Arc<VariantControl>,
    erasures: Arc<ErasureControl>,
}

impl WriteAdmission {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        disk: Arc<DiskMonitor>,
        retained_days: Arc<RetainedDays>,
        variants: Arc<VariantControl>,
        erasures: Arc<ErasureControl>,
    ) -> Self {
        Self {
            context,
            disk,
            retained_days,
            variants,
            erasures,
        }
    }

    /// Returns the free space above the minimum, as of the last check. Cheap enough to call for every write.
    pub(crate) fn writable_bytes(&self) -> u64 {
        self.disk.space().free.saturating_sub(self.disk.min_free_bytes())
    }

    /// Returns an error if the store is not accepting writes.
    pub(crate) fn ensure_writable(&self) -> Result<(), WriteError> {
        self.context.ensure_open()?;
        if self.disk.is_read_only() {
            return Err(WriteError::ReadOnly {
                reason: self.disk.read_only_reason(),
                retry_after: RETRY_AFTER_READ_ONLY,
            });
        }
        Ok(())
    }

    /// Like [`Self::ensure_writable`], for a write of `bytes` that may be accepted on a nearly full disk.
    pub(super) fn ensure_space(&self, allowance: SpaceAllowance, bytes: u64) -> Result<(), WriteError> {
        if allowance == SpaceAllowance::IntoFloor && !self.context.rocks.is_full() {
            let extra = self.disk.min_free_bytes() / 3;
            if self.disk.space().free.saturating_add(extra) >= self.disk.floor().saturating_add(bytes) {
                self.context.ensure_open()?;
                return Ok(());
            }
        }
        self.ensure_writable()
    }

    /// Expired spans are not rejected, because nobody could act on the error. They are not dropped here either, but by
    /// the flush: the sender may have learned of a longer retention just before this node. Also, spans of partitions in
    /// the trash arrive through hints, rebalancing and repairs, and would be missing if those partitions were restored.
    ///
    /// # Errors
    /// Fails if the spans have expired by the cluster's reference date, but not by this machine's clock. One of the two
    /// is wrong, and it may be the reference date. The sender retries.
    pub(super) fn check_age(&self, batch: &HeadBatch, now: UnixNanos) -> Result<(), WriteError> {
        let newest_day = UnixNanos(batch.max_start).day();
        let first_day = self.retained_days.visible_from().for_tenant(batch.batch.tenant);
        let days_behind = self.retained_days.now().latest.day().days_since(now.day());
        if newest_day < first_day && newest_day.saturating_add(days_behind) >= first_day {
            return Err(WriteError::Unavailable(format!(
                "spans of {newest_day} have expired by the cluster's reference date, but not by this node's clock, which is \
                 {days_behind} days behind"
            )));
        }
        Ok(())
    }

    /// True if all spans of a batch start within the retention window of its tenant.
    pub(super) fn is_in_window(&self, head: &HeadBatch) -> bool {
        let window = self.retained_days.window_for_tenant(head.batch.tenant);
        window.accepts(head.min_start, head.max_start)
    }

    /// Returns the day before which partitions accept no client writes of this epoch.
    pub(super) fn read_only_before(&self, epoch: Epoch) -> Date {
        self.variants.get().downsampling.closed_at(epoch)
    }

    pub(crate) fn erasures(&self) -> &ErasureControl {
        &self.erasures
    }
}
