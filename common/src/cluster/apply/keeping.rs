//! What changes of closed and thinned days mean. Pure, as all of [`crate::cluster::apply`]; a store that is alone goes by it, too.
//!
//! Why all replicas show the same: a making begins only when each of them has all of its slots, of the day and of the two beside it.
//! It is given up with any change of who holds what. And the edition is shown only when all have made it, with equal tallies.
//! Replicas may differ by writes that were never acknowledged: then they even those out, and try again.

use crate::cluster::state::event::{Event, when};
use crate::cluster::state::refused::Refused;
use crate::cluster::{
    Closing, ClusterState, KeepChange, KeepOrder, Keeping, Made, Making, NodeId, Slot, SlotSet, ThinStage, ThinnedDay,
};
use crate::date::Date;
use crate::ids::Epoch;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What [`Keeping`] has to know of the cluster, or of a store that is alone.
#[derive(Clone, Debug)]
pub struct KeepFacts {
    pub today: Option<u32>,
    /// The first day that is on the disks
    pub first_day: u32,
    /// As [`ClusterState::complete_before`]
    pub complete_before: u32,
    /// Spans are written under it
    pub epoch: Epoch,
    /// It begins when days are closed
    pub next_epoch: Epoch,
    /// As [`ClusterState::settled_holders`]
    pub holders: Result<BTreeSet<NodeId>, String>,
    /// A disk is full, or nearly: its node may be out of sync, or give slots away, until whole editions are deleted
    pub lacks_room: bool,
}

impl KeepFacts {
    pub fn of(state: &ClusterState) -> Self {
        Self {
            today: state.today,
            first_day: state.gone_before(),
            complete_before: state.complete_before(),
            epoch: state.epoch,
            next_epoch: Epoch(state.epoch.0 + 1),
            holders: state.settled_holders(),
            lacks_room: state.members.values().any(|member| member.full || member.crowded),
        }
    }
}

pub(super) fn change(state: &mut ClusterState, change: &KeepChange) -> Result<Vec<Event>, Refused> {
    let (facts, was_closed) = (KeepFacts::of(state), state.keeping.closed_before());
    let changed = Arc::make_mut(&mut state.keeping).apply(change, &facts);
    let mut events = when(changed.map_err(Refused::BadKeeping)?, Event::KeepingChanged);
    if state.keeping.closed_before() != was_closed {
        state.epoch = facts.next_epoch;
        events.push(Event::Placed(state.epoch));
    }
    Ok(events)
}

/// Gives up the making after a command that may have changed what a node holds of its day.
pub(super) fn settle(state: &mut ClusterState, events: &[Event]) {
    // Closing days begins an epoch, but moves nothing. It happens each midnight, and a making may take longer than a day.
    if events.first() == Some(&Event::KeepingChanged) {
        return;
    }
    // A node that was set back, and has the only copy of a slot, may have the whole edition of it and not the thinned one.
    if events.contains(&Event::LossAccepted) {
        Arc::make_mut(&mut state.keeping).thin_again();
    }
    let Some(making) = &state.keeping.making else { return };
    let holders = state.placement.all_owners().into_iter().flatten().collect();
    if events.iter().any(Event::may_change_holdings) || !making.awaited.is_subset(&holders) {
        Arc::make_mut(&mut state.keeping).making = None;
    }
}

impl Keeping {
    /// Whether anything has changed.
    ///
    /// # Errors
    /// Says why not; nothing has changed.
    pub fn apply(&mut self, change: &KeepChange, facts: &KeepFacts) -> Result<bool, String> {
        let mut next = self.clone();
        match change {
            KeepChange::Order(order) => next.order(order, facts)?,
            KeepChange::Close { before } => next.close(*before, facts)?,
            KeepChange::Reopen => next.reopen(facts),
            KeepChange::Begin { day } => next.begin(*day, facts)?,
            KeepChange::Made(made) => next.made(made, facts)?,
            KeepChange::GiveUp { attempt } => drop(next.making.take_if(|making| making.attempt == *attempt)),
            KeepChange::Age { passed, clock } => next.age(*passed, *clock),
            KeepChange::Finish { day } => next.finish(*day, facts)?,
            KeepChange::Leave { before } => next.leave(*before, facts)?,
            KeepChange::Adopt(own) => next.adopt(own, facts)?,
        }
        if next == *self {
            return Ok(false);
        }
        next.forget_before(facts.first_day);
        *self = next;
        Ok(true)
    }

    /// The day that is to be thinned now: it is old enough, and the day after it is complete, too.
    pub fn due_day(&self, facts: &KeepFacts) -> Option<u32> {
        let day = self.next_day(facts.first_day);
        (day < self.due_before(facts.today?) && day + 1 < facts.complete_before).then_some(day)
    }

