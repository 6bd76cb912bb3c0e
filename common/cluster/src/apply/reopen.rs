//! Makes read-only partitions writable again.
//!
//! Partitions are made read-only, downsampled and uploaded in order, and each step is recorded as a single boundary.
//! For the partitions after the newest downsampled or cold one, these boundaries are moved back. The earlier, *final*
//! partitions stay downsampled or cold, and new spans are added to them.

use crate::state::event::{ClusterEvent, event_if};
use crate::state::rejection::CommandRejection;
use crate::{
    ClusterState, DownsamplingStage, DownsamplingState, PartitionReopening, SlotSet, TieringContext, TieringState,
};
use common_model::date::Date;
use common_model::ids::Epoch;
use std::sync::Arc;

/// The newest partition that a reopening cannot include, and why.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReopenError {
    #[error("{0} is in the bucket, so it and all earlier partitions stay read-only")]
    InBucket(Date),
    #[error("{0} is downsampled, so it and all earlier partitions stay read-only")]
    Downsampled(Date),
    #[error(
        "{0} is downsampled, so it and all earlier partitions stay read-only unless you run `vtctl downsampling undo {0}` first"
    )]
    Undoable(Date),
    #[error(
        "{0} is in the bucket, which this restored or cloned deployment cannot change. Check --addr. Only if it \
         replaces the original, run `vtctl bucket take-over` first"
    )]
    AwaitsTakeover(Date),
}

impl ReopenError {
    /// Finds the newest partition that is downsampled or cold.
    pub fn find(downsampling: &DownsamplingState, tiering: &TieringState) -> Option<Self> {
        let downsampled = downsampling.days.iter().rfind(|(_, record)| record.is_downsampled());
        let downsampled = downsampled.map(|(day, record)| match record.stage {
            DownsamplingStage::Undoable { .. } => Self::Undoable(*day),
            _ => Self::Downsampled(*day),
        });
        let cold = tiering.days.last_key_value().map(|(day, _)| Self::InBucket(*day));
        // On a tie the last one wins, because undoing the downsampling would not reopen a cold partition.
        downsampled
            .into_iter()
            .chain(cold)
            .max_by_key(|error| error.first_reopenable())
    }

    /// Returns the day after the partition that this error names.
    pub fn first_reopenable(self) -> Date {
        let (Self::InBucket(day) | Self::Downsampled(day) | Self::Undoable(day) | Self::AwaitsTakeover(day)) = self;
        day.saturating_add(1)
    }
}

impl PartitionReopening {
    /// # Errors
    /// If one of the partitions is downsampled or in the bucket.
    pub fn check(self, downsampling: &DownsamplingState, tiering: &TieringState) -> Result<(), ReopenError> {
        let error = ReopenError::find(downsampling, tiering).filter(|error| self.from < error.first_reopenable());
        error.map_or(Ok(()), Err)
    }

    /// Like [`Self::check`], for a reopening that includes final partitions.
    ///
    /// # Errors
    /// If a partition has two variants, if partitions before a cold one are being uploaded again, or if the new spans
    /// of a cold one could not be uploaded.
    pub fn check_final(self, downsampling: &DownsamplingState, tiering: &TieringState) -> Result<(), ReopenError> {
        if tiering.awaits_takeover
            && let Some((day, _)) = tiering.days.range(self.from..).next_back()
        {
            return Err(ReopenError::AwaitsTakeover(*day));
        }
        let mut records = downsampling.days.range(self.from..);
        if let Some((day, _)) = records.rfind(|(_, record)| matches!(record.stage, DownsamplingStage::Undoable { .. }))
        {
            return Err(ReopenError::Undoable(*day));
        }
        match tiering.days.range(self.from.max(tiering.cold_before())..).next_back() {
            Some((day, _)) => Err(ReopenError::InBucket(*day)),
            None => Ok(()),
        }
    }

    fn not_before(self, day: Date) -> Self {
        Self {
            from: self.from.max(day),
            ..self
        }
    }

    /// Lets the disks collect new spans of the cold partitions, and schedules another upload. Nothing is downloaded,
    /// because there may be far more cold partitions than the disks can hold.
    fn reopen_cold_partitions(self, tiering: &mut TieringState, context: &TieringContext) {
        let cold_end = tiering
            .days
            .last_key_value()
            .map_or(Date::MIN, |(day, _)| day.saturating_add(1));
        self.not_before(cold_end).rewind_tiering(tiering, context);
        if self.from >= cold_end {
            return;
        }
        tiering.job = None;
        tiering.read_from_bucket(cold_end, context);
        tiering.bucket_only_before = tiering.bucket_only_before.max(cold_end);
        tiering.reopened_before = tiering.reopened_before.max(Some(cold_end));
        tiering.moved_before = tiering.moved_before.min(self.from);
        tiering.first_day_on_disk = tiering.first_day_on_disk.min(self.from);
    }

