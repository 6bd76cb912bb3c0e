//! State shared by all membership tasks of a node: its identity, the Raft handle, the connections to peers and the read
//! lease.

use super::boot_instant::BootInstant;
use super::departed::DepartedMembers;
use super::hints::HintGate;
use super::identity::IdentityStore;
use super::lease::{LeaseGrantor, LiveNodes, ReadLease};
use super::log_positions::{LogPositionReport, LogPositionTracker};
use super::moved_members::PeerRouter;
use super::peer::{NodeIntroduction, PeerConnector};
use super::planned_stop::PlannedStop;
use super::propose::{CommandProposer, ProposeError};
use super::raft::RaftConsensus;
use super::slow_reports::SlowReportCounts;
use super::split_brain::SplitBrainPeer;
use common_cluster::{
    ClusterCommand, ClusterId, ClusterMember, ClusterSettings, ClusterState, DiskCapacity, DiskLimit, ErasureRegistry,
    ExplicitFlags, Incarnation, MemberState, NewMember, NodeId, NodeLogPosition, NodeWeight, PendingDiskLimit,
    READ_LEASE_DURATION, RebalanceLimits, SplitBrainBranch, TieringSchedule,
};
use common_model::date::Date;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Maximum time to wait until a committed command is applied locally.
pub(super) const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The interface through which the cluster layer accesses the local store. All calls are short and do not block.
pub trait LocalStore: Send + Sync + 'static {
    /// Returns the number of hints stored here for `node`.
    fn hints_for(&self, node: NodeId) -> u64;

    /// True if the store is working and holds all data that it has accepted.
    fn healthy(&self) -> bool;

    /// Returns the number of corrupt parts that have not been repaired from a replica yet.
    fn corrupt_parts(&self) -> u32 {
        0
    }

    /// True if the store rejects reads until it has applied an erasure that the other nodes have completed.
    fn is_behind_on_erasures(&self, _erasures: &ErasureRegistry) -> bool {
        false
    }
    /// True if the disk is unresponsive, so that nothing can be stored now.
    fn is_disk_stalled(&self) -> bool {
        false
    }

    /// True if the hints for one node have taken much of the space that hints may use.
    fn is_short_of_hint_space(&self, _target: NodeId) -> bool {
        false
    }

    /// True if a rewrite that drops spans is waiting for free disk space.
    fn is_rewrite_waiting(&self) -> bool {
        false
    }

    /// True while writes are rejected because no flush finishes.
    fn are_writes_stalled(&self) -> bool {
        false
    }

    /// True if the restore flags had no effect, or the restore was incomplete.
    fn has_restore_warnings(&self) -> bool {
        false
    }

    /// Returns the number of the WAL's last durable sync marker. It grows while spans arrive and with each start. 0 if
    /// the store does not report it.
    fn last_sync_marker(&self) -> u64 {
        0
    }

    /// Returns the last generation of the cluster's readers for which the store has no rollups left to build.
    fn prepared_readers(&self) -> u64 {
        u64::MAX
    }

    /// True if the disk is nearly full, so that the store rejects spans.
    fn is_full(&self) -> bool;

    /// Returns the size and usage of the disk, or `None` if they are not monitored.
    fn disk_capacity(&self) -> Option<DiskCapacity> {
        None
    }

    /// Sets the share of the disk, in thousandths, that files of other applications occupy on all nodes. Usage beyond
    /// that share on a single host is ignored when partitions are deleted to free space.
    fn set_foreign_usage_limit(&self, _permille: u32) {}

    /// Returns the first day whose partition still fits on the disk, or 0 if all partitions fit.
    fn first_day_that_fits(&self) -> Date {
        Date::MIN
    }

    /// Returns the day before which the trash must be emptied to free space, or 0 if no space is needed.
    fn empty_trash_before(&self) -> Date {
        Date::MIN
    }

    /// This node's flag for the trash period. See [`ClusterState::trash_period`] for the one in effect.
    fn trash_period(&self) -> Duration {
        Duration::ZERO
    }

    /// This node's flags for tiered storage; `None` without a bucket.
    fn tiering_schedule(&self) -> Option<TieringSchedule> {
        None
    }

    /// Returns a disk limit that would delete partitions and therefore needs an operator's confirmation.
    fn pending_limit(&self) -> Option<PendingDiskLimit> {
        None
    }

    /// Passes on an operator's confirmation of the pending limit. Must be repeated until the store no longer reports it
    /// as pending.
    fn accept_limit(&self, _limit: DiskLimit) {}

    /// The current day by this node's clock.
    fn today(&self) -> Date;

    /// Returns the latest day for which the store currently accepts spans.
    fn last_day(&self) -> Date;

    /// Returns the first writable day, if the store has made partitions read-only while it ran standalone.
    fn standalone_closed_before(&self) -> Option<Date> {
        None
    }

    /// Returns the newest day that has stored spans, or 0 if there are none.
    fn newest_day(&self) -> Date {
        Date::MIN
    }

    /// True if the store has spans that started on this day.
    fn has_spans_on(&self, _day: Date) -> bool {
        false
    }
}

