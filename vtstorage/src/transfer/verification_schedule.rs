//! Decides when replicas are verified. Each node asks for a round if its own spans need one, and the leader begins it.

use super::context::{POLL_INTERVAL, REPAIR_BACKOFF, TransferContext};
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{ClusterCommand, ClusterState, VerificationChange};
use common_model::ids::Epoch;
use common_model::time::UnixNanos;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_raft::ProposeError;

/// A node asks for no round this soon after its start, so that a crash loop does not start one each time.
const STARTUP_DELAY: Duration = Duration::from_secs(30);
/// The time after a round in which late spans cause no further one. Each round starts an epoch, and the blocks of
/// different epochs are never merged.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(6 * 3_600);
/// The time between two searches for unverified spans, each of which lists all blocks.
const SEARCH_INTERVAL: Duration = Duration::from_secs(15);

pub(super) struct VerificationScheduler {
    context: Arc<TransferContext>,
    next_search: Instant,
    /// True until this node has checked whether a crash has left unverified spans.
    follows_crash: bool,
}

impl BackgroundJob for VerificationScheduler {
    const NAME: &'static str = "verification_schedule";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = REPAIR_BACKOFF;
    type Error = ProposeError;

    async fn step(&mut self) -> Result<(), ProposeError> {
        let cluster = self.context.cluster.clone();
        let Some(state) = cluster.state() else {
            return Ok(());
        };
        if !cluster.in_sync() || state.verification.running.is_some() {
            return Ok(());
        }
        let now = Duration::from_nanos(UnixNanos::now().0).as_secs();
        if Instant::now() >= self.next_search {
            if !state.verification.is_requested && self.needs_round(&state, now) {
                self.context.request_verification().await?;
            }
            self.follows_crash = false;
            self.next_search = Instant::now() + SEARCH_INTERVAL;
        }
        if cluster.consensus().is_leader && self.may_begin(&state) {
            let begin = VerificationChange::Begin {
                number: state.verification.next_number(),
                started_at: now,
            };
            cluster.propose(ClusterCommand::Verification(begin)).await?;
        }
        Ok(())
    }
}

impl VerificationScheduler {
    pub(super) fn new(context: Arc<TransferContext>) -> Self {
        Self {
            next_search: Instant::now() + STARTUP_DELAY,
            follows_crash: context.replicas.has_crashed(),
            context,
        }
    }

    /// True if this node has unverified spans of a day that has ended, or any after a crash.
    fn needs_round(&self, state: &ClusterState, now: u64) -> bool {
        let last = state.verification.last.as_ref();
        let is_due = last.is_none_or(|round| now.abs_diff(round.started_at) >= ROUTINE_INTERVAL.as_secs());
        if !is_due && !self.follows_crash {
            return false;
        }
        let unverified_from = last.map_or(Epoch(0), |round| Epoch(round.epoch.0 + 1));
        let first_day = self.context.replicas.first_day_from_epoch(unverified_from);
        first_day.is_some_and(|day| self.follows_crash || Some(day) < state.today)
    }

    fn may_begin(&self, state: &ClusterState) -> bool {
        let verification = &state.verification;
        if !verification.is_requested && !verification.has_new_replicas {
            return false;
        }
        let cluster = &self.context.cluster;
        // Each transfer creates replicas, so one round follows all of them.
        let is_due = verification.is_requested
            || cluster
                .replication_status()
                .is_some_and(|status| status.misplaced_count() == 0);
        // Another epoch would delay the seal that transfers and repairs are waiting for.
        let is_sealed = state.sealed.0 + 1 >= state.epoch.0;
        let reports = cluster.heartbeat_reports();
        let mut holders = state.placement.replica_nodes().into_iter();
        is_due && is_sealed && !state.transfers.paused && holders.all(|node| state.is_comparable(&reports, node))
    }
}
