//! Garbage collection in this store's folder and in those that it has taken over. It deletes expired partitions, runs
//! that were rewritten, and objects left by aborted attempts. The leader collects after every change. Other nodes
//! collect after one of their own attempts has failed, and as their part of an erasure: only a node itself knows that
//! none of its uploads is still in flight.
//!
//! Followers cannot tell whether their leader holds the lease, and may be part of a clone. They therefore skip
//! everything that a clone and its original can disagree on without a new job in the marker: expired partitions, and
//! the job that was running when they started.

use super::folder::OwnedFolder;
use super::marker::{FolderMarker, JobId};
use super::{TieringError, TieringService, runs_of_all_variants, visible_runs};
use common_cluster::{ErasureRecord, FolderOwnership, RecoveryChange, TieringState};
use common_model::date::Date;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;
use vtstorage_engine::store::Failpoint;
use vtstorage_object_storage::{BucketStore, RunDescriptor, WriterIdentity};

/// This node's garbage collection progress.
#[derive(Default)]
pub(super) struct ObjectGcState {
    /// By day and store folder: the partitions that were found to contain exactly these runs.
    clean_partitions: BTreeMap<(Date, String), Vec<RunDescriptor>>,
    /// The tiering state at the last collection; `None` forces the leader to collect again.
    collected_state: Option<Arc<TieringState>>,
    may_have_garbage: bool,
    /// The day of the last check. All folders are checked again each day, because a node may have been killed during an
    /// upload.
    today: Date,
    /// The generation of the job that was running in the first state that this node saw, if any.
    first_job: Option<Option<u64>>,
    /// The time since which this node has known that its cluster has a leader, while that job is still the latest.
    leader_known_since: Option<Instant>,
}

/// Returns the writer of the last finished job. Objects of this and earlier jobs are either referenced by the state or
/// never will be.
fn last_finished_writer(own_folder: &OwnedFolder) -> WriterIdentity {
    let tiering = &own_folder.snapshot.tiering;
    own_folder.writer(tiering.generation - u64::from(tiering.job.is_some()))
}

/// Returns a writer that covers all generations of a folder that was taken over, because nobody writes to it anymore.
async fn taken_over_writer(
    bucket: &BucketStore,
    own_folder: &OwnedFolder,
    folder: &str,
) -> Result<WriterIdentity, TieringError> {
    let successor = FolderMarker::read(bucket, folder)
        .await?
        .map(|stored| stored.marker.successor);
    // Any other store would have written the marker before using the folder.
    if successor.is_some_and(|successor| successor.as_ref() != Some(&own_folder.name)) {
        return Err(TieringError::FolderLost(folder.to_owned()));
    }
    Ok(WriterIdentity {
        owner: folder.to_owned(),
        generation: JobId::TAKEN_OVER.generation,
    })
}

impl ObjectGcState {
    /// Records that this node may have written unreferenced objects for `day`.
    pub(super) fn mark_dirty(&mut self, day: Date) {
        self.clean_partitions.retain(|(clean_day, _), _| *clean_day != day);
        self.may_have_garbage = true;
    }

    /// Like [`Self::reconcile_partition`], in this store's own folder.
    pub(super) async fn reconcile_own_partition(
        &mut self,
        bucket: &BucketStore,
        own_folder: &OwnedFolder,
        day: Date,
    ) -> Result<(), TieringError> {
        self.reconcile_partition(
            bucket,
            &own_folder.snapshot.tiering,
            &last_finished_writer(own_folder),
            day,
        )
        .await
    }

    /// Deletes everything in a partition's folder except its runs, their record, and the objects of a running job.
    async fn reconcile_partition(
        &mut self,
        bucket: &BucketStore,
        tiering: &TieringState,
        writer: &WriterIdentity,
        day: Date,
    ) -> Result<(), TieringError> {
        // A store that adopts the partition gets the full variant for as long as it exists.
        let recorded = visible_runs(tiering, None, |other| other == day, None);
        let mut runs = runs_of_all_variants(tiering, |other| other == day, None);
        runs.retain(|run| !recorded.contains(run));
        bucket.commit_partition(writer, day, &recorded, &runs).await?;
        if tiering.days.contains_key(&day) && tiering.job.is_none() {
            self.clean_partitions
                .insert((day, writer.owner.clone()), [recorded, runs].concat());
        }
        Ok(())
    }

    /// Collects garbage in all writable folders. A failed folder does not block the others.
    async fn collect(
        &mut self,
        bucket: &BucketStore,
        own_folder: &OwnedFolder,
        is_leader: bool,
    ) -> Result<(), TieringError> {
        let tiering = &own_folder.snapshot.tiering;
        self.clean_partitions
            .retain(|(day, _), _| tiering.days.contains_key(day));
        let mut outcome = self
            .collect_folder(bucket, own_folder, &last_finished_writer(own_folder), is_leader)
            .await;
        for (folder, _) in tiering
            .predecessors
            .iter()
            .filter(|(_, predecessor)| predecessor.is_writable())
        {
            let result = match taken_over_writer(bucket, own_folder, folder).await {
                Ok(writer) => self.collect_folder(bucket, own_folder, &writer, is_leader).await,
                Err(error) => Err(error),
            };
            outcome = outcome.and(result);
        }
        outcome
    }

