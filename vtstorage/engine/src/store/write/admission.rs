//! The checks that decide whether spans are accepted: disk space, retention, read-only partitions and erasure.

use super::append::{RETRY_AFTER, STANDALONE_EPOCH};
use crate::store::control::context::StoreContext;
use crate::store::control::erasures::ErasureControl;
use crate::store::control::retained_days::RetainedDays;
use crate::store::control::variants::VariantControl;
use crate::store::disk_monitor::DiskMonitor;
use crate::store::memory::view::HeadBatch;
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use common_model::time::UnixNanos;
use common_plan::contract::WriteError;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::{RETRY_AFTER_READ_ONLY, StorageError};

/// The checks that a replica write skips. A client's write skips none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WriteExemptions {
    /// The write may use a third of the minimum free space. The rest is needed to drop spans.
    pub min_free_space: bool,
    /// Its detached events are stored whatever their size, because they are already acknowledged.
    pub event_limits: bool,
    /// Its spans may be older than the days that the store keeps. Set this only if the store has applied a cluster state
    /// that was the newest one after the write arrived.
    pub expiry: bool,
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
    pub(super) fn ensure_space(&self, exemptions: WriteExemptions, bytes: u64) -> Result<(), WriteError> {
        if exemptions.min_free_space && !self.context.rocks.is_full() {
            let extra = self.disk.min_free_bytes() / 3;
            if self.disk.space().free.saturating_add(extra) >= self.disk.floor().saturating_add(bytes) {
                self.context.ensure_open()?;
                return Ok(());
            }
        }
        self.ensure_writable()
    }

    /// Checks that the cluster's reference date agrees with this machine's clock on whether the spans have expired.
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

    /// Checks that the store keeps the days of all spans. The sender may know of a longer retention or of a reopened
    /// partition before this node does, and the next flush would then drop acknowledged spans. Partitions in the trash
    /// count as kept, because they can be restored.
    ///
    /// # Errors
    /// [`WriteError::StaleEpoch`], after which the caller repeats the write with [`WriteExemptions::expiry`].
    pub(super) fn check_days_are_kept(&self, head: &HeadBatch) -> Result<(), WriteError> {
        let first_day = self.retained_days.first_day_on_disk_for(head.batch.tenant);
        if UnixNanos(head.min_start).day() < first_day {
            return Err(WriteError::StaleEpoch(head.batch.epoch.0));
        }
        Ok(())
    }

    /// Rejects a batch that has spans of a read-only partition. The caller holds the tombstones until the batch is in a
    /// head, so that a job can wait for the writes that were checked before it began.
    ///
    /// In a cluster, insert nodes have done this check. But a hint for a lost disk is written under a later epoch than
    /// its own, and it is already acknowledged. So a replica accepts spans until downsampling or tiering reaches their
    /// partition, and both wait for stale replicas.
    pub(super) fn check_partitions_are_writable(&self, head: &HeadBatch) -> Result<(), WriteError> {
        let downsampling = &self.variants.get().downsampling;
        let read_only_before = downsampling.closed_at(head.batch.epoch);
        let first_day = UnixNanos(head.min_start).day();
        if first_day >= read_only_before {
            return Ok(());
        }
        if head.batch.epoch == STANDALONE_EPOCH {
            return Err(StorageError::PartitionReadOnly(first_day).into());
        }
        let attempt = downsampling.current_attempt.as_ref();
        let reached_before = attempt
            .map_or(Date::MIN, |attempt| attempt.day + 1)
            .max(downsampling.processed_before)
            .max(downsampling.tiered_before)
            .max(self.retained_days.first_day_after_uploads());
        let first_stored_day = self.retained_days.stored_from().for_tenant(head.batch.tenant);
        match find_span_day(head, first_stored_day..read_only_before.min(reached_before)) {
            // An insert node passes this error on to its client. After others, it would store a hint.
            Some(day) => Err(WriteError::Overloaded {
                reason: StorageError::PartitionReadOnly(day).to_string(),
                retry_after: RETRY_AFTER,
            }),
            None => Ok(()),
        }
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

/// Returns the day of a span that starts within `days`. Detached events do not count: they belong to no partition.
fn find_span_day(head: &HeadBatch, days: Range<Date>) -> Option<Date> {
    let spans = head.batch.rows.iter().filter(|row| row.kind != DETACHED_EVENT_KIND.0);
    spans
        .map(|row| UnixNanos(row.start).day())
        .find(|day| days.contains(day))
}
