//! Grants disk space to rewrites and compactions, and reports those that wait for it.

use crate::store::disk_monitor::DiskMonitor;
use crate::store::policy::rewrite_space::RewriteSpace;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_disk::error::{SpaceShortage, StorageError};

/// Work that has not asked for space again for this long is no longer waiting. Its partition may have expired.
const WAIT_EXPIRY: Duration = Duration::from_secs(300);

/// A kind of work that can wait for space.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum SpaceConsumer {
    Merge,
    Rewrite,
    RoutineCompaction,
    RequestedCompaction,
}

/// Whether work may wait until it would free space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Urgency {
    /// Its only purpose is to free space.
    Deferrable,
    /// It is needed even if it frees nothing, as an erasure is.
    Required,
}

/// Space that other work cannot get until this is dropped.
#[derive(Debug)]
pub(crate) struct SpaceReservation<'a> {
    budget: &'a SpaceBudget,
    bytes: u64,
}

impl Drop for SpaceReservation<'_> {
    fn drop(&mut self) {
        *self.budget.reserved_bytes.lock() -= self.bytes;
    }
}

/// Divides the free space among concurrent work.
#[derive(Debug)]
pub(super) struct SpaceBudget {
    disk: Arc<DiskMonitor>,
    reserved_bytes: Mutex<u64>,
    /// When each waiting consumer was last denied.
    waiting: Mutex<BTreeMap<SpaceConsumer, Instant>>,
}

impl SpaceBudget {
    pub(super) fn new(disk: Arc<DiskMonitor>) -> Self {
        metrics::describe_gauge!(
            "vt_rewrites_waiting_for_space",
            "1 while a merge, a compaction or the deletion of moved, erased or expired spans waits for free disk space"
        );
        metrics::gauge!("vt_rewrites_waiting_for_space").set(0.0);
        Self {
            reserved_bytes: Mutex::default(),
            waiting: Mutex::default(),
            disk,
        }
    }

    /// Reserves spare space, for work that may not give it back.
    pub(super) fn reserve(&self, bytes: u64, urgency: Urgency) -> Result<SpaceReservation<'_>, StorageError> {
        self.reserve_within(bytes, |space| {
            if urgency == Urgency::Required || space.is_ample() {
                space.spare_bytes()
            } else {
                0
            }
        })
    }

    /// Reserves space for work that gives it back at the end of its step.
    pub(super) fn borrow(&self, bytes: u64) -> Result<SpaceReservation<'_>, StorageError> {
        self.reserve(bytes, Urgency::Required).or_else(|_| {
            let reservation = self.reserve_within(bytes, RewriteSpace::borrowable_bytes)?;
            self.disk.record_borrowed(bytes);
            Ok(reservation)
        })
    }

    fn reserve_within(
        &self,
        bytes: u64,
        limit: impl FnOnce(RewriteSpace) -> u64,
    ) -> Result<SpaceReservation<'_>, StorageError> {
        let mut space = self.disk.rewrite_space();
        let mut reserved_bytes = self.reserved_bytes.lock();
        space.unwritten_bytes += *reserved_bytes;
        let available = limit(space);
        if bytes > available {
            let needed = bytes;
            return Err(SpaceShortage::StepTooLarge { needed, available }.into());
        }
        *reserved_bytes += bytes;
        Ok(SpaceReservation { budget: self, bytes })
    }

    pub(super) fn reserved_bytes(&self) -> u64 {
        *self.reserved_bytes.lock()
    }

    /// Records whether a consumer got its space, and logs when it starts to wait.
    pub(super) fn report<T>(&self, consumer: SpaceConsumer, outcome: &Result<T, StorageError>) {
        if let Err(StorageError::NoSpaceToRewrite(why)) = outcome {
            let was_waiting = self.waiting.lock().insert(consumer, Instant::now()).is_some();
            if !was_waiting {
                tracing::warn!(work = ?consumer, %why, "a rewrite is waiting for free disk space");
            }
        } else {
            self.waiting.lock().remove(&consumer);
        }
        self.publish_metrics();
    }

    pub(super) fn publish_metrics(&self) {
        let mut waiting = self.waiting.lock();
        waiting.retain(|_, denied_at| denied_at.elapsed() < WAIT_EXPIRY);
        metrics::gauge!("vt_rewrites_waiting_for_space").set(f64::from(u8::from(!waiting.is_empty())));
    }

    pub(super) fn is_waiting(&self, consumer: SpaceConsumer) -> bool {
        self.waiting.lock().contains_key(&consumer)
    }
}
