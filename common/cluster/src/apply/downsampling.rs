//! Applies changes to read-only and downsampled partitions.
//!
//! All replicas serve the same data, for three reasons. An attempt only starts when every replica has all data of its
//! slots, for the partition and both of its neighbors. Any change to the data that nodes hold aborts it. And the
//! downsampled variant only becomes visible once all replicas have built it with equal tallies. Replicas can differ by
//! writes that were never acknowledged; they then sync with each other and try again.

use crate::state::event::{ClusterEvent, event_if};
use crate::state::rejection::{CommandRejection, DownsamplingRejection, UnsettledReplicas};
use crate::{
    AttemptReport, ClusterState, DownsamplingAttempt, DownsamplingChange, DownsamplingRecord, DownsamplingRequest,
    DownsamplingStage, DownsamplingState, FeatureLevel, NodeId, ReadOnlyBoundary, Slot, SlotSet,
};
use common_model::date::Date;
use common_model::ids::Epoch;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The information that [`DownsamplingState`] needs about the cluster.
#[derive(Clone, Debug)]
pub struct DownsamplingContext {
    pub today: Option<Date>,
    /// The first day that is stored on the disks.
    pub first_day: Date,
    /// See [`ClusterState::complete_before`].
    pub complete_before: Date,
    /// The epoch that new spans are written under.
    pub epoch: Epoch,
    /// The epoch that starts if partitions are closed.
    pub next_epoch: Epoch,
    /// See [`ClusterState::settled_holders`].
    pub holders: Result<BTreeSet<NodeId>, UnsettledReplicas>,
    /// True if some disk is full or nearly full. Its node may stay stale, or give up slots, until full variants are
    /// deleted.
    pub is_low_on_space: bool,
}

impl DownsamplingContext {
    pub fn from_state(state: &ClusterState) -> Self {
        // A standalone store has no replicas that an unfinished erasure could make differ. Waiting for one would let an
        // unreachable bucket stop downsampling, and fill the disk.
        let holders = if state.is_standalone() {
            Ok(BTreeSet::from([crate::STANDALONE_NODE]))
        } else {
            state.settled_holders()
        };
        Self {
            today: state.today,
            first_day: state.first_stored_day(),
            complete_before: state.complete_before(),
            epoch: state.epoch,
            next_epoch: state.next_epoch(),
            holders,
            is_low_on_space: state.members.values().any(|member| member.full || member.disk_pressure),
        }
    }
}

pub(super) fn apply_change(
    state: &mut ClusterState,
    change: &DownsamplingChange,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let context = DownsamplingContext::from_state(state);
    let old_closed_before = state.downsampling.closed_before();
    let changed = Arc::make_mut(&mut state.downsampling).apply(change, &context);
    let mut events = event_if(changed?, ClusterEvent::DownsamplingChanged);
    if state.downsampling.closed_before() != old_closed_before {
        state.epoch = context.next_epoch;
        events.push(ClusterEvent::Placed(state.epoch));
    }
    Ok(events)
}

/// Runs after every state change. Aborts the attempt if the command may have changed which spans of its partition a
/// node holds.
pub(super) fn reconcile(state: &mut ClusterState, events: &[ClusterEvent]) {
    if events.first().is_some_and(ClusterEvent::keeps_placement) {
        return;
    }
    // A node that was rolled back and has the only replica of a slot may have its full variant but not the downsampled
    // one.
    if events.contains(&ClusterEvent::LossAccepted) {
        Arc::make_mut(&mut state.downsampling).redo_undoable();
    }
    let Some(attempt) = &state.downsampling.current_attempt else {
        return;
    };
    let holders = if state.level >= FeatureLevel::SCALE_OUT {
        state.placement.replica_nodes()
    } else {
        state.placement.all_owners().into_iter().flatten().collect()
    };
    if events.iter().any(ClusterEvent::may_change_replica_data) || !attempt.awaited.is_subset(&holders) {
        Arc::make_mut(&mut state.downsampling).current_attempt = None;
    }
}

