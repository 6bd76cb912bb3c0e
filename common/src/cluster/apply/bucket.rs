//! What changes of the days in a bucket mean. Pure, as all of [`crate::cluster::apply`]; a store that is alone goes by it, too.
//!
//! Why no span is lost: a move begins only when the day is complete and each replica has all of its slots. It is given up with any change
//! of who holds what. And the day counts as moved only when all replicas have told the same of each slot, and one has written it.

use crate::cluster::state::event::{Event, when};
use crate::cluster::state::refused::Refused;
use crate::cluster::{
    BucketChange, BucketDays, BucketHome, BucketJob, BucketTask, ClusterState, Copied, DayOrigin, Keeping, MemberState,
    MovedDay, Moving, NodeId, Predecessor, Slot, SlotSet,
};
use crate::date::Date;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

mod recovery;
#[cfg(test)]
mod tests;
mod thinning;

/// What [`BucketDays`] has to know of the cluster, or of a store that is alone.
#[derive(Clone, Debug)]
pub struct BucketFacts {
    /// Of the state after the change
    pub version: u64,
    /// 0 where there is none yet
    pub today: u32,
    pub keeping: Arc<Keeping>,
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
            today: state.today.unwrap_or_default(),
            keeping: state.keeping.clone(),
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
        Arc::make_mut(&mut state.keeping).follow_bucket(change, &state.bucket);
    }
    Ok(when(changed, Event::BucketChanged))
}

/// Gives up the move after a command that may have changed what a node holds of its day, and stops waiting for members that are back
/// or removed.
pub(super) fn settle(state: &mut ClusterState, events: &[Event]) {
    if !state.bucket.left_behind.is_empty() {
        let members = &state.members;
        let is_missing = |id: &NodeId| {
            members
                .get(id)
                .is_some_and(|member| member.state != MemberState::Active)
        };
        Arc::make_mut(&mut state.bucket).left_behind.retain(is_missing);
    }
    // Closing days begins an epoch, but moves nothing. It happens each midnight, and a move may take longer than a day.
    let closes = events.first() == Some(&Event::KeepingChanged);
    if state.bucket.moving().is_some() && !closes && events.iter().any(Event::may_change_holdings) {
        Arc::make_mut(&mut state.bucket).job = None;
    }
}

fn given_up() -> String {
    "the attempt was aborted".to_owned()
}

fn not_there(day: u32) -> String {
    format!("partition {} is not in the bucket", Date(day))
}

impl BucketDays {
    /// Whether anything has changed. If so, [`Keeping::follow_bucket`] is to be called next.
    ///
    /// # Errors
    /// Says why not; nothing has changed.
    pub fn apply(&mut self, change: &BucketChange, facts: &BucketFacts) -> Result<bool, String> {
        let mut next = self.clone();
        match change {
            BucketChange::Home(home) => next.settle_in(home),
            BucketChange::BeginMove {
                generation,
                token,
                day,
                due_before,
                parts,
            } => {
                let moving = self.plan(*day, *due_before, parts, facts)?;
                next.begin(*generation, *token, BucketTask::Move(moving), facts)?;
            }
            BucketChange::Copied(copied) => next.copied(copied, facts)?,
            BucketChange::GiveUp { generation, why } => next.give_up(*generation, why.clone()),
            BucketChange::BeginRewrite { generation, token } => {
                next.begin(*generation, *token, BucketTask::Rewrite, facts)?;
            }
            BucketChange::Put { generation, day, moved } => next.put(*generation, *day, moved, facts)?,
            BucketChange::EndRewrite { generation } => {
                next.erased = self.rewrite_of(*generation)?.erasure;
                next.job = None;
            }
            BucketChange::BeginThinning { generation, token, day } => {
                self.ensure_due(*day, self.job.is_none(), facts)?;
                next.begin(*generation, *token, BucketTask::Thin { day: *day }, facts)?;
            }
            BucketChange::Thinned(thinned) => next.add_thinned(thinned, facts)?,
            BucketChange::ThinAgain { generation, day } => next.drop_thinned(*generation, *day)?,
            BucketChange::MoveAgain { day, why } => next.move_again(*day, why, facts)?,
            BucketChange::Repair { day } => next.repair(*day)?,
            BucketChange::Rewind => next.rewind(facts),
            BucketChange::Release { before } => next.release(*before)?,
            BucketChange::Forget => {
                next.days = next.days.split_off(&facts.first_day);
                next.to_repair = next.to_repair.split_off(&facts.first_day);
            }
            BucketChange::Inherit { days, store } => next.inherit(days, store)?,
            BucketChange::Recover(change) => next.recover(change, facts)?,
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
            return Err(format!("partition {} is not due to be moved to the bucket", Date(day)));
        }
        let part_of = |node: &NodeId| (*node, parts.get(node).cloned().unwrap_or_default());
        Ok(Moving {
            day,
            awaited: facts.holders.clone()?.iter().map(part_of).collect(),
            runs: Vec::new(),
            digests: BTreeMap::new(),
            differing: SlotSet::new(),
            // Nodes tell of earlier ones.
            next_day: before,
        })
    }

