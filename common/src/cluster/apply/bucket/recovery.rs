//! The meaning of each [`RecoveryChange`].

use super::{BucketFacts, not_there};
use crate::cluster::{
    Adoption, BucketDays, BucketHome, DayOrigin, Keeping, MovedDay, Ownership, Predecessor, RecoveryChange, ThinStage,
    ThinnedDay,
};
use crate::date::Date;
use crate::ids::Epoch;

impl BucketDays {
    pub(super) fn recover(&mut self, change: &RecoveryChange, facts: &BucketFacts) -> Result<(), String> {
        match change {
            RecoveryChange::NewFolder { home, found_on, erased } => self.change_folder(home, *found_on, *erased),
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
            RecoveryChange::Adopt(adoption) => self.adopt(adoption, facts)?,
            RecoveryChange::Claim { folders } => {
                let claimed = self.predecessors.iter_mut().filter(|(name, _)| folders.contains(*name));
                for (_, predecessor) in claimed {
                    predecessor.ownership = predecessor.ownership.max(Ownership::Claimed);
                }
            }
            RecoveryChange::BeginSweep => self.begin_sweep(facts)?,
            RecoveryChange::EndSweep => {
                for predecessor in self.predecessors_in(Ownership::Sweeping) {
                    predecessor.ownership = Ownership::Owned;
                }
            }
            RecoveryChange::DiscardLostObjects { day } => self.discard_lost_objects(*day, facts)?,
            RecoveryChange::Abandon => self.abandon(facts),
        }
        Ok(())
    }

    fn change_folder(&mut self, home: &BucketHome, found_on: u32, erased: u64) {
        let former = self.home.as_ref().map(|former| former.folder.clone());
        if former.as_ref() == Some(&home.folder) {
            return;
        }
        self.settle_in(home);
        // What the former folder's owner has taken over belongs to that store, which may still run.
        for predecessor in self.predecessors.values_mut() {
            if predecessor.ownership == Ownership::Owned {
                predecessor.erased = erased;
            }
            predecessor.ownership = Ownership::Foreign;
        }
        if let Some(former) = former {
            let predecessor = Predecessor {
                erased,
                ..Predecessor::new(found_on)
            };
            self.predecessors.insert(former, predecessor);
        }
    }

    fn add_predecessor(&mut self, folder: &str, found_on: u32) {
        if self.home.as_ref().is_some_and(|home| home.folder != folder) {
            let entry = self.predecessors.entry(folder.to_owned());
            entry.or_insert_with(|| Predecessor::new(found_on));
        }
    }

    fn readable_predecessor(&mut self, folder: &str) -> Result<&mut Predecessor, String> {
        let predecessor = self.predecessors.get_mut(folder);
        let readable = predecessor.filter(|predecessor| !predecessor.is_writable());
        readable.ok_or_else(|| format!("there is nothing to adopt from the folder {folder}"))
    }

    fn predecessors_in(&mut self, step: Ownership) -> impl Iterator<Item = &mut Predecessor> {
        let all = self.predecessors.values_mut();
        all.filter(move |predecessor| predecessor.ownership == step)
    }

    fn adopt(&mut self, adoption: &Adoption, facts: &BucketFacts) -> Result<(), String> {
        let Adoption { folder, day, .. } = adoption;
        self.rewrite_of(adoption.generation)?;
        // The merge has only seen the bucket: spans of the day that are still on the disks would be hidden by it.
        if *day >= self.moved_before {
            return Err(format!("partition {} has not been moved to the bucket yet", Date(*day)));
        }
        let predecessor = self.readable_predecessor(folder)?;
        predecessor.adopted.insert(*day, adoption.version);
        if let Some(merged) = &adoption.merged {
            let origin = DayOrigin::Adopted(folder.clone());
            self.days.insert(*day, MovedDay::new(merged.runs.clone(), origin));
            self.to_repair.remove(day);
            // The disks do not have all of it, although it may be the newest.
            self.read_from_bucket(day + 1, facts);
        }
        Ok(())
    }

    fn begin_sweep(&mut self, facts: &BucketFacts) -> Result<(), String> {
        let is_unlisted = |predecessor: &Predecessor| !predecessor.is_writable() && predecessor.listed.is_none();
        if self.predecessors.values().any(is_unlisted) || self.to_adopt(facts.first_day).next().is_some() {
            return Err("some partitions have not been adopted yet".to_owned());
        }
        for predecessor in self.predecessors_in(Ownership::Claimed) {
            predecessor.ownership = Ownership::Sweeping;
            predecessor.listed = None;
            predecessor.unfinished.clear();
            predecessor.adopted.clear();
        }
        Ok(())
    }

    fn discard_lost_objects(&mut self, day: u32, facts: &BucketFacts) -> Result<(), String> {
        if self.days.contains_key(&day) {
            return self.repair(day);
        }
        if !self.to_adopt(facts.first_day).any(|(_, pending)| pending == day) {
            return Err(not_there(day));
        }
        self.to_repair.insert(day);
        Ok(())
    }

    fn abandon(&mut self, facts: &BucketFacts) {
        self.take_back(self.on_disks_from, facts);
        self.bucket_only_before = self.bucket_only_before.min(self.moved_before);
        self.days.clear();
        self.to_repair.clear();
        self.predecessors.clear();
        self.home = None;
        self.job = None;
        self.failures = None;
    }
}

impl Keeping {
    /// Records whether an adopted partition is downsampled, in place of what was true of this store's own version.
    pub(super) fn follow_adoption(&mut self, adoption: &Adoption) {
        let Some(merged) = &adoption.merged else { return };
        let Some(sampling) = merged.sampling else {
            // An operator's decision to keep the day in full still holds.
            if self.days.get(&adoption.day).is_some_and(ThinnedDay::is_shown) {
                self.days.remove(&adoption.day);
            }
            return;
        };
        let record = ThinnedDay {
            stage: ThinStage::Final,
            one_in: sampling.one_in,
            spans_before: sampling.spans_before,
            spans_after: merged.runs.iter().map(|run| run.spans).sum(),
            epoch: Epoch(0),
        };
        self.days.insert(adoption.day, record);
        // Stores look at records only once there has been an attempt.
        self.attempts = self.attempts.max(1);
    }
}
