//! Tests of which slots move when nodes join, leave, or change their weight or zone.

use super::assign_owners;
use super::holders::SlotHolders;
use super::shares::target_shares;
use super::tests::{check_even, loads, members, settings};
use crate::testing::state_after_join;
use crate::{
    ClusterCommand, ClusterMember, ClusterSettings, MemberState, NodeId, Placement, PlacementEntry, SlotOwners,
    next_placement,
};
use common_model::ids::Epoch;
use std::collections::{BTreeMap, BTreeSet};

/// A cluster whose transfers are paused, so that its history grows and its readers stay.
struct PausedCluster {
    settings: ClusterSettings,
    placement: Placement,
    readers: Vec<NodeId>,
}

/// The nodes that lost slots in a placement change, and those that gained some.
#[derive(Default, PartialEq, Debug)]
struct OwnerChanges {
    donors: BTreeSet<NodeId>,
    receivers: BTreeSet<NodeId>,
}

impl PausedCluster {
    fn new(members: &[ClusterMember], replication_factor: u8) -> Self {
        let settings = settings(1024, replication_factor);
        let owners = assign_owners(&[], members, &settings);
        let mut read_counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut readers = Vec::new();
        for range in owners.chunks(16).flat_map(|run| run.chunk_by(|a, b| a == b)) {
            let reader = *range[0].iter().min_by_key(|node| read_counts.get(*node)).unwrap();
            *read_counts.entry(reader).or_default() += range.len();
            readers.extend(std::iter::repeat_n(reader, range.len()));
        }
        Self {
            settings,
            placement: Placement::new(owners),
            readers,
        }
    }

    fn owners(&self) -> SlotOwners {
        self.placement.all_owners()
    }

    fn place(&mut self, members: &[ClusterMember]) -> OwnerChanges {
        let slots = self.placement.slots.iter().zip(&self.readers);
        let previous: Vec<_> = slots
            .map(|(history, reader)| SlotHolders::from_history(history, Some(*reader)))
            .collect();
        let next = assign_owners(&previous, members, &self.settings);
        let mut changes = OwnerChanges::default();
        for (history, replicas) in self.placement.slots.iter_mut().zip(next) {
            let last = history.last().unwrap().clone();
            changes
                .donors
                .extend(last.replicas.iter().filter(|node| !replicas.contains(node)));
            changes
                .receivers
                .extend(replicas.iter().filter(|node| !last.replicas.contains(node)));
            let from = Epoch(last.from.0 + 1);
            history.push(PlacementEntry { from, replicas, ..last });
        }
        changes
    }

    /// Completes the transfers of every third slot.
    fn transfer_some_slots(&mut self) {
        for history in self.placement.slots.iter_mut().step_by(3) {
            history.drain(..history.len() - 1);
        }
    }

    /// Returns the nodes that owned a slot in `before`, still store its oldest spans, and no longer own it.
    fn displaced_owners(&self, before: &SlotOwners) -> Vec<NodeId> {
        let mut displaced = Vec::new();
        for (history, before) in self.placement.slots.iter().zip(before) {
            let owners = &history.last().unwrap().replicas;
            let holders = before.iter().filter(|node| history[0].replicas.contains(node));
            displaced.extend(holders.filter(|node| !owners.contains(node)));
        }
        displaced
    }

    fn slots_without_reader(&self) -> usize {
        let slots = self.owners().into_iter().zip(&self.readers);
        slots.filter(|(owners, reader)| !owners.contains(reader)).count()
    }

    fn check_stable(&mut self, members: &[ClusterMember]) {
        let before = self.owners();
        self.place(members);
        assert_eq!(self.owners(), before);
    }
}

fn ids(members: &[ClusterMember]) -> BTreeSet<NodeId> {
    members.iter().map(|member| member.id).collect()
}

fn weighted(weights: &[&str], zones: u64) -> Vec<ClusterMember> {
    let mut all = members(weights.len() as u64, zones);
    for (member, weight) in all.iter_mut().zip(weights) {
        member.weight = weight.parse().unwrap();
    }
    all
}

#[test]
fn doubling_keeps_the_readers_and_moves_contiguous_slots_only_to_new_nodes() {
    for (replication_factor, zones) in [(2, 1), (3, 1), (3, 3)] {
        for sizes in [&[3, 6][..], &[3, 4, 5, 6]] {
            let all = members(6, zones);
            let mut cluster = PausedCluster::new(&all[..3], replication_factor);
            for step in sizes.windows(2) {
                assert_eq!(cluster.place(&all[..step[1]]).receivers, ids(&all[step[0]..step[1]]));
            }
            let owners = cluster.owners();
            check_even(&owners, 6, replication_factor.into());
            assert_eq!(cluster.slots_without_reader(), 0);
            assert!(owners.chunk_by(|a, b| a == b).count() < 150);
            cluster.check_stable(&all);
        }
    }
}