    fn begin(&mut self, generation: u64, token: u64, task: BucketTask, facts: &BucketFacts) -> Result<(), String> {
        if self.home.is_none() || generation != self.generation + 1 {
            return Err("another job has started writing to the bucket".to_owned());
        }
        let erasure = facts.erasure;
        (self.generation, self.token) = (generation, token);
        self.job = Some(BucketJob { erasure, task });
        Ok(())
    }

    fn job_of(&self, generation: u64) -> Result<&BucketJob, String> {
        let job = self.job.as_ref().filter(|_| generation == self.generation);
        job.ok_or_else(given_up)
    }

    fn rewrite_of(&self, generation: u64) -> Result<&BucketJob, String> {
        let job = Some(self.job_of(generation)?);
        job.filter(|job| job.task == BucketTask::Rewrite).ok_or_else(given_up)
    }

    fn give_up(&mut self, generation: u64, why: Option<String>) {
        if generation == self.generation
            && self.job.take().is_some()
            && let Some(why) = why
        {
            self.fail(why);
        }
    }

    fn fail(&mut self, why: String) {
        let before = self.failures.as_ref().map_or(0, |(count, _)| *count);
        self.failures = Some((before.saturating_add(1), why));
    }

    fn copied(&mut self, copied: &Copied, facts: &BucketFacts) -> Result<(), String> {
        let mut job = self.job_of(copied.generation)?.clone();
        let BucketTask::Move(moving) = &mut job.task else {
            return Err(given_up());
        };
        if moving.awaited.remove(&copied.node).is_none() {
            return Ok(());
        }
        moving.add(copied);
        // Only when all have told: then all slots that differ are known, and are evened out before one more attempt.
        if !moving.awaited.is_empty() {
            self.job = Some(job);
            return Ok(());
        }
        self.differing = moving.differing.clone();
        match moving.check() {
            Err(why) => self.give_up(copied.generation, Some(format!("{}: {why}", Date(moving.day)))),
            Ok(()) => self.show(moving, facts),
        }
        Ok(())
    }

    fn show(&mut self, moving: &Moving, facts: &BucketFacts) {
        // Only when a day is moved a second time. The merged partition has the spans of the disks, and more.
        let is_merged = |known: &MovedDay| {
            let has_adopted =
                |predecessor: &Predecessor| predecessor.is_writable() || predecessor.adopted.contains_key(&moving.day);
            matches!(&known.origin, DayOrigin::Adopted(folder) if self.predecessors.get(folder).is_some_and(has_adopted))
        };
        if !moving.runs.is_empty() && !self.days.get(&moving.day).is_some_and(is_merged) {
            let moved = MovedDay::new(moving.runs.clone(), DayOrigin::Own);
            self.days.insert(moving.day, moved);
        }
        self.moved_before = moving.next_day.max(moving.day + 1);
        (self.job, self.failures) = (None, None);
        self.read_from_bucket(self.moved_before - 1, facts);
    }

