//! Applies changes to the tiering state.
//!
//! No span can be lost, for three reasons. An upload only starts when the partition is complete and every replica has
//! all data of its slots. Any change to the data that nodes hold aborts it. And the partition only counts as cold once
//! all replicas have reported the same digest for each slot and exactly one has uploaded it.

use super::retention;
use crate::state::event::{ClusterEvent, event_if};
use crate::state::rejection::{CommandRejection, TieringRejection, UnsettledReplicas};
use crate::{
    ClusterState, ColdPartition, DownsamplingState, FeatureLevel, MemberState, NodeId, PartitionOrigin,
    PredecessorFolder, RecoveryChange, Slot, SlotSet, TieringChange, TieringFolder, TieringJob, TieringState,
    TieringTask, UploadAttempt, UploadReport,
};
use common_model::date::Date;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

mod downsampling;
mod recovery;
#[cfg(test)]
mod tests;

/// The information that [`TieringState`] needs about the cluster.
#[derive(Clone, Debug)]
pub struct TieringContext {
    /// The state version after the change.
    pub version: u64,
    /// 0 if the current day is not known yet.
    pub today: Date,
    pub downsampling: Arc<DownsamplingState>,
    /// The first day that any tenant retains, including days in a trash.
    pub first_day: Date,
    /// See [`ClusterState::final_before`].
    pub final_before: Date,
    /// Number of the latest erasure.
    pub erasure: u64,
    /// See [`ClusterState::settled_holders`].
    pub holders: Result<BTreeSet<NodeId>, UnsettledReplicas>,
}

impl TieringContext {
    pub fn from_state(state: &ClusterState) -> Self {
        Self {
            version: state.version + 1,
            today: state.today.unwrap_or_default(),
            downsampling: state.downsampling.clone(),
            first_day: state.first_stored_day(),
            final_before: state.final_before(),
            erasure: state.erasures.0.last().map_or(0, |last| last.number),
            holders: state.settled_holders(),
        }
    }
}

pub(super) fn apply_change(
    state: &mut ClusterState,
    change: &TieringChange,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let context = TieringContext::from_state(state);
    let failures = state.tiering.failures.clone();
    let changed = Arc::make_mut(&mut state.tiering).apply(change, &context)?;
    if matches!(change, TieringChange::Uploaded(_)) && differs_only_by_placement(state) {
        Arc::make_mut(&mut state.tiering).failures = failures;
    }
    if changed {
        Arc::make_mut(&mut state.downsampling).apply_tiering_change(change, &state.tiering);
    }
    let mut events = event_if(changed, ClusterEvent::TieringChanged);
    if let TieringChange::Recover(RecoveryChange::TakeOver {
        trash_from: Some(day), ..
    }) = change
    {
        events.extend(retention::extend_trash(state, *day));
    }
    Ok(events)
}

/// True if the reports differed only in slots whose replicas hold different epochs. That is not a failure: the upload
/// is repeated when those slots are rebalanced.
fn differs_only_by_placement(state: &ClusterState) -> bool {
    let differing = &state.tiering.differing;
    state.level >= FeatureLevel::SCALE_OUT
        && !differing.is_empty()
        && differing.iter().all(|slot| state.placement.is_misplaced(slot))
}

/// Runs after every state change. Aborts the upload if the command may have changed which spans of its partition a node
/// holds, and stops waiting for members that have returned or been removed.
pub(super) fn reconcile(state: &mut ClusterState, events: &[ClusterEvent]) {
    if !state.tiering.excluded_members.is_empty() {
        let members = &state.members;
        let is_missing = |id: &NodeId| {
            members
                .get(id)
                .is_some_and(|member| member.state != MemberState::Active)
        };
        Arc::make_mut(&mut state.tiering).excluded_members.retain(is_missing);
    }
    if state.tiering.current_upload().is_some()
        && !events.first().is_some_and(ClusterEvent::keeps_placement)
        && events.iter().any(ClusterEvent::may_change_replica_data)
    {
        Arc::make_mut(&mut state.tiering).job = None;
    }
}