/// Static information about the local node.
#[derive(Clone, Debug)]
pub struct LocalNodeInfo {
    /// The `host:port` at which other nodes reach this node.
    pub addr: String,
    /// Failure domain. May be empty.
    pub zone: String,
    pub weight: NodeWeight,
    /// Incarnation of the node's `data/` directory.
    pub incarnation: Incarnation,
    /// True if the node holds spans from earlier standalone use.
    pub standalone: bool,
    /// True if a restore has created the node's data directory, even an empty one.
    pub is_restored: bool,
    /// Initial settings, used if this node bootstraps the cluster.
    pub settings: ClusterSettings,
    /// The flags that the node was started with. They may differ from the cluster's settings.
    pub flags: ExplicitFlags,
}

/// Rebalancing settings, which apply while this node is the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RebalanceConfig {
    pub limits: RebalanceLimits,
    /// How long an epoch still accepts writes after the next one has started.
    pub grace: Duration,
    /// A node that is down for longer than this is replaced. `None` disables replacement.
    pub repair_after: Option<Duration>,
}

impl Default for RebalanceConfig {
    fn default() -> Self {
        Self {
            limits: RebalanceLimits { per_node: 1, slots: 64 },
            grace: Duration::from_secs(20),
            repair_after: Some(Duration::from_secs(15 * 60)),
        }
    }
}

/// State shared by all membership tasks of a node. It also handles the requests of peers.
pub(crate) struct ClusterCore {
    pub(crate) info: LocalNodeInfo,
    /// A random number that distinguishes this process from others with the same data.
    pub(crate) process: u64,
    /// True if the node already belonged to its cluster when the process started.
    pub(crate) restarted: bool,
    /// True if the node switched to another Raft group at startup, after a forced recovery on this or another node.
    pub(crate) switched_raft_group: bool,
    /// Another node that has also performed a forced recovery, which caused a split brain.
    pub split_brain_peer: SplitBrainPeer,
    /// A node that was force-recovered while this node's quorum kept running, and that is about to rejoin.
    pub rejoining_peer: SplitBrainPeer,
    /// The split-brain branch in which this node stored spans, until the cluster has imported it.
    pub(crate) pending_branch: Mutex<Option<Arc<SplitBrainBranch>>>,
    pub(crate) started: BootInstant,
    pub(crate) identity: Arc<IdentityStore>,
    pub(crate) consensus: RaftConsensus,
    pub(crate) proposer: CommandProposer,
    /// Connections to members. The same object as `router`.
    pub(crate) peers: Arc<dyn PeerConnector>,
    pub(crate) router: Arc<PeerRouter>,
    pub(crate) store: Arc<dyn LocalStore>,
    /// The newest day that had spans when the process started.
    pub(crate) newest_day_at_start: Date,
    pub(crate) lease: ReadLease,
    pub(crate) grantor: LeaseGrantor,
    pub(crate) live_nodes: LiveNodes,
    pub(crate) departed: DepartedMembers,
    pub(crate) planned_stop: PlannedStop,
    /// Makes a drained node join again.
    pub(crate) rejoin_request: tokio::sync::Notify,
    /// A Raft group that has contacted this node and was created after this node's own group.
    pub(crate) successor_group: watch::Sender<Option<ClusterId>>,
    /// When the last message from this node's own Raft group arrived.
    pub(crate) last_raft_message_at: Mutex<Option<BootInstant>>,
    pub(crate) log_positions: LogPositionTracker,
    /// The highest cluster state version that an insert or select node has reported.
    pub(crate) max_client_version: AtomicU64,
    pub(crate) hints: HintGate,
    pub(crate) slow_reports: SlowReportCounts,
    pub(crate) rebalancing: RebalanceConfig,
    /// The ids of the transfers to this node that are waiting for disk space.
    pub(crate) waiting_transfers: Mutex<BTreeSet<u64>>,
    /// Nodes without a cluster that this node discovered while it had none either, including itself.
    pub(crate) discovered: Mutex<BTreeSet<NodeId>>,
    /// Whether this node is a member, according to the last response from a leader.
    pub(crate) is_member: watch::Sender<Option<bool>>,
    /// The error that requires the node to exit, if any.
    pub(crate) fatal_error: watch::Sender<Option<String>>,
}

