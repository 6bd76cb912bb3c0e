//! The replicated state of a cluster: small, and the same on every node at the same version.

pub(super) mod bin;
pub(super) mod bucket;
pub(super) mod command;
pub(super) mod duty;
pub(super) mod erasure;
pub(super) mod event;
pub(super) mod flagged;
pub(super) mod keep_rules;
pub(super) mod keeping;
pub(super) mod level;
pub(super) mod lifecycle;
pub(super) mod member;
pub(super) mod members_key;
pub(super) mod part;
pub(super) mod predecessor;
pub(super) mod refused;
pub(super) mod settings;
pub(super) mod tenants;
pub(super) mod transfer;
pub(super) mod waiting;

use crate::cluster::{AgreedKey, ClusterId, Duty, Level, Member, NodeId, Settings, Slot, TakenFromFlags, Transfers};
use crate::ids::Epoch;
use bin::Bin;
use bucket::BucketDays;
use erasure::Erasures;
use keeping::Keeping;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tenants::{GeneralDays, ListedTenants};

/// From an epoch on, a slot's spans lie on these nodes, until the next entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PlacementEntry {
    pub from: Epoch,
    /// Most preferred first; fewer than the replication factor where there are fewer nodes, and none where all that was
    /// written is lost
    pub replicas: Vec<NodeId>,
    /// No span written under an earlier epoch is of a later day (days since 1970-01-01, UTC): when older days are no
    /// longer kept, nothing of the entries before is left
    pub after_day: u32,
    /// Copies that went with the disks of former replicas and have not been made again. A matter of the storage nodes:
    /// others see none
    #[serde(default)]
    pub lost: u8,
}

impl PlacementEntry {
    /// How many copies are to be made or given up until all `owners` have it, and nobody else.
    pub fn misplaced(&self, owners: &[NodeId]) -> usize {
        let missing = owners.iter().filter(|owner| !self.replicas.contains(owner));
        let surplus = self.replicas.iter().filter(|node| !owners.contains(node));
        missing.count().max(surplus.count())
    }
}

/// Who holds what: for each slot its history, oldest entry first. Data of (slot, epoch) lies on the replicas of the last
/// entry at or before that epoch.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Placement {
    pub slots: Vec<Vec<PlacementEntry>>,
}

/// The nodes that hold each slot, by slot.
pub type Owners = Vec<Vec<NodeId>>;

impl Placement {
    /// Slots that lie on these nodes from the first epoch on.
    pub fn new(owners: Owners) -> Self {
        let entry = |replicas| PlacementEntry {
            from: Epoch(1),
            replicas,
            after_day: 0,
            lost: 0,
        };
        let slots = owners.into_iter().map(|replicas| vec![entry(replicas)]).collect();
        Self { slots }
    }

    /// The present owners of all slots.
    pub fn all_owners(&self) -> Owners {
        self.slots
            .iter()
            .map(|history| history.last().map_or_else(Vec::new, |entry| entry.replicas.clone()))
            .collect()
    }

    /// Whether the node holds any slot, now or in the history.
    pub fn names(&self, node: NodeId) -> bool {
        let mut entries = self.slots.iter().flatten();
        entries.any(|entry| entry.replicas.contains(&node))
    }

    /// The history of a slot, oldest first; empty if there is no such slot.
    pub fn history(&self, slot: Slot) -> &[PlacementEntry] {
        self.slots.get(usize::from(slot.0)).map_or(&[], Vec::as_slice)
    }

    /// When the owners that `slot` has under `epoch` became its owners: 0 where that is not known any more.
    pub fn begin(&self, slot: Slot, epoch: Epoch) -> Epoch {
        self.entry(slot, epoch).map_or(Epoch(0), |entry| entry.from)
    }

    /// Where the spans of `slot` written under `epoch` lie.
    pub fn replicas(&self, slot: Slot, epoch: Epoch) -> &[NodeId] {
        self.entry(slot, epoch).map_or(&[], |entry| entry.replicas.as_slice())
    }

    /// Whether all disks are lost that had what was written of `slot` under `epoch`. Nobody is read for it any more.
    pub fn is_lost(&self, slot: Slot, epoch: Epoch) -> bool {
        self.entry(slot, epoch).is_some_and(|entry| entry.replicas.is_empty())
    }

    pub(crate) fn entry(&self, slot: Slot, epoch: Epoch) -> Option<&PlacementEntry> {
        let mut newest_first = self.history(slot).iter().rev();
        newest_first.find(|entry| entry.from <= epoch.placed())
    }

    /// The entries of a slot, each with its first and last epoch; the last one has no end.
    pub fn stretches(&self, slot: Slot) -> impl Iterator<Item = ((Epoch, Epoch), &PlacementEntry)> {
        let history = self.history(slot);
        let ends = history.iter().skip(1).map(|next| next.from.0.saturating_sub(1));
        let entries = history.iter().zip(ends.chain([u32::MAX]));
        entries.map(|(entry, end)| ((entry.from, Epoch(end)), entry))
    }

    /// Where spans of `slot` go now.
    pub fn owners(&self, slot: Slot) -> &[NodeId] {
        self.history(slot).last().map_or(&[], |entry| entry.replicas.as_slice())
    }
}