#[test]
fn beyond_a_doubling_old_nodes_keep_only_slots_that_they_read() {
    let all = members(12, 1);
    let mut cluster = PausedCluster::new(&all[..3], 2);
    cluster.place(&all);
    check_even(&cluster.owners(), 12, 2);
    let loads = loads(&cluster.owners());
    let kept: usize = all[..3].iter().map(|member| loads[&member.id]).sum();
    assert_eq!(cluster.slots_without_reader(), 1024 - kept);
}

#[test]
fn join_and_drain_move_no_slots_between_the_other_nodes() {
    for (small, large) in [(3, 4), (4, 6), (12, 13), (30, 31)] {
        let mut all = members(large, 1);
        let mut cluster = PausedCluster::new(&all[..small], 2);
        assert_eq!(cluster.place(&all).receivers, ids(&all[small..]));

        let mut cluster = PausedCluster::new(&all, 2);
        for member in &mut all[small..] {
            member.state = MemberState::Draining;
        }
        assert_eq!(cluster.place(&all).donors, ids(&all[small..]));
        check_even(&cluster.owners(), small, 2);
    }
}

/// Calls `check` with a new cluster, its members, and the number of them that remain when a node or a zone is absent.
fn for_each_absence(check: impl Fn(PausedCluster, &[ClusterMember], usize, &str)) {
    for (nodes, zones) in [(4, 1), (6, 1), (13, 1), (6, 2), (6, 3), (7, 3), (12, 3), (12, 4)] {
        let mut all = members(nodes, zones);
        all.sort_by_key(|member| member.zone.clone());
        let absent_zone = (zones > 1).then_some(nodes / zones);
        for absent in [1].into_iter().chain(absent_zone) {
            for replication_factor in 1..=3 {
                let case = format!("{absent} of {nodes} nodes, {zones} zones, {replication_factor} replicas");
                let cluster = PausedCluster::new(&all, replication_factor);
                check(cluster, &all, (nodes - absent) as usize, &case);
            }
        }
    }
}

#[test]
fn return_restores_the_placement_whatever_caused_the_absence() {
    let causes: [fn(&mut ClusterMember); 3] = [
        |member| member.state = MemberState::Down,
        |member| member.state = MemberState::Draining,
        |member| member.disk_pressure = true,
    ];
    for_each_absence(|mut cluster, all, remaining, case| {
        let before = cluster.owners();
        let cause = causes[remaining % causes.len()];
        let mut during = all.to_vec();
        during[remaining..].iter_mut().for_each(cause);
        cluster.place(&during);
        assert_ne!(cluster.displaced_owners(&before), [], "{case}");
        cluster.place(all);
        assert_eq!(cluster.displaced_owners(&before), [], "{case}");
        cluster.check_stable(all);
    });
}

#[test]
fn nodes_that_leave_and_return_one_by_one_get_their_slots_back() {
    for_each_absence(|mut cluster, all, remaining, case| {
        let before = cluster.owners();
        for first_returns_first in [false, true] {
            for count in (remaining..all.len()).rev() {
                cluster.place(&all[..count]);
            }
            let mut order = all.to_vec();
            if first_returns_first {
                order[remaining..].reverse();
            }
            for count in remaining + 1..=all.len() {
                cluster.place(&order[..count]);
            }
            assert_eq!(cluster.displaced_owners(&before), [], "{case}");
        }
    });
}

#[test]
fn returning_nodes_keep_the_slots_that_repair_has_not_replaced() {
    for_each_absence(|mut cluster, all, remaining, case| {
        let before = cluster.owners();
        cluster.place(&all[..remaining]);
        cluster.transfer_some_slots();
        cluster.place(all);
        let displaced = BTreeSet::from_iter(cluster.displaced_owners(&before));
        assert!(displaced.is_disjoint(&ids(&all[remaining..])), "{case}");
        cluster.check_stable(all);
    });
}

#[test]
fn node_that_returns_after_the_repair_gets_its_former_slots() {
    for count in [3, 4, 6] {
        let node = NodeId(2);
        let mut state = state_after_join(count, count);
        let former = state.placement.owned_slots(node);
        state.apply(&ClusterCommand::SetDown { node }).unwrap();
        state.placement = Placement::new(next_placement(&state, state.members.values()));
        state.apply(&ClusterCommand::Rejoin { node }).unwrap();
        let owned = Placement::new(next_placement(&state, state.members.values())).owned_slots(node);
        let new_slots = owned.iter().filter(|slot| !former.contains(*slot)).count();
        // Shares may differ by the tolerance of the balance.
        assert!(new_slots * 20 < owned.len(), "{new_slots} with {count} nodes");
    }
}