impl TieringState {
    /// Applies a change and returns true if it had any effect. In that case, `DownsamplingState::apply_tiering_change`
    /// must be called next.
    ///
    /// # Errors
    /// Returns the reason for the rejection. The state is left unchanged.
    pub fn apply(&mut self, change: &TieringChange, context: &TieringContext) -> Result<bool, TieringRejection> {
        let mut next = self.clone();
        match change {
            TieringChange::SetFolder(folder) => next.set_folder(folder),
            TieringChange::BeginUpload {
                generation,
                token,
                day,
                due_before,
                parts,
            } => {
                let upload = self.plan_upload(*day, *due_before, parts, context)?;
                next.begin_job(*generation, *token, TieringTask::Upload(upload), context)?;
            }
            TieringChange::Uploaded(report) => next.record_upload(report, context)?,
            TieringChange::Abort { generation, reason } => next.abort_job(*generation, reason.clone()),
            TieringChange::BeginRewrite { generation, token } => {
                next.begin_job(*generation, *token, TieringTask::Rewrite, context)?;
            }
            TieringChange::Put {
                generation,
                day,
                moved: partition,
            } => next.put(*generation, *day, partition, context)?,
            TieringChange::EndRewrite { generation } => {
                next.erased = self.current_rewrite_job(*generation)?.erasure;
                next.job = None;
            }
            TieringChange::BeginDownsampling { generation, token, day } => {
                self.ensure_due(*day, self.job.is_none(), context)?;
                next.begin_job(*generation, *token, TieringTask::Downsample { day: *day }, context)?;
            }
            TieringChange::Downsampled(downsampled) => next.add_downsampled(downsampled, context)?,
            TieringChange::DownsampleAgain { generation, day } => next.drop_downsampled(*generation, *day)?,
            TieringChange::UploadAgain { day, reason } => next.upload_again(*day, reason, context)?,
            TieringChange::Repair { day } => next.repair(*day)?,
            TieringChange::Rewind => next.rewind(context),
            TieringChange::Release { before } => next.release(*before)?,
            TieringChange::DropExpired => {
                next.days = next.days.split_off(&context.first_day);
                next.to_repair = next.to_repair.split_off(&context.first_day);
            }
            TieringChange::Inherit { days, store } => next.inherit(days, store)?,
            TieringChange::Recover(change) => next.recover(change, context)?,
        }
        next.end_reopening_if_merged(context);
        let changed = next != *self;
        *self = next;
        Ok(changed)
    }

    /// Returns the first day whose upload has not started. Earlier partitions are in object storage or being uploaded,
    /// and must no longer change on the local disks.
    pub fn upload_started_before(&self) -> Date {
        self.current_upload().map_or(self.moved_before, |upload| upload.day + 1)
    }

    fn end_reopening_if_merged(&mut self, context: &TieringContext) {
        let next_day = self.next_day(context.first_day);
        if self.reopened_before.is_some_and(|before| before <= next_day) && !self.has_unmerged_runs() {
            self.moved_before = self.cold_before();
            self.reopened_before = None;
        }
    }

    fn set_folder(&mut self, folder: &TieringFolder) {
        let previous = self.folder.replace(folder.clone());
        if previous.as_ref() == Some(folder) {
            return;
        }
        self.job = None;
        if let Some(previous) = previous.filter(|previous| previous.name != folder.name) {
            let owned = self.days.values_mut().filter(|day| day.origin == PartitionOrigin::Own);
            owned.for_each(|day| day.origin = PartitionOrigin::Inherited(previous.name.clone()));
        }
    }

    fn plan_upload(
        &self,
        day: Date,
        due_before: Date,
        parts: &BTreeMap<NodeId, SlotSet>,
        context: &TieringContext,
    ) -> Result<UploadAttempt, TieringRejection> {
        let before = due_before.min(context.final_before);
        if self.job.is_some() || day != self.next_day(context.first_day) || day >= before {
            return Err(TieringRejection::NotDueForUpload(day));
        }
        let slots_of_node = |node: &NodeId| (*node, parts.get(node).cloned().unwrap_or_default());
        Ok(UploadAttempt {
            day,
            awaited: context.holders.clone()?.iter().map(slots_of_node).collect(),
            runs: Vec::new(),
            digests: BTreeMap::new(),
            differing: SlotSet::new(),
            // The nodes' reports lower this value.
            next_day: before,
        })
    }

    fn begin_job(
        &mut self,
        generation: u64,
        token: u64,
        task: TieringTask,
        context: &TieringContext,
    ) -> Result<(), TieringRejection> {
        if self.folder.is_none() || generation != self.generation + 1 {
            return Err(TieringRejection::WrongGeneration);
        }
        let erasure = context.erasure;
        (self.generation, self.token) = (generation, token);
        self.job = Some(TieringJob { erasure, task });
        Ok(())
    }

    fn current_job(&self, generation: u64) -> Result<&TieringJob, TieringRejection> {
        let job = self.job.as_ref().filter(|_| generation == self.generation);
        job.ok_or(TieringRejection::Aborted)
    }