    fn order(&mut self, order: &KeepOrder, facts: &KeepFacts) -> Result<(), String> {
        match order {
            KeepOrder::SetRules(rules) if *rules == self.rules => Ok(()),
            // They are checked by whoever proposes them: what a plan means may change with the release, and what a command does may not.
            KeepOrder::SetRules(rules) => {
                (self.rules, self.making) = (rules.clone(), None);
                Ok(())
            }
            KeepOrder::Undo { day } if self.is_at_stake(*day, facts) => {
                self.spare(*day, facts.epoch);
                Ok(())
            }
            KeepOrder::Undo { day } => self.turn(*day, facts, |stage| match stage {
                ThinStage::Final => Err("the undo period is over, and the spans that were not kept are deleted"),
                _ => Ok(ThinStage::Undone),
            }),
            KeepOrder::Redo { day } => self.turn(*day, facts, |stage| match stage {
                ThinStage::Undone | ThinStage::Again => Ok(ThinStage::Again),
                _ => Err("the partition is downsampled: it can be downsampled again only after an undo"),
            }),
            KeepOrder::Confirm { day } => self.turn(*day, facts, |stage| match stage {
                ThinStage::Undoable { until, left_seconds } => Ok(ThinStage::Undoable {
                    left_seconds: 0,
                    until: until.saturating_sub(left_seconds),
                }),
                ThinStage::Final => Ok(stage),
                _ => Err("downsampling was undone, and the partition has all its spans"),
            }),
        }
    }

    /// Whether a day is being thinned; in the bucket, whether it may be at any moment.
    fn is_at_stake(&self, day: u32, facts: &KeepFacts) -> bool {
        let due_in_bucket = facts.first_day..self.left_before.min(self.due_before(facts.today.unwrap_or(0)));
        (due_in_bucket.contains(&day) && !self.days.contains_key(&day))
            || self.making.as_ref().is_some_and(|making| making.day == day)
    }

    /// Gives a day that was thinned another stage.
    fn turn(
        &mut self,
        day: u32,
        facts: &KeepFacts,
        next: impl FnOnce(ThinStage) -> Result<ThinStage, &'static str>,
    ) -> Result<(), String> {
        let refused = |why| format!("{}: {why}", Date(day));
        let known = self.days.get_mut(&day).filter(|_| day >= facts.first_day);
        let known = known.ok_or_else(|| refused("the partition was not downsampled, or is past its retention"))?;
        known.stage = next(known.stage).map_err(refused)?;
        Ok(())
    }

    /// Leaves the day whole that is being thinned: so an operator gets past one that fails again and again.
    fn spare(&mut self, day: u32, epoch: Epoch) {
        let whole = ThinnedDay {
            stage: ThinStage::Undone,
            one_in: 1,
            spans_before: 0,
            spans_after: 0,
            epoch,
        };
        self.days.entry(day).or_insert(whole).stage = ThinStage::Undone;
        (self.making, self.judged_before) = (None, self.judged_before.max(day + 1));
        self.uneven = SlotSet::new();
    }

    fn leave(&mut self, before: u32, facts: &KeepFacts) -> Result<(), String> {
        let final_before = self.final_before(facts.first_day, facts.complete_before, facts.today);
        if before > final_before.max(self.left_before) {
            return Err(format!("partitions before {} may still change", Date(before)));
        }
        self.leave_before(before);
        Ok(())
    }

    fn close(&mut self, before: u32, facts: &KeepFacts) -> Result<(), String> {
        if before <= self.closed_before() {
            return Ok(());
        }
        if facts.today.is_none_or(|today| before >= today) {
            return Err("a partition must stay writable for one day after its end".to_owned());
        }
        if let Some(until) = facts.today.and_then(|today| self.closing_pause(today)) {
            return Err(format!("making partitions read-only is paused until {}", Date(until)));
        }
        // Hints for a node whose disk turns out to be lost are written under the epoch of then, which must still take their days.
        facts.holders.as_ref().map_err(Clone::clone)?;
        self.add_closing(facts.next_epoch, before);
        Ok(())
    }

    pub(super) fn add_closing(&mut self, from: Epoch, before: u32) {
        self.closings.retain(|closing| closing.from != from);
        self.closings.push(Closing { from, before });
    }

    /// What was thinned by the wrong clock is whole again, until it is due by the right one.
    fn reopen(&mut self, facts: &KeepFacts) {
        let Some(first_open) = facts.today.and_then(|today| self.to_reopen(today)) else {
            return;
        };
        self.thin_again();
        self.days.retain(|day, _| *day < first_open);
        (self.making, self.judged_before) = (None, self.judged_before.min(first_open));
        self.add_closing(facts.next_epoch, first_open);
    }

