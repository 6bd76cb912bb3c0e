//! The replicated state of a cluster. It is small, and identical on every node at the same version.

pub(super) mod awaited;
pub(super) mod backup_owner;
pub(super) mod command;
pub(super) mod downsampling;
pub(super) mod erasure;
pub(super) mod event;
pub(super) mod feature_level;
pub(super) mod flag_setting;
pub(super) mod holders;
pub(super) mod lifecycle;
pub(super) mod loss_acceptance;
pub(super) mod losses;
pub(super) mod member;
pub(super) mod members_key;
pub(super) mod pending;
pub(super) mod predecessor;
pub(super) mod readers;
pub(super) mod rejection;
pub(super) mod remote_write_lease;
pub(super) mod retention_rules;
pub(super) mod revocations;
pub(super) mod settings;
pub(super) mod slowness;
pub(super) mod split_brain;
pub(super) mod standalone;
pub(super) mod tenant_names;
pub(super) mod tenants;
pub(super) mod tiering;
pub(super) mod transfer;
pub(super) mod trash;
pub(super) mod verification;
pub(super) mod weight;

use crate::{
    BackupOwner, ClusterId, ClusterMember, ClusterSettings, FeatureLevel, MembersKeyState, NodeId, ReaderAssignment,
    RebalancingState, RemoteWriteLease, SettledFlagValues, Slot, VerificationState,
};
use common_model::date::Date;
use common_model::ids::Epoch;
use downsampling::DownsamplingState;
use erasure::ErasureRegistry;
use losses::LossRegistry;
use revocations::SessionRevocations;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tenant_names::BoundTenantNames;
use tenants::{DefaultRetention, TenantOverrides};
use tiering::TieringState;
use trash::TrashState;

/// An entry in a slot's placement history: from epoch `from` until the next entry, the slot's spans are stored on
/// `replicas`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PlacementEntry {
    pub from: Epoch,
    /// Most preferred first. Shorter than the replication factor if the cluster has fewer nodes, and empty if all spans
    /// of this entry are lost.
    pub replicas: Vec<NodeId>,
    /// The latest day of any span written under an earlier epoch. Once that day has expired, the earlier entries hold
    /// no data.
    #[serde(rename = "after_day")]
    pub last_day_of_earlier_epochs: Date,
    /// Number of replicas that were lost with their disks and have not been restored yet. Only visible to storage
    /// nodes.
    #[serde(default)]
    pub lost: u8,
}

impl PlacementEntry {
    /// Returns the number of replicas that must be created or dropped until exactly the `owners` hold this entry.
    pub fn misplaced_count(&self, owners: &[NodeId]) -> usize {
        let missing = owners.iter().filter(|owner| !self.replicas.contains(owner));
        let surplus = self.replicas.iter().filter(|node| !owners.contains(node));
        missing.count().max(surplus.count())
    }
}

/// The placement history of every slot, oldest entry first. The data of a (slot, epoch) pair is stored on the replicas
/// of the last entry that starts at or before that epoch.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Placement {
    pub slots: Vec<Vec<PlacementEntry>>,
}

/// The owners of each slot, indexed by slot.
pub type SlotOwners = Vec<Vec<NodeId>>;

impl Placement {
    /// Creates a placement in which the slots have these owners from the first epoch on.
    pub fn new(owners: SlotOwners) -> Self {
        let entry = |replicas| PlacementEntry {
            from: Epoch(1),
            replicas,
            last_day_of_earlier_epochs: Date::MIN,
            lost: 0,
        };
        let slots = owners.into_iter().map(|replicas| vec![entry(replicas)]).collect();
        Self { slots }
    }

    /// Returns the current owners of all slots.
    pub fn all_owners(&self) -> SlotOwners {
        self.slots
            .iter()
            .map(|history| history.last().map_or_else(Vec::new, |entry| entry.replicas.clone()))
            .collect()
    }

    /// True if the node is a replica in any current or historical entry.
    pub fn references(&self, node: NodeId) -> bool {
        let mut entries = self.slots.iter().flatten();
        entries.any(|entry| entry.replicas.contains(&node))
    }

    /// Returns the history of a slot, oldest first; empty if there is no such slot.
    pub fn history(&self, slot: Slot) -> &[PlacementEntry] {
        self.slots.get(usize::from(slot.0)).map_or(&[], Vec::as_slice)
    }

    /// Returns the first epoch of the entry of `slot` that covers `epoch`, or 0 if that entry is no longer known.
    pub fn entry_start(&self, slot: Slot, epoch: Epoch) -> Epoch {
        self.entry(slot, epoch).map_or(Epoch(0), |entry| entry.from)
    }