    fn current_rewrite_job(&self, generation: u64) -> Result<&TieringJob, TieringRejection> {
        let job = Some(self.current_job(generation)?);
        job.filter(|job| job.task == TieringTask::Rewrite)
            .ok_or(TieringRejection::Aborted)
    }

    fn abort_job(&mut self, generation: u64, reason: Option<String>) {
        if generation == self.generation
            && self.job.take().is_some()
            && let Some(reason) = reason
        {
            self.record_failure(reason);
        }
    }

    fn record_failure(&mut self, reason: String) {
        let previous_count = self.failures.as_ref().map_or(0, |(count, _)| *count);
        self.failures = Some((previous_count.saturating_add(1), reason));
    }

    fn record_upload(&mut self, report: &UploadReport, context: &TieringContext) -> Result<(), TieringRejection> {
        let mut job = self.current_job(report.generation)?.clone();
        let TieringTask::Upload(upload) = &mut job.task else {
            return Err(TieringRejection::Aborted);
        };
        if upload.awaited.remove(&report.node).is_none() {
            return Ok(());
        }
        if self.awaits_takeover && !report.runs.is_empty() {
            let earlier_runs = std::mem::take(&mut upload.runs);
            if !earlier_runs.is_empty() && earlier_runs != report.runs {
                // The predecessor has rewritten the partition meanwhile.
                self.job = None;
                return Ok(());
            }
        }
        upload.add_report(report);
        // Wait for all reports, so that all differing slots are known and can be synced before a single further
        // attempt.
        if !upload.awaited.is_empty() {
            self.job = Some(job);
            return Ok(());
        }
        self.differing = upload.differing.clone();
        if self.awaits_takeover && self.differing.is_empty() {
            self.complete_comparison(upload.clone(), context);
            return Ok(());
        }
        match upload.check() {
            Err(reason) => self.abort_job(report.generation, Some(format!("{}: {reason}", upload.day))),
            Ok(()) => self.complete_upload(upload, context),
        }
        Ok(())
    }

    fn complete_upload(&mut self, upload: &UploadAttempt, context: &TieringContext) {
        // Only relevant when a partition is uploaded a second time. The merged partition has all spans of the local
        // disks, and more.
        let is_merged = |existing: &ColdPartition| {
            let has_adopted = |predecessor: &PredecessorFolder| {
                predecessor.is_writable() || predecessor.adopted.contains_key(&upload.day)
            };
            matches!(&existing.origin, PartitionOrigin::Adopted(folder) if self.predecessors.get(folder).is_some_and(has_adopted))
        };
        let is_superseded = self.days.get(&upload.day).is_some_and(is_merged);
        let is_reopened = self.reopened_before.is_some_and(|before| upload.day < before);
        if is_reopened && let Some(existing) = self.days.get_mut(&upload.day) {
            existing.unmerged.extend(upload.runs.iter().cloned());
        } else if !upload.runs.is_empty() && !is_superseded {
            let partition = ColdPartition::new(upload.runs.clone(), PartitionOrigin::Own);
            self.days.insert(upload.day, partition);
        }
        self.moved_before = upload.next_day.max(upload.day + 1);
        (self.job, self.failures) = (None, None);
        self.read_from_bucket(self.moved_before - 1, context);
    }

    pub(super) fn read_from_bucket(&mut self, before: Date, context: &TieringContext) {
        if before > self.read_before {
            self.read_before_history
                .entry(context.version)
                .or_insert(self.read_before);
            self.read_before = before;
        }
    }

    fn put(
        &mut self,
        generation: u64,
        day: Date,
        partition: &ColdPartition,
        context: &TieringContext,
    ) -> Result<(), TieringRejection> {
        self.current_rewrite_job(generation)?;
        let is_same_day = self
            .days
            .get(&day)
            .is_some_and(|existing| existing.origin == partition.origin);
        match &partition.origin {
            _ if is_same_day => {}
            // The local disks have none of its spans, even if it is the newest cold partition.
            PartitionOrigin::Adopted(folder) if self.may_adopt(day, folder) => self.read_from_bucket(day + 1, context),
            _ => return Err(TieringRejection::NotInBucket(day)),
        }
        self.days.insert(day, partition.clone());
        self.to_repair.remove(&day);
        Ok(())
    }

    fn upload_again(&mut self, day: Date, reason: &str, context: &TieringContext) -> Result<(), TieringRejection> {
        if !self.is_on_disks(day) {
            return Err(TieringRejection::NoLocalCopy(day));
        }
        self.revert_uploads_from(day, context);
        self.record_failure(format!("{day}: {reason}"));
        Ok(())
    }

