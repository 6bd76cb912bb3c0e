//! Applies each kind of [`RecoveryChange`].

use super::{TieringContext, TieringRejection};
use crate::{
    ColdPartition, DownsamplingRecord, DownsamplingStage, DownsamplingState, FolderOwnership, PartitionAdoption,
    PartitionOrigin, PredecessorFolder, RecoveryChange, TieringFolder, TieringState, UploadAttempt,
};
use common_model::date::Date;
use common_model::ids::Epoch;
use std::collections::BTreeSet;

impl TieringState {
    pub(super) fn recover(
        &mut self,
        change: &RecoveryChange,
        context: &TieringContext,
    ) -> Result<(), TieringRejection> {
        match change {
            RecoveryChange::NewFolder {
                folder: new_folder,
                found_on,
                erased,
                awaits_takeover,
            } => {
                self.change_folder(new_folder, *found_on, *erased);
                self.awaits_takeover = *awaits_takeover;
            }
            RecoveryChange::AddPredecessor { folder, found_on } => self.add_predecessor(folder, *found_on),
            RecoveryChange::Listed {
                folder,
                partitions,
                unfinished,
            } => {
                let predecessor = self.readable_predecessor(folder)?;
                predecessor.listed = Some(partitions.clone());
                predecessor.unfinished.clone_from(unfinished);
            }
            RecoveryChange::Adopt(adoption) => self.adopt(adoption, context)?,
            RecoveryChange::Claim { folders } => self.claim(folders),
            RecoveryChange::TakeOver {
                folders, own_folder, ..
            } => self.take_over(folders, own_folder),
            RecoveryChange::ForgetExpired { day } => self.forget_expired(*day, context),
            RecoveryChange::BeginSweep => self.begin_sweep(context)?,
            RecoveryChange::EndSweep => {
                for predecessor in self.predecessors_in(FolderOwnership::Sweeping) {
                    predecessor.ownership = FolderOwnership::Owned;
                }
            }
            RecoveryChange::DiscardLostObjects { day } => self.discard_lost_objects(*day, context)?,
            RecoveryChange::Abandon => self.abandon(context),
        }
        Ok(())
    }

    fn change_folder(&mut self, folder: &TieringFolder, found_on: Date, erased: u64) {
        let previous = self.folder.as_ref().map(|previous| previous.name.clone());
        if previous.as_ref() == Some(&folder.name) {
            return;
        }
        self.set_folder(folder);
        // Folders that the previous folder's owner took over belong to that store, which may still be running.
        for predecessor in self.predecessors.values_mut() {
            if predecessor.ownership == FolderOwnership::Owned {
                predecessor.erased = erased;
            }
            predecessor.ownership = FolderOwnership::Foreign;
        }
        if let Some(previous) = previous {
            let predecessor = PredecessorFolder {
                erased,
                ..PredecessorFolder::new(found_on)
            };
            self.predecessors.insert(previous, predecessor);
        }
    }

    fn claim(&mut self, folders: &BTreeSet<String>) {
        let claimed = self.predecessors.iter_mut().filter(|(name, _)| folders.contains(*name));
        for (_, predecessor) in claimed {
            predecessor.ownership = predecessor.ownership.max(FolderOwnership::Claimed);
        }
    }

    fn take_over(&mut self, folders: &BTreeSet<String>, own_folder: &TieringFolder) {
        if self.awaits_takeover {
            self.awaits_takeover = false;
            self.set_folder(own_folder);
            self.failures = None;
            // The leader may have found the name in a predecessor's marker, which is written before this change.
            self.predecessors.remove(&own_folder.name);
        }
        self.claim(folders);
    }

    fn forget_expired(&mut self, day: Date, context: &TieringContext) {
        if self.is_on_disks(day) {
            self.revert_uploads_from(day, context);
        }
        self.days.remove(&day);
        self.to_repair.remove(&day);
    }

    /// Ends an upload of a store that awaits its takeover. Each node with spans has reported all runs of the
    /// predecessor's version, which now replaces the local partition.
    pub(super) fn complete_comparison(&mut self, mut upload: UploadAttempt, context: &TieringContext) {
        let day = upload.day;
        let runs = std::mem::take(&mut upload.runs);
        if !runs.is_empty() {
            let Some(folder) = self.predecessor_with(day) else {
                self.job = None;
                return;
            };
            let partition = ColdPartition::new(runs, PartitionOrigin::Adopted(folder.to_owned()));
            self.days.entry(day).or_insert(partition);
            self.read_from_bucket(day + 1, context);
        }
        self.complete_upload(&upload, context);
    }