    /// Has the days on the disks that can be undone be whole, and thinned anew.
    fn thin_again(&mut self) {
        let days = self.days.range_mut(self.left_before..).map(|(_, day)| day);
        for day in days.filter(|day| matches!(day.stage, ThinStage::Undoable { .. })) {
            day.stage = ThinStage::Again;
        }
    }

    fn begin(&mut self, day: u32, facts: &KeepFacts) -> Result<(), String> {
        if self.making.is_some() || self.due_day(facts) != Some(day) {
            return Err(format!("partition {} is not due for downsampling", Date(day)));
        }
        self.attempts += 1;
        self.making = Some(Making {
            day,
            attempt: self.attempts,
            awaited: facts.holders.clone()?,
            tallies: BTreeMap::new(),
            // Nodes tell of earlier ones. This one may still get spans.
            next_day: facts.complete_before,
            differs: None,
        });
        Ok(())
    }

    fn made(&mut self, made: &Made, facts: &KeepFacts) -> Result<(), String> {
        let making = self.making.as_mut().filter(|making| making.attempt == made.attempt);
        let making = making.ok_or("the attempt was aborted")?;
        if !making.awaited.remove(&made.node) {
            return Ok(());
        }
        making.next_day = making.next_day.min(made.next_day);
        for (slot, tally) in &made.tallies {
            let first = making.tallies.entry(*slot).or_insert(*tally);
            if (first.after, first.sum) != (tally.after, tally.sum) {
                self.uneven.insert(Slot(*slot));
                making.differs = Some(format!(
                    "of slot {slot}, node {} would keep {} spans, and another replica {} that are not the same",
                    made.node, tally.after, first.after
                ));
            }
        }
        let is_whole = |making: &mut Making| making.awaited.is_empty() && making.differs.is_none();
        if let Some(making) = self.making.take_if(is_whole) {
            self.show(&making, made, facts.epoch);
        }
        Ok(())
    }

    fn show(&mut self, making: &Making, last: &Made, epoch: Epoch) {
        self.uneven = SlotSet::new();
        if making.day >= self.judged_before {
            self.judged_before = making.next_day.max(making.day + 1);
        }
        let (spans_before, spans_after) = making.tallies.values().fold((0_u64, 0_u64), |(before, after), of| {
            (before.saturating_add(of.before), after.saturating_add(of.after))
        });
        if spans_before == 0 {
            self.days.remove(&making.day);
            return;
        }
        let day = ThinnedDay {
            stage: ThinStage::Undoable {
                left_seconds: last.time.period,
                until: last.time.clock.saturating_add(last.time.period),
            },
            one_in: self.rules.as_ref().map_or(1, |rules| rules.one_in),
            spans_before,
            spans_after,
            epoch,
        };
        self.days.insert(making.day, day);
    }

    fn age(&mut self, passed: u64, clock: u64) {
        for day in self.days.values_mut() {
            if let ThinStage::Undoable { left_seconds, until } = &mut day.stage
                && *left_seconds > 0
            {
                *left_seconds = left_seconds.saturating_sub(passed);
                *until = clock.saturating_add(*left_seconds);
            }
        }
    }

    fn finish(&mut self, day: u32, facts: &KeepFacts) -> Result<(), String> {
        if !facts.lacks_room {
            facts.holders.as_ref().map_err(Clone::clone)?;
        }
        self.turn(day, facts, |stage| match stage {
            ThinStage::Undoable { left_seconds: 0, .. } | ThinStage::Final => Ok(ThinStage::Final),
            _ => Err("downsampling can still be undone, or has been undone"),
        })
    }

    fn adopt(&mut self, own: &Self, facts: &KeepFacts) -> Result<(), String> {
        if self.attempts > 0 {
            return Err("the cluster has already started downsampling its own partitions".to_owned());
        }
        let mut closings = std::mem::take(&mut self.closings);
        if closings.last().map_or(0, |last| last.before) < own.closed_before() {
            let (from, before) = (facts.next_epoch, own.closed_before());
            closings.push(Closing { from, before });
        }
        *self = Self {
            rules: self.rules.take().or_else(|| own.rules.clone()),
            closings,
            judged_before: own.judged_before,
            left_before: self.left_before.max(own.left_before),
            days: own.days.clone(),
            making: None,
            attempts: own.attempts.max(1),
            uneven: SlotSet::new(),
            closing_paused_until: self.closing_paused_until,
        };
        Ok(())
    }

    /// Of days that have left the disks.
    fn forget_before(&mut self, first_day: u32) {
        self.days = self.days.split_off(&first_day);
        self.making.take_if(|making| making.day < first_day);
        // Only the first ones: without a later one, that before it would hold for its epochs.
        let idle = self.closings.iter().take_while(|of| of.before <= first_day).count();
        self.closings.drain(..idle.min(self.closings.len().saturating_sub(1)));
    }
}

#[cfg(test)]
mod tests;
