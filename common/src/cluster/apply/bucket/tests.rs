use super::*;
use crate::cluster::{MovedRun, SlotDigest};

fn facts(version: u64) -> BucketFacts {
    BucketFacts {
        version,
        first_day: 100,
        final_before: 110,
        erasure: 0,
        holders: Ok([NodeId(1), NodeId(2)].into()),
    }
}

fn home(folder: &str) -> BucketChange {
    BucketChange::Home(BucketHome {
        url: "file:///b".to_owned(),
        folder: folder.to_owned(),
        store: "s".to_owned(),
    })
}

fn at_home() -> BucketDays {
    let mut days = BucketDays::default();
    days.apply(&home("a"), &facts(1)).unwrap();
    days
}

fn begin(days: &mut BucketDays, day: u32) -> Result<bool, String> {
    let begin = BucketChange::BeginMove {
        generation: days.generation + 1,
        day,
        due_before: 120,
        parts: [(NodeId(1), SlotSet::all(1))].into(),
    };
    days.apply(&begin, &facts(1))
}

/// A node tells of its one slot.
fn tell(days: &mut BucketDays, node: u64, sum: u64, writes: bool, version: u64) {
    let run = MovedRun {
        slots: SlotSet::all(1),
        manifest: "m".to_owned(),
        checksum: 1,
        spans: 5,
        bytes: 50,
    };
    let copied = Copied {
        node: NodeId(node),
        generation: days.generation,
        runs: writes.then_some(run).into_iter().collect(),
        digests: [(0, SlotDigest { spans: 5, sum })].into(),
        next_day: days.moving().unwrap().day + 1,
    };
    let copied = BucketChange::Copied(copied.into());
    days.apply(&copied, &facts(version)).unwrap();
}

fn move_day(days: &mut BucketDays, day: u32, version: u64) {
    begin(days, day).unwrap();
    tell(days, 1, 7, true, version - 1);
    tell(days, 2, 7, false, version);
}

#[test]
fn a_day_is_moved_only_when_all_replicas_agree_and_one_has_written_it() {
    let mut days = at_home();
    assert!(begin(&mut days, 101).is_err(), "days move in order");
    for (failures, (sum, writes)) in (1..).zip([(8, [true, false]), (7, [false, false]), (7, [true, true])]) {
        begin(&mut days, 100).unwrap();
        tell(&mut days, 1, 7, writes[0], 2);
        assert!(days.days.is_empty() && days.job.is_some());
        tell(&mut days, 2, sum, writes[1], 3);
        assert_eq!((days.moved_before, &days.job), (0, &None));
        assert_eq!(days.failures.as_ref().unwrap().0, failures);
    }
    move_day(&mut days, 100, 5);
    assert_eq!((days.moved_before, days.days[&100].size().spans), (101, 5));
    assert_eq!(days.failures, None);
    (101..110).for_each(|day| move_day(&mut days, day, 9));
    assert!(begin(&mut days, 110).is_err(), "it is not final");
}

#[test]
fn the_disks_keep_the_newest_day_and_a_query_knows_where_days_lay_when_it_began() {
    let mut days = at_home();
    move_day(&mut days, 100, 10);
    move_day(&mut days, 101, 20);
    move_day(&mut days, 102, 30);
    let release = |days: &mut BucketDays, before| days.apply(&BucketChange::Release { before }, &facts(40));
    let at = |days: &BucketDays| [19, 20, 29, 30].map(|version| days.read_before_at(version));
    assert!(release(&mut days, 103).is_err());
    assert_eq!(at(&days), [Some(100), Some(101), Some(101), Some(102)]);
    release(&mut days, 101).unwrap();
    assert_eq!(at(&days), [None, Some(101), Some(101), Some(102)]);
}

#[test]
fn an_erasure_ends_a_move_and_is_carried_out_when_all_days_were_written_anew() {
    let mut days = at_home();
    move_day(&mut days, 100, 10);
    begin(&mut days, 101).unwrap();
    let (generation, erasure) = (days.generation + 1, 3);
    let ordered = BucketFacts { erasure, ..facts(11) };
    days.apply(&BucketChange::BeginRewrite { generation }, &ordered)
        .unwrap();
    assert!(days.moving().is_none() && !days.is_free_of(3));
    let end = |generation| BucketChange::EndRewrite { generation };
    assert!(days.apply(&end(generation - 1), &ordered).is_err());
    let later = BucketFacts { erasure: 4, ..ordered };
    days.apply(&end(generation), &later).unwrap();
    assert!(days.is_free_of(3) && !days.is_free_of(4));
}

#[test]
fn only_days_that_the_store_has_nothing_of_are_adopted() {
    let mut days = at_home();
    move_day(&mut days, 100, 10);
    assert_eq!([99, 100, 101].map(|day| days.may_adopt(day, "a")), [true, false, false]);
    days.apply(&home("b"), &facts(11)).unwrap();
    assert!(days.may_adopt(100, "a") && !days.may_adopt(100, "c"));
    assert_eq!(days.foreign_folders(&[100].into()), ["a"].into());
}