    /// Returns the nodes that store the spans of `slot` written under `epoch`.
    pub fn replicas(&self, slot: Slot, epoch: Epoch) -> &[NodeId] {
        self.entry(slot, epoch).map_or(&[], |entry| entry.replicas.as_slice())
    }

    /// True if all replicas of the spans of `slot` written under `epoch` are lost. No node is queried for them.
    pub fn is_lost(&self, slot: Slot, epoch: Epoch) -> bool {
        self.entry(slot, epoch).is_some_and(|entry| entry.replicas.is_empty())
    }

    pub(crate) fn entry(&self, slot: Slot, epoch: Epoch) -> Option<&PlacementEntry> {
        let mut newest_first = self.history(slot).iter().rev();
        newest_first.find(|entry| entry.from <= epoch.placement_epoch())
    }

    /// Returns the entries of a slot, each with its first and last epoch. The last entry is open-ended.
    pub fn epoch_ranges(&self, slot: Slot) -> impl Iterator<Item = ((Epoch, Epoch), &PlacementEntry)> {
        let history = self.history(slot);
        let ends = history.iter().skip(1).map(|next| next.from.0.saturating_sub(1));
        let entries = history.iter().zip(ends.chain([u32::MAX]));
        entries.map(|(entry, end)| ((entry.from, Epoch(end)), entry))
    }

    /// Returns the nodes that new spans of `slot` are written to.
    pub fn owners(&self, slot: Slot) -> &[NodeId] {
        self.history(slot).last().map_or(&[], |entry| entry.replicas.as_slice())
    }
}

/// The complete state that the storage nodes replicate with Raft.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterState {
    pub cluster: ClusterId,
    /// Incremented by every change.
    pub version: u64,
    /// Incremented by every placement change. New spans are written under this epoch.
    pub epoch: Epoch,
    pub settings: ClusterSettings,
    pub members: BTreeMap<NodeId, ClusterMember>,
    pub placement: Placement,
    /// The first day that queries see. Earlier days are past their retention or do not fit on all disks. The tenants in
    /// `tenants` have their own first day.
    pub oldest_day: Date,
    /// The days before `oldest_day` that are still on disk. Empty on insert and select nodes.
    #[serde(default)]
    #[serde(rename = "bin")]
    pub trash: TrashState,
    /// Set by a restore, whose settings may be outdated. Meanwhile, the trash and the undo periods of downsampling do
    /// not age. Only visible to storage nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore_hold: bool,
    /// No writes, not even hints, are accepted under this or an earlier epoch. In a stored state without this field,
    /// it is 0, an epoch that a cluster never writes under.
    #[serde(default)]
    pub sealed: Epoch,
    /// The version at which the current epoch started.
    #[serde(default)]
    pub placed_at: u64,
    #[serde(default)]
    pub transfers: RebalancingState,
    /// The feature level that all members support. It never decreases.
    #[serde(default)]
    pub level: FeatureLevel,
    /// Only visible to storage nodes.
    #[serde(default)]
    #[serde(rename = "taken_from_flags")]
    pub settled_flags: SettledFlagValues,
    /// The day that the age of partitions is measured from. It is replicated so that no single clock can cause a
    /// deletion. `None` until the storage nodes have agreed on it.
    #[serde(default)]
    pub today: Option<Date>,
    /// The first day that fits on all disks; 0 if every day fits. Tracked separately from age-based retention because a
    /// different command reverts it.
    #[serde(default)]
    #[serde(rename = "oldest_day_with_room")]
    pub oldest_day_by_space: Date,
    /// The lease of the process that exports span metrics by remote write.
    #[serde(default)]
    #[serde(rename = "duty")]
    pub remote_write_lease: RemoteWriteLease,
    /// The first epoch after a forced recovery; 0 if there was none. Nodes that continued without the recovered node
    /// only write under earlier epochs. Like the next field, only visible to storage nodes.
    #[serde(default)]
    #[serde(rename = "begun")]
    pub recovery_epoch: Epoch,
    /// The Raft group ids of the split-brain branches that have rejoined this cluster with the spans they accepted in
    /// the meantime.
    #[serde(default)]
    #[serde(rename = "reunited")]
    pub rejoined_branches: BTreeSet<ClusterId>,
    /// Only set on insert and select nodes, which do not receive `erasures`. Use [`Self::is_behind_on_erasures`].
    #[serde(skip)]
    pub behind_on_erasures: BTreeSet<NodeId>,
    /// Only visible to storage nodes.
    #[serde(default)]
    pub members_key: Option<MembersKeyState>,
    /// Only visible to storage nodes. Other nodes request the erasure records from them.
    #[serde(default)]
    pub erasures: Arc<ErasureRegistry>,
    /// The tenants that have their own retention or quota.
    #[serde(default)]
    pub tenants: Arc<TenantOverrides>,
    #[serde(default, skip_serializing_if = "BoundTenantNames::is_empty")]
    pub tenant_names: BoundTenantNames,
    /// Read-only and downsampled partitions. Insert and select nodes only see which partitions are read-only.
    #[serde(default)]
    #[serde(rename = "keeping")]
    pub downsampling: Arc<DownsamplingState>,
    /// Managed by the storage nodes, which read object storage on behalf of the other nodes.
    #[serde(default)]
    #[serde(rename = "bucket")]
    pub tiering: Arc<TieringState>,
    #[serde(default)]
    pub readers: ReaderAssignment,
    /// Only visible to storage nodes.
    #[serde(default, skip_serializing_if = "BackupOwner::is_empty")]
    pub backup_owner: BackupOwner,
    /// Only visible to storage nodes.
    #[serde(default, skip_serializing_if = "VerificationState::is_empty")]
    pub verification: VerificationState,
    /// Only visible to storage nodes.
    #[serde(default, skip_serializing_if = "LossRegistry::is_empty")]
    pub losses: LossRegistry,
    #[serde(default, skip_serializing_if = "SessionRevocations::is_empty")]
    pub revoked_sessions: Arc<SessionRevocations>,
}

