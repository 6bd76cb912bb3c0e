//! A node's share of moving a partition to object storage. The node uploads the slots assigned to it, reads them back,
//! and reports the digests of all its slots. The Raft state machine compares the reports.

use super::folder::OwnedFolder;
use super::gc::ObjectGcState;
use super::{TieringError, TieringService, to_cold_run};
use common_cluster::{
    ClusterState, ColdRun, Extent, NodeId, Slot, SlotDigest, SlotSet, TieringChange, TieringState, UploadReport,
};
use common_model::date::Date;
use std::collections::BTreeMap;
use vtstorage_engine::leaf::Leaf;
use vtstorage_engine::store::Failpoint;
use vtstorage_object_storage::{BucketStore, MAX_RUN_SPANS};

type SlotDigestMap = BTreeMap<Slot, SlotDigest>;

impl TieringService {
    /// Uploads this node's slots if the running move waits for them. Aborts the move if the upload fails.
    pub(super) async fn upload_if_assigned(
        &self,
        bucket: &BucketStore,
        gc: &mut ObjectGcState,
    ) -> Result<(), TieringError> {
        let assignment = |tiering: &TieringState| {
            let moving = tiering.current_upload()?;
            Some((moving.day, moving.awaited.get(&self.metadata.store.node_id())?.clone()))
        };
        if assignment(&self.engine.cold_partitions()).is_none() || !self.may_write(&self.metadata.snapshot()?) {
            return Ok(());
        }
        let folder = self.verify_write_access(bucket).await?;
        let generation = folder.snapshot.tiering.generation;
        // The leader's marker proves that both nodes write to the same bucket: otherwise each could have a folder of
        // that name on its own disk.
        let Some((day, assigned_slots)) =
            assignment(&folder.snapshot.tiering).filter(|_| folder.marker.job.generation == generation)
        else {
            return Ok(());
        };
        self.metadata
            .store
            .wait_for_in_flight_writes(&folder.snapshot.state)
            .await?;
        let Err(error) = self.upload(bucket, &folder, day, &assigned_slots).await else {
            return Ok(());
        };
        gc.mark_dirty(day);
        if self.is_job_aborted(generation) {
            return Ok(());
        }
        let needs_takeover = error.needs_takeover();
        let failure = TieringError::UploadFailed {
            day,
            node: self.metadata.store.node_id(),
            cause: error.into(),
        };
        self.abort_job(generation, Some(failure.to_string())).await?;
        if needs_takeover { Ok(()) } else { Err(failure) }
    }

    /// Uploads and verifies the assigned slots, and reports the result. It is never canceled in the middle of a run,
    /// because no object may reach the bucket after this node has collected garbage.
    async fn upload(
        &self,
        bucket: &BucketStore,
        folder: &OwnedFolder,
        day: Date,
        assigned_slots: &SlotSet,
    ) -> Result<(), TieringError> {
        let node = self.metadata.store.node_id();
        let generation = folder.snapshot.tiering.generation;
        self.metadata
            .store
            .sync_from_replicas(day..=day, &folder.snapshot.tiering.differing)
            .await?;
        let held_extent = folder.snapshot.state.held_extent(node);
        let tombstones = self.engine.tombstones();
        let local_digests = Leaf(&self.engine).partition_digest(held_extent.clone(), day, tombstones.clone());
        let local_digests = local_digests.await?;
        let mut runs: Vec<ColdRun> = Vec::new();
        let has_day = self.engine.has_spans_on(day);
        for slots in split_into_runs(assigned_slots, &local_digests)
            .into_iter()
            .filter(|_| has_day)
        {
            if self.is_job_aborted(generation) {
                return Err(TieringError::Aborted);
            }
            if bucket.is_read_only() {
                let version = Box::pin(self.runs_of_predecessor(bucket, folder, day, &slots)).await?;
                if !runs.is_empty() && runs != version {
                    return Err(TieringError::FolderChanged);
                }
                runs = version;
                continue;
            }
            let extent = Extent::for_slots(held_extent.slots, slots.clone());
            let writer = folder.writer(generation);
            let run = bucket.write(&self.engine, day, extent, &writer).await?;
            self.engine.hit_failpoint(Failpoint::TieringRunWritten)?;
            let uploaded_digests = bucket.digest(&run, tombstones.clone(), |_| true).await?;
            if let Some(slot) = slots
                .iter()
                .find(|slot| local_digests.get(slot) != uploaded_digests.get(slot))
            {
                return Err(TieringError::ReadBackDiffers { slot: slot.0 });
            }
            runs.extend((run.spans > 0).then(|| to_cold_run(run, slots)));
        }
        self.engine.hit_failpoint(Failpoint::TieringRunsVerified)?;
        let digests = digests_to_report(&folder.snapshot.state, node, assigned_slots, &local_digests);
        // The move skips all days up to the earliest one that a node reports, within the bound that it started with.
        // All of these days must therefore be checked, including those that are no longer final because retention rules
        // were set since.
        let skipped_before = folder
            .snapshot
            .tiering
            .current_upload()
            .map_or(Date::MAX, |moving| moving.next_day);
        let later = self.engine.days_before(skipped_before);
        let report = UploadReport {
            node,
            generation,
            runs,
            digests,
            next_day: later.range(day + 1..).next().copied().unwrap_or(Date::MAX),
        };
        self.metadata.commit(TieringChange::Uploaded(report.into())).await?;
        Ok(self.engine.hit_failpoint(Failpoint::TieringRunsReported)?)
    }

