//! Makes read-only partitions writable again. Pure, as all of [`crate::cluster::apply`]; a standalone node uses it, too.
//!
//! Partitions are closed, downsampled and moved in order, and each step is recorded as one boundary. So only the partitions after the
//! newest one that is downsampled or in the bucket can be reopened.

use crate::cluster::state::event::{Event, when};
use crate::cluster::state::refused::Refused;
use crate::cluster::{BucketDays, BucketFacts, ClusterState, Keeping, Reopening, SlotSet, ThinStage};
use crate::date::Date;
use crate::ids::Epoch;
use std::sync::Arc;

/// The newest partition that cannot be reopened, and why.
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
}

impl ReopenError {
    /// `None` if every partition can be reopened.
    pub fn find(keeping: &Keeping, bucket: &BucketDays) -> Option<Self> {
        let downsampled = keeping.days.iter().rfind(|(_, record)| record.is_shown());
        let downsampled = downsampled.map(|(day, record)| match record.stage {
            ThinStage::Undoable { .. } => Self::Undoable(Date(*day)),
            _ => Self::Downsampled(Date(*day)),
        });
        let moved = bucket.days.last_key_value().map(|(day, _)| Self::InBucket(Date(*day)));
        // Of two for the same day the last one is taken: undoing would not reopen a partition in the bucket.
        downsampled
            .into_iter()
            .chain(moved)
            .max_by_key(|error| error.first_reopenable())
    }

    /// The partition after the one that it names.
    pub fn first_reopenable(self) -> u32 {
        let (Self::InBucket(day) | Self::Downsampled(day) | Self::Undoable(day)) = self;
        day.0.saturating_add(1)
    }
}

impl Reopening {
    /// # Errors
    /// If one of the partitions is downsampled or in the bucket.
    pub fn check(self, keeping: &Keeping, bucket: &BucketDays) -> Result<(), ReopenError> {
        let error = ReopenError::find(keeping, bucket).filter(|error| self.from < error.first_reopenable());
        error.map_or(Ok(()), Err)
    }

    /// The first step: tiering forgets that it has passed over these partitions as empty. Otherwise their new spans would be hidden
    /// from queries and deleted from the disks.
    pub fn rewind_tiering(self, bucket: &mut BucketDays, facts: &BucketFacts) {
        if self.from >= facts.keeping.closed_before() {
            return;
        }
        // A running move relies on its partition, and the empty ones after it, being read-only.
        if bucket.moving().is_some() {
            bucket.job = None;
        }
        bucket.take_back(self.from, facts);
        bucket.on_disks_from = bucket.on_disks_from.min(self.from);
        bucket.bucket_only_before = bucket.bucket_only_before.min(self.from);
    }

    /// The second step: writes under `next_epoch` and later ones are accepted for the partitions.
    pub fn open_partitions(self, keeping: &mut Keeping, bucket: &BucketDays, next_epoch: Epoch) {
        keeping.closing_paused_until = Some(self.pause_until);
        if self.from >= keeping.closed_before() {
            return;
        }
        keeping.making = None;
        keeping.uneven = SlotSet::new();
        keeping.days.retain(|day, _| *day < self.from);
        keeping.judged_before = keeping.judged_before.min(self.from);
        // Downsampling on the disks needs the previous partition to keep traces that cross midnight. The disks may have released the
        // newest one in the bucket, so the partition after it is downsampled in the bucket only.
        let after_neighbour = bucket.days.last_key_value().map_or(0, |(day, _)| day.saturating_add(2));
        keeping.left_before = keeping.left_before.min(self.from.max(after_neighbour));
        keeping.add_closing(next_epoch, self.from);
    }
}