    /// Marks day `from` and later days as not uploaded. The local disks still have them, unless they are adopted or
    /// empty.
    pub(super) fn revert_uploads_from(&mut self, from: Date, context: &TieringContext) {
        if from >= self.cold_before() {
            return;
        }
        self.days
            .retain(|day, partition| *day < from || matches!(partition.origin, PartitionOrigin::Adopted(_)));
        self.to_repair.retain(|day| self.days.contains_key(day));
        self.moved_before = self.moved_before.min(from);
        self.reopened_before = self.reopened_before.map(|before| before.min(from));
        self.job = None;
        self.read_before = self.read_before.min(from);
        // Queries that started with a different boundary must restart.
        self.read_before_history.clear();
        self.history_pruned_at = context.version;
    }

    fn repair(&mut self, day: Date) -> Result<(), TieringRejection> {
        if !self.days.contains_key(&day) {
            return Err(TieringRejection::NotInBucket(day));
        }
        // A running job does not know about this repair and would count it as done.
        if self.to_repair.insert(day) && self.current_upload().is_none() {
            self.job = None;
        }
        Ok(())
    }

    fn rewind(&mut self, context: &TieringContext) {
        if let Some(from) = self.rewind_target(context.today) {
            self.revert_uploads_from(from, context);
            self.first_day_on_disk = self.first_day_on_disk.min(from);
        }
    }

    fn release(&mut self, before: Date) -> Result<(), TieringRejection> {
        // The leader may have decided on this before the partitions were reopened.
        let has_new_spans = self.reopened_before.is_some() && before > self.moved_before;
        if before > self.read_before || has_new_spans {
            return Err(TieringRejection::StillReadLocally(before));
        }
        self.first_day_on_disk = self.first_day_on_disk.max(before);
        while let Some(entry) = self
            .read_before_history
            .first_entry()
            .filter(|entry| *entry.get() < before)
        {
            self.history_pruned_at = entry.remove_entry().0;
        }
        Ok(())
    }

    fn inherit(&mut self, imported: &Self, store: &str) -> Result<(), TieringRejection> {
        let folder_name = |state: &Self| state.folder.as_ref().map(|folder| folder.name.clone());
        if folder_name(self) == folder_name(imported) {
            return Ok(());
        }
        if self.moved_before > Date::MIN {
            return Err(TieringRejection::TooLateToImport);
        }
        let store = store.to_owned();
        *self = Self {
            folder: imported.folder.clone().map(|folder| TieringFolder { store, ..folder }),
            read_before_history: BTreeMap::new(),
            history_pruned_at: 0,
            // The cluster restarts the numbering of erasures.
            erased: 0,
            generation: imported.generation.max(self.generation),
            job: None,
            ..imported.clone()
        };
        for predecessor in self.predecessors.values_mut() {
            predecessor.erased = 0;
        }
        Ok(())
    }
}

/// The reason why the nodes' reports do not add up to a complete partition.
#[derive(Debug, thiserror::Error)]
enum UploadMismatch {
    #[error(
        "the replicas of {count} slots differ, the first being {first}: each fetches what it lacks from the others"
    )]
    ReplicasDiffer { count: usize, first: u16 },
    #[error("slot {slot} was written {upload_count} times")]
    WrongUploadCount { slot: u16, upload_count: usize },
}

impl UploadAttempt {
    /// Merges the report of a node that has just been removed from `awaited`.
    fn add_report(&mut self, report: &UploadReport) {
        self.next_day = self.next_day.min(report.next_day);
        self.runs.extend(report.runs.iter().cloned());
        for (slot, digest) in &report.digests {
            if self.digests.entry(*slot).or_insert(*digest) != digest {
                self.differing.insert(Slot(*slot));
            }
        }
    }

    /// Checks that the replicas agree and that each non-empty slot was uploaded exactly once. Called after all nodes
    /// have reported.
    fn check(&self) -> Result<(), UploadMismatch> {
        if let Some(first) = self.differing.iter().next() {
            let count = self.differing.len();
            let first = first.0;
            return Err(UploadMismatch::ReplicasDiffer { count, first });
        }
        for (slot, digest) in &self.digests {
            let upload_count = self.runs.iter().filter(|run| run.slots.contains(Slot(*slot))).count();
            if upload_count > 1 || (upload_count == 0 && digest.spans > 0) {
                return Err(UploadMismatch::WrongUploadCount {
                    slot: *slot,
                    upload_count,
                });
            }
        }
        Ok(())
    }
}
