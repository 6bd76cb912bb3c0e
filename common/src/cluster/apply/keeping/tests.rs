//! The steps of a day, and what holds them up.

mod random;

use crate::cluster::testing::{World, settled};
use crate::cluster::*;
use crate::ids::Epoch;

const TODAY: u32 = 1_000;
/// The newest one that is due.
const DAY: u32 = TODAY - 3;

fn keep(world: &mut World, change: KeepChange) -> Result<Vec<Event>, Refused> {
    world.run(&Command::Keep(change))
}

fn order(world: &mut World, order: KeepOrder) -> Result<Vec<Event>, Refused> {
    keep(world, KeepChange::Order(order))
}

/// Three nodes with rules. No day before [`DAY`] is kept, and it is closed with the next one.
fn closed() -> World {
    let mut world = settled(2, 3);
    let rules = KeepRules {
        keep: Vec::new(),
        full_days: 2,
        one_in: 10,
        text: String::new(),
    };
    let (day, is_jump) = (TODAY, true);
    world.run(&Command::SetRetention { seconds: 30 * 86_400 }).unwrap();
    world.run(&Command::SetToday { day, is_jump }).unwrap();
    world.run(&Command::SetOldestDay(DAY)).unwrap();
    world.run(&Command::EmptyBin { before: DAY }).unwrap();
    order(&mut world, KeepOrder::SetRules(Some(rules))).unwrap();
    keep(&mut world, KeepChange::Close { before: DAY + 2 }).unwrap();
    world
}

fn making() -> World {
    let mut world = closed();
    world.seal();
    keep(&mut world, KeepChange::Begin { day: DAY }).unwrap();
    world
}

fn made(node: u64, attempt: u64, sum: u64) -> KeepChange {
    let (before, after) = (20, 2);
    KeepChange::Made(Made {
        node: NodeId(node),
        attempt,
        tallies: [(0, Tally { before, after, sum })].into(),
        next_day: u32::MAX,
        time: BinTime {
            passed: 0,
            period: 100,
            clock: 5_000,
        },
    })
}

fn shown() -> World {
    let mut world = making();
    for node in 1..=3 {
        assert_eq!(stage(&world), None);
        keep(&mut world, made(node, 1, 7)).unwrap();
    }
    world
}

fn stage(world: &World) -> Option<ThinStage> {
    world.state().keeping.days.get(&DAY).map(|day| day.stage)
}

#[test]
fn days_are_closed_with_an_epoch_and_complete_once_the_others_are_sealed() {
    let mut world = closed();
    let (keeping, epoch) = (world.state().keeping.clone(), world.state().epoch);
    assert_eq!(
        [epoch.0 - 1, epoch.0].map(|of| keeping.closed_at(Epoch(of))),
        [0, DAY + 2]
    );
    assert!(keep(&mut world, KeepChange::Close { before: TODAY }).is_err());
    assert_eq!(keep(&mut world, KeepChange::Close { before: DAY }), Ok(Vec::new()));
    assert!(keep(&mut world, KeepChange::Begin { day: DAY }).is_err());
    assert_eq!(world.state().complete_before(), 0);
    world.seal();
    assert_eq!(
        (world.state().complete_before(), world.state().final_before()),
        (DAY + 2, DAY)
    );
    world.run(&Command::Mark { node: NodeId(2) }).unwrap();
    assert!(keep(&mut world, KeepChange::Begin { day: DAY }).is_err());
}

#[test]
fn replicas_that_differ_show_nothing_and_an_operator_gets_past_them() {
    let mut world = making();
    for (node, sum) in [(1, 7), (2, 8), (3, 7)] {
        keep(&mut world, made(node, 1, sum)).unwrap();
    }
    assert_eq!(stage(&world), None);
    assert!(world.state().keeping.making.as_ref().unwrap().differs.is_some());
    keep(&mut world, KeepChange::GiveUp { attempt: 1 }).unwrap();
    keep(&mut world, KeepChange::Begin { day: DAY }).unwrap();
    assert!(world.state().keeping.uneven.iter().eq([Slot(0)]));
    order(&mut world, KeepOrder::Undo { day: DAY }).unwrap();
    assert!(world.state().keeping.uneven.is_empty());
    assert_eq!(
        (stage(&world), world.state().final_before()),
        (Some(ThinStage::Undone), DAY + 2)
    );
}

#[test]
fn what_could_make_replicas_differ_ends_an_attempt() {
    let mut rules = making().state().keeping.rules.clone().unwrap();
    rules.one_in = 5;
    for command in [
        Command::NextEpoch {
            epoch: making().state().epoch,
        },
        Command::Keep(KeepChange::Order(KeepOrder::SetRules(Some(rules)))),
        Command::Keep(KeepChange::GiveUp { attempt: 1 }),
    ] {
        let mut world = making();
        (1..=2).for_each(|node| drop(keep(&mut world, made(node, 1, 7)).unwrap()));
        world.run(&command).unwrap();
        assert!(keep(&mut world, made(3, 1, 7)).is_err(), "{command:?}");
        assert_eq!(stage(&world), None);
    }
    let mut world = making();
    world.lose_disk(2, 9);
    assert_eq!(world.state().keeping.making, None);
}