pub(super) fn reopen(state: &mut ClusterState, reopening: Reopening) -> Result<Vec<Event>, Refused> {
    let checked = reopening.check(&state.keeping, &state.bucket);
    checked.map_err(|error| Refused::BadKeeping(error.to_string()))?;
    let facts = BucketFacts::of(state);
    let next_epoch = Epoch(state.epoch.0 + 1);
    reopening.rewind_tiering(Arc::make_mut(&mut state.bucket), &facts);
    reopening.open_partitions(Arc::make_mut(&mut state.keeping), &state.bucket, next_epoch);
    let mut events = when(state.keeping != facts.keeping, Event::KeepingChanged);
    if state.keeping.closed_before() != facts.keeping.closed_before() {
        state.epoch = next_epoch;
        events.push(Event::Placed(next_epoch));
    }
    Ok(events)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ClusterId, Command, DayOrigin, KeepChange, MovedDay, Settings, ThinnedDay, apply};

    const TODAY: u32 = 20_000;
    const CLOSED_BEFORE: u32 = TODAY - 2;

    /// Tiering and downsampling have passed over all partitions before `CLOSED_BEFORE` as empty.
    fn closed() -> ClusterState {
        let settings = Settings {
            replication_factor: 1,
            slots: 1,
            retention_seconds: 1,
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        state.today = Some(TODAY);
        state.keeping = Arc::new(Keeping {
            judged_before: CLOSED_BEFORE,
            left_before: CLOSED_BEFORE,
            ..Keeping::closed(CLOSED_BEFORE)
        });
        state.bucket = Arc::new(BucketDays {
            moved_before: CLOSED_BEFORE,
            read_before: CLOSED_BEFORE - 1,
            on_disks_from: CLOSED_BEFORE - 1,
            ..BucketDays::default()
        });
        state
    }

    fn applied(state: &ClusterState, command: &Command) -> Result<ClusterState, Refused> {
        let mut next = Some(state.clone());
        apply(&mut next, command)?;
        Ok(next.unwrap())
    }

    fn reopen_from(from: u32) -> Command {
        Command::ReopenPartitions(Reopening {
            from,
            pause_until: TODAY + 1,
        })
    }

    #[test]
    fn reopened_partitions_are_writable_visible_and_processed_again() {
        let before = closed();
        let from = TODAY - 10;
        let state = applied(&before, &reopen_from(from)).unwrap();
        assert_eq!(state.keeping.closed_at(state.epoch), from);
        assert_eq!(state.keeping.closed_at(before.epoch), CLOSED_BEFORE);
        assert_eq!(state.complete_before(), from);
        assert_eq!((state.bucket.read_before, state.bucket.on_disks_from), (from, from));
        assert_eq!((state.bucket.next_day(0), state.keeping.next_day(0)), (from, from));
        assert_eq!(
            applied(&state, &reopen_from(from)),
            Ok(state),
            "a retry changes nothing"
        );
    }

    #[test]
    fn nothing_is_closed_until_the_pause_ends() {
        let mut state = applied(&closed(), &reopen_from(TODAY - 10)).unwrap();
        let close = Command::Keep(KeepChange::Close { before: CLOSED_BEFORE });
        assert!(applied(&state, &close).unwrap_err().to_string().contains("paused"));
        state.today = Some(TODAY + 1);
        assert_eq!(applied(&state, &close).unwrap().keeping.closed_before(), CLOSED_BEFORE);
    }

    #[test]
    fn moved_and_downsampled_partitions_stay_read_only() {
        let day = TODAY - 6;
        let mut moved = closed();
        let partition = MovedDay::new(Vec::new(), DayOrigin::Own);
        Arc::make_mut(&mut moved.bucket).days.insert(day, partition);
        let mut downsampled = closed();
        let record = ThinnedDay {
            stage: ThinStage::Final,
            one_in: 2,
            spans_before: 2,
            spans_after: 1,
            epoch: Epoch(1),
        };
        Arc::make_mut(&mut downsampled.keeping).days.insert(day, record);
        for (state, reason) in [(moved, "is in the bucket"), (downsampled, "is downsampled")] {
            let refusal = applied(&state, &reopen_from(day)).unwrap_err().to_string();
            assert!(refusal.starts_with(&format!("{} {reason}", Date(day))), "{refusal}");
            let reopened = applied(&state, &reopen_from(day + 1)).unwrap();
            assert_eq!(reopened.keeping.closed_before(), day + 1);
            assert_eq!(reopened.bucket.days, state.bucket.days);
            assert_eq!(reopened.keeping.days, state.keeping.days);
        }
    }
}
