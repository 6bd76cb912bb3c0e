//! Tests read planning over random placement histories.

use super::reads::run_length;
use crate::*;
use common_model::date::Date;
use common_model::ids::Epoch;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet, HashMap};

const SLOTS: u16 = 256;
const NODES: u64 = 6;

/// A placement history as pairs of (epoch increment, replicas).
type HistorySteps = Vec<(u32, Vec<u64>)>;

fn state(histories: &[HistorySteps]) -> ClusterState {
    let member = |id| NewMember {
        id: NodeId(id),
        addr: String::new(),
        zone: String::new(),
        incarnation: Incarnation(1),
    };
    let history = |steps: &HistorySteps| {
        let mut from = 0;
        let entry = |(increment, replicas): &(u32, Vec<u64>)| {
            from += increment;
            PlacementEntry {
                from: Epoch(from),
                replicas: replicas.iter().copied().map(NodeId).collect(),
                last_day_of_earlier_epochs: Date::MIN,
                lost: 0,
            }
        };
        steps.iter().map(entry).collect()
    };
    let settings = ClusterSettings {
        replication_factor: 2,
        slots: SLOTS,
        retention_seconds: 1,
    };
    ClusterState {
        epoch: Epoch(40),
        members: (1..=NODES).map(|id| (NodeId(id), member(id).into())).collect(),
        placement: Placement {
            slots: histories.iter().map(history).collect(),
        },
        ..ClusterState::new(ClusterId(1), settings)
    }
}

fn any_histories() -> impl Strategy<Value = Vec<HistorySteps>> {
    let replicas = prop::collection::btree_set(1..=NODES, 0..4).prop_map(|set| set.into_iter().collect());
    let history = prop::collection::vec((1u32..5, replicas), 1..6);
    // Neighboring slots are often on the same nodes.
    let runs = prop::collection::vec((history, 1..12usize), usize::from(SLOTS));
    runs.prop_map(|runs| {
        let slots = runs
            .into_iter()
            .flat_map(|(history, run)| std::iter::repeat_n(history, run));
        slots.take(usize::from(SLOTS)).collect()
    })
}

/// Counts how often each (slot, epoch) occurs in the extents. The last epoch stands for all later ones.
fn count<'a>(extents: impl IntoIterator<Item = &'a Extent>) -> HashMap<(Slot, u32), u32> {
    let mut counts = HashMap::new();
    for range in extents.into_iter().flat_map(|extent| &extent.ranges) {
        let first = range.epochs.0.0;
        let last = range.epochs.1.0;
        for slot in range.slots.iter() {
            for epoch in (first..=last.min(40)).chain((last > 40).then_some(u32::MAX)) {
                *counts.entry((slot, epoch)).or_default() += 1;
            }
        }
    }
    counts
}

/// Returns the data that must be read: every requested epoch from the start of each slot's history.
fn expected(state: &ClusterState, requested: &Extent) -> HashMap<(Slot, u32), u32> {
    let mut all = count([requested]);
    all.retain(|(slot, epoch), _| {
        state
            .placement
            .history(*slot)
            .first()
            .is_some_and(|e| e.from.0 <= *epoch)
    });
    all
}

