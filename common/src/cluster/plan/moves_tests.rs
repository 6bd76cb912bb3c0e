//! Moves of stored spans over random schedules: nothing is lost and nothing is read twice, at any step.

use crate::cluster::testing::*;
use crate::cluster::*;
use crate::ids::Epoch;
use proptest::prelude::*;
use std::collections::BTreeSet;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::effort::effort(64, 512)))]

    #[test]
    fn every_span_is_read_once_whatever_moves(
        factor in 1u8..3, nodes in 1u64..=3, steps in prop::collection::vec(any_step(), 1..120),
    ) {
        let mut world = World::new(factor, nodes);
        for step in &steps {
            world.step(step);
            world.check_reads();
            world.check_replicas();
        }
        finish(&mut world);
        world.check_reads();
        world.check_replicas();
    }
}

#[test]
fn a_node_of_its_own_becomes_a_cluster() {
    let world = settled(2, 3);
    let state = world.state();
    for slot in (0..SLOTS).map(Slot) {
        assert_eq!(state.placement.history(slot).len(), 1, "the history became one entry");
        assert_eq!(state.placement.replicas(slot, Epoch(0)).len(), 2);
    }
    assert!(world.held.values().all(|held| !held.is_empty()));
}

#[test]
fn a_drained_node_is_named_nowhere_in_the_end() {
    let mut world = settled(2, 4);
    world.step(&Step::Drain(3));
    world.write();
    finish(&mut world);
    world.check_reads();
    assert!(!world.state().placement.names(NodeId(3)));
    world.run(&Command::Remove { node: NodeId(3) }).unwrap();
}

#[test]
fn the_replication_factor_goes_up_and_down() {
    let mut world = settled(1, 3);
    for factor in [2, 3, 2, 1] {
        world.step(&Step::Factor(factor));
        world.write();
        finish(&mut world);
        world.collect();
        world.check_reads();
        let copies = world.held.values().map(BTreeSet::len).sum::<usize>();
        assert_eq!(copies, world.written.len() * usize::from(factor));
    }
}

#[test]
fn no_copy_is_given_up_while_an_owner_is_away() {
    let mut world = settled(3, 3);
    world.step(&Step::Factor(2));
    world.place();
    world.seal();
    let state = world.state();
    let given_up = |usable: fn(NodeId) -> bool| -> SlotSet {
        let releases = plan_moves(state, LIMITS, usable).release;
        releases.iter().flat_map(|release| release.slots.iter()).collect()
    };
    assert_eq!(given_up(|_| true), SlotSet::all(SLOTS));
    let meanwhile = given_up(|node| node != NodeId(2));
    let has_it = |slot| state.placement.owners(slot).contains(&NodeId(2));
    assert!(!meanwhile.is_empty() && !meanwhile.iter().any(has_it));
}

#[test]
fn what_is_not_sealed_is_not_moved() {
    let mut world = World::new(2, 3);
    world.place();
    let moves = plan_moves(world.state(), LIMITS, |_| true);
    assert!(
        moves.begin.iter().all(|of| of.epochs == (Epoch(0), Epoch(0))),
        "{moves:?}"
    );
    let of = Move {
        slots: SlotSet::all(SLOTS),
        epochs: (Epoch(1), Epoch(1)),
        from: NodeId(1),
        to: NodeId(2),
        leaves: None,
    };
    assert!(matches!(
        world.run(&Command::PlanMoves(vec![of])),
        Err(Refused::BadMove(_))
    ));
    let early = Command::Seal { epoch: Epoch(9) };
    assert_eq!(world.run(&early), Err(Refused::NotOver(Epoch(9))));
}

#[test]
fn a_transfer_begun_anew_is_not_completed_by_the_first_attempt() {
    let mut world = World::new(2, 3);
    world.lead();
    world.seal();
    world.lead();
    let id = world.nth_transfer(0).unwrap().id;
    let begin = Command::BeginTransfer { id };
    assert_eq!(world.run(&begin), Ok(vec![Event::TransferBegun { id, attempt: 1 }]));
    assert_eq!(world.run(&begin), Ok(vec![Event::TransferBegun { id, attempt: 2 }]));
    let complete = |attempt| Command::CompleteTransfer { id, attempt };
    assert_eq!(world.run(&complete(1)), Err(Refused::NoTransfer(id)));
    assert_eq!(world.run(&complete(2)).unwrap()[0], Event::TransferCompleted(id));
    assert_eq!(world.run(&complete(2)), Err(Refused::NoTransfer(id)));
}

#[test]
fn nobody_sends_or_takes_more_than_the_limit() {
    let mut world = settled(2, 3);
    world.step(&Step::Join(4));
    world.lead();
    world.seal();
    world.lead();
    let running = &world.state().transfers.running;
    assert!(!running.is_empty());
    for node in (1..=4).map(NodeId) {
        assert!(running.values().filter(|transfer| transfer.of.to == node).count() <= LIMITS.per_node);
        assert!(running.values().filter(|transfer| transfer.of.from == node).count() <= LIMITS.per_node);
    }
    assert!(running.values().all(|transfer| transfer.of.slots.len() <= LIMITS.slots));
}

#[test]
fn a_node_without_its_disk_takes_the_place_of_the_one_at_its_address() {
    let mut world = settled(2, 3);
    let member = NewMember {
        addr: "node-2:1".into(),
        ..new_member(9, 1)
    };
    let elsewhere = Command::Supersede {
        old: NodeId(1),
        member: member.clone(),
        last_day: 1,
    };
    assert_eq!(world.run(&elsewhere), Err(Refused::IsMember(NodeId(1))));
    let supersede = Command::Supersede {
        old: NodeId(2),
        member,
        last_day: 1,
    };
    world.run(&supersede).unwrap();
    world.held.remove(&NodeId(2));
    world.check_reads();
    assert!(world.state().placement.names(NodeId(9)) && !world.state().placement.names(NodeId(2)));
    finish(&mut world);
    world.check_reads();
    world.check_replicas();
}
