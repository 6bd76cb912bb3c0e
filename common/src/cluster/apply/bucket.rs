//! What changes of the days in a bucket mean. Pure, as all of [`crate::cluster::apply`]; a store that is alone goes by it, too.
//!
//! Why no span is lost: a move begins only when the day is complete and each replica has all of its slots. It is given up with any change
//! of who holds what. And the day counts as moved only when all replicas have told the same of each slot, and one has written it.

use crate::cluster::state::event::{Event, when};
use crate::cluster::state::refused::Refused;
use crate::cluster::{
    BucketChange, BucketDays, BucketHome, BucketJob, ClusterState, Copied, DayOrigin, MovedDay, Moving, NodeId, Slot,
    SlotSet,
};
use crate::date::Date;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[cfg(test)]
mod tests;

/// What [`BucketDays`] has to know of the cluster, or of a store that is alone.
#[derive(Clone, Debug)]
pub struct BucketFacts {
    /// Of the state after the change
    pub version: u64,
    /// The first day that any tenant keeps, be it in a bin
    pub first_day: u32,
    /// As [`ClusterState::final_before`]
    pub final_before: u32,
    /// The number of the last erasure
    pub erasure: u64,
    /// As [`ClusterState::settled_holders`]
    pub holders: Result<BTreeSet<NodeId>, String>,
}

impl BucketFacts {
    pub fn of(state: &ClusterState) -> Self {
        Self {
            version: state.version + 1,
            first_day: state.gone_before(),
            final_before: state.final_before(),
            erasure: state.erasures.0.last().map_or(0, |last| last.number),
            holders: state.settled_holders(),
        }
    }
}

pub(super) fn change(state: &mut ClusterState, change: &BucketChange) -> Result<Vec<Event>, Refused> {
    let facts = BucketFacts::of(state);
    let changed = Arc::make_mut(&mut state.bucket).apply(change, &facts);
    let changed = changed.map_err(Refused::BadBucket)?;
    if changed {
        Arc::make_mut(&mut state.keeping).leave_before(state.bucket.begun_before());
    }
    Ok(when(changed, Event::BucketChanged))
}

/// Gives up the move after a command that may have changed what a node holds of its day.
pub(super) fn settle(state: &mut ClusterState, events: &[Event]) {
    let disturbs = |event: &Event| {
        matches!(
            event,
            Event::Placed(_)
                | Event::TransferPlanned(_)
                | Event::Released(_)
                | Event::LossAccepted
                | Event::LossAdmitted
                | Event::Reunited(_)
                | Event::ErasuresChanged
        )
    };
    if state.bucket.moving().is_some() && events.iter().any(disturbs) {
        Arc::make_mut(&mut state.bucket).job = None;
    }
}

impl BucketDays {
    /// Whether anything has changed.
    ///
    /// # Errors
    /// Says why not; nothing has changed.
    pub fn apply(&mut self, change: &BucketChange, facts: &BucketFacts) -> Result<bool, String> {
        let mut next = self.clone();
        match change {
            BucketChange::Home(home) => next.settle_in(home),
            BucketChange::BeginMove {
                generation,
                day,
                due_before,
                parts,
            } => {
                let moving = self.plan(*day, *due_before, parts, facts)?;
                next.begin(*generation, Some(moving), facts)?;
            }
            BucketChange::Copied(copied) => next.copied(copied, facts)?,
            BucketChange::GiveUp { generation, why } => next.give_up(*generation, why.clone()),
            BucketChange::BeginRewrite { generation } => next.begin(*generation, None, facts)?,
            BucketChange::Put { generation, day, moved } => next.put(*generation, *day, moved, facts)?,
            BucketChange::EndRewrite { generation } => {
                next.erased = self.job_of(*generation, false)?.erasure;
                next.job = None;
            }
            BucketChange::Release { before } => next.release(*before)?,
            BucketChange::Forget => next.days = next.days.split_off(&facts.first_day),
            BucketChange::Inherit { days, store } => next.inherit(days, store)?,
        }
        let changed = next != *self;
        *self = next;
        Ok(changed)
    }

    /// Earlier days are in the bucket, or on their way there: they must not change on the disks any more.
    pub fn begun_before(&self) -> u32 {
        self.moving().map_or(self.moved_before, |moving| moving.day + 1)
    }

    fn settle_in(&mut self, home: &BucketHome) {
        let former = self.home.replace(home.clone());
        if former.as_ref() == Some(home) {
            return;
        }
        self.job = None;
        if let Some(former) = former.filter(|former| former.folder != home.folder) {
            let own = self.days.values_mut().filter(|day| day.origin == DayOrigin::Own);
            own.for_each(|day| day.origin = DayOrigin::Inherited(former.folder.clone()));
        }
    }

    fn plan(
        &self,
        day: u32,
        due_before: u32,
        parts: &BTreeMap<NodeId, SlotSet>,
        facts: &BucketFacts,
    ) -> Result<Moving, String> {
        let before = due_before.min(facts.final_before);
        if self.job.is_some() || day != self.next_day(facts.first_day) || day >= before {
            return Err(format!("{} is not to be moved now", Date(day)));
        }
        let part_of = |node: &NodeId| (*node, parts.get(node).cloned().unwrap_or_default());
        Ok(Moving {
            day,
            awaited: facts.holders.clone()?.iter().map(part_of).collect(),
            runs: Vec::new(),
            digests: BTreeMap::new(),
            // Nodes tell of earlier ones.
            next_day: before,
        })
    }

