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
        let releases = plan_rebalancing(state, LIMITS, usable).release;
        releases.iter().flat_map(|release| release.slots.iter()).collect()
    };
    assert_eq!(released_slots(|_| true), SlotSet::all(SLOTS));
    let released_while_down = released_slots(|node| node != NodeId(2));
    let is_owned_by_down_node = |slot| state.placement.owners(slot).contains(&NodeId(2));
    assert!(!released_while_down.is_empty() && !released_while_down.iter().any(is_owned_by_down_node));
}

#[test]
fn unsealed_epochs_are_not_moved() {
    let mut model = ClusterModel::new(2, 3);
    model.update_placement();
    let moves = plan_rebalancing(model.state(), LIMITS, |_| true);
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