impl DownsamplingState {
    /// Applies a change and returns true if it had any effect.
    ///
    /// # Errors
    /// Returns the reason for the rejection. The state is left unchanged.
    pub fn apply(
        &mut self,
        change: &DownsamplingChange,
        context: &DownsamplingContext,
    ) -> Result<bool, DownsamplingRejection> {
        let mut next = self.clone();
        match change {
            DownsamplingChange::Request(request) => next.apply_request(request, context)?,
            DownsamplingChange::Close { before } => next.close(*before, context)?,
            DownsamplingChange::Reopen => next.reopen(context),
            DownsamplingChange::Begin { day } => next.begin(*day, context)?,
            DownsamplingChange::Report(report) => next.record_report(report, context)?,
            DownsamplingChange::Abort { attempt } => {
                drop(next.current_attempt.take_if(|current| current.attempt == *attempt))
            }
            DownsamplingChange::Age { elapsed, clock } => next.age(*elapsed, *clock),
            DownsamplingChange::Finish { day } => next.finish(*day, context)?,
            DownsamplingChange::HandOverToTiering { before } => next.hand_over_to_tiering(*before, context)?,
            DownsamplingChange::Adopt(imported) => next.adopt(imported, context)?,
        }
        if next == *self {
            return Ok(false);
        }
        next.forget_before(context.first_day);
        *self = next;
        Ok(true)
    }

    /// Returns the day to downsample now, if any: it must be old enough, and the following day must be complete too.
    pub fn due_day(&self, context: &DownsamplingContext) -> Option<Date> {
        let day = self.next_day(context.first_day);
        (day < self.due_before(context.today?) && day + 1 < context.complete_before).then_some(day)
    }

    fn apply_request(
        &mut self,
        request: &DownsamplingRequest,
        context: &DownsamplingContext,
    ) -> Result<(), DownsamplingRejection> {
        match request {
            DownsamplingRequest::SetRules(rules) if *rules == self.rules => Ok(()),
            // The proposer validates the rules: the meaning of a plan may change between releases, but the effect of a
            // command must not.
            DownsamplingRequest::SetRules(rules) => {
                (self.rules, self.current_attempt) = (rules.clone(), None);
                Ok(())
            }
            DownsamplingRequest::Undo { day } if self.is_in_progress(*day, context) => {
                self.exempt(*day, context.epoch);
                Ok(())
            }
            DownsamplingRequest::Undo { day } => self.transition(*day, context, |stage| match stage {
                DownsamplingStage::Final => Err(DownsamplingRejection::UndoPeriodOver(*day)),
                _ => Ok(DownsamplingStage::Undone),
            }),
            DownsamplingRequest::Redo { day } => self.transition(*day, context, |stage| match stage {
                DownsamplingStage::Undone | DownsamplingStage::Again => Ok(DownsamplingStage::Again),
                _ => Err(DownsamplingRejection::NotUndone(*day)),
            }),
            DownsamplingRequest::Confirm { day } => self.transition(*day, context, |stage| match stage {
                DownsamplingStage::Undoable { until, left_seconds } => Ok(DownsamplingStage::Undoable {
                    left_seconds: 0,
                    until: until.saturating_sub(left_seconds),
                }),
                DownsamplingStage::Final => Ok(stage),
                _ => Err(DownsamplingRejection::Undone(*day)),
            }),
        }
    }

    /// True if the partition is being downsampled, or if it is cold and downsampling may start at any moment.
    fn is_in_progress(&self, day: Date, context: &DownsamplingContext) -> bool {
        let due_in_bucket = context.first_day
            ..self
                .tiered_before
                .min(self.due_before(context.today.unwrap_or(Date::MIN)));
        (due_in_bucket.contains(&day) && !self.days.contains_key(&day))
            || self.current_attempt.as_ref().is_some_and(|attempt| attempt.day == day)
    }

    /// Moves a downsampled partition to the stage that `next` returns.
    fn transition(
        &mut self,
        day: Date,
        context: &DownsamplingContext,
        next: impl FnOnce(DownsamplingStage) -> Result<DownsamplingStage, DownsamplingRejection>,
    ) -> Result<(), DownsamplingRejection> {
        let record = self.days.get_mut(&day).filter(|_| day >= context.first_day);
        let record = record.ok_or(DownsamplingRejection::NotDownsampled(day))?;
        record.stage = next(record.stage)?;
        Ok(())
    }

