use super::compute_placement;
use super::shares::target_shares;
use crate::{ClusterMember, ClusterSettings, Incarnation, MemberState, NewMember, NodeId, SlotOwners};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn settings(slots: u16, replication_factor: u8) -> ClusterSettings {
    ClusterSettings {
        replication_factor,
        slots,
        retention_seconds: 1,
    }
}

fn member(id: u64, zone: &str) -> ClusterMember {
    ClusterMember::from(NewMember {
        id: NodeId(id),
        addr: String::new(),
        zone: zone.into(),
        incarnation: Incarnation(1),
    })
}

/// Returns `n` members with random-looking ids, assigned round-robin to `zones` zones.
pub(super) fn members(n: u64, zones: u64) -> Vec<ClusterMember> {
    (0..n)
        .map(|index| member(id(index), &(index % zones).to_string()))
        .collect()
}

fn id(index: u64) -> u64 {
    (index + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

pub(super) fn loads(owners: &SlotOwners) -> BTreeMap<NodeId, usize> {
    let mut loads = BTreeMap::new();
    for id in owners.iter().flatten() {
        *loads.entry(*id).or_default() += 1;
    }
    loads
}

/// Returns the fraction of slot replicas that have changed nodes.
fn moved_fraction(before: &SlotOwners, after: &SlotOwners) -> f64 {
    let new = |(a, b): (&Vec<NodeId>, &Vec<NodeId>)| b.iter().filter(|id| !a.contains(id)).count();
    let count: usize = before.iter().zip(after).map(new).sum();
    count as f64 / after.iter().map(Vec::len).sum::<usize>() as f64
}

/// Checks that every slot has `replication_factor` owners, and that each node has between ⌊0.95 × mean⌋ and ⌈1.05 ×
/// mean⌉ slots.
pub(super) fn check_even(owners: &SlotOwners, nodes: usize, replication_factor: usize) {
    for replicas in owners {
        let distinct: BTreeSet<_> = replicas.iter().collect();
        assert_eq!(
            (distinct.len(), replicas.len()),
            (replication_factor, replication_factor)
        );
    }
    let mean = (owners.len() * replication_factor) as f64 / nodes as f64;
    let min_load = (0.95 * mean).floor() as usize;
    let max_load = (1.05 * mean).ceil() as usize;
    let loads = loads(owners);
    assert_eq!(loads.len(), nodes);
    assert!(
        loads.values().all(|load| (min_load..=max_load).contains(load)),
        "{min_load} to {max_load}: {loads:?}"
    );
}

#[test]
fn shares_are_even_for_any_cluster_size_and_adding_a_node_moves_few_slots() {
    for replication_factor in 1..=3 {
        let settings = settings(1024, replication_factor as u8);
        let mut owners = compute_placement(&Vec::new(), &members(3, 1), &settings);
        for n in 3..=30u64 {
            let fresh = compute_placement(&Vec::new(), &members(n, 1), &settings);
            check_even(&fresh, n as usize, replication_factor);
            check_even(&owners, n as usize, replication_factor);
            let next = compute_placement(&owners, &members(n + 1, 1), &settings);
            for (case, fraction) in [
                ("grown", moved_fraction(&owners, &next)),
                (
                    "fresh",
                    moved_fraction(&fresh, &compute_placement(&fresh, &members(n + 1, 1), &settings)),
                ),
            ] {
                assert!(
                    fraction <= 1.0 / (n + 1) as f64 + 0.05,
                    "{case}: {fraction} of {n} + 1, RF {replication_factor}"
                );
            }
            owners = next;
        }
    }
}

#[test]
fn consecutive_slots_mostly_have_the_same_owners() {
    for n in [3, 5, 12] {
        let owners = compute_placement(&Vec::new(), &members(n, 1), &settings(1024, 2));
        let breaks = owners.windows(2).filter(|pair| pair[0] != pair[1]).count();
        assert!(breaks < 150, "{n} nodes: {breaks}");
    }
}

#[test]
fn placement_is_stable_for_unchanged_members() {
    let settings = settings(256, 2);
    let all = members(5, 2);
    let owners = compute_placement(&Vec::new(), &all, &settings);
    assert_eq!(compute_placement(&owners, &all, &settings), owners);
}

#[test]
fn zone_spread_has_priority_over_even_shares() {
    let settings = settings(128, 2);
    let mut all = members(5, 1);
    all.push(member(7, "b"));
    let owners = compute_placement(&Vec::new(), &all, &settings);
    assert!(owners.iter().all(|replicas| replicas.contains(&NodeId(7))));
    assert!(
        loads(&owners)
            .iter()
            .all(|(id, load)| id.0 == 7 || (23..=28).contains(load))
    );
}

#[test]
fn draining_node_loses_all_slots_and_full_node_gets_no_new_ones() {
    let settings = settings(256, 2);
    let mut all = members(4, 1);
    let owners = compute_placement(&Vec::new(), &all, &settings);
    let full = all[0].id;
    let draining = all[1].id;
    all[0].full = true;
    all[1].state = MemberState::Draining;
    let next = compute_placement(&owners, &all, &settings);
    for (before, after) in owners.iter().zip(&next) {
        assert_eq!(after.len(), 2);
        assert!(!after.contains(&draining));
        assert_eq!(before.contains(&full), after.contains(&full));
    }
    // With too few other nodes, the draining nodes keep their slots.
    all[2].state = MemberState::Draining;
    all[3].state = MemberState::Draining;
    let last = compute_placement(&owners, &all, &settings);
    assert!(
        last.iter()
            .zip(&owners)
            .all(|(after, before)| !after.is_empty() && after.len() <= 2 && before.iter().any(|id| after.contains(id)))
    );
}

/// Returns, for zones of these sizes, the fraction of the slots that one node of each should own.
fn shares(sizes: &[u64], replication_factor: u8) -> Vec<f64> {
    let mut all = Vec::new();
    for (zone, size) in (0u64..).zip(sizes) {
        all.extend((0..*size).map(|index| member(zone * 10 + index, &zone.to_string())));
    }
    let shares = target_shares(&all, &settings(1000, replication_factor));
    (0..sizes.len() as u64)
        .map(|zone| shares[&NodeId(zone * 10)].round() / 1000.0)
        .collect()
}

#[test]
fn zones_share_by_size_within_the_spread() {
    assert_eq!(shares(&[4], 2), [0.5]);
    assert_eq!(shares(&[2, 2], 2), [0.5, 0.5]);
    // The small zone has one owner of every slot, no matter how few nodes it has.
    assert_eq!(shares(&[1, 5], 2), [1.0, 0.2]);
    assert_eq!(shares(&[1, 5], 3), [1.0, 0.4]);
    assert_eq!(shares(&[2, 2, 4], 2), [0.25, 0.25, 0.25]);
    assert_eq!(shares(&[2, 2], 3), [0.75, 0.75]);
    assert!(shares(&[], 0).is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn replicas_are_spread_over_as_many_zones_as_possible(
        sizes in prop::collection::vec(1u64..6, 1..5),
        changes in prop::collection::vec((0u64..20, 0u64..4, any::<bool>()), 0..4),
        replication_factor in 1u8..4,
        bits in 4u32..9,
    ) {
        let settings = settings(1 << bits, replication_factor);
        let mut all: BTreeMap<u64, ClusterMember> = BTreeMap::new();
        for (zone, size) in sizes.iter().enumerate() {
            for index in 0..*size {
                let id = id(zone as u64 * 10 + index);
                all.insert(id, member(id, &zone.to_string()));
            }
        }
        let mut owners = compute_placement(&Vec::new(), all.values(), &settings);
        check_spread(&owners, &all, replication_factor);
        for (which, zone, remove) in changes {
            if remove && all.len() > 1 {
                let removed = *all.keys().nth(which as usize % all.len()).unwrap();
                all.remove(&removed);
            } else {
                all.insert(id(100 + which), member(id(100 + which), &zone.to_string()));
            }
            owners = compute_placement(&owners, all.values(), &settings);
            check_spread(&owners, &all, replication_factor);
        }
    }
}

fn check_spread(owners: &SlotOwners, all: &BTreeMap<u64, ClusterMember>, replication_factor: u8) {
    let zones: BTreeSet<&str> = all.values().map(|member| member.zone.as_str()).collect();
    for replicas in owners {
        let distinct: BTreeSet<_> = replicas.iter().collect();
        let used: BTreeSet<&str> = replicas.iter().map(|id| all[&id.0].zone.as_str()).collect();
        assert_eq!(replicas.len(), usize::from(replication_factor).min(all.len()));
        assert_eq!(distinct.len(), replicas.len());
        assert_eq!(used.len(), zones.len().min(replicas.len()));
    }
}