impl ClusterState {
    /// Creates the state of a cluster at its first version and epoch, without members or slots.
    pub fn new(cluster: ClusterId, settings: ClusterSettings) -> Self {
        Self {
            cluster,
            version: 1,
            epoch: Epoch(1),
            settings,
            members: BTreeMap::new(),
            placement: Placement::default(),
            oldest_day: Date::MIN,
            trash: TrashState::default(),
            restore_hold: false,
            sealed: Epoch(0),
            placed_at: 1,
            transfers: RebalancingState::default(),
            level: FeatureLevel::FIRST,
            settled_flags: SettledFlagValues::default(),
            today: None,
            oldest_day_by_space: Date::MIN,
            remote_write_lease: RemoteWriteLease::default(),
            recovery_epoch: Epoch(0),
            rejoined_branches: BTreeSet::new(),
            behind_on_erasures: BTreeSet::new(),
            members_key: None,
            erasures: Arc::default(),
            tenants: Arc::default(),
            tenant_names: BoundTenantNames::default(),
            downsampling: Arc::default(),
            tiering: Arc::default(),
            readers: ReaderAssignment::default(),
            backup_owner: BackupOwner::default(),
            verification: VerificationState::default(),
            losses: LossRegistry::default(),
            revoked_sessions: Arc::default(),
        }
    }

    pub fn member(&self, id: NodeId) -> Option<&ClusterMember> {
        self.members.get(&id)
    }

    /// Returns the first day that must still be stored for any tenant: the first day in a trash, or else the first
    /// visible day.
    pub fn first_stored_day(&self) -> Date {
        let tenant_days = self.tenants.iter().map(|(_, days)| days.first_stored_day());
        tenant_days.fold(self.trash.first_stored_day(self.oldest_day), Date::min)
    }

    /// Returns the first day that is visible to at least one tenant.
    pub fn first_day_visible_to_any(&self) -> Date {
        let tenant_days = self.tenants.iter().map(|(_, days)| days.first_day);
        tenant_days.fold(self.oldest_day, Date::min)
    }

    /// Returns the first day that is visible to all tenants. Neither it nor a later day is in any trash.
    pub fn first_day_visible_to_all(&self) -> Date {
        let tenant_days = self.tenants.iter().map(|(_, days)| days.first_day);
        tenant_days.fold(self.oldest_day, Date::max)
    }

    /// Returns the default trash, followed by the trash of each tenant with overrides.
    pub fn trash_states(&self) -> impl Iterator<Item = &TrashState> + Clone {
        std::iter::once(&self.trash).chain(self.tenants.trash_states())
    }

    /// Returns the retention state of tenants without overrides.
    pub fn default_retention(&self) -> DefaultRetention {
        DefaultRetention {
            today: self.today,
            first_day: self.oldest_day,
            first_day_by_space: self.oldest_day_by_space,
            trash: self.trash.clone(),
        }
    }

    /// True if a node must be registered in the state before it stores hints.
    pub(crate) fn tracks_hint_holders(&self) -> bool {
        self.level >= FeatureLevel::HINT_HOLDERS
    }

    /// True if the node is a member and is not marked as stale.
    pub fn in_sync(&self, id: NodeId) -> bool {
        self.member(id).is_some_and(ClusterMember::in_sync)
    }
}
