//! The cluster's data model and node API: slots and epochs, the replicated state, and the calls that a storage node
//! serves. Only plain data and traits: no Raft library, sockets or clocks.
//!
//! | Module | Contents |
//! |---|---|
//! | `state` | The replicated state, and the commands that are the only way to change it. Start here |
//! | `apply` | The effect of each command |
//! | `placement` | Assignment of slots to nodes |
//! | `plan` | Read planning, rebalancing, and replication status |
//! | `outliers` | Detection of slow nodes |
//! | `node_api` | The calls that nodes make to each other |

pub mod apply;
mod ids;
mod lease;
mod node_api;
mod outliers;
mod placement;
mod plan;
mod slots;
mod state;
#[cfg(test)]
mod testing;

pub use apply::apply;
pub use apply::downsampling::DownsamplingContext;
pub use apply::reopen::ReopenError;
pub use apply::retention::apply_standalone_retention;
pub use apply::tiering::TieringContext;
pub use ids::{ClusterId, Incarnation, NodeId, Slot};
pub use lease::{READ_LEASE_DURATION, READ_LEASE_EXPIRY_WAIT};
pub use node_api::digest::{SlotDigest, differing_slots};
pub use node_api::downsampling::{DownsamplingAdmin, DownsamplingReport, PartitionVariantSizes, VariantSize};
pub use node_api::erasure::{ErasureAdmin, ErasureBackupReport, ErasureProgress, ErasureReport, ErasureStep};
pub use node_api::peer::{
    DigestKind, HintCount, NodeTenantUsage, PeerNode, PullItem, PullItemStream, PullScope, SpanPullRequest,
    TransferStep,
};
pub use node_api::stats::{StoreStats, TrashStats};
pub use node_api::{
    ClusterView, Extent, ExtentRange, InsertNodeNotice, NodeQuery, NodeResponsePart, NodeResponseStream, ReplicaWrite,
    RequestPart, StorageNode, WriteStreamOptions,
};
pub use outliers::{DEFAULT_SLOW_NODE_THRESHOLD_MILLIS, OutlierDetector};
pub use placement::ring::NodeRing;
pub use placement::shares::target_shares;
pub use placement::slot_size::estimate_slot_bytes;
pub use placement::{
    DiskCapacity, compute_placement, due_disk_pressure_changes, is_short_of_space, min_unrelated_permille,
    must_drop_days, next_placement,
};
pub use plan::drain::{DrainDoesNotFit, check_drain, check_drain_fits, drain_command};
pub use plan::hint_action::{HintAction, HintActionFn};
pub use plan::history::pending_replica_changes;
pub use plan::loss_recovery::plan_loss_recovery;
pub use plan::peer_sync::plan_peer_sync;
pub use plan::readers::{
    ReaderPlan, are_next_readers_outdated, are_next_readers_repairing, assign_stand_ins, initial_readers, plan_readers,
};
pub use plan::reads::{ReadPlan, plan_reads, plan_whole_trace_reads};
pub use plan::rebalancing::{RebalanceLimits, RebalancePlan, ReplicaRelease, plan_rebalancing, transfer_sources};
pub use plan::remaining::remaining_transfer_bytes;
pub use plan::repair::plan_repair;
pub use plan::replication::{
    HeartbeatReport, HeartbeatReports, NodeLogPosition, ReplicationStatus, replicas_to_restore, replication_status,
};
pub use plan::space::{OutageForecast, SpaceShortfall, forecast_outage};
pub use plan::trace_reads::{plan_call_reads, plan_trace_reads};
pub use slots::SlotSet;
pub use state::awaited::AwaitedNodes;
pub use state::backup_owner::{BackupOwner, BackupOwnerChange};
pub use state::command::ClusterCommand;
pub use state::downsampling::{
    AttemptReport, DownsamplingAttempt, DownsamplingChange, DownsamplingRecord, DownsamplingRequest, DownsamplingStage,
    DownsamplingState, PartitionReopening, ReadOnlyBoundary, SlotTally,
};
pub use state::erasure::{ErasureChange, ErasureId, ErasureRecord, ErasureRegistry, ErasureRequest, ErasureStage};
pub use state::event::{ClusterEvent, CommandOutcome};
pub use state::feature_level::FeatureLevel;
pub use state::flag_setting::FlagSetting;
pub use state::lifecycle::{EffectiveSetting, LifecycleBlocker, LifecycleFlags, TieringSchedule};
pub use state::loss_acceptance::LossAcceptance;
pub use state::losses::{DataLoss, LossCause, LossRegistry};
pub use state::member::{ClusterMember, MemberState, NewMember, StaleMarker};
pub use state::members_key::{MembersKey, MembersKeyState};
pub use state::pending::{DiskLimit, MemberPendingChanges, PendingChange, PendingDiskLimit};
pub use state::predecessor::{
    FolderOwnership, MergedPartition, PartitionAdoption, PartitionSampling, PartitionVersion, PredecessorFolder,
    RecoveryChange,
};
pub use state::readers::ReaderAssignment;
pub use state::rejection::{
    CommandRejection, DownsamplingRejection, ErasureRejection, TenantRejection, TieringRejection, UnsettledReplicas,
};
pub use state::remote_write_lease::RemoteWriteLease;
pub use state::retention_rules::{RetentionRule, RetentionRules, RuleTenants};
pub use state::revocations::{SessionGroupId, SessionRevocation, SessionRevocations};
pub use state::settings::{ClusterSettings, ExplicitFlags, ResolvedFlags, SettledFlagValues};
pub use state::slowness::{MemberSlowness, NodeOperation, SLOW_REPORT_INTERVAL, SlownessChange, WriteBypass};
pub use state::split_brain::SplitBrainBranch;
pub use state::standalone::{DEFAULT_SLOT_COUNT, STANDALONE_NODE};
pub use state::tenant_names::{BoundTenantNames, MAX_BOUND_NAMES};
pub use state::tenants::{
    DailyUsage, DefaultRetention, QuotaAction, QuotaVerdict, TenantChange, TenantOverrides, TenantPolicy,
    TenantRetention, UsageByDay,
};
pub use state::tiering::{
    ColdPartition, ColdPartitionSize, ColdRun, DownsampledRuns, PartitionOrigin, TieringChange, TieringFolder,
    TieringJob, TieringReport, TieringState, TieringTask, UploadAttempt, UploadReport,
};
pub use state::transfer::{RebalancingState, SlotTransfer, TransferSpec};
pub use state::trash::{CountdownTick, TrashBatch, TrashCountdown, TrashState};
pub use state::verification::{VerificationChange, VerificationFindings, VerificationRound, VerificationState};
pub use state::weight::{InvalidNodeWeight, NodeWeight};
pub use state::{ClusterState, Placement, PlacementEntry, SlotOwners};
