//! Deletes spans that are past their tenant's retention from partitions that other tenants still retain. The affected
//! blocks are replaced, as they are after slots have moved away. Partitions that no tenant retains are dropped whole by
//! `maintenance::retention`.
//!
//! Each node does this on its own schedule, without coordination. The timing does not matter, because queries, exports
//! and digests exclude these spans as soon as they leave the trash. The remaining work is derived from the blocks and
//! catalogs, so a crash at any step is harmless.

use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use crate::engine::store::control::background;
use crate::engine::store::disk::partition::Partition;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::PartitionView;
use crate::engine::store::policy::first_days::TenantFirstDays;
use common::date::Date;
use common::ids::TenantId;
use common::time::UnixNanos;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Time between two passes, unless the retained days change. Passes repeat because late spans arrive, and queries
/// release replaced blocks.
const PASS_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two passes while expired spans are being flushed to blocks.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time until the next pass after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

impl StoreInner {
    /// Main loop of the expiry thread.
    pub(crate) fn run_expiry(&self) {
        background::lower_thread_priority();
        metrics::describe_gauge!(
            "vt_tenant_expiry_failing",
            "1 while spans past their tenant's retention cannot be deleted from partitions that other tenants still retain"
        );
        let mut pause = PASS_INTERVAL;
        loop {
            let has_failed = self.expiry.has_failed.load(Ordering::Relaxed);
            metrics::gauge!("vt_tenant_expiry_failing").set(f64::from(u8::from(has_failed)));
            if !self.expiry.signal.wait(pause) {
                return;
            }
            let has_expired_heads = self.flush_expired_heads();
            let outcome = self.expire();
            match &outcome {
                Ok(()) => {}
                Err(StorageError::Closed | StorageError::Failpoint(_)) => return,
                Err(error) => tracing::warn!(%error, "cannot delete spans that are past their tenant's retention yet"),
            }
            self.expiry.has_failed.store(outcome.is_err(), Ordering::Relaxed);
            pause = match outcome {
                Ok(()) if has_expired_heads => FLUSH_POLL_INTERVAL,
                Ok(()) => PASS_INTERVAL,
                Err(_) => RETRY_INTERVAL,
            };
        }
    }

    /// Starts a flush if heads contain expired spans, because a longer retention takes effect only after they are
    /// deleted. Returns true if there are any.
    fn flush_expired_heads(&self) -> bool {
        let _pass_guard = self.expiry.pass_lock.lock();
        if self.retention_floor.tenants().is_empty() {
            return false;
        }
        let stored_from = self.retention_floor.stored_from();
        let view = self.heads.view();
        let has_any =
            (view.batches()).any(|head| UnixNanos(head.min_start).day() < stored_from.for_tenant(head.batch.tenant));
        if has_any && self.heads.first_sealed().is_none() {
            self.heads.seal();
            self.flushes.signal.raise();
        }
        has_any
    }

    /// Runs one pass, oldest partition first. A failure in one partition does not block the others.
    pub(crate) fn expire(&self) -> Result<(), StorageError> {
        let _pass_guard = self.expiry.pass_lock.lock();
        let stored_from = self.retention_floor.stored_from();
        let days = stored_from.earliest()..stored_from.latest();
        let days: Vec<u32> = self.heads.partitions().range(days).map(|(day, _)| *day).collect();
        let mut outcome = self.reclaim_expired();
        for day in days {
            self.ensure_open()?;
            outcome = outcome.and(self.expire_day(day));
        }
        outcome
    }

    fn expire_day(&self, day: u32) -> Result<(), StorageError> {
        let current_partition = || self.heads.partitions().get(&day).cloned();
        let initial_stored_from = self.retention_floor.stored_from();
        let mut spans = 0;
        // One block at a time: a merge may produce another block, and an operator may extend the retention after all.
        loop {
            self.ensure_open()?;
            let stored_from = self.retention_floor.stored_from();
            let Some(block) = current_partition().and_then(|view| find_block_with_expired_rows(&view, &stored_from))
            else {
                break;
            };
            spans += self.expire_block(block, &stored_from)?;
        }
        let catalog_tenants = current_partition()
            .map(|view| view.catalog.tenants())
            .unwrap_or_default();
        let mut expired = catalog_tenants
            .into_iter()
            .filter(|tenant| day < initial_stored_from.for_tenant(*tenant));
        expired.try_for_each(|tenant| self.remove_unused_names(day, tenant))?;
        if spans == 0 {
            return Ok(());
        }
        tracing::info!(day = %Date(day), spans, "deleted spans that are past their tenant's retention from a partition");
        self.reclaim_expired()
    }

    /// Replaces a block with one without its expired rows. Returns the number of deleted rows.
    fn expire_block(&self, block: Arc<StoredBlock>, stored_from: &TenantFirstDays) -> Result<u64, StorageError> {
        let started = Instant::now();
        let open = block
            .open()
            .inspect_err(|e| self.corruption.report_unreadable(&block, e))?;
        let mut rows = RowSet::empty(open.header.rows);
        let tenants = open.header.tenants.iter();
        for expired in tenants.filter(|entry| block.day < stored_from.for_tenant(TenantId(entry.tenant))) {
            rows.insert_range(expired.first_row..expired.first_row + expired.rows);
        }
        // Recorded first: after a crash, nothing else would show that this partition's files contain deleted data.
        self.rocks.set_unreclaimed(block.day, true)?;
        let spans = self.replace_without(block, &rows)?;
        self.counters.tenants_expired_rows.add(spans);
        self.throttle_for_queries(started);
        Ok(spans)
    }

    /// Compacts the partitions whose blocks were replaced. Old partitions receive no writes that would trigger a
    /// compaction.
    fn reclaim_expired(&self) -> Result<(), StorageError> {
        for day in self.rocks.unreclaimed_days()? {
            self.purge()?;
            // A thread that has taken blocks off the retired list holds this lock until their chunks are deleted.
            let commit = self.commit.lock();
            let is_being_read = self.retired.lock().blocks.iter().any(|block| block.day == day);
            drop(commit);
            if is_being_read || self.corruption.is_suspect() {
                continue;
            }
            // RocksDB stops permanently if a compaction reads a corrupt file. Such files are deleted with their
            // partition.
            if !self.corruption.is_compaction_blocked(day) {
                let partition = Partition::new(day);
                self.rocks.compact_family(&partition.chunks)?;
                self.rocks.compact_family(&partition.index)?;
            }
            // A canceled compaction reports no error.
            self.ensure_open()?;
            self.rocks.set_unreclaimed(day, false)?;
        }
        Ok(())
    }
}

fn find_block_with_expired_rows(view: &PartitionView, stored_from: &TenantFirstDays) -> Option<Arc<StoredBlock>> {
    let is_expired = |tenant: &TenantId| view.day < stored_from.for_tenant(*tenant);
    let mut blocks = view.blocks.iter();
    blocks
        .find(|block| block.summary.tenants.iter().any(is_expired))
        .cloned()
}