fn check(state: &ClusterState, requested: &Extent, plan: &ReadPlan, usable: &BTreeSet<NodeId>) {
    let extents = plan.nodes.values().chain([&plan.missing]);
    assert_eq!(count(extents), expected(state, requested));
    for (node, extent) in &plan.nodes {
        assert!(usable.contains(node) && !extent.is_empty());
        assert!(state.holds(*node, extent));
        for (slot, epoch) in count([extent]).keys() {
            assert!(state.placement.replicas(*slot, Epoch(*epoch)).contains(node));
        }
    }
    for (slot, epoch) in count([&plan.missing]).keys() {
        let replicas = state.placement.replicas(*slot, Epoch(*epoch));
        assert!(replicas.iter().all(|node| !usable.contains(node)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn whole_traces_are_read_from_one_node(
        histories in any_histories(), alive in prop::collection::btree_set(1..=NODES, 0..=NODES as usize),
    ) {
        let state = state(&histories);
        let usable = |id: NodeId| alive.contains(&id.0);
        let requested = Extent::all(SLOTS);
        let plan = plan_whole_trace_reads(&state, &requested, usable);
        assert_eq!(count(plan.nodes.values().chain([&plan.missing])), expected(&state, &requested));
        let mut read = SlotSet::new();
        for (node, extent) in &plan.nodes {
            prop_assert!(usable(*node) && state.holds(*node, &Extent::for_slots(SLOTS, extent.slot_set())));
            prop_assert!(read.intersection(&extent.slot_set()).is_empty());
            read.extend(&extent.slot_set());
        }
        for slot in plan.missing.slot_set().iter() {
            let whole = Extent::for_slots(SLOTS, [slot].into_iter().collect());
            prop_assert!(!state.members.keys().any(|id| usable(*id) && state.holds(*id, &whole)));
        }
        prop_assert!(requested.without(&plan.missing).slot_set().intersection(&plan.missing.slot_set()).is_empty());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

    #[test]
    fn everything_is_read_once_or_reported_missing(
        histories in any_histories(),
        alive in prop::collection::btree_set(1..=NODES, 0..=NODES as usize),
        slots in prop::collection::btree_set(0..SLOTS, 1..40),
    ) {
        let state = state(&histories);
        let mut usable: BTreeSet<NodeId> = alive.into_iter().map(NodeId).collect();
        let selected: SlotSet = slots.into_iter().map(Slot).collect();
        let full_plan = plan_reads(&state, &Extent::all(SLOTS), |id| usable.contains(&id));
        check(&state, &Extent::for_slots(SLOTS, selected.clone()), &full_plan.within(&selected), &usable);
        for requested in [Extent::all(SLOTS), Extent::for_slots(SLOTS, selected)] {
            let mut plan = plan_reads(&state, &requested, |id| usable.contains(&id));
            check(&state, &requested, &plan, &usable);
            // Nodes fail one after another, and each one's extent is reassigned to the others.
            while let Some((dead, extent)) = plan.nodes.pop_first() {
                usable.remove(&dead);
                let again = plan_reads(&state, &extent, |id| usable.contains(&id));
                check(&state, &extent, &again, &usable);
                plan = again;
            }
            usable = state.members.keys().copied().collect();
        }
    }
}

#[test]
fn node_no_longer_holds_slots_that_a_newer_placement_reassigned() {
    let mut histories: Vec<HistorySteps> = vec![vec![(1, vec![1])]; usize::from(SLOTS)];
    let all = Extent::all(SLOTS);
    assert!(state(&histories).holds(NodeId(1), &all));
    histories[3].push((1, vec![2]));
    let newer = state(&histories);
    assert!(!newer.holds(NodeId(1), &all) && !newer.holds(NodeId(2), &all));
    let others = SlotSet::all(SLOTS).without(&[Slot(3)].into_iter().collect());
    assert!(newer.holds(NodeId(1), &Extent::for_slots(SLOTS, others)));
    assert!(newer.holds(NodeId(2), &Extent::default()));
}

#[test]
fn nodes_get_even_shares_in_one_range_each() {
    let histories: Vec<HistorySteps> = (0..u64::from(SLOTS))
        .map(|slot| vec![(1, vec![1 + slot % 4, 1 + (slot + 1) % 4])])
        .collect();
    let plan = plan_reads(&state(&histories), &Extent::all(SLOTS), |_| true);
    let sizes: BTreeMap<u64, usize> = plan
        .nodes
        .iter()
        .map(|(id, extent)| (id.0, extent.slot_set().len()))
        .collect();
    assert_eq!(sizes.keys().copied().collect::<Vec<_>>(), [1, 2, 3, 4]);
    assert!(sizes.values().all(|size| (58..=70).contains(size)), "{sizes:?}");
    assert!(plan.nodes.values().all(|extent| extent.ranges.len() == 1));
    assert!(plan.missing.is_empty());
}

#[test]
fn neighboring_slots_with_the_same_replicas_are_read_from_one_node() {
    let histories: Vec<HistorySteps> = vec![vec![(1, vec![1, 2])]; usize::from(SLOTS)];
    let plan = plan_reads(&state(&histories), &Extent::all(SLOTS), |_| true);
    let slots = plan.nodes[&NodeId(1)].slot_set();
    assert!((122..=134).contains(&slots.len()), "{}", slots.len());
    let run = run_length(SLOTS, NODES as usize);
    assert_eq!(run, 2);
    assert!((0..SLOTS).all(|slot| slots.contains(Slot(slot)) == slots.contains(Slot(slot / run * run))));
    assert_eq!(
        (
            run_length(1024, 3),
            run_length(1024, 12),
            run_length(16, 3),
            run_length(1, 0)
        ),
        (16, 4, 1, 1)
    );
}

#[test]
fn epochs_that_one_node_reads_are_one_range() {
    let histories: Vec<HistorySteps> = vec![vec![(1, vec![1]), (1, vec![1, 2]), (1, vec![2, 1])]; usize::from(SLOTS)];
    let plan = plan_reads(&state(&histories), &Extent::all(SLOTS), |id| id.0 == 1);
    let epochs: Vec<_> = plan.nodes[&NodeId(1)].ranges.iter().map(|range| range.epochs).collect();
    assert_eq!(epochs, [(Epoch(1), Epoch(u32::MAX))]);
}