impl ClusterCore {
    pub(crate) fn id(&self) -> NodeId {
        self.identity.node()
    }

    pub(crate) fn is_transfer_waiting(&self) -> bool {
        !self.waiting_transfers.lock().is_empty()
    }

    /// Returns the locally applied cluster state.
    pub(crate) fn state(&self) -> Option<Arc<ClusterState>> {
        self.consensus.states().borrow().clone()
    }

    /// Like [`Self::state`], but `None` while the state is below the baseline feature level, or has the provisional
    /// id of a restored cluster.
    pub(crate) fn final_state(&self) -> Option<Arc<ClusterState>> {
        self.consensus.final_states().borrow().clone()
    }

    pub(crate) fn as_member(&self) -> NewMember {
        NewMember {
            id: self.id(),
            addr: self.info.addr.clone(),
            zone: self.info.zone.clone(),
            incarnation: self.info.incarnation,
        }
    }

    pub(crate) fn introduction(&self) -> NodeIntroduction {
        let state = self.state();
        let members = state.iter().flat_map(|state| state.members.values());
        NodeIntroduction {
            member: self.as_member(),
            cluster: self.identity.cluster(),
            discovered: self.discovered.lock().iter().copied().collect(),
            standalone: self.info.standalone,
            version: self
                .pending_branch()
                .map_or(0, |branch| branch.version)
                .max(state.as_ref().map_or(0, |state| state.version)),
            log_positions: self.log_positions.all(),
            raft_group: self.identity.raft_group(),
            has_stable_quorum: self.has_stable_quorum(),
            restored_from: self.identity.restored_from(),
            provisional_cluster: self.identity.current().provisional_cluster,
            process: self.process,
            plans_to_stop: self.planned_stop.is_announced(),
            member_addrs: members.map(|member| (member.id, member.addr.clone())).collect(),
        }
    }

    /// Returns the split-brain branch in which this node stored spans, if the cluster has not imported it yet.
    pub(crate) fn pending_branch(&self) -> Option<Arc<SplitBrainBranch>> {
        self.pending_branch.lock().clone()
    }

    /// Returns the version of the locally applied state, or 0 if there is none.
    pub(crate) fn version(&self) -> u64 {
        self.state().map_or(0, |state| state.version)
    }

    /// Returns this node's current log position, which other nodes record to detect a disk rollback.
    pub(crate) fn log_position(&self) -> LogPositionReport {
        LogPositionReport {
            node: self.id(),
            incarnation: self.info.incarnation,
            rollback_count: self.identity.rollback_count(),
            progress: NodeLogPosition {
                sync_marker: self.store.last_sync_marker(),
                version: self.version(),
            },
        }
    }

