//! Leader task that starts the downsampling of partitions and counts down their undo period. As for the trash, time is
//! measured by the leader's own uptime.

use super::metadata::DownsamplingSnapshot;
use super::{DownsamplingService, POLL_INTERVAL};
use common_base::backoff::Backoff;
use common_cluster::{DownsamplingAttempt, DownsamplingChange, DownsamplingStage, DownsamplingState};
use common_model::date::Date;
use common_model::time::UnixNanos;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval at which the countdown is committed, in seconds. A leader change loses at most this much progress, which
/// only extends the undo period.
const COUNTDOWN_INTERVAL_SECS: u64 = 300;
/// Backoff after replicas disagreed. A first mismatch is not a fault: the replicas resolve it by fetching from each
/// other.
const MISMATCH_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(3_600));

/// State that a node keeps for as long as it is the leader.
#[derive(Default)]
struct DownsamplingLeaderState {
    /// The partitions whose countdown is running, and a time since which no countdown step has been committed for them.
    countdown: Option<(Instant, Vec<Date>)>,
    mismatch_since: Option<Instant>,
    /// Number of consecutive attempts that were aborted because of a mismatch.
    mismatches: u32,
}

/// Returns the partitions whose downsampling can be undone, each with its remaining seconds.
fn undoable_partitions(downsampling: &DownsamplingState) -> impl Iterator<Item = (Date, u64)> + '_ {
    downsampling.days.iter().filter_map(|(day, record)| match record.stage {
        DownsamplingStage::Undoable { left_seconds, .. } => Some((*day, left_seconds)),
        _ => None,
    })
}

/// Returns the partitions whose undo period has ended.
pub(super) fn partitions_to_finalize(snapshot: &DownsamplingSnapshot) -> impl Iterator<Item = Date> + '_ {
    let expired = undoable_partitions(&snapshot.downsampling)
        .filter(|(day, remaining)| *remaining == 0 && *day >= snapshot.context.first_day);
    expired.map(|(day, _)| day)
}

impl DownsamplingService {
    pub(super) async fn run_leader(&self) {
        let mut leader = DownsamplingLeaderState::default();
        loop {
            sleep(POLL_INTERVAL).await;
            let downsampling = self.metadata.downsampling_state();
            let is_in_use = downsampling.rules.is_some() || downsampling.closed_before() > Date::MIN;
            let snapshot = (is_in_use && self.metadata.store.is_leader()).then(|| self.metadata.try_snapshot());
            let Some(snapshot) = snapshot.flatten() else {
                leader = DownsamplingLeaderState::default();
                continue;
            };
            if snapshot.state.restore_hold {
                // No time counts toward an undo period.
                leader.countdown = None;
            }
            let changes = [
                leader.advance_countdown(&snapshot.downsampling),
                leader.abort_mismatched_attempt(&snapshot.downsampling),
            ];
            for change in changes.into_iter().chain(self.next_changes(&snapshot)).flatten() {
                match self.metadata.commit(change.clone()).await {
                    Ok(()) => log_change(&change),
                    Err(error) => {
                        tracing::debug!(why = %error, ?change, "cannot advance the downsampling of a partition yet")
                    }
                }
            }
        }
    }

    pub(super) fn next_changes(&self, snapshot: &DownsamplingSnapshot) -> [Option<DownsamplingChange>; 2] {
        let downsampling = &snapshot.downsampling;
        let context = &snapshot.context;
        // The clock must confirm this too: a new cluster without recent spans starts with an earlier reference day.
        if let Some(first_open) = downsampling.to_reopen(self.engine.now().latest.day()) {
            // A running move skips the empty partitions after its own. If they became writable now, queries would miss
            // their spans and the disks would release them. When the move has ended, tiering is rewound first.
            let upload = snapshot.state.tiering.current_upload();
            let may_reopen = upload.is_none_or(|upload| upload.next_day <= first_open);
            return [may_reopen.then_some(DownsamplingChange::Reopen), None];
        }
        let finish = partitions_to_finalize(snapshot).find(|day| self.metadata.may_finalize(snapshot, *day));
        // A formerly standalone store may have downsampled partitions that its cluster has not imported yet.
        let pending_import = self.metadata.store.pending_import();
        let is_imported = pending_import.is_none_or(|local| *local.downsampling == DownsamplingState::default());
        let may_begin =
            downsampling.current_attempt.is_none() && is_imported && self.metadata.trash_period().blocker.is_none();
        let begin = downsampling
            .due_day(context)
            .filter(|day| may_begin && self.metadata.check_replicas_healthy(snapshot, *day).is_ok());
        [
            finish.map(|day| DownsamplingChange::Finish { day }),
            begin.map(|day| DownsamplingChange::Begin { day }),
        ]
    }
}

impl DownsamplingLeaderState {
    fn advance_countdown(&mut self, downsampling: &DownsamplingState) -> Option<DownsamplingChange> {
        let running = || undoable_partitions(downsampling).filter(|(_, remaining)| *remaining > 0);
        let days: Vec<Date> = running().map(|(day, _)| day).collect();
        // Elapsed time must not count for a partition that was downsampled since.
        let (since, _) = match self.countdown.take() {
            Some((since, known)) if days.iter().all(|day| known.contains(day)) => self.countdown.insert((since, days)),
            _ => self.countdown.insert((Instant::now(), days)),
        };
        let min_remaining = running().map(|(_, remaining)| remaining).min()?;
        let elapsed = since.elapsed().as_secs();
        (elapsed >= min_remaining.min(COUNTDOWN_INTERVAL_SECS)).then(|| {
            // Reset regardless of the outcome: a command that seems to fail may still be applied, and time must never
            // count twice.
            *since = Instant::now();
            let clock = Duration::from_nanos(UnixNanos::now().0).as_secs();
            DownsamplingChange::Age { elapsed, clock }
        })
    }

    fn abort_mismatched_attempt(&mut self, downsampling: &DownsamplingState) -> Option<DownsamplingChange> {
        if downsampling.differing_slots.is_empty() {
            self.mismatches = 0;
        }
        // Wait until all replicas have reported, so that all differing slots are known.
        let has_failed = |current: &&DownsamplingAttempt| current.differs.is_some() && current.awaited.is_empty();
        let Some(current) = downsampling.current_attempt.as_ref().filter(has_failed) else {
            self.mismatch_since = None;
            return None;
        };
        let backoff = MISMATCH_BACKOFF.delay_after(self.mismatches);
        if self.mismatch_since.get_or_insert_with(Instant::now).elapsed() < backoff {
            return None;
        }
        tracing::warn!(
            day = %current.day, why = current.differs,
            "the replicas would downsample a partition differently: they will fetch missing spans from each other and retry"
        );
        self.mismatches += 1;
        self.mismatch_since = None;
        let attempt = current.attempt;
        Some(DownsamplingChange::Abort { attempt })
    }
}

fn log_change(change: &DownsamplingChange) {
    match change {
        DownsamplingChange::Reopen => {
            tracing::warn!("partitions were made read-only by a clock that was ahead: they accept spans again")
        }
        DownsamplingChange::Finish { day } => {
            tracing::info!(
                %day,
                "the downsampling of a partition is final: spans that were not retained are deleted"
            );
        }
        _ => {}
    }
}
