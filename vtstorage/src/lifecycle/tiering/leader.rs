//! Leader tasks for tiering: moves partitions when they are old enough, releases their local copies later, and removes
//! them when their retention ends. Periods are measured by the leader's own uptime. A new leader restarts them, so a
//! leader change can only delay an action.

use super::adopt::PredecessorListings;
use super::downsample::DownsamplingFailures;
use super::gc::ObjectGcState;
use super::lease::{LeaseStatus, LeaseWatch};
use super::metadata::TieringSnapshot;
use super::read_only::check_objects_exist;
use super::{TieringError, TieringLoopState, TieringService};
use common_base::backoff::Backoff;
use common_cluster::{ErasureRegistry, TieringChange, TieringFolder, TieringState};
use common_model::date::Date;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_engine::store::Failpoint;
use vtstorage_object_storage::BucketStore;

/// Backoff after a failed move. Each attempt uploads the whole partition again.
const MOVE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(3_600));
/// Interval between two checks of the marker object in the bucket folder. It bounds the time to detect a marker that is
/// newer than the tiering metadata.
const FOLDER_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// State that a node keeps for as long as it is the leader.
#[derive(Default)]
pub(super) struct TieringLeaderState {
    /// The folder and generation that were last verified, and when.
    verified_folder: Option<(Option<TieringFolder>, u64, Instant)>,
    /// For each boundary day, the time since which earlier partitions are read from object storage.
    cold_read_since: BTreeMap<Date, Instant>,
    /// The generation of the last failed move, and when the failure was first seen.
    last_failed_move: Option<(u64, Instant)>,
    lease_watch: Option<LeaseWatch>,
    predecessors: PredecessorListings,
    /// The state and the erasures with which a rewrite needed the takeover. It is retried only when they change.
    blocked_rewrite: Option<(Arc<TieringState>, Arc<ErasureRegistry>)>,
    downsampling_failures: DownsamplingFailures,
}

impl TieringService {
    pub(super) async fn run_leader_round(
        &self,
        bucket: &BucketStore,
        loop_state: &mut TieringLoopState,
    ) -> Result<(), TieringError> {
        let snapshot = self
            .metadata
            .try_snapshot()
            .filter(|snapshot| snapshot.context.today > Date::MIN);
        let Some(mut snapshot) = snapshot.filter(|snapshot| self.is_coordinator(snapshot)) else {
            self.lease.set_status(LeaseStatus::NotHeld);
            loop_state.leader = TieringLeaderState::default();
            *self.downsampling_error.lock() = None;
            return Ok(());
        };
        if loop_state.leader.verified_folder.is_none() {
            // A previous leader may have left garbage anywhere.
            loop_state.gc = ObjectGcState::default();
        }
        if !loop_state.leader.is_folder_verified(&snapshot.tiering) || !self.may_write(&snapshot) {
            let Some(verified) = self.ensure_folder(bucket, &mut loop_state.leader.lease_watch).await? else {
                return Ok(());
            };
            snapshot = verified;
            loop_state.leader.verified_folder = Some((
                snapshot.tiering.folder.clone(),
                snapshot.tiering.generation,
                Instant::now(),
            ));
        }
        if snapshot.tiering.awaits_takeover != bucket.is_read_only() {
            return Ok(());
        }
        let result = self.run_leader_tasks(bucket, &snapshot, loop_state).await;
        if let (Err(_), Some((folder, ..))) = (&result, &mut loop_state.leader.verified_folder) {
            // The folder may be the cause of the failure, so verify it again.
            *folder = None;
        }
        result
    }

    async fn run_leader_tasks(
        &self,
        bucket: &BucketStore,
        snapshot: &TieringSnapshot,
        loop_state: &mut TieringLoopState,
    ) -> Result<(), TieringError> {
        let TieringLoopState {
            leader, inventory, gc, ..
        } = loop_state;
        if snapshot.tiering.rewind_target(snapshot.context.today).is_some() {
            return self.metadata.commit(TieringChange::Rewind).await;
        }
        let tracking_result = self
            .track_predecessors(bucket, snapshot, &mut leader.predecessors)
            .await;
        let snapshot = &self.metadata.snapshot()?;
        let mut rewrite_result = Ok(());
        if leader.blocked_rewrite != Some((snapshot.tiering.clone(), snapshot.erasures.clone())) {
            match self
                .rewrite_if_due(bucket, snapshot, &leader.predecessors, inventory, gc)
                .await
            {
                Err(error) if error.needs_takeover() => {
                    let tiering = self.metadata.snapshot()?.tiering;
                    leader.blocked_rewrite = tiering.awaits_takeover.then(|| (tiering, snapshot.erasures.clone()));
                }
                result => rewrite_result = result,
            }
        }
        let release_result = self.release_local_copies(bucket, snapshot, leader, gc).await;
        let move_result = self.begin_move(bucket, leader).await;
        // Runs last, because it frees no local disk space.
        let downsample_result = self
            .downsample_if_due(bucket, &mut leader.downsampling_failures, gc)
            .await;
        rewrite_result
            .and(move_result)
            .and(release_result)
            .and(tracking_result)
            .and(downsample_result)
    }

