//! Responses of the endpoints that report the status of a cluster.

use super::settings::{ClusterSettingsInfo, PendingChangeInfo, TrashBatchInfo};
use super::verification::VerificationInfo;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The replication status of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplicationSummary {
    /// True if every span has all its replicas, and rebalancing has finished. `null` while the status is unknown.
    pub in_sync: Option<bool>,
    /// True if every span has all its replicas, even if some still have to move. `null` while the status is unknown.
    pub fully_replicated: Option<bool>,
    #[serde(flatten)]
    pub backlog: ReplicationBacklog,
}

/// Estimates of the remaining work of rebalancing and repair.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RebalancingProgress {
    /// Stored size of the spans that have yet to be copied. `null` while the sizes of the nodes are unknown.
    pub bytes_left: Option<u64>,
    /// Time that this takes at the recent rate. `null` if transfers are paused, or no rate is known.
    pub seconds_left: Option<u64>,
    /// Disk space that nodes still use for spans that have moved to other nodes. `null` while their sizes are unknown.
    pub reclaimable_bytes: Option<u64>,
    /// True if stored spans are not moved merely for balance.
    pub keeps_history: bool,
}

/// The outstanding replication work. All counts are `null` while the status is unknown.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ReplicationBacklog {
    /// Slots with fewer up-to-date replicas than the replication factor.
    pub under_replicated_slots: Option<usize>,
    /// Slots that queries cannot read completely.
    pub unreadable_slots: Option<usize>,
    /// Slots that have spans with no remaining replica.
    pub lost_slots: Option<usize>,
    /// Slot replicas that need to be created.
    pub slots_to_copy: Option<usize>,
    /// Slot replicas that need to be moved.
    pub slots_to_move: Option<usize>,
    /// Corrupt parts and unfinished erasures on all nodes.
    pub parts_to_repair: Option<usize>,
    /// Why the cluster is not in sync, with the remedy where action is needed.
    pub reasons: Vec<String>,
}

/// Whether it is safe to take a storage node down.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct InSyncResponse {
    /// True if every span has all its replicas and the cluster tolerates the loss of one node. Unless the request has
    /// `allow_rebalancing`, rebalancing must also have finished.
    pub in_sync: bool,
    /// Ids of the nodes that are down or stale. `null` while the status is unknown.
    pub missing: Option<Vec<String>>,
    /// True if Raft keeps its quorum after losing any one node.
    pub has_voters: bool,
    /// True if this node is in contact with a Raft quorum, so that its view of the other nodes is reliable.
    pub has_majority: bool,
    /// Absent until this node has joined a cluster.
    #[serde(flatten)]
    #[schema(value_type = ReplicationBacklog)]
    pub backlog: Option<ReplicationBacklog>,
}

/// An overview of the cluster, as one storage node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub struct ClusterStatusResponse {
    /// The cluster id.
    pub cluster: String,
    /// Version of the cluster state.
    pub version: u64,
    /// The current placement epoch.
    pub epoch: u32,
    /// True if this node is in contact with a Raft quorum, so that its view of the other nodes is reliable.
    pub has_majority: bool,
    /// When this node's view was last known to be current, in RFC 3339. `null` if it has not been since startup.
    pub as_of: Option<String>,
    /// Id of the Raft leader. `null` without a quorum.
    pub leader: Option<String>,
    /// Address of the Raft leader.
    pub leader_addr: Option<String>,
    /// The Raft term.
    pub term: u64,
    /// Number of storage nodes.
    pub members: usize,
    /// Number of reachable storage nodes.
    pub live: usize,
    /// Ids of the nodes that are down or stale. `null` while the status is unknown.
    pub out_of_sync: Option<Vec<String>>,
    /// Addresses of these nodes.
    pub out_of_sync_addrs: Option<Vec<String>>,
    #[serde(flatten)]
    pub replication: ReplicationSummary,
    #[serde(flatten)]
    pub progress: RebalancingProgress,
    pub settings: ClusterSettingsInfo,
    /// Flags that have no effect, because the cluster's settings take precedence.
    pub flags_that_differ: Vec<String>,
    /// Pending changes, which need confirmation.
    pub waiting: Vec<PendingChangeInfo>,
    /// The oldest retained partition, in days since 1970-01-01.
    pub oldest_day: u32,
    /// The contents of the trash.
    pub bin: Vec<TrashBatchInfo>,
    /// How many partitions are downsampled or in tiered storage. `null` if neither feature is in use.
    pub old_days: Option<String>,
    /// The backup or snapshot that this node was restored from, and how many of its spans were restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
    /// Addresses of nodes that have left the cluster.
    pub left: Vec<String>,
    /// Advice for the operator about this node.
    pub note: Option<String>,
    /// Problems that are unrelated to replication, each with its remedy.
    pub warnings: Vec<String>,
    pub node: RespondingNodeInfo,
    pub verification: VerificationInfo,
    /// What would happen if the nodes that are down stayed down, or else the largest node or zone. `null` without a quorum.
    pub outage: Option<OutageInfo>,
}

/// The effect of the worst outage of one node or one zone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct OutageInfo {
    /// The address of the node, or `zone` and the name of the zone.
    pub without: String,
    /// True if the other nodes could recreate its replicas, and keep space for a day of new spans.
    pub can_absorb: bool,
    /// The disk space that the fullest of them lacks for that.
    pub missing_bytes: u64,
    /// For how long their free space lasts for new spans, if nothing is copied or expires. `null` if no spans are
    /// stored yet, or fewer nodes remain than the replication factor.
    pub ingestion_seconds: Option<u64>,
}

