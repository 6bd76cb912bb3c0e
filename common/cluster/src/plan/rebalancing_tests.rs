//! Tests rebalancing under random schedules. At every step, no span is lost or read twice.

use crate::testing::*;
use crate::*;
use common_model::date::Date;
use common_model::ids::Epoch;
use proptest::prelude::*;
use std::collections::BTreeSet;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

    #[test]
    fn every_span_is_read_exactly_once_during_rebalancing(
        factor in 1u8..3, nodes in 1u64..=3, steps in prop::collection::vec(any_step(), 1..120),
    ) {
        let mut model = ClusterModel::new(factor, nodes);
        for step in &steps {
            model.step(step);
            model.check_reads();
            model.check_replicas();
        }
        finish_rebalancing(&mut model);
        model.check_reads();
        model.check_replicas();
    }
}

#[test]
fn standalone_node_becomes_a_cluster() {
    let model = balanced_cluster(2, 3);
    let state = model.state();
    for slot in (0..SLOTS).map(Slot) {
        assert_eq!(state.placement.history(slot).len(), 1, "the history became one entry");
        assert_eq!(state.placement.replicas(slot, Epoch(0)).len(), 2);
    }
    assert!(model.held.values().all(|held| !held.is_empty()));
}

#[test]
fn drained_node_disappears_from_the_placement() {
    let mut model = balanced_cluster(2, 4);
    model.step(&ModelStep::Drain(3));
    model.write();
    finish_rebalancing(&mut model);
    model.check_reads();
    assert!(!model.state().placement.references(NodeId(3)));
    model.run(&ClusterCommand::Remove { node: NodeId(3) }).unwrap();
}

#[test]
fn the_replication_factor_goes_up_and_down() {
    let mut model = balanced_cluster(1, 3);
    for factor in [2, 3, 2, 1] {
        model.step(&ModelStep::SetReplicationFactor(factor));
        model.write();
        finish_rebalancing(&mut model);
        model.collect_garbage();
        model.check_reads();
        let copies = model.held.values().map(BTreeSet::len).sum::<usize>();
        assert_eq!(copies, model.written.len() * usize::from(factor));
    }
}

#[test]
fn no_replica_is_released_while_an_owner_is_down() {
    let mut model = balanced_cluster(3, 3);
    model.step(&ModelStep::SetReplicationFactor(2));
    model.update_placement();
    model.seal();
    let state = model.state();
    let released_slots = |usable: fn(NodeId) -> bool| -> SlotSet {
        let releases = plan_rebalancing(state, LIMITS, &HeartbeatReports::new(), usable).release;
        releases.iter().flat_map(|release| release.slots.iter()).collect()
    };
    assert_eq!(released_slots(|_| true), SlotSet::all(SLOTS));
    let released_while_down = released_slots(|node| node != NodeId(2));
    let is_owned_by_down_node = |slot| state.placement.owners(slot).contains(&NodeId(2));
    assert!(!released_while_down.is_empty() && !released_while_down.iter().any(is_owned_by_down_node));

    let corrupt = HeartbeatReport {
        corrupt_items: 1,
        ..HeartbeatReport::default()
    };
    let releases = plan_rebalancing(state, LIMITS, &[(NodeId(2), corrupt)].into(), |_| true).release;
    let released_while_corrupt: SlotSet = releases.iter().flat_map(|release| release.slots.iter()).collect();
    assert_eq!(released_while_corrupt, released_while_down);
}

#[test]
fn unsealed_epochs_are_not_moved() {
    let mut model = ClusterModel::new(2, 3);
    model.update_placement();
    let moves = plan_rebalancing(model.state(), LIMITS, &HeartbeatReports::new(), |_| true);
    assert!(
        moves.begin.iter().all(|spec| spec.epochs == (Epoch(0), Epoch(0))),
        "{moves:?}"
    );
    let spec = TransferSpec {
        slots: SlotSet::all(SLOTS),
        epochs: (Epoch(1), Epoch(1)),
        from: NodeId(1),
        to: NodeId(2),
        replaces: None,
    };
    assert!(matches!(
        model.run(&ClusterCommand::PlanTransfers(vec![spec])),
        Err(CommandRejection::BadTransfer(_))
    ));
    let early = ClusterCommand::Seal { epoch: Epoch(9) };
    assert_eq!(model.run(&early), Err(CommandRejection::EpochNotEnded(Epoch(9))));
}

#[test]
fn restarted_transfer_cannot_be_completed_by_the_first_attempt() {
    let mut model = ClusterModel::new(2, 3);
    model.leader_tick();
    model.seal();
    model.leader_tick();
    let id = model.nth_transfer(0).unwrap().id;
    let begin = ClusterCommand::BeginTransfer { id };
    assert_eq!(
        model.run(&begin),
        Ok(vec![ClusterEvent::TransferBegun { id, attempt: 1 }])
    );
    assert_eq!(
        model.run(&begin),
        Ok(vec![ClusterEvent::TransferBegun { id, attempt: 2 }])
    );
    let complete = |attempt| ClusterCommand::CompleteTransfer { id, attempt };
    assert_eq!(model.run(&complete(1)), Err(CommandRejection::NoTransfer(id)));
    assert_eq!(model.run(&complete(2)).unwrap()[0], ClusterEvent::TransferCompleted(id));
    assert_eq!(model.run(&complete(2)), Err(CommandRejection::NoTransfer(id)));
}

