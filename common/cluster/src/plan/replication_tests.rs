//! Tests of the replication status. It must never report full replication while a replica is missing.

use crate::testing::*;
use crate::*;
use proptest::prelude::*;

/// Wipes the disk of a node that comes back immediately, before the leader has planned anything.
fn lose_disk(model: &mut ClusterModel, id: u64) {
    model.step(&ModelStep::LoseDisk(id, 2));
    model.clear_stale(id);
}

/// Returns the replication status with the given nodes unreachable.
fn status_without(model: &ClusterModel, down: &[u64]) -> ReplicationStatus {
    let mut reports = all_live(model.state());
    reports.retain(|node, _| !down.contains(&node.0));
    replication_status(model.state(), &reports)
}

fn restoring_nodes(model: &ClusterModel) -> Vec<u64> {
    let members = model.state().members.keys();
    members
        .filter(|node| replicas_to_restore(model.state(), **node) > 0)
        .map(|node| node.0)
        .collect()
}

/// While the status reports full replication, no span may depend on a single node.
fn check(model: &ClusterModel) {
    let state = model.state();
    let active = state
        .members
        .values()
        .filter(|member| member.state == MemberState::Active);
    if model.replication_status().has_all_replicas() && state.settings.replication_factor > 1 && active.count() > 1 {
        assert!(model.spans_with_one_replica().is_empty(), "{state:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_single_node_can_be_lost_while_fully_replicated(
        factor in 2u8..4, nodes in 1u64..=3, steps in prop::collection::vec(any_step(), 1..120),
    ) {
        let mut model = ClusterModel::new(factor, nodes);
        for step in &steps {
            model.step(step);
            check(&model);
        }
        finish_rebalancing(&mut model);
        check(&model);
    }
}

#[test]
fn empty_disk_is_under_replicated_until_restored() {
    let mut model = balanced_cluster(2, 3);
    lose_disk(&mut model, 2);
    let before = model.replication_status();
    assert!(!before.is_fully_replicated() && !before.under_replicated.is_empty() && before.to_copy > 0);
    assert_eq!((before.missing.as_slice(), restoring_nodes(&model)), (&[][..], vec![2]));
    finish_rebalancing(&mut model);
    assert!(restoring_nodes(&model).is_empty());
}

#[test]
fn disks_are_replaced_one_after_the_other_and_no_span_is_lost() {
    let mut model = balanced_cluster(2, 3);
    for id in 1..=3 {
        model.write();
        lose_disk(&mut model, id);
        while !model.replication_status().is_fully_replicated() {
            model.leader_tick();
            model.seal();
            while model.nth_transfer(0).is_some() {
                model.begin(0);
                model.copy(0);
                model.complete(0);
            }
        }
    }
    assert!(model.lost.is_empty());
    model.check_reads();
}

#[test]
fn new_node_and_new_replication_factor_count_immediately() {
    let mut model = balanced_cluster(2, 1);
    assert!(
        model.replication_status().is_fully_replicated(),
        "no other node can hold a replica"
    );
    model.step(&ModelStep::Join(2));
    let joined = model.replication_status();
    assert_eq!(
        (joined.under_replicated_slots().len(), joined.to_copy),
        (usize::from(SLOTS), usize::from(SLOTS))
    );
    assert!(
        restoring_nodes(&model).is_empty(),
        "nothing was lost: the node is ready"
    );
    finish_rebalancing(&mut model);
    model.step(&ModelStep::Join(3));
    finish_rebalancing(&mut model);
    model.step(&ModelStep::SetReplicationFactor(3));
    let raised = model.replication_status();
    assert_eq!((raised.to_copy, raised.to_move), (usize::from(SLOTS), 0));
    assert!(restoring_nodes(&model).is_empty());
    finish_rebalancing(&mut model);
    model.step(&ModelStep::SetReplicationFactor(2));
    let lowered = model.replication_status();
    assert!(lowered.under_replicated.is_empty() && lowered.to_copy == 0 && lowered.to_move > 0);
}

#[test]
fn replicas_to_move_are_neither_under_replicated_nor_complete() {
    let mut model = balanced_cluster(2, 3);
    for step in [ModelStep::Join(4), ModelStep::Drain(1)] {
        model.step(&step);
        let moving = model.replication_status();
        assert!(
            moving.under_replicated.is_empty() && moving.to_copy == 0 && moving.to_move > 0,
            "{step:?}"
        );
        assert!(moving.has_all_replicas() && !moving.is_fully_replicated());
        model.leader_tick();
        assert!(restoring_nodes(&model).is_empty());
        finish_rebalancing(&mut model);
    }
}

#[test]
fn down_stopping_and_stale_nodes_do_not_count_as_replicas() {
    let mut model = balanced_cluster(2, 3);
    let down = status_without(&model, &[3]);
    assert_eq!(down.missing, [NodeId(3)]);
    assert!(!down.under_replicated.is_empty() && down.unreadable.is_empty() && down.misplaced_count() == 0);
    assert!(!status_without(&model, &[2, 3]).unreadable.is_empty());
    let node = NodeId(3);
    for command in [
        ClusterCommand::SetStopped { node, stopped: true },
        ClusterCommand::MarkStale { node },
    ] {
        let before = model.state.clone();
        model.run(&command).unwrap();
        let mut found = model.replication_status();
        assert!(found.unreachable.is_empty(), "the node is running");
        found.unreachable.clone_from(&down.unreachable);
        assert_eq!(found, down, "{command:?}");
        model.state = before;
    }
}

#[test]
fn permanently_down_node_is_replaced_and_no_longer_reported_missing() {
    let mut model = balanced_cluster(2, 3);
    model.step(&ModelStep::SetDown(3));
    model.leader_tick();
    assert!(status_without(&model, &[3]).to_copy > 0);
    assert_eq!(restoring_nodes(&model), [1, 2]);
    model.seal();
    while status_without(&model, &[3]).misplaced_count() > 0 {
        let moves = plan_rebalancing(model.state(), LIMITS, &HeartbeatReports::new(), |node| {
            node != NodeId(3)
        });
        model.run(&ClusterCommand::PlanTransfers(moves.begin)).unwrap();
        while model.nth_transfer(0).is_some() {
            model.begin(0);
            model.copy(0);
            model.complete(0);
        }
    }
    assert!(status_without(&model, &[3]).is_fully_replicated() && restoring_nodes(&model).is_empty());
}

#[test]
fn data_loss_is_reported_and_blocks_nothing() {
    let mut model = balanced_cluster(1, 3);
    lose_disk(&mut model, 2);
    let loss = model.replication_status();
    assert!(!loss.lost.is_empty() && !loss.is_fully_replicated());
    assert_eq!(loss.lost, loss.unreadable);
    assert_eq!(loss.misplaced_count(), 0, "no replica of lost spans can be made");
    assert!(
        restoring_nodes(&model).is_empty(),
        "there is nothing that could be fetched"
    );
    model.run(&ClusterCommand::AcceptLoss).unwrap();
    assert!(model.replication_status().lost.is_empty());
    finish_rebalancing(&mut model);
}

#[test]
fn known_corruption_prevents_full_replication() {
    let model = balanced_cluster(2, 3);
    let mut reports = all_live(model.state());
    let report = HeartbeatReport {
        corrupt_items: 4,
        ..HeartbeatReport::default()
    };
    reports.insert(NodeId(1), report);
    let status = replication_status(model.state(), &reports);
    assert_eq!(status.to_repair, [(NodeId(1), 4)].into());
    assert!(!status.is_fully_replicated() && status.under_replicated.is_empty());
}

#[test]
fn unreachable_nodes_are_distinguished_from_nodes_with_hung_disks() {
    let model = balanced_cluster(2, 3);
    let mut reports = all_live(model.state());
    reports.remove(&NodeId(1));
    let report = HeartbeatReport {
        is_disk_stalled: true,
        ..HeartbeatReport::default()
    };
    reports.insert(NodeId(2), report);
    let found = replication_status(model.state(), &reports);
    assert_eq!(found.missing, [NodeId(1), NodeId(2)]);
    assert_eq!(
        (found.unreachable, found.hung),
        ([NodeId(1)].into(), [NodeId(2)].into())
    );
}
