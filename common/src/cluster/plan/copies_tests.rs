//! What is said of copies: never that all are there while one is missing.

use crate::cluster::testing::*;
use crate::cluster::*;
use proptest::prelude::*;

/// Takes the disk of a node, which comes back at once: the leader has planned nothing yet.
fn lose_disk(world: &mut World, id: u64) {
    world.step(&Step::Lose(id, 2));
    world.lift(id);
}

/// How the copies stand if these nodes do not answer.
fn without(world: &World, away: &[u64]) -> Copies {
    let mut reports = all_live(world.state());
    reports.retain(|node, _| !away.contains(&node.0));
    copies(world.state(), &reports)
}

fn refills(world: &World) -> Vec<u64> {
    let members = world.state().members.keys();
    members
        .filter(|node| to_restore(world.state(), **node) > 0)
        .map(|node| node.0)
        .collect()
}

/// While it is said that all copies are there, no span may depend on one node.
fn check(world: &World) {
    let state = world.state();
    let active = state
        .members
        .values()
        .filter(|member| member.state == MemberState::Active);
    if world.copies().are_complete() && state.settings.replication_factor > 1 && active.count() > 1 {
        assert!(world.with_one_copy().is_empty(), "{state:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_one_node_may_be_lost_while_all_copies_are_there(
        factor in 2u8..4, nodes in 1u64..=3, steps in prop::collection::vec(any_step(), 1..120),
    ) {
        let mut world = World::new(factor, nodes);
        for step in &steps {
            world.step(step);
            check(&world);
        }
        finish(&mut world);
        check(&world);
    }
}

#[test]
fn a_disk_that_came_back_empty_is_missed_until_it_is_refilled() {
    let mut world = settled(2, 3);
    lose_disk(&mut world, 2);
    let before = world.copies();
    assert!(!before.are_complete() && !before.short.is_empty() && before.to_copy > 0);
    assert_eq!((before.missing.as_slice(), refills(&world)), (&[][..], vec![2]));
    finish(&mut world);
    assert!(refills(&world).is_empty());
}

#[test]
fn disks_are_replaced_one_after_the_other_and_no_span_is_lost() {
    let mut world = settled(2, 3);
    for id in 1..=3 {
        world.write();
        lose_disk(&mut world, id);
        while !world.copies().are_complete() {
            world.lead();
            world.seal();
            while world.nth_transfer(0).is_some() {
                world.begin(0);
                world.copy(0);
                world.complete(0);
            }
        }
    }
    assert!(world.lost.is_empty());
    world.check_reads();
}

#[test]
fn a_second_node_and_another_number_of_copies_count_at_once() {
    let mut world = settled(2, 1);
    assert!(world.copies().are_complete(), "there is no other node to hold a copy");
    world.step(&Step::Join(2));
    let joined = world.copies();
    assert_eq!(
        (joined.short_slots().len(), joined.to_copy),
        (usize::from(SLOTS), usize::from(SLOTS))
    );
    assert!(refills(&world).is_empty(), "nothing was lost: the node is ready");
    finish(&mut world);
    world.step(&Step::Join(3));
    finish(&mut world);
    world.step(&Step::Factor(3));
    let raised = world.copies();
    assert_eq!((raised.to_copy, raised.to_move), (usize::from(SLOTS), 0));
    assert!(refills(&world).is_empty());
    finish(&mut world);
    world.step(&Step::Factor(2));
    let lowered = world.copies();
    assert!(lowered.short.is_empty() && lowered.to_copy == 0 && lowered.to_move > 0);
}

#[test]
fn what_is_only_to_change_places_is_neither_missed_nor_done() {
    let mut world = settled(2, 3);
    for step in [Step::Join(4), Step::Drain(1)] {
        world.step(&step);
        let moving = world.copies();
        assert!(
            moving.short.is_empty() && moving.to_copy == 0 && moving.to_move > 0,
            "{step:?}"
        );
        assert!(!moving.are_complete());
        world.lead();
        assert!(refills(&world).is_empty());
        finish(&mut world);
    }
}

#[test]
fn nodes_that_are_away_stop_or_miss_writes_are_no_copies() {
    let mut world = settled(2, 3);
    let away = without(&world, &[3]);
    assert_eq!(away.missing, [NodeId(3)]);
    assert!(!away.short.is_empty() && away.unreadable.is_empty() && away.left() == 0);
    assert!(!without(&world, &[2, 3]).unreadable.is_empty());
    let node = NodeId(3);
    for command in [Command::SetStopped { node, stopped: true }, Command::Mark { node }] {
        let before = world.state.clone();
        world.run(&command).unwrap();
        let mut found = world.copies();
        assert!(found.silent.is_empty(), "it runs");
        found.silent.clone_from(&away.silent);
        assert_eq!(found, away, "{command:?}");
        world.state = before;
    }
}

#[test]
fn a_node_that_is_gone_for_good_is_replaced_and_then_not_missed() {
    let mut world = settled(2, 3);
    world.step(&Step::Away(3));
    world.lead();
    assert!(without(&world, &[3]).to_copy > 0);
    assert_eq!(refills(&world), [1, 2]);
    world.seal();
    while without(&world, &[3]).left() > 0 {
        let moves = plan_moves(world.state(), LIMITS, |node| node != NodeId(3));
        world.run(&Command::PlanMoves(moves.begin)).unwrap();
        while world.nth_transfer(0).is_some() {
            world.begin(0);
            world.copy(0);
            world.complete(0);
        }
    }
    assert!(without(&world, &[3]).are_complete() && refills(&world).is_empty());
}

#[test]
fn a_loss_is_named_and_holds_nobody_up() {
    let mut world = settled(1, 3);
    lose_disk(&mut world, 2);
    let loss = world.copies();
    assert!(!loss.lost.is_empty() && !loss.are_complete());
    assert_eq!(loss.lost, loss.unreadable);
    assert_eq!(loss.left(), 0, "no replica of lost spans can be made");
    assert!(refills(&world).is_empty(), "there is nothing that could be fetched");
    world.run(&Command::AcceptLoss).unwrap();
    assert!(world.copies().lost.is_empty());
    finish(&mut world);
}

#[test]
fn damage_that_was_found_is_to_be_repaired_first() {
    let world = settled(2, 3);
    let mut reports = all_live(world.state());
    let report = Report {
        damaged: 4,
        ..Report::default()
    };
    reports.insert(NodeId(1), report);
    let damaged = copies(world.state(), &reports);
    assert_eq!(damaged.to_repair, [(NodeId(1), 4)].into());
    assert!(!damaged.are_complete() && damaged.short.is_empty());
}

#[test]
fn who_is_silent_is_told_from_who_runs_and_cannot_store() {
    let world = settled(2, 3);
    let mut reports = all_live(world.state());
    reports.remove(&NodeId(1));
    let report = Report {
        disk_hangs: true,
        ..Report::default()
    };
    reports.insert(NodeId(2), report);
    let found = copies(world.state(), &reports);
    assert_eq!(found.missing, [NodeId(1), NodeId(2)]);
    assert_eq!((found.silent, found.hung), ([NodeId(1)].into(), [NodeId(2)].into()));
}