    /// Exempts the partition that is being downsampled and keeps it in full. This lets an operator skip a partition
    /// that keeps failing.
    fn exempt(&mut self, day: Date, epoch: Epoch) {
        let full_record = DownsamplingRecord {
            stage: DownsamplingStage::Undone,
            one_in: 1,
            spans_before: 0,
            spans_after: 0,
            epoch,
        };
        self.days.entry(day).or_insert(full_record).stage = DownsamplingStage::Undone;
        (self.current_attempt, self.processed_before) = (None, self.processed_before.max(day + 1));
        self.differing_slots = SlotSet::new();
    }

    fn hand_over_to_tiering(
        &mut self,
        before: Date,
        context: &DownsamplingContext,
    ) -> Result<(), DownsamplingRejection> {
        let final_before = self.final_before(context.first_day, context.complete_before, context.today);
        if before > final_before.max(self.tiered_before) {
            return Err(DownsamplingRejection::NotFinal(before));
        }
        self.mark_tiered_before(before);
        Ok(())
    }

    fn close(&mut self, before: Date, context: &DownsamplingContext) -> Result<(), DownsamplingRejection> {
        if before <= self.closed_before() {
            return Ok(());
        }
        if context.today.is_none_or(|today| before >= today) {
            return Err(DownsamplingRejection::TooRecentToClose);
        }
        if let Some(until) = context.today.and_then(|today| self.closing_pause(today)) {
            return Err(DownsamplingRejection::ClosingPaused(until));
        }
        // If a node's disk turns out to be lost, its hints are written under the epoch that is current then, and that
        // epoch must still accept their days.
        if let Some(reason) = context.holders.clone().err().filter(UnsettledReplicas::blocks_closing) {
            return Err(reason.into());
        }
        self.add_read_only_boundary(context.next_epoch, before);
        Ok(())
    }

    pub(super) fn add_read_only_boundary(&mut self, from: Epoch, before: Date) {
        self.read_only_boundaries.retain(|boundary| boundary.from != from);
        self.read_only_boundaries.push(ReadOnlyBoundary { from, before });
    }

    /// Reopens partitions after a clock was corrected. Those downsampled because of the wrong clock revert to their
    /// full variant until they are really due.
    fn reopen(&mut self, context: &DownsamplingContext) {
        let Some(first_open) = context.today.and_then(|today| self.to_reopen(today)) else {
            return;
        };
        self.redo_undoable();
        self.days.retain(|day, _| *day < first_open);
        (self.current_attempt, self.processed_before) = (None, self.processed_before.min(first_open));
        self.add_read_only_boundary(context.next_epoch, first_open);
    }

    /// Reverts the local partitions that can still be undone to their full variant, and schedules them for downsampling
    /// again.
    fn redo_undoable(&mut self) {
        let days = self.days.range_mut(self.tiered_before..).map(|(_, day)| day);
        for day in days.filter(|day| matches!(day.stage, DownsamplingStage::Undoable { .. })) {
            day.stage = DownsamplingStage::Again;
        }
    }

    fn begin(&mut self, day: Date, context: &DownsamplingContext) -> Result<(), DownsamplingRejection> {
        if self.current_attempt.is_some() || self.due_day(context) != Some(day) {
            return Err(DownsamplingRejection::NotDue(day));
        }
        self.attempts += 1;
        self.current_attempt = Some(DownsamplingAttempt {
            day,
            attempt: self.attempts,
            awaited: context.holders.clone()?,
            tallies: BTreeMap::new(),
            // The nodes' reports lower this value. It starts at the first day that may still receive spans.
            next_day: context.complete_before,
            differs: None,
        });
        Ok(())
    }

    fn record_report(
        &mut self,
        report: &AttemptReport,
        context: &DownsamplingContext,
    ) -> Result<(), DownsamplingRejection> {
        let attempt = self
            .current_attempt
            .as_mut()
            .filter(|attempt| attempt.attempt == report.attempt);
        let attempt = attempt.ok_or(DownsamplingRejection::Aborted)?;
        if !attempt.awaited.remove(&report.node) {
            return Ok(());
        }
        attempt.next_day = attempt.next_day.min(report.next_day);
        for (slot, tally) in &report.tallies {
            let first = attempt.tallies.entry(*slot).or_insert(*tally);
            if (first.after, first.sum) != (tally.after, tally.sum) {
                self.differing_slots.insert(Slot(*slot));
                attempt.differs = Some(format!(
                    "of slot {slot}, node {} would keep {} spans, and another replica {} that are not the same",
                    report.node, tally.after, first.after
                ));
            }
        }
        let has_succeeded = |attempt: &mut DownsamplingAttempt| attempt.awaited.is_empty() && attempt.differs.is_none();
        if let Some(attempt) = self.current_attempt.take_if(has_succeeded) {
            self.complete_attempt(&attempt, report, context.epoch);
        }
        Ok(())
    }

