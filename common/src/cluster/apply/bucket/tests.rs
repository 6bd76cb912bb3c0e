use super::*;
use crate::cluster::{BinTime, KeepRules, MovedRun, SlotDigest, ThinStage, ThinnedRuns};

fn facts(version: u64) -> BucketFacts {
    BucketFacts {
        version,
        today: 125,
        keeping: Arc::default(),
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
        token: 1,
        day,
        due_before: 120,
        parts: [(NodeId(1), SlotSet::all(1))].into(),
    };
    days.apply(&begin, &facts(1))
}

fn run(spans: u64) -> MovedRun {
    MovedRun {
        slots: SlotSet::all(1),
        manifest: format!("of {spans}"),
        checksum: 1,
        spans,
        bytes: 10 * spans,
    }
}

/// A node tells of its one slot.
fn tell(days: &mut BucketDays, node: u64, sum: u64, writes: bool, version: u64) {
    let copied = Copied {
        node: NodeId(node),
        generation: days.generation,
        runs: writes.then(|| run(5)).into_iter().collect(),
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
        assert_eq!(days.differing.len(), usize::from(sum != 7));
    }
    move_day(&mut days, 100, 5);
    assert_eq!((days.moved_before, days.days[&100].spans()), (101, 5));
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
    days.apply(&BucketChange::BeginRewrite { generation, token: 1 }, &ordered)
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
    assert!(days.is_foreign(&days.days[&100]));
}

/// Days 100 to 102 are in the bucket, and the disks have the last two.
fn released() -> BucketDays {
    let mut days = at_home();
    (100..103).for_each(|day| move_day(&mut days, day, 10));
    days.apply(&BucketChange::Release { before: 101 }, &facts(11)).unwrap();
    days
}

fn rules(full_days: u32) -> KeepRules {
    KeepRules {
        keep: Vec::new(),
        full_days,
        one_in: 5,
        text: String::new(),
    }
}

fn ruled(full_days: u32) -> BucketFacts {
    let mut facts = facts(20);
    Arc::make_mut(&mut facts.keeping).rules = Some(rules(full_days));
    facts
}

#[test]
fn a_day_is_thinned_only_when_it_is_due_and_by_the_rules_that_are_in_force() {
    let (mut days, token) = (released(), 1);
    let generation = days.generation + 1;
    let begin = |day| BucketChange::BeginThinning { generation, token, day };
    assert!(days.apply(&begin(100), &facts(20)).is_err(), "there are no rules");
    assert!(days.apply(&begin(100), &ruled(25)).is_err(), "it is too young");
    assert!(days.apply(&begin(101), &ruled(2)).is_err(), "the disks have it");
    let mut copy = days.clone();
    copy.apply(&home("b"), &facts(20)).unwrap();
    assert!(copy.apply(&begin(100), &ruled(24)).is_err(), "it is another store's");
    days.apply(&begin(100), &ruled(24)).unwrap();
    assert!(
        days.apply(&BucketChange::EndRewrite { generation }, &ruled(24))
            .is_err()
    );

    let (passed, period, clock) = (0, 60, 1_000);
    let thinned = BucketChange::Thinned(Box::new(ThinnedRuns {
        generation,
        day: 100,
        runs: vec![run(1)],
        rules: rules(24),
        time: BinTime { passed, period, clock },
    }));
    assert!(days.apply(&thinned, &ruled(23)).is_err());
    days.apply(&thinned, &ruled(24)).unwrap();
    let (mut keeping, moved) = (Keeping::clone(&ruled(24).keeping), &days.days[&100]);
    assert!(moved.shown(None) == [run(5)] && moved.has_surplus(None));
    keeping.follow_bucket(&thinned, &days);
    let mut record = keeping.days[&100];
    assert_eq!((record.spans_before, record.spans_after, record.one_in), (5, 1, 5));
    assert!(moved.shown(Some(&record)) == [run(1)] && !moved.has_surplus(Some(&record)));
    assert_eq!(days.days_to_thin(&keeping, 125).count(), 0);
    assert_eq!(
        keeping.final_before(100, 110, Some(125)),
        110,
        "moves do not wait for it"
    );
    record.stage = ThinStage::Undone;
    assert!(moved.shown(Some(&record)) == [run(5)] && moved.has_surplus(Some(&record)));
}

#[test]
fn only_a_day_that_the_disks_have_is_moved_again() {
    let mut days = released();
    let again = |day| BucketChange::MoveAgain {
        day,
        why: "lost".into(),
    };
    assert!(days.apply(&again(100), &facts(20)).is_err());
    days.apply(&again(101), &facts(20)).unwrap();
    assert_eq!((days.days.len(), days.moved_before), (1, 101));
    assert_eq!([19, 20].map(|version| days.read_before_at(version)), [None, Some(101)]);
    assert!(days.apply(&BucketChange::Release { before: 102 }, &facts(21)).is_err());
    move_day(&mut days, 101, 22);
    assert_eq!(days.failures, None);
}

#[test]
fn days_without_spans_are_given_back_when_a_clock_was_ahead() {
    let mut days = released();
    (days.moved_before, days.read_before, days.on_disks_from) = (500, 499, 499);
    let mut keeping = Keeping::default();
    keeping.leave_before(500);
    let on = |today| BucketFacts { today, ..facts(20) };
    assert_eq!(days.apply(&BucketChange::Rewind, &on(502)), Ok(false));
    assert_eq!(days.apply(&BucketChange::Rewind, &on(102)), Ok(true));
    keeping.follow_bucket(&BucketChange::Rewind, &days);
    let borders = [
        days.moved_before,
        days.read_before,
        days.on_disks_from,
        keeping.left_before,
    ];
    assert_eq!((borders, days.days.len(), days.rewound(102)), ([104; 4], 3, None));
}