    fn begin(&mut self, generation: u64, moving: Option<Moving>, facts: &BucketFacts) -> Result<(), String> {
        if self.home.is_none() || generation != self.generation + 1 {
            return Err("something else has begun to write to the bucket".to_owned());
        }
        let erasure = facts.erasure;
        (self.generation, self.job) = (generation, Some(BucketJob { erasure, moving }));
        Ok(())
    }

    fn job_of(&self, generation: u64, is_move: bool) -> Result<&BucketJob, String> {
        let is_meant = |job: &&BucketJob| generation == self.generation && job.moving.is_some() == is_move;
        let job = self.job.as_ref().filter(is_meant);
        job.ok_or_else(|| "the attempt was given up".to_owned())
    }

    fn give_up(&mut self, generation: u64, why: Option<String>) {
        if generation == self.generation
            && self.job.take().is_some()
            && let Some(why) = why
        {
            let before = self.failures.as_ref().map_or(0, |(count, _)| *count);
            self.failures = Some((before.saturating_add(1), why));
        }
    }

    fn copied(&mut self, copied: &Copied, facts: &BucketFacts) -> Result<(), String> {
        let mut job = self.job_of(copied.generation, true)?.clone();
        let Some(moving) = &mut job.moving else { return Ok(()) };
        if moving.awaited.remove(&copied.node).is_none() {
            return Ok(());
        }
        match moving.add(copied) {
            Err(why) => self.give_up(copied.generation, Some(format!("{}: {why}", Date(moving.day)))),
            Ok(()) if moving.awaited.is_empty() => self.show(moving, facts),
            Ok(()) => self.job = Some(job),
        }
        Ok(())
    }

    fn show(&mut self, moving: &Moving, facts: &BucketFacts) {
        if !moving.runs.is_empty() {
            let (runs, origin) = (moving.runs.clone(), DayOrigin::Own);
            self.days.insert(moving.day, MovedDay { runs, origin });
        }
        self.moved_before = moving.next_day.max(moving.day + 1);
        (self.job, self.failures) = (None, None);
        self.read_from_bucket(self.moved_before - 1, facts);
    }

    fn read_from_bucket(&mut self, before: u32, facts: &BucketFacts) {
        if before > self.read_before {
            self.earlier.entry(facts.version).or_insert(self.read_before);
            self.read_before = before;
        }
    }

    fn put(&mut self, generation: u64, day: u32, moved: &MovedDay, facts: &BucketFacts) -> Result<(), String> {
        self.job_of(generation, false)?;
        let is_same_day = self.days.get(&day).is_some_and(|known| known.origin == moved.origin);
        match &moved.origin {
            _ if is_same_day => {}
            // The disks have nothing of it, although it may be the newest.
            DayOrigin::Adopted(folder) if self.may_adopt(day, folder) => self.read_from_bucket(day + 1, facts),
            _ => return Err(format!("{} is not in the bucket", Date(day))),
        }
        self.days.insert(day, moved.clone());
        Ok(())
    }

    fn release(&mut self, before: u32) -> Result<(), String> {
        if before > self.read_before {
            return Err(format!("days before {} are still read from the disks", Date(before)));
        }
        self.on_disks_from = self.on_disks_from.max(before);
        while let Some(entry) = self.earlier.first_entry().filter(|entry| *entry.get() < before) {
            self.forgotten = entry.remove_entry().0;
        }
        Ok(())
    }

    fn inherit(&mut self, own: &Self, store: &str) -> Result<(), String> {
        let folder = |days: &Self| days.home.as_ref().map(|home| home.folder.clone());
        if folder(self) == folder(own) {
            return Ok(());
        }
        if self.moved_before > 0 {
            return Err("the cluster has begun to move days by itself".to_owned());
        }
        let store = store.to_owned();
        *self = Self {
            home: own.home.clone().map(|home| BucketHome { store, ..home }),
            earlier: BTreeMap::new(),
            forgotten: 0,
            // The cluster counts its erasures anew.
            erased: 0,
            generation: own.generation.max(self.generation),
            job: None,
            ..own.clone()
        };
        Ok(())
    }
}

impl Moving {
    /// Takes what a node has told, which is no longer awaited.
    fn add(&mut self, copied: &Copied) -> Result<(), String> {
        self.next_day = self.next_day.min(copied.next_day);
        self.runs.extend(copied.runs.iter().cloned());
        for (slot, digest) in &copied.digests {
            let first = self.digests.entry(*slot).or_insert(*digest);
            if first != digest {
                return Err(format!(
                    "of slot {slot}, node {} has {} spans, and another replica {} that are not the same",
                    copied.node, digest.spans, first.spans
                ));
            }
        }
        for (slot, digest) in &self.digests {
            let written = self.runs.iter().filter(|run| run.slots.contains(Slot(*slot))).count();
            if written > 1 || (written == 0 && digest.spans > 0 && self.awaited.is_empty()) {
                return Err(format!("slot {slot} was written {written} times"));
            }
        }
        Ok(())
    }
}