    fn complete_attempt(&mut self, attempt: &DownsamplingAttempt, last_report: &AttemptReport, epoch: Epoch) {
        self.differing_slots = SlotSet::new();
        if attempt.day >= self.processed_before {
            self.processed_before = attempt.next_day.max(attempt.day + 1);
        }
        let (spans_before, spans_after) = attempt.tallies.values().fold((0_u64, 0_u64), |(before, after), tally| {
            (before.saturating_add(tally.before), after.saturating_add(tally.after))
        });
        if spans_before == 0 {
            self.days.remove(&attempt.day);
            return;
        }
        let day = DownsamplingRecord {
            stage: DownsamplingStage::Undoable {
                left_seconds: last_report.time.period,
                until: last_report.time.clock.saturating_add(last_report.time.period),
            },
            one_in: self.rules.as_ref().map_or(1, |rules| rules.one_in),
            spans_before,
            spans_after,
            epoch,
        };
        self.days.insert(attempt.day, day);
    }

    fn age(&mut self, elapsed: u64, clock: u64) {
        for day in self.days.values_mut() {
            if let DownsamplingStage::Undoable { left_seconds, until } = &mut day.stage
                && *left_seconds > 0
            {
                *left_seconds = left_seconds.saturating_sub(elapsed);
                *until = clock.saturating_add(*left_seconds);
            }
        }
    }

    fn finish(&mut self, day: Date, context: &DownsamplingContext) -> Result<(), DownsamplingRejection> {
        if !context.is_low_on_space {
            context.holders.clone()?;
        }
        self.transition(day, context, |stage| match stage {
            DownsamplingStage::Undoable { left_seconds: 0, .. } | DownsamplingStage::Final => {
                Ok(DownsamplingStage::Final)
            }
            _ => Err(DownsamplingRejection::CannotFinalize(day)),
        })
    }

    fn adopt(&mut self, imported: &Self, context: &DownsamplingContext) -> Result<(), DownsamplingRejection> {
        if self.attempts > 0 {
            return Err(DownsamplingRejection::TooLateToImport);
        }
        let mut boundaries = std::mem::take(&mut self.read_only_boundaries);
        if boundaries.last().map_or(Date::MIN, |last| last.before) < imported.closed_before() {
            let from = context.next_epoch;
            let before = imported.closed_before();
            boundaries.push(ReadOnlyBoundary { from, before });
        }
        *self = Self {
            rules: self.rules.take().or_else(|| imported.rules.clone()),
            read_only_boundaries: boundaries,
            processed_before: imported.processed_before,
            tiered_before: self.tiered_before.max(imported.tiered_before),
            days: imported.days.clone(),
            current_attempt: None,
            attempts: imported.attempts.max(1),
            differing_slots: SlotSet::new(),
            closing_paused_until: self.closing_paused_until,
            reopened: imported.reopened.clone(),
            standalone_closed_before: None,
        };
        Ok(())
    }

    /// Removes the records of days that are no longer stored.
    fn forget_before(&mut self, first_day: Date) {
        self.days = self.days.split_off(&first_day);
        self.reopened = self.reopened.split_off(&first_day);
        self.current_attempt.take_if(|attempt| attempt.day < first_day);
        // Only leading boundaries can be removed: without a later one, its predecessor would apply to its epochs.
        let obsolete_count = self
            .read_only_boundaries
            .iter()
            .take_while(|boundary| boundary.before <= first_day)
            .count();
        self.read_only_boundaries
            .drain(..obsolete_count.min(self.read_only_boundaries.len().saturating_sub(1)));
    }
}

#[cfg(test)]
mod tests;
