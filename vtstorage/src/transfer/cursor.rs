//! The part of a transfer that is left to copy. It is not persisted: a transfer that starts over finds by their digests
//! which steps it can skip.

use super::progress::RunningTransfer;
use common_cluster::{Slot, SlotDigest, TransferStep};
use common_model::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;

/// The start times of one partition whose spans are not synced and verified yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct PendingRange {
    pub(super) starts: TimeRange,
    /// Later spans were copied before, and have been [reopened](TransferCursor::reopen_until).
    pub(super) last_new_start: UnixNanos,
}

/// The position from which the next attempt continues.
#[derive(Default)]
pub(super) struct TransferCursor {
    /// Oldest first. `None` until the source has listed its partitions.
    remaining: Option<Vec<PendingRange>>,
    /// The store's loss generation before the first step.
    loss_generation: u64,
    /// Counts the steps of all attempts, including failed ones.
    steps_begun: u64,
    /// Determined before the first step. See [`super::step::StepCopier::has_leftovers`].
    pub(super) has_leftovers: bool,
    pub(super) spans: BTreeMap<Slot, u64>,
    pub(super) progress: RunningTransfer,
}

impl TransferCursor {
    /// True after the last step. Starts over if the store may have lost spans, because repairs do not restore those of
    /// which the node is not a replica yet.
    pub(super) fn is_complete(&mut self, loss_generation: u64) -> bool {
        if self.loss_generation != loss_generation {
            *self = Self {
                loss_generation,
                steps_begun: self.steps_begun,
                ..Self::default()
            };
        }
        self.remaining.as_ref().is_some_and(Vec::is_empty)
    }

    /// Begins with `partitions`, which cover all start times, and have about `bytes` of spans.
    pub(super) fn begin(&mut self, partitions: Vec<TimeRange>, bytes: u64) {
        let ranges = partitions.into_iter().map(|starts| PendingRange {
            starts,
            last_new_start: starts.end,
        });
        self.remaining = Some(ranges.collect());
        self.progress.bytes_left = Some(bytes);
    }

    /// Returns the rest of the newest partition that is incomplete. It is the most valuable one, and the oldest may
    /// expire before their turn.
    pub(super) fn next_range(&self) -> Option<PendingRange> {
        self.remaining.as_ref()?.last().copied()
    }

    /// Extends [`Self::next_range`] to the end of a step, before that begins. A step that reaches into a complete
    /// partition drops spans of it. If it then fails, a shorter step may follow, which would not fetch them again.
    pub(super) fn reopen_until(&mut self, end: UnixNanos) {
        if let Some(range) = self.remaining.as_mut().and_then(|remaining| remaining.last_mut()) {
            range.starts.end = range.starts.end.max(end);
        }
    }

    /// Returns a number that no earlier step has had.
    pub(super) fn next_step_number(&mut self) -> u64 {
        self.steps_begun += 1;
        self.steps_begun
    }

    /// Records the step that began at the start of [`Self::next_range`]. `new_spans` were not copied before.
    pub(super) fn advance(&mut self, step: &TransferStep, new_spans: &BTreeMap<Slot, SlotDigest>) {
        if let Some(remaining) = &mut self.remaining
            && let Some(mut range) = remaining.pop().filter(|range| step.end < range.starts.end)
        {
            range.starts.start = UnixNanos(step.end.0 + 1);
            remaining.push(range);
        }
        for (slot, digest) in new_spans {
            *self.spans.entry(*slot).or_default() += digest.spans;
        }
        self.progress = RunningTransfer {
            bytes_left: self.progress.bytes_left.map(|bytes| bytes.saturating_sub(step.bytes)),
            waits_for_space: false,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: u64, end: u64) -> TimeRange {
        TimeRange::new(UnixNanos(start), UnixNanos(end))
    }

    fn next_starts(cursor: &TransferCursor) -> Option<TimeRange> {
        cursor.next_range().map(|range| range.starts)
    }

    fn advance(cursor: &mut TransferCursor, end: u64) {
        let step = TransferStep {
            end: UnixNanos(end),
            ..TransferStep::default()
        };
        cursor.advance(&step, &BTreeMap::new());
    }

    #[test]
    fn a_cursor_goes_back_in_time_and_starts_over_if_the_store_loses_spans() {
        let mut cursor = TransferCursor::default();
        assert!(!cursor.is_complete(3));
        cursor.begin(vec![range(0, 9), range(10, 19), range(20, u64::MAX)], 0);
        advance(&mut cursor, 24);
        assert_eq!(next_starts(&cursor), Some(range(25, u64::MAX)));
        advance(&mut cursor, u64::MAX);
        assert_eq!(next_starts(&cursor), Some(range(10, 19)));
        cursor.reopen_until(UnixNanos(22));
        advance(&mut cursor, 19);
        assert_eq!(next_starts(&cursor), Some(range(20, 22)));
        advance(&mut cursor, 22);
        assert_eq!(next_starts(&cursor), Some(range(0, 9)));
        assert!(!cursor.is_complete(3));
        advance(&mut cursor, 9);
        assert!(cursor.is_complete(3));
        assert!(!cursor.is_complete(4));
        assert_eq!(cursor.next_range(), None);
    }
}