#[test]
fn transfers_per_node_stay_within_the_limits() {
    let mut model = balanced_cluster(2, 3);
    model.step(&ModelStep::Join(4));
    model.leader_tick();
    model.seal();
    model.leader_tick();
    let running = &model.state().transfers.running;
    assert!(!running.is_empty());
    for node in (1..=4).map(NodeId) {
        assert!(running.values().filter(|transfer| transfer.spec.to == node).count() <= LIMITS.per_node);
        assert!(running.values().filter(|transfer| transfer.spec.from == node).count() <= LIMITS.per_node);
    }
    assert!(
        running
            .values()
            .all(|transfer| transfer.spec.slots.len() <= LIMITS.slots)
    );
}

#[test]
fn node_with_an_empty_disk_supersedes_the_member_at_its_address() {
    let mut model = balanced_cluster(2, 3);
    let member = NewMember {
        addr: "node-2:1".into(),
        ..new_member(9, 1)
    };
    let elsewhere = ClusterCommand::Supersede {
        old: NodeId(1),
        member: member.clone(),
        last_day: Date(1),
    };
    assert_eq!(model.run(&elsewhere), Err(CommandRejection::IsMember(NodeId(1))));
    let supersede = ClusterCommand::Supersede {
        old: NodeId(2),
        member,
        last_day: Date(1),
    };
    model.run(&supersede).unwrap();
    model.held.remove(&NodeId(2));
    model.check_reads();
    assert!(model.state().placement.references(NodeId(9)) && !model.state().placement.references(NodeId(2)));
    finish_rebalancing(&mut model);
    model.check_reads();
    model.check_replicas();
}

const ONE_AT_A_TIME: RebalanceLimits = RebalanceLimits { per_node: 1, slots: 64 };

fn next_steps(state: &ClusterState, reports: &HeartbeatReports) -> RebalancePlan {
    plan_rebalancing(state, ONE_AT_A_TIME, reports, |_| true)
}

/// Returns a state of four nodes in which all slots have changed from the owners `old` to `new`.
fn state_with_new_owners(old: [u64; 2], new: [u64; 2]) -> ClusterState {
    let mut state = state_after_join(4, 4);
    let owners = |nodes: [u64; 2]| vec![nodes.map(NodeId).to_vec(); usize::from(SLOTS)];
    state.settings.slots = SLOTS;
    state.placement = Placement::new(owners(old));
    let epoch = state.epoch;
    state
        .apply(&ClusterCommand::Place {
            epoch,
            owners: owners(new),
            last_day: Date(100),
        })
        .unwrap();
    state.sealed = epoch;
    state
}

/// Plans and completes one transfer, and returns it.
fn run_next_transfer(state: &mut ClusterState) -> TransferSpec {
    let spec = next_steps(state, &all_live(state)).begin.remove(0);
    state.apply(&ClusterCommand::PlanTransfers(vec![spec.clone()])).unwrap();
    let id = state.transfers.last_id;
    state.apply(&ClusterCommand::BeginTransfer { id }).unwrap();
    state
        .apply(&ClusterCommand::CompleteTransfer { id, attempt: 1 })
        .unwrap();
    spec
}

#[test]
fn reader_keeps_its_replica_until_the_readers_switch_or_its_disk_is_full() {
    let mut state = state_with_new_owners([1, 2], [3, 4]);
    let reports = all_live(&state);
    state.readers.current = vec![NodeId(1); usize::from(SLOTS)];
    assert_eq!(run_next_transfer(&mut state).replaces, Some(NodeId(2)));
    assert_eq!(run_next_transfer(&mut state).replaces, None);
    assert!(next_steps(&state, &reports).release.is_empty());
    let during_restart = plan_rebalancing(&state, ONE_AT_A_TIME, &reports, |node| node != NodeId(1));
    assert!(during_restart.release.is_empty());

    let mut full = state.clone();
    full.members.get_mut(&NodeId(1)).unwrap().full = true;
    state.readers.current.fill(NodeId(3));
    for state in [state, full] {
        assert_eq!(next_steps(&state, &reports).release[0].node, NodeId(1));
    }
}

#[test]
fn replicas_stay_in_different_zones_between_transfers() {
    let mut state = state_with_new_owners([1, 2], [3, 4]);
    for (member, zone) in state.members.values_mut().zip(["a", "b", "b", "a"]) {
        member.zone = zone.to_owned();
    }
    let without_4 = plan_rebalancing(&state, ONE_AT_A_TIME, &all_live(&state), |node| node != NodeId(4));
    assert!(without_4.begin.is_empty());
    let first = run_next_transfer(&mut state);
    assert_eq!((first.replaces, first.to), (Some(NodeId(1)), NodeId(4)));
}