    fn is_job_aborted(&self, generation: u64) -> bool {
        let state = self.metadata.store.state();
        state.is_some_and(|state| state.tiering.generation != generation || state.tiering.job.is_none())
    }

    pub(super) async fn abort_job(&self, generation: u64, reason: Option<String>) -> Result<(), TieringError> {
        self.metadata.commit(TieringChange::Abort { generation, reason }).await
    }
}

/// Returns the digests that are compared with those of the other replicas.
///
/// If a node holds only some epochs of a slot, the partition's spans may all be in the others, so it reports no empty
/// digest. An assigned slot is always reported, even if the node holds none of it: it may have moved away since the
/// leader chose this node, and was then uploaded empty.
fn digests_to_report(
    state: &ClusterState,
    node: NodeId,
    assigned_slots: &SlotSet,
    local_digests: &SlotDigestMap,
) -> BTreeMap<u16, SlotDigest> {
    let is_comparable = |slot: &Slot| {
        local_digests.contains_key(slot)
            || assigned_slots.contains(*slot)
            || state.placement.is_complete_on(*slot, node)
    };
    let digest = |slot: Slot| (slot.0, local_digests.get(&slot).copied().unwrap_or_default());
    (0..state.settings.slots)
        .map(Slot)
        .filter(is_comparable)
        .map(digest)
        .collect()
}

/// Splits `assigned_slots` into groups of adjacent slots, each about the size of one run.
fn split_into_runs(assigned_slots: &SlotSet, digests: &SlotDigestMap) -> Vec<SlotSet> {
    let mut runs = Vec::new();
    let mut run = SlotSet::new();
    let mut spans = 0;
    for slot in assigned_slots.iter() {
        let slot_spans = digests.get(&slot).map_or(0, |digest| digest.spans);
        if spans > 0 && spans + slot_spans > MAX_RUN_SPANS {
            runs.push(std::mem::take(&mut run));
            spans = 0;
        }
        run.insert(slot);
        spans += slot_spans;
    }
    runs.extend((!run.is_empty()).then_some(run));
    runs
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{ClusterId, ClusterSettings, Placement};

    #[test]
    fn slots_are_split_into_disjoint_runs_of_bounded_size() {
        let half = MAX_RUN_SPANS / 2;
        let sum = 0;
        let sizes = [(0, half), (2, half), (3, 1), (4, 3 * half), (6, 5 * half)];
        let digests = sizes
            .map(|(slot, spans)| (Slot(slot), SlotDigest { spans, sum }))
            .into();
        let runs = split_into_runs(&SlotSet::all(5), &digests);
        let slots = |run: &SlotSet| run.iter().map(|slot| slot.0).collect::<Vec<_>>();
        assert_eq!(
            runs.iter().map(slots).collect::<Vec<_>>(),
            [vec![0, 1, 2], vec![3], vec![4]]
        );
        assert!(split_into_runs(&SlotSet::new(), &digests).is_empty());
    }

    #[test]
    fn assigned_slot_that_has_moved_away_is_reported_as_empty() {
        let settings = ClusterSettings {
            replication_factor: 1,
            slots: 4,
            retention_seconds: 86_400,
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        state.placement = Placement::new([1, 1, 2, 2].map(|owner| vec![NodeId(owner)]).into());
        let assigned_slots: SlotSet = [Slot(0), Slot(2)].into_iter().collect();
        let stored = SlotDigest { spans: 5, sum: 7 };
        let local_digests = BTreeMap::from([(Slot(0), stored)]);
        let empty = SlotDigest::default();
        assert_eq!(
            digests_to_report(&state, NodeId(1), &assigned_slots, &local_digests),
            BTreeMap::from([(0, stored), (1, empty), (2, empty)])
        );
    }
}