#[test]
fn node_that_returns_after_the_repair_gets_its_former_slots_whoever_reads_them() {
    let settings = settings(64, 2);
    for all in members(60, 1).chunks(3) {
        let node = all[2].id;
        let before = assign_owners(&[], all, &settings);
        let was_owner = |slot: usize| before[slot].contains(&node);
        // One of the remaining nodes reads most of the former slots, and the other one all others.
        let holders = |slot: usize| {
            let reader = &all[usize::from(was_owner(slot) && !slot.is_multiple_of(4))];
            let repaired = Placement::new(vec![vec![all[0].id, all[1].id]]);
            let mut holders = SlotHolders::from_history(&repaired.slots[0], Some(reader.id));
            holders.leftover_holders.extend(was_owner(slot).then_some(node));
            holders
        };
        let previous: Vec<SlotHolders> = (0..before.len()).map(holders).collect();
        let after = assign_owners(&previous, all, &settings);
        check_even(&after, 3, 2);
        let is_owner = |slot: usize| after[slot].contains(&node);
        let gained = (0..after.len()).filter(|slot| is_owner(*slot) && !was_owner(*slot));
        let lost = (0..after.len()).filter(|slot| was_owner(*slot) && !is_owner(*slot));
        // Its share may differ within the tolerance, but it exchanges no slot for another.
        assert_eq!(gained.count().min(lost.count()), 0, "{node}");
    }
}

#[test]
fn return_after_a_join_with_kept_history_gives_no_slot_to_another_node() {
    let all = members(6, 1);
    for remaining in [&all[1..], &all[..5]] {
        let mut cluster = PausedCluster::new(&all[..5], 2);
        cluster.place(&all);
        let before = cluster.placement.clone();
        cluster.place(remaining);
        cluster.place(&all);
        check_even(&cluster.owners(), 6, 2);
        for (history, owners) in before.slots.iter().zip(cluster.owners()) {
            let holders = SlotHolders::from_history(history, None);
            assert!(owners.iter().all(|owner| holders.has_spans_on(*owner)), "{history:?}");
        }
    }
}

#[test]
fn shares_follow_the_weights_within_the_limits() {
    let cases: [(&[&str], u64, &[f64]); 5] = [
        (&["1", "1", "1", "2"], 1, &[410.0, 410.0, 410.0, 819.0]),
        (&["4", "4", "4", "4"], 1, &[512.0; 4]),
        // A node has at most one replica of each slot, and at least one slot.
        (&["1", "1", "1", "100"], 1, &[341.0, 341.0, 341.0, 1024.0]),
        (&["100000", "100000", "100000", "0.01"], 1, &[682.0, 682.0, 682.0, 1.0]),
        // Each of the two zones has one replica.
        (&["1", "1", "1", "3"], 2, &[512.0, 256.0, 512.0, 768.0]),
    ];
    for (weights, zones, expected) in cases {
        let all = weighted(weights, zones);
        // The last node either joins, or was a member before the weights were set.
        for before in [all[..3].to_vec(), members(4, zones)] {
            let mut cluster = PausedCluster::new(&before, 2);
            cluster.place(&all);
            let shares = target_shares(&all, &cluster.settings);
            let loads = loads(&cluster.owners());
            for (member, expected) in all.iter().zip(expected) {
                assert_eq!(shares[&member.id].round(), *expected, "{weights:?}");
                let error = (loads[&member.id] as f64 - expected).abs();
                assert!(error <= 0.05 * expected + 1.5, "{weights:?}: {loads:?}");
            }
            cluster.check_stable(&all);
        }
    }
}

#[test]
fn replicas_spread_again_after_an_outage_and_after_relabeling() {
    let all = members(9, 3);
    let two_zones: Vec<ClusterMember> = all.iter().filter(|member| member.zone != "2").cloned().collect();
    for replication_factor in [2, 3] {
        for before in [two_zones.clone(), members(9, 1)] {
            let mut cluster = PausedCluster::new(&before, replication_factor);
            cluster.place(&all);
            check_even(&cluster.owners(), 9, replication_factor.into());
            for owners in cluster.owners() {
                let owning = all.iter().filter(|member| owners.contains(&member.id));
                let zones: BTreeSet<_> = owning.map(|member| &member.zone).collect();
                assert_eq!(zones.len(), owners.len());
            }
        }
    }
}

#[test]
fn slots_stay_while_the_only_node_of_another_zone_is_full() {
    let mut all = members(4, 1);
    let mut cluster = PausedCluster::new(&all[..3], 2);
    all[3].zone = "other".into();
    all[3].full = true;
    cluster.check_stable(&all);
}

#[test]
fn new_node_relieves_a_cluster_whose_disks_are_all_full() {
    let mut all = members(4, 1);
    let mut cluster = PausedCluster::new(&all[..3], 2);
    for member in &mut all[..3] {
        member.full = true;
    }
    assert_eq!(cluster.place(&all).receivers, ids(&all[3..]));
    check_even(&cluster.owners(), 4, 2);
}