    async fn begin_move(&self, bucket: &BucketStore, leader: &mut TieringLeaderState) -> Result<(), TieringError> {
        let Some(snapshot) = self.metadata.try_snapshot() else {
            return Ok(());
        };
        let day = snapshot.tiering.next_day(snapshot.context.first_day);
        let due_before = self.due_before(&snapshot);
        if day >= due_before || snapshot.tiering.job.is_some() || snapshot.context.holders.is_err() {
            return Ok(());
        }
        if day >= snapshot.context.final_before || leader.is_backing_off(&snapshot) {
            return Ok(());
        }
        let folder = self.verify_write_access(bucket).await?;
        let job = folder.next_job();
        let begin = TieringChange::BeginUpload {
            generation: job.generation,
            token: job.token,
            day,
            due_before,
            parts: folder.snapshot.upload_assignments(),
        };
        self.metadata.commit(begin).await?;
        self.lease.record_job(bucket, &folder.name, job).await
    }

    /// Releases the local copies of partitions that have been read from object storage for long enough.
    async fn release_local_copies(
        &self,
        bucket: &BucketStore,
        snapshot: &TieringSnapshot,
        leader: &mut TieringLeaderState,
        gc: &mut ObjectGcState,
    ) -> Result<(), TieringError> {
        let since = &mut leader.cold_read_since;
        let first_day_on_disk = snapshot.tiering.first_day_on_disk;
        // Local disks keep the newest moved partition even if queries read it from object storage, as they do after an
        // adoption or a loss of replicas: downsampling the next partition needs it to recognize traces that cross
        // midnight.
        let releasable = snapshot
            .tiering
            .read_before
            .min(snapshot.tiering.moved_before.saturating_sub(1));
        since.entry(releasable).or_insert_with(Instant::now);
        since.retain(|before, _| *before > first_day_on_disk && *before <= releasable);
        let period = self.schedule().confirmed().map(|schedule| schedule.local_copy_period);
        let is_due = |(_, started_at): &(&Date, &Instant)| period.is_some_and(|period| started_at.elapsed() >= period);
        let Some(before) = since.iter().rfind(is_due).map(|(before, _)| *before) else {
            return Ok(());
        };
        // Verify once more that every object still exists, and that the bucket has the record by which the partition
        // can be found without this cluster.
        let folder = self.verify_write_access(bucket).await?;
        for day in folder
            .snapshot
            .tiering
            .days
            .range(first_day_on_disk..before)
            .map(|(day, _)| *day)
        {
            let verified = if bucket.is_read_only() {
                check_objects_exist(bucket, &folder.snapshot.tiering, day).await
            } else {
                let reconcile = Box::pin(gc.reconcile_own_partition(bucket, &folder, day));
                self.run_while_owner(bucket, reconcile).await
            };
            match verified {
                Err(error) if error.is_data_loss() && folder.snapshot.tiering.is_on_disks(day) => {
                    tracing::warn!(%day, why = %error, "moving a partition to the bucket again");
                    let reason = error.to_string();
                    return self.metadata.commit(TieringChange::UploadAgain { day, reason }).await;
                }
                result => result?,
            }
        }
        self.metadata.commit(TieringChange::Release { before }).await?;
        tracing::info!(%before, "releasing the local copies of partitions that are in the bucket");
        Ok(self.engine.hit_failpoint(Failpoint::TieringDiskReleased)?)
    }
}

impl TieringLeaderState {
    /// True if the folder was verified recently and no job has started since.
    fn is_folder_verified(&self, tiering: &TieringState) -> bool {
        self.verified_folder
            .as_ref()
            .is_some_and(|(folder, generation, verified_at)| {
                folder.is_some()
                    && (folder, *generation) == (&tiering.folder, tiering.generation)
                    && verified_at.elapsed() < FOLDER_CHECK_INTERVAL
            })
    }

    /// True if it is too early to retry after failed moves.
    fn is_backing_off(&mut self, snapshot: &TieringSnapshot) -> bool {
        let Some((count, _)) = &snapshot.tiering.failures else {
            return false;
        };
        let generation = snapshot.tiering.generation;
        let known = self.last_failed_move.filter(|(failed, _)| *failed == generation);
        let (_, since) = *self
            .last_failed_move
            .insert(known.unwrap_or((generation, Instant::now())));
        since.elapsed() < MOVE_BACKOFF.delay_after(*count)
    }
}
