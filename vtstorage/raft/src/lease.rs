//! Read leases. A node that holds one may serve reads as a replica that has missed no writes.
//!
//! The leader grants a lease of at most [`READ_LEASE_DURATION`], counted from the last time that it confirmed its
//! leadership and had applied all committed entries. The node counts the granted duration from when it sent the
//! request. Any message delay therefore shortens the lease, and [`READ_LEASE_DURATION`] after a stale marker is
//! committed, the stale node has no lease, no matter which leader granted it.
//!
//! A process starts without a lease, and accepts none until it has applied everything that was committed when it
//! started. So if a node's process has exited after a stale marker was committed, the node is immediately known to have
//! no lease.

use super::boot_instant::BootInstant;
use super::peer::{LeaseRequest, NodeDates};
use common_cluster::{FeatureLevel, HeartbeatReport, HeartbeatReports, NodeId, NodeWeight, READ_LEASE_DURATION};
use common_model::date::Date;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Shorter leases are not worth granting.
const MIN_LEASE_DURATION: Duration = Duration::from_millis(300);

/// A lease that was granted to this node.
#[derive(Clone, Copy, Debug)]
struct LeaseGrant {
    requested_at: BootInstant,
    duration: Duration,
}

impl LeaseGrant {
    /// Returns the remaining duration at `now`.
    fn remaining(self, now: BootInstant) -> Duration {
        self.duration.saturating_sub(now.since(self.requested_at))
    }
}

/// The read lease of this node.
#[derive(Debug)]
pub(crate) struct ReadLease {
    grant: watch::Sender<Option<LeaseGrant>>,
    stage: Mutex<LeaseStage>,
}

/// Whether a node may hold a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LeaseStage {
    /// Not yet: the node may not know that it is marked as stale.
    Starting,
    Enabled,
    /// No longer: the node is shutting down.
    Relinquished,
}

impl Default for ReadLease {
    fn default() -> Self {
        Self {
            grant: watch::Sender::new(None),
            stage: Mutex::new(LeaseStage::Starting),
        }
    }
}

impl ReadLease {
    pub(crate) fn is_held(&self) -> bool {
        is_unexpired(*self.grant.borrow())
    }

    /// Returns the remaining duration of the lease, or `None` if there is no grant.
    pub(crate) fn remaining(&self) -> Option<Duration> {
        let grant = *self.grant.borrow();
        grant.map(|grant| grant.remaining(BootInstant::now()))
    }

    /// Records a lease that was granted to a request sent at `requested_at`. Ignored unless leases are enabled and it
    /// extends the current lease.
    pub(crate) fn extend(&self, requested_at: BootInstant, duration: Duration) {
        let next = LeaseGrant {
            requested_at,
            duration: duration.min(READ_LEASE_DURATION),
        };
        self.grant.send_if_modified(|grant| {
            let now = BootInstant::now();
            let remaining = grant.map_or(Duration::ZERO, |grant| grant.remaining(now));
            let is_extended = next.remaining(now) > remaining && *self.stage.lock() == LeaseStage::Enabled;
            if is_extended {
                *grant = Some(next);
            }
            is_extended
        });
    }

    pub(crate) fn invalidate(&self) {
        self.grant.send_replace(None);
    }

    /// Allows leases from now on. Call it once everything that was committed at process start is applied.
    pub(crate) fn enable(&self) {
        let mut stage = self.stage.lock();
        if *stage == LeaseStage::Starting {
            *stage = LeaseStage::Enabled;
        }
    }

    /// Ends the lease and accepts no further ones, because the node is shutting down.
    pub(crate) fn relinquish(&self) {
        *self.stage.lock() = LeaseStage::Relinquished;
        // A concurrent `extend` has either finished by now, or sees the new stage.
        self.invalidate();
    }

    /// True once everything that was committed at process start is applied.
    pub(crate) fn has_caught_up(&self) -> bool {
        *self.stage.lock() != LeaseStage::Starting
    }

    pub(crate) fn is_relinquished(&self) -> bool {
        *self.stage.lock() == LeaseStage::Relinquished
    }

    /// Waits up to `max_wait` for a lease. Returns true if the node holds one.
    pub(crate) async fn wait(&self, max_wait: Duration) -> bool {
        let mut grant = self.grant.subscribe();
        let decided = grant.wait_for(|grant| is_unexpired(*grant) || self.is_relinquished());
        matches!(timeout(max_wait, decided).await, Ok(Ok(grant)) if is_unexpired(*grant))
    }
}

fn is_unexpired(grant: Option<LeaseGrant>) -> bool {
    grant.is_some_and(|grant| !grant.remaining(BootInstant::now()).is_zero())
}

/// The live nodes, as reported to this node by the leader. Only a confirmed leader responds, so each response also
/// proves that there was a quorum.
#[derive(Debug, Default)]
pub(crate) struct LiveNodes(watch::Sender<LeaderLivenessReport>);