    fn add_predecessor(&mut self, folder: &str, found_on: Date) {
        if self.folder.as_ref().is_some_and(|current| current.name != folder) {
            let entry = self.predecessors.entry(folder.to_owned());
            entry.or_insert_with(|| PredecessorFolder::new(found_on));
        }
    }

    fn readable_predecessor(&mut self, folder: &str) -> Result<&mut PredecessorFolder, TieringRejection> {
        let predecessor = self.predecessors.get_mut(folder);
        let readable = predecessor.filter(|predecessor| !predecessor.is_writable());
        readable.ok_or_else(|| TieringRejection::NothingToAdopt(folder.to_owned()))
    }

    fn predecessors_in(&mut self, ownership: FolderOwnership) -> impl Iterator<Item = &mut PredecessorFolder> {
        let all = self.predecessors.values_mut();
        all.filter(move |predecessor| predecessor.ownership == ownership)
    }

    fn adopt(&mut self, adoption: &PartitionAdoption, context: &TieringContext) -> Result<(), TieringRejection> {
        let PartitionAdoption { folder, day, .. } = adoption;
        self.current_rewrite_job(adoption.generation)?;
        // The merge has only read object storage, so it would hide spans of this day that are still only on the local
        // disks.
        if *day >= self.moved_before {
            return Err(TieringRejection::NotUploadedYet(*day));
        }
        let predecessor = self.readable_predecessor(folder)?;
        predecessor.adopted.insert(*day, adoption.version);
        if let Some(merged) = &adoption.merged {
            let origin = PartitionOrigin::Adopted(folder.clone());
            let mut partition = ColdPartition::new(merged.runs.clone(), origin);
            if let Some(existing) = self.days.remove(day) {
                partition.unmerged = existing.unmerged;
            }
            self.days.insert(*day, partition);
            self.to_repair.remove(day);
            // The local disks do not have all of its spans, even if it is the newest cold partition.
            self.read_from_bucket(*day + 1, context);
        }
        Ok(())
    }

    fn begin_sweep(&mut self, context: &TieringContext) -> Result<(), TieringRejection> {
        let is_unlisted = |predecessor: &PredecessorFolder| !predecessor.is_writable() && predecessor.listed.is_none();
        if self.predecessors.values().any(is_unlisted) || self.to_adopt(context.first_day).next().is_some() {
            return Err(TieringRejection::AdoptionIncomplete);
        }
        for predecessor in self.predecessors_in(FolderOwnership::Claimed) {
            predecessor.ownership = FolderOwnership::Sweeping;
            predecessor.listed = None;
            predecessor.unfinished.clear();
            predecessor.adopted.clear();
        }
        Ok(())
    }

    fn discard_lost_objects(&mut self, day: Date, context: &TieringContext) -> Result<(), TieringRejection> {
        if self.days.contains_key(&day) {
            return self.repair(day);
        }
        if !self.to_adopt(context.first_day).any(|(_, pending)| pending == day) {
            return Err(TieringRejection::NotInBucket(day));
        }
        self.to_repair.insert(day);
        Ok(())
    }

    fn abandon(&mut self, context: &TieringContext) {
        self.revert_uploads_from(self.first_day_on_disk, context);
        self.bucket_only_before = self.bucket_only_before.min(self.moved_before);
        self.days.clear();
        self.to_repair.clear();
        self.predecessors.clear();
        self.folder = None;
        self.awaits_takeover = false;
        self.job = None;
        self.failures = None;
    }
}

impl DownsamplingState {
    /// Records whether an adopted partition is downsampled, replacing the record for this store's own version.
    pub(super) fn record_adoption(&mut self, adoption: &PartitionAdoption) {
        let Some(merged) = &adoption.merged else { return };
        let Some(sampling) = merged.sampling else {
            // An operator's decision to keep the day in full still holds.
            if self
                .days
                .get(&adoption.day)
                .is_some_and(DownsamplingRecord::is_downsampled)
            {
                self.days.remove(&adoption.day);
            }
            return;
        };
        let record = DownsamplingRecord {
            stage: DownsamplingStage::Final,
            one_in: sampling.one_in,
            spans_before: sampling.spans_before,
            spans_after: merged.runs.iter().map(|run| run.spans).sum(),
            epoch: Epoch(0),
        };
        self.days.insert(adoption.day, record);
        // Stores only consult the records once there has been an attempt.
        self.attempts = self.attempts.max(1);
    }
}