    /// Like [`Self::open_partitions`], but keeps the records of the final partitions.
    fn open_final_partitions(self, downsampling: &mut DownsamplingState, tiering: &TieringState, next_epoch: Epoch) {
        let final_end = ReopenError::find(downsampling, tiering).map_or(Date::MIN, ReopenError::first_reopenable);
        self.not_before(final_end)
            .open_partitions(downsampling, tiering, next_epoch);
        if self.from >= downsampling.closed_before() {
            return;
        }
        let records = downsampling.days.range(self.from..);
        let downsampled_days = records
            .filter(|(_, record)| record.is_downsampled())
            .map(|(day, _)| *day);
        let cold_days = tiering.days.range(self.from..).map(|(day, _)| *day);
        for day in downsampled_days.chain(cold_days) {
            downsampling.reopened.entry(day).or_insert(next_epoch);
        }
        downsampling.current_attempt = None;
        downsampling.add_read_only_boundary(next_epoch, self.from);
    }

    /// First step: clears the record that tiering skipped these partitions as empty. Otherwise their new spans would be
    /// hidden from queries and deleted from the disks.
    fn rewind_tiering(self, tiering: &mut TieringState, context: &TieringContext) {
        if self.from >= context.downsampling.closed_before() {
            return;
        }
        // A running upload relies on its partition, and the empty ones after it, being read-only.
        if tiering.current_upload().is_some() {
            tiering.job = None;
        }
        tiering.revert_uploads_from(self.from, context);
        tiering.first_day_on_disk = tiering.first_day_on_disk.min(self.from);
        tiering.bucket_only_before = tiering.bucket_only_before.min(self.from);
    }

    /// Second step: the partitions accept writes under `next_epoch` and later epochs.
    fn open_partitions(self, downsampling: &mut DownsamplingState, tiering: &TieringState, next_epoch: Epoch) {
        downsampling.closing_paused_until = Some(self.pause_until);
        if self.from >= downsampling.closed_before() {
            return;
        }
        downsampling.current_attempt = None;
        downsampling.differing_slots = SlotSet::new();
        downsampling.days.retain(|day, _| *day < self.from);
        downsampling.reopened.retain(|day, _| *day < self.from);
        downsampling.processed_before = downsampling.processed_before.min(self.from);
        // Local downsampling needs the previous partition, to keep traces that cross midnight. The newest cold
        // partition may have been evicted from the disks, so the partition after it is only downsampled in object
        // storage.
        let after_neighbor = tiering
            .days
            .last_key_value()
            .map_or(Date::MIN, |(day, _)| day.saturating_add(2));
        downsampling.tiered_before = downsampling.tiered_before.min(self.from.max(after_neighbor));
        downsampling.add_read_only_boundary(next_epoch, self.from);
    }
}

pub(super) fn reopen(
    state: &mut ClusterState,
    reopening: PartitionReopening,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let checked = reopening.check(&state.downsampling, &state.tiering);
    checked.map_err(|error| CommandRejection::BadDownsampling(error.to_string()))?;
    let context = TieringContext::from_state(state);
    let next_epoch = state.next_epoch();
    reopening.rewind_tiering(Arc::make_mut(&mut state.tiering), &context);
    reopening.open_partitions(Arc::make_mut(&mut state.downsampling), &state.tiering, next_epoch);
    Ok(start_epoch_if_reopened(state, &context))
}

pub(super) fn reopen_final(
    state: &mut ClusterState,
    reopening: PartitionReopening,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    let checked = reopening.check_final(&state.downsampling, &state.tiering);
    checked.map_err(|error| CommandRejection::BadDownsampling(error.to_string()))?;
    let context = TieringContext::from_state(state);
    let next_epoch = state.next_epoch();
    if reopening.from < state.downsampling.closed_before() {
        reopening.reopen_cold_partitions(Arc::make_mut(&mut state.tiering), &context);
    }
    reopening.open_final_partitions(Arc::make_mut(&mut state.downsampling), &state.tiering, next_epoch);
    Ok(start_epoch_if_reopened(state, &context))
}

