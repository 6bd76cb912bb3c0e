//! The steps of an erasure pass, in order. Only one pass runs at a time.

use super::Eraser;
use crate::store::control::background::{self, blocking};
use crate::store::disk::compaction::CompactionReason;
use crate::store::disk::families;
use crate::store::disk::partition::Partition;
use crate::store::reclaim::Urgency;
use common_cluster::{ErasureId, ErasureProgress, ErasureRequest, ErasureStep};
use common_model::date::Date;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;

/// How long a pass waits for readers to release the data that it replaced. It then fails with the reason, and is
/// retried.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Eraser {
    /// Runs the first two steps for the requests whose lists are stored here. Afterward, no query finds the listed
    /// data.
    pub(crate) async fn hide_erased(self: &Arc<Self>, requests: Vec<ErasureRequest>) -> Result<(), StorageError> {
        let eraser = self.clone();
        let mut requests = blocking(move || eraser.install_tombstones(&requests).map(|()| requests)).await?;
        requests.retain(|request| self.erasures.step(request.id) == Some(ErasureStep::WritesFiltered));
        if requests.is_empty() {
            return Ok(());
        }
        self.flusher.flush_heads().await?;
        let eraser = self.clone();
        background::run(move || eraser.hide(&requests)).await
    }

    fn hide(&self, requests: &[ErasureRequest]) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        // Marked even if no current block contains the data: the files may still contain merged blocks, and slots that
        // have moved away.
        let days: Vec<Date> = requests.iter().flat_map(|request| &request.days).copied().collect();
        rocks.request_compaction(CompactionReason::Erasure, &days)?;
        let ids: Vec<ErasureId> = requests.iter().map(|request| request.id).collect();
        let lists: Vec<_> = ids.iter().filter_map(|id| self.erasures.list(*id)).collect();
        self.events.erase_from_events(&self.erasures.lock_tombstones())?;
        self.rewriter.erase_from_blocks(&lists, |checked, total| {
            self.erasures
                .update_progress(&ids, |progress| progress.blocks = (checked, total));
        })?;
        let tenants: BTreeSet<_> = requests.iter().map(|request| request.tenant).collect();
        for day in rocks.days_to_compact(CompactionReason::Erasure)? {
            tenants
                .iter()
                .try_for_each(|tenant| self.blocks.remove_unused_names(day, *tenant))?;
        }
        let hidden = ErasureProgress {
            step: ErasureStep::Hidden,
            ..ErasureProgress::default()
        };
        self.persist_step(&ids, &hidden)
    }

    /// Runs the last step for all hidden data, so that no file contains it. Blocks the calling thread.
    pub(crate) fn purge_erased(&self) -> Result<(), StorageError> {
        let mut hidden = self.erasures.progress();
        hidden.retain(|_, progress| progress.step == ErasureStep::Hidden);
        if hidden.is_empty() {
            return Ok(());
        }
        if self.blocks.corruption().is_suspect() {
            return Err(StorageError::CompactionSuspended);
        }
        let days = self.context.rocks.days_to_compact(CompactionReason::Erasure)?;
        self.delete_retired(&days)?;
        // RocksDB stops permanently if a compaction reads a corrupt file. Corrupt partitions are deleted when they
        // expire.
        let (corrupt, healthy): (Vec<Date>, Vec<Date>) = days
            .iter()
            .partition(|day| self.blocks.corruption().is_compaction_blocked(**day));
        // The pass cannot tell which traces a hidden part has, so these count on any day.
        let hidden_parts = self.blocks.corruption().parts_to_retry();
        let corrupt: BTreeSet<Date> = hidden_parts.iter().map(|part| part.day).chain(corrupt).collect();
        let corrupt = corrupt
            .into_iter()
            .filter(|day| self.context.rocks.has_family(&Partition::new(*day).chunks));
        let mut skipped: Vec<String> = corrupt.map(|day| format!("partition {day}")).collect();
        let mut family_names = vec![families::WAL, families::EVENTS];
        if self.hints.erase_from_hints()? {
            family_names.push(families::HINTS)
        } else {
            skipped.push("hints".to_owned())
        }
        if self.has_quarantined()? {
            skipped.push("quarantined WAL records".to_owned())
        } else {
            family_names.push(families::QUARANTINE)
        }
        self.compact_and_wait(&healthy, &family_names)?;
        self.context.rocks.finish_compaction(CompactionReason::Erasure, &days)?;
        let warning = || {
            format!(
                "damaged files cannot be rewritten, and may still contain the erased data: {}",
                skipped.join(", ")
            )
        };
        let clean = ErasureProgress {
            step: ErasureStep::Clean,
            last_error: (!skipped.is_empty()).then(warning),
            clean_at: Some(self.context.now().0 / 1_000_000),
            ..ErasureProgress::default()
        };
        self.persist_step(&hidden.into_keys().collect::<Vec<_>>(), &clean)
    }

    /// Deletes the chunks of all blocks of these partitions that have been replaced so far, by any operation.
    fn delete_retired(&self, days: &[Date]) -> Result<(), StorageError> {
        let before = self.blocks.retired_in(days);
        self.wait_until(StorageError::BlocksStillRead, || {
            self.blocks.purge()?;
            // A thread that has taken blocks off the retired list holds this lock until their chunks are deleted.
            let _commit = self.blocks.lock_commit();
            Ok(self.blocks.retired_in(days).is_disjoint(&before))
        })
    }

    fn has_quarantined(&self) -> Result<bool, StorageError> {
        let mut has_any = false;
        self.context.rocks.scan(families::QUARANTINE, &[], |_, _| {
            has_any = true;
            Ok(())
        })?;
        Ok(has_any)
    }

    /// Compacts these partitions and column families to remove deleted data, and waits until RocksDB has deleted the old
    /// files and its log.
    fn compact_and_wait(&self, days: &[Date], names: &[&str]) -> Result<(), StorageError> {
        let rocks = &self.context.rocks;
        let logs = rocks.log_files()?;
        rocks.rotate_log()?;
        let reclaimer = self.rewriter.reclaimer();
        // A later partition may free the space that an earlier one lacks.
        let mut outcome = Ok(());
        for day in days {
            outcome = outcome.and(reclaimer.compact_partition(*day, Urgency::Required));
        }
        outcome?;
        for name in names {
            reclaimer.compact_family(name)?;
        }
        let mut tables = rocks.unused_sst_files()?;
        self.wait_until(StorageError::FilesNotDeleted, || {
            let unused = rocks.unused_sst_files()?;
            tables.retain(|table| unused.contains(table));
            let are_gone = tables.is_empty() && rocks.log_files()?.is_disjoint(&logs);
            // This also helps with SST files: one that was being read during its compaction is deleted only after the
            // next flush.
            if !are_gone {
                rocks.rotate_log()?;
                rocks.delete_obsolete_files()?;
            }
            Ok(are_gone)
        })
    }

    fn wait_until(
        &self,
        timeout_error: StorageError,
        mut is_done: impl FnMut() -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        while !is_done()? {
            self.context.ensure_open()?;
            if Instant::now() >= deadline {
                return Err(timeout_error);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}
