//! Whether every span has all its copies, and what is missing where not: pure. Whatever is said of copies anywhere (to
//! operators, to upgrades that wait, in metrics) is taken from here, so that there is one answer.
//!
//! It goes by what should be, not by what the leader has planned so far: a node that joins, a disk that came back empty
//! or another replication factor count from the moment at which the state has them.

use crate::cluster::{ClusterState, Member, MemberState, NodeId, Room, Slot, SlotSet};
use crate::ids::Epoch;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// First and last epoch, both included.
type Epochs = (Epoch, Epoch);

/// What a node says of itself when it gives a sign of life.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// Parts of its store that it cannot read, and has not fetched from a replica yet
    pub damaged: u32,
    /// Its disk does not answer: it can store nothing until it does
    pub disk_hangs: bool,
    /// How much room its disk has; `None` from earlier releases
    pub room: Option<Room>,
    pub progress: Progress,
}

/// How far a node's disk has come. If it is ever less than before, the disk was put back to an earlier state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// Grows while spans come; 0 where the node does not say
    pub log_mark: u64,
    /// Of the cluster's state that the node has applied
    pub version: u64,
}

/// The nodes that were heard of lately.
pub type Reports = BTreeMap<NodeId, Report>;

/// How the copies of all spans stand.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Copies {
    /// Members that hold spans or are to hold some, and are away, about to stop, or miss something that was acknowledged
    pub missing: Vec<NodeId>,
    /// Those of them that were not heard of lately. The others run
    pub silent: BTreeSet<NodeId>,
    /// Those of them that run and whose disk does not answer
    pub hung: BTreeSet<NodeId>,
    /// Slots that have fewer copies on usable nodes than they should, by the epochs that this is so for
    pub short: BTreeMap<Epochs, SlotSet>,
    /// Slots of which no usable node has some epochs: answers lack these spans
    pub unreadable: SlotSet,
    /// Slots of which some epochs are on no node any more. Nobody can make these copies: the loss has to be accepted
    pub lost: SlotSet,
    /// Copies of a slot and a stretch of epochs that are to be made because there are too few
    pub to_copy: usize,
    /// Those that are to change places, or to be given up
    pub to_move: usize,
    /// Nodes with damaged parts that were not fetched from replicas yet, and how many these are
    pub to_repair: BTreeMap<NodeId, u32>,
}

impl Copies {
    /// Damaged parts of all nodes.
    pub fn parts_to_repair(&self) -> usize {
        self.to_repair.values().map(|parts| *parts as usize).sum()
    }

    /// Every span has all its copies, where they belong. If there are two of each, any one node may be taken away now.
    pub fn are_complete(&self) -> bool {
        self.missing.is_empty() && self.short.is_empty() && self.left() == 0 && self.to_repair.is_empty()
    }

    /// Copies of a slot and a stretch of epochs that are not where they belong.
    pub fn left(&self) -> usize {
        self.to_copy + self.to_move
    }

    /// Slots with fewer copies on usable nodes than they should have, of any epoch.
    pub fn short_slots(&self) -> SlotSet {
        self.short.values().fold(SlotSet::new(), |mut all, slots| {
            all.extend(slots);
            all
        })
    }
}