#[derive(Debug, Default)]
struct LeaderLivenessReport {
    /// When the leader last responded, regardless of the outcome.
    last_response_at: Option<BootInstant>,
    /// The nodes that the leader had recently heard from, and when it reported them.
    live: Option<(BootInstant, HeartbeatReports)>,
}

impl LiveNodes {
    /// Records a response from the leader. The leader lists no nodes if this node is behind; the previous list then
    /// stays valid for a while.
    pub(crate) fn update(&self, live: HeartbeatReports) {
        let now = BootInstant::now();
        self.0.send_modify(|report| {
            report.last_response_at = Some(now);
            if !live.is_empty() {
                report.live = Some((now, live));
            }
        });
    }

    /// Returns the live nodes with their reports, or `None` if the leader has not listed any recently.
    pub(crate) fn reports(&self) -> Option<HeartbeatReports> {
        self.0.borrow().recent().cloned()
    }

    /// Like [`Self::reports`], but returns only the node ids.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.reports().unwrap_or_default().into_keys().collect()
    }

    /// Like [`Self::nodes`], but waits up to `max_wait` for the leader to list some. A new leader needs a moment for
    /// that.
    pub(crate) async fn wait_for_nodes(&self, max_wait: Duration) -> Vec<NodeId> {
        let mut report = self.0.subscribe();
        drop(timeout(max_wait, report.wait_for(|report| report.recent().is_some())).await);
        self.nodes()
    }

    /// Returns the last time at which this node knew of a quorum.
    pub(crate) fn last_quorum_at(&self) -> Option<BootInstant> {
        self.0.borrow().last_response_at
    }
}

impl LeaderLivenessReport {
    fn recent(&self) -> Option<&HeartbeatReports> {
        let recent = self.live.as_ref().filter(|(at, _)| at.elapsed() < READ_LEASE_DURATION);
        recent.map(|(_, live)| live)
    }
}

/// All live nodes request a lease from a new leader within this time after its election.
const NEW_LEADER_WARMUP: Duration = Duration::from_secs(1);

/// The last heartbeat (lease request) that the leader received from a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeHeartbeat {
    received_at: BootInstant,
    pub(crate) healthy: bool,
    /// Version of the cluster state that the node has applied.
    pub(crate) version: u64,
    pub(crate) level: FeatureLevel,
    pub(crate) weight: NodeWeight,
    pub(crate) prepared_readers: u64,
    pub(crate) dates: NodeDates,
    report: HeartbeatReport,
}

/// The leader's side of read leases: its leadership confirmations and the heartbeats of all nodes.
#[derive(Debug, Default)]
pub(crate) struct LeaseGrantor {
    /// When this node's leadership was first and most recently confirmed.
    confirmed: Mutex<Option<(BootInstant, BootInstant)>>,
    heartbeats: Mutex<BTreeMap<NodeId, NodeHeartbeat>>,
}

impl LeaseGrantor {
    /// Records that a quorum confirmed this node as the leader at `since` or later, and that everything committed by
    /// then is applied.
    pub(crate) fn confirm(&self, since: BootInstant) {
        let mut confirmed = self.confirmed.lock();
        let (first, last) = confirmed.unwrap_or((since, since));
        // Confirmations may complete out of order.
        *confirmed = Some((first, last.max(since)));
    }

    /// Discards all confirmations and heartbeats, because the node is no longer the leader.
    pub(crate) fn clear(&self) {
        *self.confirmed.lock() = None;
        self.heartbeats.lock().clear();
    }

    pub(crate) fn record_heartbeat(&self, request: &LeaseRequest) {
        let heartbeat = NodeHeartbeat {
            received_at: BootInstant::now(),
            healthy: request.healthy,
            version: request.version,
            level: request.level,
            weight: request.weight,
            prepared_readers: request.prepared_readers,
            dates: request.dates,
            report: request.report,
        };
        self.heartbeats.lock().insert(request.node, heartbeat);
    }

    /// Returns the lease duration that may be granted now, or `None` if the leadership was not confirmed recently
    /// enough.
    pub(crate) fn grantable_lease(&self) -> Option<Duration> {
        let (_, confirmed) = (*self.confirmed.lock())?;
        let remaining = READ_LEASE_DURATION.checked_sub(confirmed.elapsed())?;
        (remaining >= MIN_LEASE_DURATION).then_some(remaining)
    }

    /// Returns the nodes with a recent heartbeat, and their reports. Empty right after an election: a new leader would
    /// otherwise consider nodes dead that have had no time to request a lease.
    pub(crate) fn live_reports(&self) -> HeartbeatReports {
        let is_new = |(first, _): (BootInstant, BootInstant)| first.elapsed() < NEW_LEADER_WARMUP;
        if self.confirmed.lock().is_none_or(is_new) {
            return HeartbeatReports::new();
        }
        let (heartbeats, now) = (self.heartbeats.lock(), BootInstant::now());
        let live = heartbeats
            .iter()
            .filter(|(_, heartbeat)| now.since(heartbeat.received_at) < READ_LEASE_DURATION);
        live.map(|(node, heartbeat)| (*node, heartbeat.report)).collect()
    }

