//! Deletes spans that are past their tenant's retention from partitions that other tenants still retain. The affected
//! blocks are replaced, as they are after slots have moved away. Partitions that no tenant retains are dropped whole by
//! `maintenance::retention`.
//!
//! Each node does this on its own schedule, without coordination. The timing does not matter, because queries, exports
//! and digests exclude these spans as soon as they leave the trash. The remaining work is derived from the blocks and
//! catalogs, so a crash at any step is harmless.
//!
//! `variants` deletes the obsolete variant (full or downsampled) of a partition in the same way.

mod variants;

use crate::store::blocks::BlockSet;
use crate::store::control::background;
use crate::store::control::context::StoreContext;
use crate::store::control::flushes::FlushControl;
use crate::store::control::retention_floor::RetentionFloor;
use crate::store::control::signal::WorkerSignal;
use crate::store::control::variants::VariantControl;
use crate::store::disk::compaction::CompactionReason;
use crate::store::memory::heads::HeadManager;
use crate::store::memory::view::PartitionView;
use crate::store::policy::first_days::TenantFirstDays;
use crate::store::reclaim::Urgency;
use crate::store::rewrite::{BlockEdit, BlockRewriter};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use vtstorage_disk::error::{SpaceShortage, StorageError};
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::RowSet;

/// Time between two passes, unless the retained days change. Passes repeat because late spans arrive, and queries
/// release replaced blocks.
const PASS_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two passes while expired spans are being flushed to blocks.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time until the next pass after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Deletes blocks or rows that are no longer retained, and compacts their partitions.
#[derive(Debug)]
pub(crate) struct ExpiryWorker {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    blocks: Arc<BlockSet>,
    rewriter: Arc<BlockRewriter>,
    flushes: Arc<FlushControl>,
    retention_floor: Arc<RetentionFloor>,
    variants: Arc<VariantControl>,
    signal: WorkerSignal,
    pass_lock: Mutex<()>,
    has_failed: AtomicBool,
}

