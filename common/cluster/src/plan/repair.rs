//! Chooses the sources from which a replica repairs the data that it has lost in some epochs.

use crate::{ClusterState, Extent, ExtentRange, NodeId, ReadPlan, Slot, SlotSet, plan_reads};
use common_model::ids::Epoch;
use std::collections::BTreeMap;

/// For each history entry that overlaps `epochs` and that `node` is a replica of, chooses another replica that is in sync
/// and `usable`. Data without such a replica is returned in `missing`.
///
/// The plan covers whole entries up to the epoch `last`, because another replica may have a span under any epoch of the
/// entry: it may have received only the retry of a request.
pub fn plan_repair(
    state: &ClusterState,
    node: NodeId,
    epochs: (Epoch, Epoch),
    last: Epoch,
    usable: impl Fn(NodeId) -> bool,
) -> ReadPlan {
    let mut held: BTreeMap<(Epoch, Epoch), SlotSet> = BTreeMap::new();
    for slot in (0..state.settings.slots).map(Slot) {
        for ((from, end), entry) in state.placement.epoch_ranges(slot) {
            if from <= epochs.1.min(last) && epochs.0 <= end && entry.replicas.contains(&node) {
                held.entry((from, end.min(last))).or_default().insert(slot);
            }
        }
    }
    let ranges = held.into_iter().map(|(epochs, slots)| ExtentRange { epochs, slots });
    let extent = Extent {
        slots: state.settings.slots,
        ranges: ranges.collect(),
    };
    plan_reads(state, &extent, |other| {
        other != node && state.in_sync(other) && usable(other)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterCommand, ClusterId, ClusterSettings, Incarnation, NewMember, apply};
    use common_model::date::Date;

    const X: NodeId = NodeId(1);
    const Y: NodeId = NodeId(2);
    const Z: NodeId = NodeId(3);
    const SLOTS: u16 = 16;

    /// All slots are on X and Y. From the second epoch on, the even slots are on X and Z.
    fn state() -> ClusterState {
        let member = |id: NodeId| NewMember {
            id,
            addr: format!("node{}:1", id.0),
            zone: String::new(),
            incarnation: Incarnation(1),
        };
        let init = ClusterCommand::Init {
            cluster: ClusterId(1),
            settings: ClusterSettings {
                replication_factor: 2,
                slots: SLOTS,
                retention_seconds: 100,
            },
            members: [X, Y, Z].map(member).into(),
            owners: vec![vec![X, Y]; usize::from(SLOTS)],
            standalone: None,
            last_day: Date::MIN,
            closed_before: None,
        };
        let place = ClusterCommand::Place {
            epoch: Epoch(1),
            owners: (0..SLOTS)
                .map(|slot| vec![X, if slot % 2 == 0 { Z } else { Y }])
                .collect(),
            last_day: Date::MIN,
        };
        let mut state = None;
        for command in [init, place] {
            apply(&mut state, &command).unwrap();
        }
        state.unwrap()
    }

    fn slots(plan: &ReadPlan, node: NodeId) -> usize {
        plan.nodes.get(&node).map_or(0, |extent| extent.slot_set().len())
    }

    #[test]
    fn lost_data_is_fetched_from_other_replicas() {
        let state = state();
        let old = plan_repair(&state, X, (Epoch(1), Epoch(1)), Epoch(2), |_| true);
        assert_eq!((slots(&old, Y), slots(&old, Z)), (16, 0));
        assert_eq!(
            old.nodes[&Y].slots_at(Epoch(2)).len(),
            8,
            "the entries of the odd slots continue"
        );
        let new = plan_repair(&state, X, (Epoch(2), Epoch(2)), Epoch(2), |_| true);
        assert_eq!((slots(&new, Y), slots(&new, Z), slots(&new, X)), (8, 8, 0));
        assert!(new.missing.is_empty());
        let without = plan_repair(&state, X, (Epoch(2), Epoch(2)), Epoch(2), |id| id != Z);
        assert_eq!((slots(&without, Y), without.missing.slot_set().len()), (8, 8));
    }

    #[test]
    fn node_does_not_repair_data_it_is_not_a_replica_of() {
        let state = state();
        let plan = plan_repair(&state, Z, (Epoch(1), Epoch(1)), Epoch(2), |_| true);
        assert!(plan.nodes.is_empty() && plan.missing.is_empty());
    }

    #[test]
    fn an_epoch_can_end_without_a_change_of_placement() {
        let mut state = Some(state());
        let before = state.clone().unwrap();
        let next = ClusterCommand::NextEpoch { epoch: Epoch(2) };
        apply(&mut state, &next).unwrap();
        assert!(apply(&mut state, &next).is_err(), "the epoch has already ended");
        apply(&mut state, &ClusterCommand::Seal { epoch: Epoch(2) }).unwrap();
        let after = state.unwrap();
        assert_eq!((after.epoch, after.sealed), (Epoch(3), Epoch(2)));
        assert_eq!(after.placement, before.placement);
        assert_eq!(after.placed_at, before.version + 1);
    }
}