/// The storage node that served the request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct RespondingNodeInfo {
    pub id: String,
    pub addr: String,
    /// True if the node has all the writes that it should have.
    pub in_sync: bool,
    /// Number of corrupt parts. `/internal/damage` lists them.
    pub damaged_blocks: usize,
    /// Remaining time of the node's lease, in milliseconds.
    pub lease_ms: u64,
    /// True if the node is the Raft leader and has a quorum.
    pub is_leader: bool,
    /// Days by which the node's clock is ahead of the cluster's reference date for retention.
    pub clock_days_ahead: Option<i64>,
}

/// The storage nodes of the cluster.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterMembersResponse {
    /// Version of the cluster state.
    pub version: u64,
    /// True if this node is in contact with a Raft quorum, so that its view of the other nodes is reliable.
    pub has_majority: bool,
    /// When this node's view was last known to be current, in RFC 3339. `null` if it has not been since startup.
    pub as_of: Option<String>,
    /// Advice for the operator about this node.
    pub note: Option<String>,
    pub members: Vec<ClusterMemberInfo>,
}

/// A storage node.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterMemberInfo {
    pub id: String,
    pub addr: String,
    /// The availability zone.
    pub zone: String,
    /// The node's capacity relative to the others, which determines its share of the slots.
    pub weight: f64,
    /// Identifies the node's data directory. It changes if the node starts with an empty disk.
    pub incarnation: String,
    pub state: ClusterMemberState,
    /// True if the node is reachable.
    pub live: bool,
    /// True if the node is running and has all its writes. `null` without a quorum.
    pub in_sync: Option<bool>,
    /// The stale marker, if the node has missed writes.
    pub mark: Option<StaleMarkerInfo>,
    /// True if the disk is full, and the node rejects spans.
    pub full: bool,
    /// Disk pressure: true if the disk has too little free space for the node's share of the spans.
    pub crowded: bool,
    /// True if the node was shut down gracefully.
    pub stopped: bool,
    /// Number of slots of which the node holds a replica.
    pub slots: usize,
    /// True if the node is the Raft leader.
    pub leader: bool,
    /// True if the node is a Raft voter.
    pub voter: bool,
}

/// The role of a node in placement. `away` means that the node is down and other nodes replace it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClusterMemberState {
    Active,
    Draining,
    #[serde(rename = "away")]
    Down,
}

/// Marks a replica as stale until it has received the writes that it missed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct StaleMarkerInfo {
    /// Distinguishes successive markers of the same node.
    pub generation: u64,
    /// True while the marker is being cleared.
    pub closing: bool,
}

/// The placement of all slots.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterSlotsResponse {
    /// Version of the cluster state.
    pub version: u64,
    /// The current placement epoch.
    pub epoch: u32,
    pub slots: Vec<SlotPlacementInfo>,
}

/// The replicas of one slot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SlotPlacementInfo {
    pub slot: u16,
    /// Ids of the nodes that receive the slot's new spans.
    pub replicas: Vec<String>,
    /// Addresses of these nodes.
    pub addrs: Vec<String>,
    /// True if the slot lacks an up-to-date replica. `null` while the status is unknown.
    pub under_replicated: Option<bool>,
    /// The replicas for each range of epochs.
    pub history: Vec<SlotHistoryEntry>,
}

/// The replicas of a slot from one epoch until the next entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SlotHistoryEntry {
    /// The first epoch.
    pub from: u32,
    /// Node ids.
    pub replicas: Vec<String>,
    /// Addresses of these nodes.
    pub addrs: Vec<String>,
}

/// One node's view of the Raft group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct RaftStatusResponse {
    /// Id of this node.
    pub node: String,
    pub term: u64,
    /// Id of the leader.
    pub leader: Option<String>,
    pub is_leader: bool,
    /// True if this node is in contact with a Raft quorum, so that its view of the other nodes is reliable.
    pub has_majority: bool,
    /// Ids of the voters.
    pub voters: Vec<String>,
    /// Ids of the members that do not vote.
    pub learners: Vec<String>,
    /// True during joint consensus, when both the old and the new voters must agree.
    pub changing: bool,
    /// Index of the last log entry.
    pub last_log: Option<u64>,
    /// Index of the last applied entry.
    pub applied: Option<u64>,
    /// Index of the last entry in the newest Raft snapshot.
    pub snapshot: Option<u64>,
    /// Index of the last entry that was purged from the log.
    pub purged: Option<u64>,
    /// On the leader: index of the last entry that each node is known to have, by node id.
    pub matched: BTreeMap<String, Option<u64>>,
    /// The reason why Raft has stopped, if it has.
    pub ended: Option<String>,
}

/// The digests of the slots on one node. Replicas with the same spans have the same digest.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeDigestResponse {
    /// Id of this node.
    pub node: String,
    /// The digests by slot number.
    pub slots: BTreeMap<String, SlotDigestInfo>,
}

/// The digest of one slot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SlotDigestInfo {
    /// Number of spans.
    pub spans: u64,
    /// Checksum of the spans, as 16 hexadecimal digits.
    pub sum: String,
}
