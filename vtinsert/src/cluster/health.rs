//! Tracks the health of a storage node as seen by one insert node, and decides whether to send to it. It reads no
//! clock: the caller passes the current time.

use common_base::backoff::Backoff;
use std::time::Duration;
use tokio::time::Instant;

const INITIAL_PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// A recovered node is detected within this time, provided there are writes for it.
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How to handle a message for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendDecision {
    Send,
    /// Send the message to test whether the node has recovered, without waiting for the response.
    Probe,
    /// Do not send the message.
    Skip,
    /// Relay the message through another storage node, because the other nodes can reach this one. If `probe` is set,
    /// also send it directly to test whether the node is reachable again.
    Relay {
        probe: bool,
    },
}

/// Health of a node, derived from the results of writes. After a failure the node is only probed, and a success makes
/// it healthy again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PeerHealth {
    backoff: Option<ProbeBackoff>,
}

/// Probing state of a node whose last write failed.
#[derive(Clone, Copy, Debug)]
struct ProbeBackoff {
    next_probe: Instant,
    probe_interval: Duration,
    /// The intervals that follow further failures.
    later_intervals: Backoff,
    /// Generation of the node's last cleared stale marker at the time of the failure.
    cleared_generation: u64,
    /// True if other storage nodes can reach the node but this process cannot.
    is_partitioned: bool,
}

impl PeerHealth {
    pub(super) fn is_up(&self) -> bool {
        self.backoff.is_none()
    }

    /// True if the node has not failed since its stale marker of generation `recovered` was cleared (see
    /// [`Self::decide`]). It can then be written to, possibly through a relay.
    pub(super) fn has_recovered(&self, recovered: Option<u64>) -> bool {
        let cleared_since_failure = |backoff: ProbeBackoff| {
            recovered.is_some_and(|cleared_generation| cleared_generation > backoff.cleared_generation)
        };
        self.backoff.is_none_or(cleared_since_failure)
    }

    /// Decides how to handle one message. At most one probe is sent per probe interval. `recovered` is the generation
    /// of the node's last stale marker, if that marker is cleared or about to be. A marker cleared after the failure
    /// means that the storage nodes have verified that the node is up. They can reach it, but this process may not.
    pub(super) fn decide(&mut self, now: Instant, recovered: Option<u64>) -> SendDecision {
        let has_recovered = self.has_recovered(recovered);
        let Some(backoff) = &mut self.backoff else {
            return SendDecision::Send;
        };
        let probe = now >= backoff.next_probe;
        if probe {
            backoff.next_probe = now + backoff.probe_interval;
        }
        match (has_recovered, probe) {
            (true, probe) => SendDecision::Relay { probe },
            (false, true) => SendDecision::Probe,
            (false, false) => SendDecision::Skip,
        }
    }

    /// Records a failed probe of a node that other nodes can reach, so writes continue to be relayed. Returns true on
    /// the first such failure.
    pub(super) fn record_partitioned(&mut self, now: Instant) -> bool {
        let Some(backoff) = &mut self.backoff else { return false };
        backoff.probe_interval = backoff.later_intervals.next_delay();
        backoff.next_probe = now + backoff.probe_interval;
        !std::mem::replace(&mut backoff.is_partitioned, true)
    }

    /// Records that the node responded, even if with a rejection.
    pub(super) fn record_response(&mut self) {
        self.backoff = None;
    }

    /// Records that the node did not respond or failed to store a write. `cleared_generation` is the generation of its
    /// last cleared stale marker, not of its current one.
    pub(super) fn record_failure(&mut self, now: Instant, cleared_generation: u64) {
        let initial = Backoff::new(INITIAL_PROBE_INTERVAL, MAX_PROBE_INTERVAL);
        let mut later_intervals = self.backoff.map_or(initial, |backoff| backoff.later_intervals);
        let probe_interval = later_intervals.next_delay();
        self.backoff = Some(ProbeBackoff {
            next_probe: now + probe_interval,
            probe_interval,
            later_intervals,
            cleared_generation,
            is_partitioned: false,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_node_is_probed_with_backoff_until_it_responds() {
        let start = Instant::now();
        let mut health = PeerHealth::default();
        assert_eq!(health.decide(start, Some(0)), SendDecision::Send);
        let mut now = start;
        let mut gaps = Vec::new();
        for _ in 0..6 {
            health.record_failure(now, 0);
            assert!(!health.is_up());
            let failed_at = now;
            while health.decide(now, None) == SendDecision::Skip {
                now += Duration::from_millis(10);
            }
            gaps.push((now - failed_at).as_millis());
        }
        assert_eq!(gaps, [100, 200, 400, 800, 1000, 1000]);
        health.record_response();
        assert_eq!(health.decide(now, None), SendDecision::Send);
        health.record_failure(now, 0);
        assert_eq!(health.decide(now + INITIAL_PROBE_INTERVAL, None), SendDecision::Probe);
    }

    #[test]
    fn one_probe_at_a_time() {
        let now = Instant::now();
        let mut health = PeerHealth::default();
        health.record_failure(now, 0);
        assert_eq!(health.decide(now + INITIAL_PROBE_INTERVAL, None), SendDecision::Probe);
        assert_eq!(health.decide(now + INITIAL_PROBE_INTERVAL, None), SendDecision::Skip);
        assert_eq!(
            health.decide(now + INITIAL_PROBE_INTERVAL * 2, None),
            SendDecision::Probe
        );
    }

    #[test]
    fn writes_are_relayed_after_the_stale_marker_is_cleared() {
        let now = Instant::now();
        let mut health = PeerHealth::default();
        health.record_failure(now, 3);
        assert_eq!(health.decide(now, None), SendDecision::Skip);
        assert_eq!(health.decide(now, Some(3)), SendDecision::Skip);
        let later = now + INITIAL_PROBE_INTERVAL;
        assert_eq!(health.decide(now, Some(4)), SendDecision::Relay { probe: false });
        assert_eq!(health.decide(later, Some(4)), SendDecision::Relay { probe: true });
        assert!(health.record_partitioned(later) && !health.record_partitioned(later));
        assert_eq!(health.decide(later, Some(4)), SendDecision::Relay { probe: false });
        health.record_failure(later, 4);
        assert_eq!(
            health.decide(later, Some(4)),
            SendDecision::Skip,
            "other nodes cannot reach it either"
        );
        health.record_response();
        assert_eq!(health.decide(later, Some(4)), SendDecision::Send);
    }
}
