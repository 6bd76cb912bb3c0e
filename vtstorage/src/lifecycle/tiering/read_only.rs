//! Tiering in a restored or cloned store before its takeover ([`common_cluster::TieringState::awaits_takeover`]).
//!
//! Such a store may be a test that is deleted tomorrow, and no erasure of the original would reach what it has left in
//! the bucket. So it runs the usual jobs with a read-only handle. A job that has nothing to write succeeds, and the
//! others wait for the takeover.

use super::folder::OwnedFolder;
use super::marker::FolderMarker;
use super::{TieringError, TieringService, to_cold_run, visible_runs};
use common_cluster::{ColdRun, DownsamplingStage, Extent, SlotSet, TieringState};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use vtstorage_object_storage::{BucketError, BucketStore, PendingErasures};

/// True if the bucket has the folder's marker, even a corrupt one, or any of its partitions.
pub(super) async fn folder_exists(bucket: &BucketStore, folder: &str) -> Result<bool, TieringError> {
    let marker = bucket.get_versioned(&FolderMarker::object_name(folder)).await?;
    Ok(marker.is_some() || !bucket.list_days(folder).await?.is_empty())
}

/// Fails if the flags name the wrong bucket. Other stores detect that by their own marker.
pub(super) async fn check_predecessor_exists(bucket: &BucketStore, tiering: &TieringState) -> Result<(), TieringError> {
    for folder in tiering.predecessors.keys() {
        if folder_exists(bucket, folder).await? {
            return Ok(());
        }
    }
    Err(TieringError::NoPredecessor {
        url: bucket.url().to_owned(),
        folders: tiering.predecessors.keys().cloned().collect(),
    })
}

/// Fails if objects of a cold partition are missing.
pub(super) async fn check_objects_exist(
    bucket: &BucketStore,
    tiering: &TieringState,
    day: Date,
) -> Result<(), TieringError> {
    for run in visible_runs(tiering, None, |other| other == day, None) {
        if bucket.assess_loss(&run).await?.missing_spans > 0 {
            return Err(BucketError::Missing(run.manifest).into());
        }
    }
    Ok(())
}

impl TieringService {
    /// Returns the handle that jobs must use now. [`Self::verify_write_access`] rejects an outdated one.
    pub(super) fn bucket_for_jobs(&self, bucket: &BucketStore) -> BucketStore {
        let state = self.metadata.store.state();
        if state.is_some_and(|state| state.tiering.awaits_takeover) {
            bucket.read_only()
        } else {
            bucket.clone()
        }
    }

    /// Returns the erasures that a tenant's queries must apply to the runs of `tiering`. A store without a predecessor
    /// rewrites its runs at once. Other stores wait for the takeover, and then for their adoptions.
    pub(super) fn erasures_to_hide(&self, tiering: &TieringState, tenant: TenantId) -> PendingErasures {
        let mut lists = PendingErasures::new();
        let Some(state) = self.metadata.store.state().filter(|_| !tiering.predecessors.is_empty()) else {
            return lists;
        };
        for erasure in state.erasures.active() {
            if erasure.number > tiering.erased
                && erasure.request.tenant == tenant
                && let Some(list) = self.engine.active_erasure_list(erasure.request.id)
            {
                lists.insert(erasure.request.id, list);
            }
        }
        lists
    }

    /// True if a predecessor has partitions in this range that wait for a move, which in turn waits for the takeover.
    pub(super) fn has_blocked_adoption(&self, tiering: &TieringState, range: TimeRange) -> bool {
        let mut pending = tiering.to_adopt(tiering.next_day(self.engine.first_day_stored()));
        pending.any(|(_, day)| range.overlaps(day.start(), day.end())) && self.move_blocker(tiering).is_some()
    }

    /// Returns the reason why a predecessor's partition cannot be adopted without an operator.
    pub(super) fn adoption_blocker(&self, tiering: &TieringState, day: Date) -> Option<String> {
        if day >= tiering.moved_before {
            return self.move_blocker(tiering);
        }
        let needs_takeover = tiering.awaits_takeover && self.adoptions_needing_takeover.lock().contains(&day);
        needs_takeover.then(|| format!("{day} must be rewritten, but {}", BucketError::ReadOnly))
    }

    /// Returns the reason why a restored or cloned store cannot move its next partition, for which all later ones wait.
    fn move_blocker(&self, tiering: &TieringState) -> Option<String> {
        let state = self.metadata.store.state()?;
        let day = tiering.next_day(state.first_stored_day());
        let stage = state.downsampling.days.get(&day).map(|record| record.stage);
        if state.restore_hold && matches!(stage, Some(DownsamplingStage::Undoable { left_seconds: 1.., .. })) {
            return Some(format!(
                "the undo period of {day} is paused until you run `vtctl downsampling confirm {day}` or \
                 `vtctl bucket take-over`"
            ));
        }
        if !tiering.awaits_takeover {
            return None;
        }
        // No partition moves while an erasure is incomplete.
        let mut unapplied = state
            .erasures
            .active()
            .filter(|erasure| erasure.number > tiering.erased);
        if let Some(erasure) =
            unapplied.find(|erasure| erasure.request.days.iter().any(|day| tiering.days.contains_key(day)))
        {
            let number = erasure.number;
            return Some(format!(
                "erasure request {number} must complete first, but {}",
                BucketError::ReadOnly
            ));
        }
        tiering.failures.as_ref().map(|(_, reason)| reason.clone())
    }

    /// Returns all runs of the predecessor's version of a partition, in place of an upload of `slots`. Fails with
    /// [`BucketError::ReadOnly`] if that version lacks local data of these slots, or has an erased span.
    pub(super) async fn runs_of_predecessor(
        &self,
        bucket: &BucketStore,
        folder: &OwnedFolder,
        day: Date,
        slots: &SlotSet,
    ) -> Result<Vec<ColdRun>, TieringError> {
        let tiering = &folder.snapshot.tiering;
        let predecessor = tiering.predecessor_with(day).ok_or(BucketError::ReadOnly)?;
        let recorded = bucket.recorded_runs(predecessor, day).await?.unwrap_or_default();
        let extent = Extent::for_slots(folder.snapshot.state.settings.slots, slots.clone());
        if !bucket.has_local_spans(&self.engine, day, extent, &recorded).await? {
            return Err(BucketError::ReadOnly.into());
        }
        let rewrite = self
            .begin_rewrite(bucket, folder.writer(tiering.generation), |_| 0)
            .await?;
        let mut runs = Vec::new();
        for run in recorded {
            let run_slots = bucket.run_slots(&run).await?;
            let run = to_cold_run(run, run_slots);
            if !run.slots.intersection(slots).is_empty() {
                rewrite.filter_runs(day, std::slice::from_ref(&run)).await?;
            }
            runs.push(run);
        }
        Ok(runs)
    }
}