    /// True if the disk was rolled back and the cluster state does not yet record that this node lacks spans.
    pub(crate) fn has_unreported_rollback(&self) -> bool {
        let state = self.state();
        let member = state.as_ref().and_then(|state| state.member(self.id()));
        member.is_some_and(|member| member.rollback_count != self.identity.rollback_count())
    }

    /// True if the cluster state lists this node with its current disk and address, and as neither stale nor stopped.
    pub(crate) fn is_up_to_date_member(&self) -> bool {
        let state = self.state();
        let member = state.as_ref().and_then(|state| state.member(self.id()));
        let is_known = |member: &ClusterMember| {
            let is_same_disk =
                member.incarnation == self.info.incarnation && member.rollback_count == self.identity.rollback_count();
            is_same_disk && member.addr == self.info.addr
        };
        self.pending_branch().is_none()
            && member.is_some_and(|member| member.in_sync() && !member.stopped && is_known(member))
    }

    /// True if the leader has reported that this node is not a member.
    pub(crate) fn is_non_member(&self) -> bool {
        *self.is_member.borrow() == Some(false)
    }

    /// True if the last known state lists this node as a member that is not draining. A node that leaves gracefully has
    /// seen a state in which it is draining, or has already left.
    pub(crate) fn expected_to_remain(&self) -> bool {
        let state = self.state();
        let member = state.as_ref().and_then(|state| state.member(self.id()));
        member.is_some_and(|member| member.state != MemberState::Draining)
    }

    /// Returns the latest day of any span that may have been accepted so far. Allows for this node's clock being behind
    /// those of other nodes.
    pub(crate) fn last_day(&self) -> Date {
        let by_clock = self.store.last_day();
        let today = self.state().and_then(|state| state.today).unwrap_or_default();
        let stored = self.grantor.newest_day().max(self.store.newest_day());
        by_clock.max(today.saturating_add(self.future_days())).max(stored)
    }

    pub(crate) fn future_days(&self) -> u32 {
        self.store.last_day().days_since(self.store.today())
    }

    /// True if a leader with a quorum was known to exist a moment ago.
    pub(crate) fn has_quorum(&self) -> bool {
        self.live_nodes
            .last_quorum_at()
            .is_some_and(|at| at.elapsed() < READ_LEASE_DURATION)
    }

    /// Waits up to `max_wait` until `version` or a later state is applied locally. Returns false on timeout.
    pub(crate) async fn wait_for_version(&self, version: u64, max_wait: Duration) -> bool {
        let mut states = self.consensus.states();
        let reached = states.wait_for(|state| state.as_ref().map_or(0, |state| state.version) >= version);
        matches!(timeout(max_wait, reached).await, Ok(Ok(_)))
    }

    /// See [`super::ClusterNode::newest_state`].
    pub(crate) async fn newest_state(&self) -> Result<Arc<ClusterState>, ProposeError> {
        let result = self.proposer.propose(ClusterCommand::Barrier).await;
        let result = result.map_err(|error| match error {
            // A barrier changes nothing, so an unknown outcome is equivalent to a failure.
            ProposeError::Unknown(reason) => ProposeError::Unavailable(reason),
            error => error,
        })?;
        let behind = || ProposeError::Unavailable("this node has not caught up with the cluster state".into());
        if self.wait_for_version(result.applied.version, APPLY_TIMEOUT).await {
            self.final_state().ok_or_else(behind)
        } else {
            Err(behind())
        }
    }

    /// Records a fatal error, which makes the node exit. Only the first reason is kept.
    pub(crate) fn fail(&self, reason: String) {
        tracing::error!("the node must exit: {reason}");
        self.fatal_error.send_if_modified(|fatal| {
            let first = fatal.is_none();
            fatal.get_or_insert(reason);
            first
        });
    }
}