#[test]
fn empty_disk_is_repaired_from_several_sources_at_once() {
    let mut state = state_after_join(3, 3);
    let member = NewMember {
        addr: "node-3:1".into(),
        ..new_member(9, 1)
    };
    state.sealed = state.epoch;
    state
        .apply(&ClusterCommand::Supersede {
            old: NodeId(3),
            member,
            last_day: Date(1),
        })
        .unwrap();
    let repairs = next_steps(&state, &all_live(&state)).begin;
    let sources: BTreeSet<NodeId> = repairs.iter().map(|spec| spec.from).collect();
    assert_eq!(sources, BTreeSet::from([NodeId(1), NodeId(2)]));
    state.apply(&ClusterCommand::PlanTransfers(repairs)).unwrap();
    assert!(next_steps(&state, &all_live(&state)).begin.is_empty());
}

#[test]
fn fullest_donor_goes_first_and_a_full_node_receives_nothing() {
    let mut state = state_after_join(3, 4);
    for fullest in [1, 2, 3].map(NodeId) {
        let mut reports = disk_reports(&[50, 50, 50, 0]);
        reports
            .get_mut(&fullest)
            .unwrap()
            .capacity
            .as_mut()
            .unwrap()
            .limit_bytes = 60 << 20;
        let plan = next_steps(&state, &reports);
        assert!(plan.begin.iter().any(|spec| spec.replaces == Some(fullest)), "{plan:?}");
    }
    state.members.get_mut(&NodeId(4)).unwrap().full = true;
    assert!(
        next_steps(&state, &all_live(&state))
            .begin
            .iter()
            .all(|spec| spec.to != NodeId(4))
    );
}

#[test]
fn kept_history_is_in_sync_and_moves_only_for_a_reason() {
    let mut kept = state_with_new_owners([1, 2], [1, 3]);
    kept.members.remove(&NodeId(4));
    kept.apply(&ClusterCommand::KeepHistory { keep: true }).unwrap();
    let reports = disk_reports(&[50, 50, 0]);
    assert_eq!(next_steps(&kept, &reports), RebalancePlan::default());
    assert!(!next_steps(&kept, &disk_reports(&[50, 90, 0])).begin.is_empty());
    let node = NodeId(2);
    for reason in [
        ClusterCommand::KeepHistory { keep: false },
        ClusterCommand::Drain { node },
        ClusterCommand::SetDown { node },
        ClusterCommand::SetDiskPressure {
            node,
            disk_pressure: true,
        },
        ClusterCommand::UpdateMember {
            member: new_member(2, 2),
            last_day: Date(1),
        },
    ] {
        let mut state = kept.clone();
        state.apply(&reason).unwrap();
        assert!(!next_steps(&state, &reports).begin.is_empty(), "{reason:?}");
    }

    let mut grown = state_after_join(3, 4);
    grown.transfers.keeps_history = true;
    assert!(replication_status(&grown, &all_live(&grown)).is_fully_replicated());
}

#[test]
fn downsampling_and_tiering_wait_only_for_slots_that_they_cannot_process() {
    let mut state = state_with_new_owners([1, 2], [3, 4]);
    assert_eq!(state.settled_holders(), Err(UnsettledReplicas::Rebalancing));
    run_next_transfer(&mut state);
    assert_eq!(state.settled_holders(), Ok([2, 3, 4].map(NodeId).into()));

    let mut upgrading = state.clone();
    upgrading.level = FeatureLevel::RECOVERY;
    let mut differing = state.clone();
    std::sync::Arc::make_mut(&mut differing.tiering)
        .differing
        .insert(Slot(0));
    for state in [upgrading, differing] {
        assert_eq!(state.settled_holders(), Err(UnsettledReplicas::Rebalancing));
    }

    let transfers = next_steps(&state, &all_live(&state)).begin;
    state.apply(&ClusterCommand::PlanTransfers(transfers)).unwrap();
    assert_eq!(state.settled_holders(), Err(UnsettledReplicas::Transferring));
}

#[test]
fn transfer_that_waits_for_space_does_not_block_its_source() {
    let mut state = state_with_new_owners([1, 2], [1, 3]);
    state.placement.slots[0][1].replicas = vec![NodeId(1), NodeId(4)];
    let first = next_steps(&state, &all_live(&state)).begin;
    state.apply(&ClusterCommand::PlanTransfers(first)).unwrap();
    assert!(next_steps(&state, &disk_reports(&[50, 50, 10, 0])).begin.is_empty());
    assert_eq!(
        next_steps(&state, &disk_reports(&[50, 50, 95, 0])).begin[0].to,
        NodeId(4)
    );
}

#[test]
fn a_transfer_takes_all_slots_between_two_nodes_unless_a_disk_is_nearly_full() {
    let state = state_after_join(2, 3);
    let limits = RebalanceLimits {
        per_node: 1,
        slots: 1_024,
    };
    let largest = |percentages: &[u64]| {
        let plan = plan_rebalancing(&state, limits, &disk_reports(percentages), |_| true);
        plan.begin.iter().map(|spec| spec.slots.len()).max().unwrap()
    };
    assert!(largest(&[40, 40, 0]) > 64);
    assert_eq!(largest(&[80, 80, 0]), 64);
}
