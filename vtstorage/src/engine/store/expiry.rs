//! Deletes the spans that a tenant no longer keeps, of days that another one does: the blocks that hold some are replaced, as where
//! slots have moved away. Days that nobody keeps are dropped whole, by `upkeep::retention`.
//!
//! Each node does so when it comes to it, and tells nobody. Nothing depends on when: queries, exports and digests leave those spans
//! out from the moment at which they leave the bin. What is left to do is read off the blocks and the catalogues, so that a stop at any
//! step is harmless.

use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use crate::engine::store::control::background;
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::PartitionView;
use crate::engine::store::policy::first_days::FirstDays;
use common::date::Date;
use common::ids::TenantId;
use common::time::UnixNanos;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Between two looks, unless other days are kept: late spans come, and queries let go of replaced blocks.
const LOOK: Duration = Duration::from_secs(5);
/// The same while such spans are on their way into blocks.
const SOON: Duration = Duration::from_millis(250);
/// The same after a failure.
const RETRY: Duration = Duration::from_secs(60);

impl StoreInner {
    /// The thread.
    pub(crate) fn run_expiry(&self) {
        background::can_wait();
        metrics::describe_gauge!(
            "vt_tenant_expiry_failing",
            "1 while spans past their tenant's retention cannot be deleted from partitions that other tenants still retain"
        );
        let mut pause = LOOK;
        loop {
            let has_failed = self.expiry.has_failed.load(Ordering::Relaxed);
            metrics::gauge!("vt_tenant_expiry_failing").set(f64::from(u8::from(has_failed)));
            if !self.expiry.signal.wait(pause) {
                return;
            }
            let has_heads = self.flush_expired_heads();
            let outcome = self.expire();
            match &outcome {
                Ok(()) => {}
                Err(StorageError::Closed | StorageError::Failpoint(_)) => return,
                Err(error) => tracing::warn!(%error, "cannot delete spans that are past their tenant's retention yet"),
            }
            self.expiry.has_failed.store(outcome.is_err(), Ordering::Relaxed);
            pause = match outcome {
                Ok(()) if has_heads => SOON,
                Ok(()) => LOOK,
                Err(_) => RETRY,
            };
        }
    }

    /// Has heads with such spans become blocks now: a longer retention waits until they are deleted. Whether there are any.
    fn flush_expired_heads(&self) -> bool {
        let _alone = self.expiry.pass.lock();
        if self.retention_floor.tenants().is_empty() {
            return false;
        }
        let (stored, view) = (self.retention_floor.stored(), self.heads.view());
        let has_any = (view.batches()).any(|head| UnixNanos(head.min_start).day() < stored.of(head.batch.tenant));
        if has_any && self.heads.first_sealed().is_none() {
            self.heads.seal();
            self.flushes.signal.raise();
        }
        has_any
    }

    /// One pass, oldest day first. A day that fails does not hold up the others.
    pub(crate) fn expire(&self) -> Result<(), StorageError> {
        let _alone = self.expiry.pass.lock();
        let stored = self.retention_floor.stored();
        let days = stored.earliest()..stored.latest();
        let days: Vec<u32> = self.heads.partitions().range(days).map(|(day, _)| *day).collect();
        let mut outcome = self.reclaim_expired();
        for day in days {
            self.ensure_open()?;
            outcome = outcome.and(self.expire_day(day));
        }
        outcome
    }

    fn expire_day(&self, day: u32) -> Result<(), StorageError> {
        let of_day = || self.heads.partitions().get(&day).cloned();
        let (at_first, mut spans) = (self.retention_floor.stored(), 0);
        // Block by block: a merge may bring up another one, and an operator may have the day kept after all.
        loop {
            self.ensure_open()?;
            let stored = self.retention_floor.stored();
            let Some(block) = of_day().and_then(|view| with_expired_rows(&view, &stored)) else {
                break;
            };
            spans += self.expire_block(block, &stored)?;
        }
        let named = of_day().map(|view| view.catalogue.tenants()).unwrap_or_default();
        let mut expired = named.into_iter().filter(|tenant| day < at_first.of(*tenant));
        expired.try_for_each(|tenant| self.forget_unused_names(day, tenant))?;
        if spans == 0 {
            return Ok(());
        }
        tracing::info!(day = %Date(day), spans, "deleted spans that are past their tenant's retention from a partition");
        self.reclaim_expired()
    }

    /// Gives the number of rows that are gone.
    fn expire_block(&self, block: Arc<StoredBlock>, stored: &FirstDays) -> Result<u64, StorageError> {
        let begun = Instant::now();
        let open = block.open().inspect_err(|e| self.damages.unreadable(&block, e))?;
        let mut rows = RowSet::empty(open.header.rows);
        let tenants = open.header.tenants.iter();
        for expired in tenants.filter(|of| block.day < stored.of(TenantId(of.tenant))) {
            rows.insert_range(expired.first_row..expired.first_row + expired.rows);
        }
        // First: after a stop nobody would know any more that files of this day hold what was deleted.
        self.rocks.note_unreclaimed(block.day, true)?;
        let spans = self.replace_without(block, &rows)?;
        self.counters.tenants_expired_rows.add(spans);
        self.rest_for_queries(begun);
        Ok(spans)
    }

    /// Has RocksDB rewrite the files of days whose blocks were replaced: nothing is written to old days that would make it do so.
    fn reclaim_expired(&self) -> Result<(), StorageError> {
        for day in self.rocks.unreclaimed()? {
            self.purge()?;
            // Whoever has taken blocks off the list holds this lock until their chunks are deleted.
            let commit = self.commit.lock();
            let is_read = self.retired.lock().blocks.iter().any(|block| block.day == day);
            drop(commit);
            if is_read || self.damages.is_suspect() {
                continue;
            }
            // RocksDB stops for good where it compacts a file that it cannot read. Those files go with their day.
            if !self.damages.spares(day) {
                let partition = Partition::new(day);
                self.rocks.scour(&partition.chunks)?;
                self.rocks.scour(&partition.index)?;
            }
            // A compaction that was cancelled says nothing.
            self.ensure_open()?;
            self.rocks.note_unreclaimed(day, false)?;
        }
        Ok(())
    }
}

fn with_expired_rows(view: &PartitionView, stored: &FirstDays) -> Option<Arc<StoredBlock>> {
    let is_expired = |tenant: &TenantId| view.day < stored.of(*tenant);
    let mut blocks = view.blocks.iter();
    blocks
        .find(|block| block.summary.tenants.iter().any(is_expired))
        .cloned()
}