impl ExpiryWorker {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        heads: Arc<HeadManager>,
        blocks: Arc<BlockSet>,
        rewriter: Arc<BlockRewriter>,
        flushes: Arc<FlushControl>,
        retention_floor: Arc<RetentionFloor>,
        variants: Arc<VariantControl>,
    ) -> Self {
        Self {
            signal: WorkerSignal::default(),
            pass_lock: Mutex::default(),
            has_failed: AtomicBool::default(),
            context,
            heads,
            blocks,
            rewriter,
            flushes,
            retention_floor,
            variants,
        }
    }

    /// Starts a pass now.
    pub(crate) fn wake(&self) {
        self.signal.raise();
    }

    pub(crate) fn stop(&self) {
        self.signal.stop();
    }

    /// True if the last pass failed. Retention then frees space without waiting for the next pass.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Acquires the lock that is held for a whole pass. It comes before all other locks.
    pub(crate) fn lock_pass(&self) -> MutexGuard<'_, ()> {
        self.pass_lock.lock()
    }

    /// Main loop of the expiry thread.
    pub(crate) fn run(&self) {
        background::lower_thread_priority();
        metrics::describe_gauge!(
            "vt_tenant_expiry_failing",
            "1 while spans past their tenant's retention cannot be deleted from partitions that other tenants still retain"
        );
        let mut pause = PASS_INTERVAL;
        loop {
            metrics::gauge!("vt_tenant_expiry_failing").set(f64::from(u8::from(self.has_failed())));
            if !self.signal.wait(pause) {
                return;
            }
            let has_expired_heads = self.flush_expired_heads();
            let outcome = self.expire();
            match &outcome {
                Ok(()) => {}
                Err(StorageError::Closed | StorageError::Failpoint(_)) => return,
                Err(error) => tracing::warn!(%error, "cannot delete spans that are past their tenant's retention yet"),
            }
            let has_failed = outcome.as_ref().is_err_and(|error| !is_waiting_for_release(error));
            self.has_failed.store(has_failed, Ordering::Relaxed);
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
        let _pass_guard = self.lock_pass();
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
        let _pass_guard = self.lock_pass();
        let stored_from = self.retention_floor.stored_from();
        let days = stored_from.earliest()..stored_from.latest();
        let days: Vec<Date> = self.heads.partitions().range(days).map(|(day, _)| *day).collect();
        let mut outcome = self.reclaim_expired();
        for day in days {
            self.context.ensure_open()?;
            outcome = outcome.and(self.expire_day(day));
        }
        outcome
    }

    fn expire_day(&self, day: Date) -> Result<(), StorageError> {
        let current_partition = || self.heads.partitions().get(&day).cloned();
        let initial_stored_from = self.retention_floor.stored_from();
        let mut spans = 0;
        // One block at a time: a merge may produce another block, and an operator may extend the retention after all.
        loop {
            self.context.ensure_open()?;
            let stored_from = self.retention_floor.stored_from();
            let Some(block) = current_partition().and_then(|view| find_block_with_expired_rows(&view, &stored_from))
            else {
                break;
            };
            if self.rewriter.reclaimer().is_blocked_by_readers() {
                drop(block);
                self.rewriter.reclaimer().wait_for_readers()?;
                continue;
            }
            let rows = self.rewrite(block, |block| {
                expired_rows(block, &stored_from).map(BlockEdit::remove_rows)
            })?;
            self.context.counters.tenants_expired_rows.add(rows);
            spans += rows;
        }
        let catalog_tenants = current_partition()
            .map(|view| view.catalog.tenants())
            .unwrap_or_default();
        let mut expired = catalog_tenants
            .into_iter()
            .filter(|tenant| day < initial_stored_from.for_tenant(*tenant));
        expired.try_for_each(|tenant| self.blocks.remove_unused_names(day, tenant))?;
        if spans == 0 {
            return Ok(());
        }
        tracing::info!(%day, spans, "deleted spans that are past their tenant's retention from a partition");
        self.reclaim_expired()
    }

    /// Rewrites a block, and adds its partition to the compaction list. Returns the number of deleted rows.
    fn rewrite(
        &self,
        block: Arc<StoredBlock>,
        filter: impl FnOnce(&StoredBlock) -> Result<BlockEdit, StorageError>,
    ) -> Result<u64, StorageError> {
        let started = Instant::now();
        let compaction = Some(CompactionReason::Expiry);
        let rows = self
            .rewriter
            .rewrite(block, compaction, |block| filter(block).map(Some))?;
        self.rewriter.throttle_for_queries(started);
        Ok(rows.unwrap_or_default())
    }

    /// Removes the remaining deleted data from the files of the partitions whose blocks were replaced. One that lacks
    /// the space for this does not block the others.
    fn reclaim_expired(&self) -> Result<(), StorageError> {
        let mut outcome = Ok(());
        for day in self.context.rocks.days_to_compact(CompactionReason::Expiry)? {
            self.blocks.purge()?;
            outcome = outcome.and(self.reclaim_partition(day));
        }
        outcome
    }

    fn reclaim_partition(&self, day: Date) -> Result<(), StorageError> {
        // A thread that has taken blocks off the retired list holds this lock until their chunks are deleted.
        let commit = self.blocks.lock_commit();
        let is_being_read = self.blocks.retired_in(&[day]).iter().any(|(_, block)| block.is_some());
        drop(commit);
        if is_being_read || self.blocks.corruption().is_suspect() {
            return Ok(());
        }
        // RocksDB stops permanently if a compaction reads a corrupt file. Such files are deleted with their partition.
        if !self.blocks.corruption().is_compaction_blocked(day) {
            match self.rewriter.reclaimer().compact_partition(day, Urgency::Deferrable) {
                // The scrubber is still checking the partition.
                Err(StorageError::CompactionSuspended) => return Ok(()),
                compacted => compacted?,
            }
        }
        self.context.rocks.finish_compaction(CompactionReason::Expiry, &[day])
    }
}

/// True if a pass only waits for a reader or a snapshot. That must not make retention evict visible partitions.
pub(super) fn is_waiting_for_release(error: &StorageError) -> bool {
    matches!(
        error,
        StorageError::BlocksStillRead | StorageError::NoSpaceToRewrite(SpaceShortage::HeldBySnapshot)
    )
}

fn find_block_with_expired_rows(view: &PartitionView, stored_from: &TenantFirstDays) -> Option<Arc<StoredBlock>> {
    let is_expired = |tenant: &TenantId| view.day < stored_from.for_tenant(*tenant);
    let mut blocks = view.blocks.iter();
    blocks
        .find(|block| block.summary.tenants.iter().any(is_expired))
        .cloned()
}

fn expired_rows(block: &StoredBlock, stored_from: &TenantFirstDays) -> Result<RowSet, StorageError> {
    let open = block.open()?;
    let mut rows = RowSet::empty(open.header.rows);
    let tenants = open.header.tenants.iter();
    for expired in tenants.filter(|entry| block.day < stored_from.for_tenant(TenantId(entry.tenant))) {
        rows.insert_range(expired.first_row..expired.first_row + expired.rows);
    }
    Ok(rows)
}
