//! Lets downsampling and tiering take turns with rebalancing. They cannot run at the same time as a transfer, and must
//! not wait for days. So the leader interrupts the transfers while a partition is due. It limits the interruption,
//! because a failing rule or an unreachable bucket must not stop rebalancing.

use common_cluster::{ClusterState, DownsamplingContext, DownsamplingStage, TieringSchedule, UnsettledReplicas};
use std::time::Duration;
use tokio::time::Instant;

/// Transfers continue if the work on a due partition has not started within this time.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of one interruption.
const MAX_TURN: Duration = Duration::from_secs(12 * 3_600);
/// After either timeout, transfers run for as long as they were interrupted, but at least this long.
const MIN_TRANSFER_TURN: Duration = Duration::from_secs(600);

/// The status of the downsampling and tiering of local partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LifecycleWork {
    /// Nothing is due, or it waits for something other than running transfers.
    Idle,
    Due,
    Running,
}

impl LifecycleWork {
    pub(super) fn from_state(state: &ClusterState) -> Self {
        let attempt = state.downsampling.current_attempt.as_ref();
        if attempt.is_some_and(|attempt| !attempt.awaited.is_empty()) || state.tiering.current_upload().is_some() {
            return Self::Running;
        }
        let context = DownsamplingContext::from_state(state);
        let can_start = matches!(context.holders, Ok(_) | Err(UnsettledReplicas::Transferring));
        if can_start && (is_downsampling_due(state, &context) || is_upload_due(state)) {
            Self::Due
        } else {
            Self::Idle
        }
    }
}

fn is_downsampling_due(state: &ClusterState, context: &DownsamplingContext) -> bool {
    let mut records = state.downsampling.days.range(context.first_day..);
    state.downsampling.due_day(context).is_some()
        || records.any(|(_, record)| matches!(record.stage, DownsamplingStage::Undoable { left_seconds: 0, .. }))
}

fn is_upload_due(state: &ClusterState) -> bool {
    let schedule = state.tiering_schedule(TieringSchedule::default()).confirmed();
    let Some((schedule, today)) = schedule.zip(state.today) else {
        return false;
    };
    let due_before = today.saturating_sub(schedule.after_days).min(state.final_before());
    state.tiering.folder.is_some() && state.tiering.next_day(state.first_stored_day()) < due_before
}

/// The timers of the current turn.
#[derive(Default)]
pub(super) struct LifecycleTurn {
    started_at: Option<Instant>,
    due_since: Option<Instant>,
    /// No turn starts before this time.
    next_at: Option<Instant>,
}

impl LifecycleTurn {
    /// True if transfers must give way now.
    pub(super) fn interrupts_transfers(&mut self, work: LifecycleWork, now: Instant) -> bool {
        if work == LifecycleWork::Idle || self.next_at.is_some_and(|next_at| now < next_at) {
            self.started_at = None;
            self.due_since = None;
            return false;
        }
        let length = now - *self.started_at.get_or_insert(now);
        self.due_since = (work == LifecycleWork::Due).then_some(self.due_since.unwrap_or(now));
        let is_over = length >= MAX_TURN || self.due_since.is_some_and(|since| now - since >= START_TIMEOUT);
        if is_over {
            *self = Self {
                next_at: Some(now + length.max(MIN_TRANSFER_TURN)),
                ..Self::default()
            };
        }
        !is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_never_starts_or_never_ends_does_not_stop_rebalancing() {
        for (work, timeout, pause) in [
            (LifecycleWork::Due, START_TIMEOUT, MIN_TRANSFER_TURN),
            (LifecycleWork::Running, MAX_TURN, MAX_TURN),
        ] {
            let start = Instant::now();
            let mut turn = LifecycleTurn::default();
            let times = [
                Duration::ZERO,
                timeout / 2,
                timeout,
                timeout + pause / 2,
                timeout + pause,
            ];
            let interrupted = times.map(|elapsed| turn.interrupts_transfers(work, start + elapsed));
            assert_eq!(interrupted, [true, true, false, false, true], "{work:?}");
            assert!(!turn.interrupts_transfers(LifecycleWork::Idle, start + timeout + pause));
        }
    }
}