#[test]
fn a_day_is_final_only_when_its_time_is_over_and_no_copy_is_missing() {
    let (mut world, finish) = (shown(), KeepChange::Finish { day: DAY });
    let age = |passed| KeepChange::Age { passed, clock: 5_000 };
    keep(&mut world, age(99)).unwrap();
    assert!(keep(&mut world, finish.clone()).is_err());
    assert!(keep(&mut world, KeepChange::Leave { before: DAY + 1 }).is_err());
    keep(&mut world, age(1)).unwrap();
    world.run(&Command::Mark { node: NodeId(2) }).unwrap();
    assert!(keep(&mut world, finish.clone()).is_err());
    world.lift(2);
    keep(&mut world, finish).unwrap();
    assert_eq!(world.state().final_before(), DAY + 2);
    for refused in [KeepOrder::Undo { day: DAY }, KeepOrder::Redo { day: DAY }] {
        assert!(order(&mut world, refused).is_err());
    }
    assert_eq!(stage(&world), Some(ThinStage::Final));
}

#[test]
fn a_full_disk_does_not_wait_for_its_own_mark_to_be_lifted() {
    let (mut world, node) = (shown(), NodeId(2));
    order(&mut world, KeepOrder::Confirm { day: DAY }).unwrap();
    world.run(&Command::Mark { node }).unwrap();
    assert!(keep(&mut world, KeepChange::Finish { day: DAY }).is_err());
    world.state.as_mut().unwrap().members.get_mut(&node).unwrap().full = true;
    keep(&mut world, KeepChange::Finish { day: DAY }).unwrap();
}

#[test]
fn a_day_is_thinned_anew_when_a_loss_is_accepted() {
    let mut world = shown();
    (1..=2).for_each(|node| world.lose_disk(node, 9));
    world.run(&Command::AcceptLoss).unwrap();
    assert_eq!(stage(&world), Some(ThinStage::Again));
}

#[test]
fn no_day_is_closed_while_hints_wait_and_closing_ends_no_attempt() {
    let (mut world, close) = (making(), KeepChange::Close { before: DAY + 3 });
    let (day, is_jump) = (TODAY + 1, false);
    world.run(&Command::SetToday { day, is_jump }).unwrap();
    world.run(&Command::Mark { node: NodeId(2) }).unwrap();
    assert!(keep(&mut world, close.clone()).is_err());
    world.lift(2);
    keep(&mut world, close).unwrap();
    assert_eq!(world.state().keeping.closed_before(), DAY + 3);
    assert!(world.state().keeping.making.is_some());
}

#[test]
fn days_take_spans_again_when_a_clock_that_was_ahead_is_set_right() {
    let mut world = shown();
    assert_eq!(keep(&mut world, KeepChange::Reopen), Ok(Vec::new()));
    let (day, is_jump, closing) = (DAY, true, world.state().epoch);
    world.run(&Command::SetToday { day, is_jump }).unwrap();
    keep(&mut world, KeepChange::Reopen).unwrap();
    let state = world.state();
    let closed = [closing, state.epoch].map(|epoch| state.keeping.closed_at(epoch));
    assert_eq!((closed, state.complete_before()), ([DAY + 2, DAY - 1], DAY - 1));
    assert_eq!((stage(&world), state.keeping.next_day(0)), (None, DAY - 1));

    let mut world = shown();
    order(&mut world, KeepOrder::Confirm { day }).unwrap();
    keep(&mut world, KeepChange::Finish { day }).unwrap();
    world.run(&Command::SetToday { day, is_jump }).unwrap();
    keep(&mut world, KeepChange::Reopen).unwrap();
    let keeping = &world.state().keeping;
    assert_eq!((keeping.closed_before(), keeping.to_reopen(day)), (DAY + 1, None));
    assert_eq!(stage(&world), Some(ThinStage::Final));
}

#[test]
fn an_undone_day_stays_whole_until_it_is_redone() {
    let mut world = shown();
    order(&mut world, KeepOrder::Undo { day: DAY }).unwrap();
    for refused in [
        KeepChange::Begin { day: DAY },
        KeepChange::Finish { day: DAY },
        KeepChange::Order(KeepOrder::Confirm { day: DAY }),
    ] {
        assert!(keep(&mut world, refused).is_err());
    }
    order(&mut world, KeepOrder::Redo { day: DAY }).unwrap();
    assert_eq!(world.state().final_before(), DAY);
    keep(&mut world, KeepChange::Begin { day: DAY }).unwrap();
    assert!(keep(&mut world, made(1, 1, 7)).is_err(), "it is of the first attempt");
}

#[test]
fn it_is_written_as_the_release_that_brought_it_did() {
    let written = r#"{"rules":{"keep":[],"full_days":2,"one_in":10,"text":""},"closings":[{"from":E,"before":999}],"judged_before":999,"left_before":0,"days":{"997":{"stage":{"Undoable":{"left_seconds":100,"until":5100}},"one_in":10,"spans_before":20,"spans_after":2,"epoch":E}},"making":null,"attempts":1,"uneven":{"words":[]}}"#;
    let world = shown();
    let written = written.replace('E', &world.state().epoch.0.to_string());
    assert_eq!(
        serde_json::from_str::<Keeping>(&written).unwrap(),
        *world.state().keeping
    );
}