/// Returns the events of a reopening. `context` describes the state before it.
fn start_epoch_if_reopened(state: &mut ClusterState, context: &TieringContext) -> Vec<ClusterEvent> {
    let next_epoch = state.next_epoch();
    let mut events = event_if(
        state.downsampling != context.downsampling,
        ClusterEvent::DownsamplingChanged,
    );
    if state.downsampling.closed_before() != context.downsampling.closed_before() {
        state.epoch = next_epoch;
        events.push(ClusterEvent::Placed(next_epoch));
    }
    events
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterCommand, ClusterId, ClusterSettings, ColdPartition, DownsamplingChange, DownsamplingRecord,
        PartitionOrigin, TieringChange, apply,
    };

    const TODAY: Date = Date(20_000);
    const CLOSED_BEFORE: Date = TODAY.saturating_sub(2);

    /// Returns a state in which tiering and downsampling have skipped all partitions before `CLOSED_BEFORE` as empty.
    fn closed() -> ClusterState {
        let settings = ClusterSettings {
            replication_factor: 1,
            slots: 1,
            retention_seconds: 1,
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        state.today = Some(TODAY);
        state.downsampling = Arc::new(DownsamplingState {
            processed_before: CLOSED_BEFORE,
            tiered_before: CLOSED_BEFORE,
            ..DownsamplingState::with_closed_before(CLOSED_BEFORE)
        });
        state.tiering = Arc::new(TieringState {
            moved_before: CLOSED_BEFORE,
            read_before: CLOSED_BEFORE - 1,
            first_day_on_disk: CLOSED_BEFORE - 1,
            ..TieringState::default()
        });
        state
    }

    fn applied(state: &ClusterState, command: &ClusterCommand) -> Result<ClusterState, CommandRejection> {
        let mut next = Some(state.clone());
        apply(&mut next, command)?;
        Ok(next.unwrap())
    }

    fn reopen_from(from: Date) -> ClusterCommand {
        ClusterCommand::ReopenPartitions(PartitionReopening {
            from,
            pause_until: TODAY + 1,
        })
    }

    #[test]
    fn reopened_partitions_are_writable_visible_and_processed_again() {
        let before = closed();
        let from = TODAY - 10;
        let state = applied(&before, &reopen_from(from)).unwrap();
        assert_eq!(state.downsampling.closed_at(state.epoch), from);
        assert_eq!(state.downsampling.closed_at(before.epoch), CLOSED_BEFORE);
        assert_eq!(state.complete_before(), from);
        assert_eq!(
            (state.tiering.read_before, state.tiering.first_day_on_disk),
            (from, from)
        );
        assert_eq!(
            (
                state.tiering.next_day(Date::MIN),
                state.downsampling.next_day(Date::MIN)
            ),
            (from, from)
        );
        assert_eq!(
            applied(&state, &reopen_from(from)),
            Ok(state),
            "a retry changes nothing"
        );
    }

    #[test]
    fn nothing_is_closed_until_the_pause_ends() {
        let mut state = applied(&closed(), &reopen_from(TODAY - 10)).unwrap();
        let close = ClusterCommand::Downsampling(DownsamplingChange::Close { before: CLOSED_BEFORE });
        assert!(applied(&state, &close).unwrap_err().to_string().contains("paused"));
        state.today = Some(TODAY + 1);
        assert_eq!(
            applied(&state, &close).unwrap().downsampling.closed_before(),
            CLOSED_BEFORE
        );
    }

    #[test]
    fn a_reopened_cold_partition_is_read_from_the_bucket_and_keeps_its_new_spans_on_disk() {
        let day = TODAY - 6;
        let mut moved = closed();
        let partition = ColdPartition::new(Vec::new(), PartitionOrigin::Own);
        Arc::make_mut(&mut moved.tiering).days.insert(day, partition);
        let reopen = ClusterCommand::ReopenFinalPartitions(PartitionReopening {
            from: day,
            pause_until: TODAY + 1,
        });
        let state = applied(&moved, &reopen).unwrap();
        assert_eq!(state.downsampling.closed_at(state.epoch), day);
        assert_eq!(state.tiering.days, moved.tiering.days);
        assert_eq!(state.tiering.read_before, day + 1);
        assert_eq!(state.tiering.first_day_on_disk, day);
        assert!(!state.tiering.is_on_disks(day));
        let late_release = ClusterCommand::Tiering(TieringChange::Release { before: day + 1 });
        assert!(applied(&state, &late_release).is_err());
        assert_eq!(applied(&state, &reopen), Ok(state), "a retry changes nothing");
    }

    #[test]
    fn a_copy_reopens_only_local_partitions_before_its_takeover() {
        let day = TODAY - 6;
        let mut copy = closed();
        let tiering = Arc::make_mut(&mut copy.tiering);
        tiering
            .days
            .insert(day, ColdPartition::new(Vec::new(), PartitionOrigin::Own));
        tiering.awaits_takeover = true;
        let check = |from| {
            let pause_until = TODAY + 1;
            PartitionReopening { from, pause_until }.check_final(&copy.downsampling, &copy.tiering)
        };
        assert_eq!(check(day), Err(ReopenError::AwaitsTakeover(day)));
        assert_eq!(check(day + 1), Ok(()));
    }

    #[test]
    fn moved_and_downsampled_partitions_stay_read_only() {
        let day = TODAY - 6;
        let mut moved = closed();
        let partition = ColdPartition::new(Vec::new(), PartitionOrigin::Own);
        Arc::make_mut(&mut moved.tiering).days.insert(day, partition);
        let mut downsampled = closed();
        let record = DownsamplingRecord {
            stage: DownsamplingStage::Final,
            one_in: 2,
            spans_before: 2,
            spans_after: 1,
            epoch: Epoch(1),
        };
        Arc::make_mut(&mut downsampled.downsampling).days.insert(day, record);
        for (state, reason) in [(moved, "is in the bucket"), (downsampled, "is downsampled")] {
            let rejection = applied(&state, &reopen_from(day)).unwrap_err().to_string();
            assert!(rejection.starts_with(&format!("{day} {reason}")), "{rejection}");
            let reopened = applied(&state, &reopen_from(day + 1)).unwrap();
            assert_eq!(reopened.downsampling.closed_before(), day + 1);
            assert_eq!(reopened.tiering.days, state.tiering.days);
            assert_eq!(reopened.downsampling.days, state.downsampling.days);
        }
    }
}