    /// Returns the newest day for which any node has reported spans, or 0 if none has.
    pub(crate) fn newest_day(&self) -> Date {
        let heartbeats = self.heartbeats.lock();
        heartbeats
            .values()
            .map(|heartbeat| heartbeat.dates.newest_day)
            .max()
            .unwrap_or(Date::MIN)
    }

    /// Returns the last heartbeat of `node`, if it is recent.
    pub(crate) fn recent_heartbeat(&self, node: NodeId) -> Option<NodeHeartbeat> {
        let heartbeat = *self.heartbeats.lock().get(&node)?;
        (heartbeat.received_at.elapsed() < READ_LEASE_DURATION).then_some(heartbeat)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lease_is_measured_from_the_request() {
        let lease = ReadLease::default();
        let requested_at = BootInstant::now();
        lease.extend(requested_at, Duration::from_secs(60));
        assert!(!lease.is_held(), "the node may not know yet that it is stale");
        lease.enable();
        lease.extend(requested_at, Duration::from_secs(60));
        assert!(lease.is_held() && lease.remaining().unwrap() <= READ_LEASE_DURATION);
        lease.invalidate();
        assert!(!lease.is_held());
    }

    #[test]
    fn lease_expires_while_the_machine_is_suspended() {
        let requested_at = BootInstant::now();
        let grant = LeaseGrant {
            requested_at,
            duration: READ_LEASE_DURATION,
        };
        let second = Duration::from_secs(1);
        assert_eq!(grant.remaining(requested_at.after(second, Duration::ZERO)), second);
        assert!(
            grant
                .remaining(requested_at.after(Duration::ZERO, second * 3))
                .is_zero()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn waiter_receives_the_next_lease() {
        let lease = ReadLease::default();
        lease.enable();
        assert!(!lease.wait(Duration::ZERO).await);
        let (held, ()) = tokio::join!(lease.wait(Duration::from_secs(60)), async {
            lease.extend(BootInstant::now(), READ_LEASE_DURATION);
        });
        assert!(held);
    }

    #[tokio::test(start_paused = true)]
    async fn relinquished_lease_is_not_renewed() {
        let lease = ReadLease::default();
        lease.enable();
        let (held, ()) = tokio::join!(lease.wait(Duration::from_secs(60)), async { lease.relinquish() });
        assert!(!held);
        lease.enable();
        lease.extend(BootInstant::now(), READ_LEASE_DURATION);
        assert!(!lease.is_held());
    }

    #[tokio::test(start_paused = true)]
    async fn lagging_node_still_knows_the_live_nodes_and_the_quorum() {
        let live = LiveNodes::default();
        assert_eq!((live.last_quorum_at(), live.reports()), (None, None));
        live.update(HeartbeatReports::new());
        assert!(live.last_quorum_at().is_some() && live.reports().is_none());
        let nodes: HeartbeatReports = [(NodeId(1), HeartbeatReport::default())].into();
        live.update(nodes.clone());
        live.update(HeartbeatReports::new());
        assert_eq!((live.reports(), live.nodes()), (Some(nodes), vec![NodeId(1)]));
    }

    #[tokio::test(start_paused = true)]
    async fn new_leader_reports_live_nodes_only_after_warmup() {
        let request = LeaseRequest {
            node: NodeId(1),
            incarnation: common_cluster::Incarnation(1),
            version: 1,
            healthy: true,
            level: FeatureLevel::NEWEST,
            weight: NodeWeight::default(),
            prepared_readers: 0,
            dates: NodeDates::default(),
            report: HeartbeatReport::default(),
        };
        let live_after = |time: Duration| {
            let grantor = LeaseGrantor::default();
            grantor.record_heartbeat(&request);
            BootInstant::now()
                .before(time)
                .into_iter()
                .for_each(|at| grantor.confirm(at));
            grantor.live_reports().len()
        };
        assert_eq!(live_after(Duration::ZERO), 0);
        assert_eq!(live_after(NEW_LEADER_WARMUP), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn leader_grants_the_remainder_of_its_confirmation() {
        let grantor = LeaseGrantor::default();
        assert_eq!(grantor.grantable_lease(), None);
        let long_ago = BootInstant::now().before(READ_LEASE_DURATION);
        let confirm_late = || long_ago.into_iter().for_each(|since| grantor.confirm(since));
        confirm_late();
        assert_eq!(grantor.grantable_lease(), None);
        grantor.confirm(BootInstant::now());
        confirm_late();
        assert!(
            grantor
                .grantable_lease()
                .is_some_and(|lease| lease <= READ_LEASE_DURATION)
        );
    }
}