/// All that the storage nodes agree on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterState {
    pub cluster: ClusterId,
    /// Grows with each change
    pub version: u64,
    /// Grows with each change of placement; spans are written under it
    pub epoch: Epoch,
    pub settings: Settings,
    pub members: BTreeMap<NodeId, Member>,
    pub placement: Placement,
    /// The first day (days since 1970-01-01, UTC) whose spans are shown: no day before it is young enough, and has room on all
    /// disks. Those in `tenants` have their own
    pub oldest_day: u32,
    /// The days before it that are still on the disks. A matter of the storage nodes: others see an empty one
    #[serde(default)]
    pub bin: Bin,
    /// Nothing is written under this epoch and earlier ones any more, not even as a hint. The state of an earlier
    /// release has none: 0, under which nothing is written in a cluster.
    #[serde(default)]
    pub sealed: Epoch,
    /// The version with which the present epoch began
    #[serde(default)]
    pub placed_at: u64,
    /// A matter of the storage nodes: others see none
    #[serde(default)]
    pub transfers: Transfers,
    /// What all members understand. It never goes back
    #[serde(default)]
    pub level: Level,
    /// A matter of the storage nodes: others see nothing of it
    #[serde(default)]
    pub taken_from_flags: TakenFromFlags,
    /// The day that age is counted from. The storage nodes agree on it, so that no clock deletes anything alone; `None` until
    /// they have
    #[serde(default)]
    pub today: Option<u32>,
    /// The first day that there is room for on all disks; 0 where there is for all. Kept apart from what age deletes, as it is
    /// undone by another command
    #[serde(default)]
    pub oldest_day_with_room: u32,
    /// Of those who write numbers of spans elsewhere
    #[serde(default)]
    pub duty: Duty,
    /// The first epoch since a node began the consensus anew; 0 where none did. Who went on without it has written under none that
    /// is as late. A matter of the storage nodes, as the next one: others see neither
    #[serde(default)]
    pub begun: Epoch,
    /// The consensus of each part of the cluster that had gone on without this one, and is back with what it took meanwhile
    #[serde(default)]
    pub reunited: BTreeSet<ClusterId>,
    /// A matter of the storage nodes: others see none
    #[serde(default)]
    pub members_key: Option<AgreedKey>,
    /// A matter of the storage nodes: others see none, and ask for them
    #[serde(default)]
    pub erasures: Arc<Erasures>,
    /// Those with a retention or a quota of their own
    #[serde(default)]
    pub tenants: Arc<ListedTenants>,
    /// Closed and thinned days. Others than the storage nodes see only which are closed
    #[serde(default)]
    pub keeping: Arc<Keeping>,
    /// A matter of the storage nodes, which read the bucket for others
    #[serde(default)]
    pub bucket: Arc<BucketDays>,
}

impl ClusterState {
    /// A cluster at its first version and epoch, without members and slots.
    pub fn new(cluster: ClusterId, settings: Settings) -> Self {
        Self {
            cluster,
            version: 1,
            epoch: Epoch(1),
            settings,
            members: BTreeMap::new(),
            placement: Placement::default(),
            oldest_day: 0,
            bin: Bin::default(),
            sealed: Epoch(0),
            placed_at: 1,
            transfers: Transfers::default(),
            level: Level::FIRST,
            taken_from_flags: TakenFromFlags::default(),
            today: None,
            oldest_day_with_room: 0,
            duty: Duty::default(),
            begun: Epoch(0),
            reunited: BTreeSet::new(),
            members_key: None,
            erasures: Arc::default(),
            tenants: Arc::default(),
            keeping: Arc::default(),
            bucket: Arc::default(),
        }
    }

    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// The first day that has to be on the disks, for any tenant: the first one of a bin, or else the first one that is shown.
    pub fn gone_before(&self) -> u32 {
        let listed = self.tenants.iter().map(|(_, days)| days.gone_before());
        listed.fold(self.bin.gone_before(self.oldest_day), u32::min)
    }

    /// The first day that any tenant sees.
    pub fn first_day_of_any(&self) -> u32 {
        let listed = self.tenants.iter().map(|(_, days)| days.first_day);
        listed.fold(self.oldest_day, u32::min)
    }

    /// The first day that all tenants see: nothing from it on is in a bin.
    pub fn first_day_of_all(&self) -> u32 {
        let listed = self.tenants.iter().map(|(_, days)| days.first_day);
        listed.fold(self.oldest_day, u32::max)
    }

    /// The general bin, and those of tenants.
    pub fn bins(&self) -> impl Iterator<Item = &Bin> + Clone {
        std::iter::once(&self.bin).chain(self.tenants.bins())
    }

    /// The days of tenants that are not listed.
    pub fn general_days(&self) -> GeneralDays {
        GeneralDays {
            today: self.today,
            first_day: self.oldest_day,
            first_with_room: self.oldest_day_with_room,
            bin: self.bin.clone(),
        }
    }

    /// Whether nodes are named in the state before they keep hints.
    pub fn names_hint_holders(&self) -> bool {
        self.level >= Level::HINT_HOLDERS
    }

    /// Whether the node is a member without a mark.
    pub fn in_sync(&self, id: NodeId) -> bool {
        self.member(id).is_some_and(Member::in_sync)
    }
}