    pub(super) fn read_from_bucket(&mut self, before: u32, facts: &BucketFacts) {
        if before > self.read_before {
            self.earlier.entry(facts.version).or_insert(self.read_before);
            self.read_before = before;
        }
    }

    fn put(&mut self, generation: u64, day: u32, moved: &MovedDay, facts: &BucketFacts) -> Result<(), String> {
        self.rewrite_of(generation)?;
        let is_same_day = self.days.get(&day).is_some_and(|known| known.origin == moved.origin);
        match &moved.origin {
            _ if is_same_day => {}
            // The disks have nothing of it, although it may be the newest.
            DayOrigin::Adopted(folder) if self.may_adopt(day, folder) => self.read_from_bucket(day + 1, facts),
            _ => return Err(not_there(day)),
        }
        self.days.insert(day, moved.clone());
        self.to_repair.remove(&day);
        Ok(())
    }

    fn move_again(&mut self, day: u32, why: &str, facts: &BucketFacts) -> Result<(), String> {
        if !self.is_on_disks(day) {
            return Err(format!(
                "partition {} is not both in the bucket and on local disks",
                Date(day)
            ));
        }
        self.take_back(day, facts);
        self.fail(format!("{}: {why}", Date(day)));
        Ok(())
    }

    /// This day and later ones count as not moved. The disks have them, unless they are adopted or have no spans.
    pub(super) fn take_back(&mut self, from: u32, facts: &BucketFacts) {
        if from >= self.moved_before {
            return;
        }
        self.days
            .retain(|day, of| *day < from || matches!(of.origin, DayOrigin::Adopted(_)));
        self.to_repair.retain(|day| self.days.contains_key(day));
        (self.moved_before, self.job) = (from, None);
        self.read_before = self.read_before.min(from);
        // Queries that have begun by another border begin anew.
        self.earlier.clear();
        self.forgotten = facts.version;
    }

    fn repair(&mut self, day: u32) -> Result<(), String> {
        if !self.days.contains_key(&day) {
            return Err(not_there(day));
        }
        // One that runs does not know of it, and would count it as done.
        if self.to_repair.insert(day) && self.moving().is_none() {
            self.job = None;
        }
        Ok(())
    }

    fn rewind(&mut self, facts: &BucketFacts) {
        if let Some(from) = self.rewound(facts.today) {
            self.take_back(from, facts);
            self.on_disks_from = self.on_disks_from.min(from);
        }
    }

    fn release(&mut self, before: u32) -> Result<(), String> {
        if before > self.read_before {
            return Err(format!(
                "partitions before {} are still read from local disks",
                Date(before)
            ));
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
            return Err("the cluster has already started moving its own partitions to the bucket".to_owned());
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
        for predecessor in self.predecessors.values_mut() {
            predecessor.erased = 0;
        }
        Ok(())
    }
}

impl Moving {
    /// Takes what a node has told, which is no longer awaited.
    fn add(&mut self, copied: &Copied) {
        self.next_day = self.next_day.min(copied.next_day);
        self.runs.extend(copied.runs.iter().cloned());
        for (slot, digest) in &copied.digests {
            if self.digests.entry(*slot).or_insert(*digest) != digest {
                self.differing.insert(Slot(*slot));
            }
        }
    }

    /// Once all have told.
    fn check(&self) -> Result<(), String> {
        if let Some(first) = self.differing.iter().next() {
            let (count, first) = (self.differing.len(), first.0);
            return Err(format!(
                "the replicas of {count} slots differ, the first being {first}: each fetches what it lacks from the others"
            ));
        }
        for (slot, digest) in &self.digests {
            let written = self.runs.iter().filter(|run| run.slots.contains(Slot(*slot))).count();
            if written > 1 || (written == 0 && digest.spans > 0) {
                return Err(format!("slot {slot} was written {written} times"));
            }
        }
        Ok(())
    }
}