/// How the copies stand by this state, if the nodes in `reports` are those that live.
pub fn copies(state: &ClusterState, reports: &Reports) -> Copies {
    let usable = |node: &NodeId| {
        let member = state.member(*node);
        member.is_some_and(|member| member.in_sync() && !member.stopped) && reports.contains_key(node)
    };
    let active = active(state).count();
    let mut found = Copies::default();
    let (mut owning, mut holding) = (BTreeSet::new(), BTreeSet::<&NodeId>::new());
    for slot in (0..state.settings.slots).map(Slot) {
        let owners = state.placement.owners(slot);
        let wanted = Wanted::of(state, active, owners);
        owning.extend(owners);
        for (epochs, entry) in state.placement.stretches(slot) {
            holding.extend(&entry.replicas);
            let good = entry.replicas.iter().filter(|node| usable(node)).count();
            if good < wanted.copies {
                found.short.entry(epochs).or_default().insert(slot);
            }
            if good == 0 {
                found.unreadable.insert(slot);
            }
            if entry.replicas.is_empty() {
                // There is nothing to copy from, so nobody should wait for these replicas.
                found.lost.insert(slot);
                continue;
            }
            let left = entry.misplaced(owners).max(wanted.owners_to_find);
            let kept = entry.replicas.iter().filter(|node| !is_given_up(state, **node)).count();
            let missing = wanted.copies.saturating_sub(kept).min(left);
            found.to_copy += missing;
            found.to_move += left - missing;
        }
    }
    if found.left() == 0 {
        found.to_move = shares_to_come(state, &owning);
    }
    let members = state.members.values();
    let counts = members.filter(|member| member.state == MemberState::Active || holding.contains(&member.id));
    let hangs = |node: &NodeId| reports.get(node).is_some_and(|report| report.disk_hangs);
    found.missing = counts
        .map(|member| member.id)
        .filter(|node| !usable(node) || hangs(node))
        .collect();
    found.silent = found
        .missing
        .iter()
        .copied()
        .filter(|node| !reports.contains_key(node))
        .collect();
    found.hung = found.missing.iter().copied().filter(hangs).collect();
    let damaged = reports.iter().map(|(node, report)| (*node, report.damaged));
    found.to_repair = damaged
        .filter(|(node, parts)| *parts > 0 && state.members.contains_key(node))
        .collect();
    found
}

/// How many copies `node` has yet to make of what others lost with their disk, or because they are waited for no longer.
/// Copies that it is to take over for balance, or because there shall be more of them than before, are none of these.
pub fn to_restore(state: &ClusterState, node: NodeId) -> usize {
    let active = active(state).count();
    let to_restore = |slot: Slot| {
        let owners = state.placement.owners(slot);
        let wanted = Wanted::of(state, active, owners).copies;
        let stretches = state.placement.stretches(slot);
        let lacks = stretches.filter(|(_, entry)| {
            let kept = entry.replicas.iter().filter(|node| !is_given_up(state, **node)).count();
            let before = entry.replicas.len() + usize::from(entry.lost);
            // Of what nobody has any more no copy can be made: waiting for it would never end.
            !entry.replicas.contains(&node) && kept > 0 && kept < before.min(wanted)
        });
        if owners.contains(&node) { lacks.count() } else { 0 }
    };
    (0..state.settings.slots).map(Slot).map(to_restore).sum()
}

/// Others take the place of the node. What it held may come back with it, but nobody counts on that.
fn is_given_up(state: &ClusterState, node: NodeId) -> bool {
    state
        .member(node)
        .is_none_or(|member| member.state == MemberState::Away)
}

/// The members that take slots.
fn active(state: &ClusterState) -> impl Iterator<Item = &Member> {
    state.members.values().filter(|member| member.takes_share())
}

/// What a slot should have, as [`crate::cluster::place`] gives it to the members that there are.
struct Wanted {
    copies: usize,
    /// Owners that it has too few or too many, or that leave: the leader has not placed it anew yet
    owners_to_find: usize,
}

impl Wanted {
    /// With so many `active` members. That the disks of some are full does not lower what there should be: one copy is not
    /// enough because there is no room for the second.
    fn of(state: &ClusterState, active: usize, owners: &[NodeId]) -> Self {
        let factor = usize::from(state.settings.replication_factor);
        let is_leaving = |node: &&NodeId| {
            let member = state.member(**node);
            member.is_none_or(|member| !member.takes_share())
        };
        let leaving = owners.iter().filter(is_leaving).count();
        let copies = factor.min(active + leaving);
        let may_stay = factor.saturating_sub(active);
        Self {
            copies,
            owners_to_find: owners.len().abs_diff(copies).max(leaving.saturating_sub(may_stay)),
        }
    }
}

/// What members are about to get that take slots and own none yet. Where there are few slots for each, they may stay without.
fn shares_to_come(state: &ClusterState, owning: &BTreeSet<&NodeId>) -> usize {
    let members = active(state).count();
    let copies = usize::from(state.settings.replication_factor).min(members);
    let share = usize::from(state.settings.slots) * copies / members.max(1);
    let waiting = active(state).filter(|member| !member.full && !owning.contains(&member.id));
    if share >= LEAST_SHARE {
        waiting.count() * share
    } else {
        0
    }
}

/// Nodes that have so many slots on average all have some.
const LEAST_SHARE: usize = 4;