    /// Collects garbage in one folder. A failed partition does not block the others.
    async fn collect_folder(
        &mut self,
        bucket: &BucketStore,
        own_folder: &OwnedFolder,
        writer: &WriterIdentity,
        is_leader: bool,
    ) -> Result<(), TieringError> {
        let tiering = &own_folder.snapshot.tiering;
        let mut all_days: BTreeSet<Date> = bucket.list_days(&writer.owner).await?.into_iter().collect();
        if writer.owner == own_folder.name {
            all_days.extend(tiering.days.keys());
        }
        let mut outcome = Ok(());
        for day in all_days {
            let is_gone =
                !tiering.days.contains_key(&day) && day < tiering.next_day(own_folder.snapshot.context.first_day);
            let runs = runs_of_all_variants(tiering, |other| other == day, None);
            if is_gone && !is_leader {
                continue;
            } else if is_gone && tiering.job.is_none() {
                outcome = outcome.and(bucket.delete_partition(writer, day).await.map_err(TieringError::from));
            } else if self.clean_partitions.get(&(day, writer.owner.clone())) != Some(&runs) {
                outcome = outcome.and(self.reconcile_partition(bucket, tiering, writer, day).await);
            }
        }
        outcome
    }
}

impl TieringService {
    /// Records in the marker which partitions have expired, before they are deleted. A store that is restored from an
    /// earlier backup can then tell them from lost ones.
    async fn record_expiry(&self, bucket: &BucketStore, own_folder: &OwnedFolder) -> Result<(), TieringError> {
        let first_day = own_folder.snapshot.context.first_day;
        let days = bucket.list_days(&own_folder.name).await?;
        let expired_before = days.into_iter().rfind(|day| *day < first_day).map(|day| day + 1);
        if expired_before <= own_folder.marker.expired_before {
            return Ok(());
        }
        let record = |marker: FolderMarker| FolderMarker {
            expired_before,
            ..marker
        };
        self.lease.update_marker(bucket, &own_folder.name, record).await
    }

    pub(super) async fn collect_garbage_if_due(
        &self,
        bucket: &BucketStore,
        gc: &mut ObjectGcState,
    ) -> Result<(), TieringError> {
        let Some(snapshot) = self
            .metadata
            .try_snapshot()
            .filter(|snapshot| snapshot.tiering.folder.is_some())
        else {
            return Ok(());
        };
        let running = snapshot.tiering.job.as_ref().map(|_| snapshot.tiering.generation);
        let first_job = *gc.first_job.get_or_insert(running);
        if gc.today != snapshot.context.today {
            (gc.today, gc.collected_state) = (snapshot.context.today, None);
            gc.clean_partitions.clear();
        }
        let node = self.metadata.store.node_id();
        let erased = self.engine.with_tiering_status(|findings| findings.erased_through);
        let is_pending_here = |erasure: &ErasureRecord| erasure.number > erased && !erasure.done_by.contains(&node);
        let has_pending_erasure = (snapshot.erasures.active())
            .any(|erasure| is_pending_here(erasure) && snapshot.tiering.has_applied_erasure(erasure.number));
        let has_changed = self.metadata.store.is_leader()
            && gc.collected_state.as_ref() != Some(&snapshot.tiering)
            && snapshot.tiering.job.is_none();
        if !(has_pending_erasure || has_changed || gc.may_have_garbage) || !self.may_write(&snapshot) {
            return Ok(());
        }
        let own_folder = self.verify_write_access(bucket).await?;
        let tiering = &own_folder.snapshot.tiering;
        let is_leader = self.metadata.store.is_leader() && self.lease.holds(&own_folder.marker);
        if !is_leader && !tiering.awaits_takeover && first_job == Some(tiering.generation) {
            // Within one lease period, the leader of a clone detects the running original and leaves the folder.
            if gc.leader_known_since.get_or_insert_with(Instant::now).elapsed() < self.lease.period() {
                return Ok(());
            }
        }
        self.engine.hit_failpoint(Failpoint::TieringGarbageCollection)?;
        bucket
            .evict_all_except(&runs_of_all_variants(tiering, |_| true, None))
            .await?;
        self.engine.purge_cold_rollups(tiering).await?;
        if is_leader {
            self.record_expiry(bucket, &own_folder).await?;
        }
        if !tiering.awaits_takeover {
            self.run_while_owner(bucket, Box::pin(gc.collect(bucket, &own_folder, is_leader)))
                .await?;
        }
        (gc.collected_state, gc.may_have_garbage) = (Some(tiering.clone()), false);
        let erasure_numbers = own_folder.snapshot.erasures.0.iter().map(|erasure| erasure.number);
        let erased = erasure_numbers
            .filter(|number| tiering.has_applied_erasure(*number))
            .max();
        self.engine
            .with_tiering_status(|findings| findings.erased_through = erased.unwrap_or_default());
        let mut predecessors = tiering.predecessors.values();
        if is_leader && predecessors.any(|predecessor| predecessor.ownership == FolderOwnership::Sweeping) {
            self.commit_recovery_change(RecoveryChange::EndSweep).await?;
            tracing::info!("the takeover is complete");
        }
        Ok(())
    }
}
