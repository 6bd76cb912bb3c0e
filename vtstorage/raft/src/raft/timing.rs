//! Lengthens a node's Raft timeouts while they prove too short, as they do when nodes are short of CPU.
//!
//! Only signs of slowness lengthen the election timeout: leaders that fall silent repeatedly, and votes that arrive
//! late. Elections that fail because voters are down do not, so a quorum that returns elects a leader without delay.
//! Read leases depend on none of these timeouts.

use super::ConsensusConfig;
use super::types::{Raft, Vote};
use openraft::ServerState;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// With longer calls, a leadership confirmation would be too old to grant a read lease.
pub(super) const MAX_BACKOFF_FACTOR: u32 = 8;
/// A backoff ends once the normal timeout would have sufficed for this long.
const STABLE_PERIOD: Duration = Duration::from_secs(60);

/// The factor for a timeout. It doubles each time the timeout expires, except the first, which is an ordinary failure.
#[derive(Default)]
struct TimeoutBackoff {
    factor: u32,
    last_needed_at: Option<Instant>,
}

impl TimeoutBackoff {
    fn is_active(&self) -> bool {
        self.last_needed_at.is_some_and(|at| at.elapsed() < STABLE_PERIOD)
    }

    fn factor(&self) -> u32 {
        if self.is_active() { self.factor } else { 1 }
    }

    fn record_expiry(&mut self) {
        self.factor = if self.is_active() {
            (2 * self.factor).min(MAX_BACKOFF_FACTOR)
        } else {
            1
        };
        self.last_needed_at = Some(Instant::now());
    }

    fn prolong(&mut self) {
        if self.is_active() {
            self.last_needed_at = Some(Instant::now());
        }
    }

    fn record_delay(&mut self, delay: Duration, normal_timeout: Duration) {
        if delay >= normal_timeout * self.factor() {
            self.record_expiry();
        } else if delay >= normal_timeout {
            self.prolong();
        }
    }
}

/// The current timeouts of one node.
pub(super) struct RaftTiming {
    config: ConsensusConfig,
    elections: Mutex<TimeoutBackoff>,
    /// Separate from `elections`, because confirmations also time out when voters are down.
    confirmations: Mutex<TimeoutBackoff>,
    /// Number of vote responses from nodes with a longer log, since this node last had a leader.
    longer_logs_seen: AtomicU32,
}

impl RaftTiming {
    pub(super) fn new(config: ConsensusConfig) -> Self {
        Self {
            config,
            elections: Mutex::default(),
            confirmations: Mutex::default(),
            longer_logs_seen: AtomicU32::new(0),
        }
    }

    /// Returns the timeout for heartbeats and log entries. It is not always the longest one, because openraft sends no
    /// heartbeats while a membership change waits for the calls in progress.
    pub(super) fn append_timeout(&self) -> Duration {
        let election_factor = self.elections.lock().factor();
        self.config.heartbeat * election_factor.max(self.confirmations.lock().factor())
    }

    /// Records the duration of a leadership confirmation, whether or not it succeeded.
    pub(super) fn record_confirmation(&self, duration: Duration) {
        self.confirmations.lock().record_delay(duration, self.config.heartbeat);
    }

    pub(super) fn record_vote_response(&self, delay: Duration, has_longer_log: bool) {
        self.elections.lock().record_delay(delay, self.config.heartbeat);
        if has_longer_log {
            self.longer_logs_seen.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the silence after which this node may start an election, or `None` if openraft's own timeout applies.
    /// `candidacies` counts its elections since it last had a leader.
    fn election_timeout(&self, node: u64, vote: Vote, candidacies: u32) -> Option<Duration> {
        // openraft draws its timeout only once, so two voters that started together could split the vote forever.
        let min_factor = if candidacies > 1 { 2 } else { 1 };
        let factor = self.elections.lock().factor().max(min_factor);
        if factor == 1 {
            return None;
        }
        let unit = self.config.election_max;
        // The time only has to differ by node and by term, so a hash can replace a random number.
        let fraction = xxh3_64_with_seed(&vote.leader_id.term.to_le_bytes(), node) as f64 / u64::MAX as f64;
        let random_part = unit.mul_f64(0.5 + fraction / 2.0);
        if vote.committed {
            return Some((unit + random_part) * factor);
        }
        // A node that cannot win must not keep raising the term ahead of one that can, whose backoff may be longer.
        let longer_logs = self.longer_logs_seen.load(Ordering::Relaxed).min(MAX_BACKOFF_FACTOR);
        Some(random_part * factor + 2 * unit * longer_logs)
    }
}

/// Disables this node's elections until the current timeout has passed. It still votes for other nodes meanwhile, and
/// accepts a leadership transfer. Returns when Raft stops.
pub(super) async fn pace_elections(raft: Raft, timing: Arc<RaftTiming>) {
    let config = &timing.config;
    let mut metrics = raft.server_metrics();
    let mut previous_vote = Vote::default();
    let mut candidacies = 0u32;
    loop {
        let (node, vote, role) = {
            let current = metrics.borrow_and_update();
            (current.id, current.vote, current.state)
        };
        if vote.committed {
            candidacies = 0;
            timing.longer_logs_seen.store(0, Ordering::Relaxed);
        } else if role == ServerState::Candidate && vote != previous_vote {
            candidacies = candidacies.saturating_add(1);
            if previous_vote.committed {
                timing.elections.lock().record_expiry();
            }
        }
        previous_vote = vote;

        let mut may_elect = true;
        if let Some(election_timeout) = timing.election_timeout(node, vote, candidacies) {
            let Ok(last_heard_at) = raft.with_raft_state(|state| state.vote_last_modified()).await else {
                return;
            };
            let silence = last_heard_at.map_or(Duration::MAX, |at| at.elapsed());
            let is_following = vote.committed && role == ServerState::Follower;
            if is_following && silence >= config.election_max {
                timing.elections.lock().prolong();
            }
            may_elect = silence >= election_timeout;
        }
        raft.runtime_config().elect(may_elect);

        if let Ok(Err(_)) = timeout(config.heartbeat / 2, metrics.changed()).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn backoff_spares_a_single_failure_and_lasts_only_while_it_is_needed() {
        let mut backoff = TimeoutBackoff::default();
        for expected in [1, 2, 4, 8, 8] {
            backoff.record_expiry();
            assert_eq!(backoff.factor(), expected);
        }
        let normal = Duration::from_millis(200);
        for (delay, expected) in [(2 * normal, 8), (normal / 2, 1)] {
            for _ in 0..3 {
                advance(STABLE_PERIOD / 2).await;
                backoff.record_delay(delay, normal);
            }
            assert_eq!(backoff.factor(), expected);
        }
        backoff.record_expiry();
        assert_eq!(backoff.factor(), 1);
    }
}
