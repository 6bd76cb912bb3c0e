use super::*;
use crate::{ColdRun, CountdownTick, DownsampledRuns, DownsamplingStage, RetentionRules, SlotDigest};

fn context(version: u64) -> TieringContext {
    TieringContext {
        version,
        today: Date(125),
        downsampling: Arc::default(),
        first_day: Date(100),
        final_before: Date(110),
        erasure: 0,
        holders: Ok([NodeId(1), NodeId(2)].into()),
    }
}

fn set_folder(folder: &str) -> TieringChange {
    TieringChange::SetFolder(TieringFolder {
        url: "file:///b".to_owned(),
        name: folder.to_owned(),
        store: "s".to_owned(),
    })
}

fn state_with_folder() -> TieringState {
    let mut tiering = TieringState::default();
    tiering.apply(&set_folder("a"), &context(1)).unwrap();
    tiering
}

fn begin(tiering: &mut TieringState, day: Date) -> Result<bool, TieringRejection> {
    let begin = TieringChange::BeginUpload {
        generation: tiering.generation + 1,
        token: 1,
        day,
        due_before: Date(120),
        parts: [(NodeId(1), SlotSet::all(1))].into(),
    };
    tiering.apply(&begin, &context(1))
}

fn run(spans: u64) -> ColdRun {
    ColdRun {
        slots: SlotSet::all(1),
        manifest: format!("of {spans}"),
        checksum: 1,
        spans,
        bytes: 10 * spans,
    }
}

/// Submits a node's upload report for its only slot.
fn report(tiering: &mut TieringState, node: u64, sum: u64, uploads: bool, version: u64) {
    let report = UploadReport {
        node: NodeId(node),
        generation: tiering.generation,
        runs: uploads.then(|| run(5)).into_iter().collect(),
        digests: [(0, SlotDigest { spans: 5, sum })].into(),
        next_day: tiering.current_upload().unwrap().day + 1,
    };
    let report = TieringChange::Uploaded(report.into());
    tiering.apply(&report, &context(version)).unwrap();
}

fn upload_day(tiering: &mut TieringState, day: Date, version: u64) {
    begin(tiering, day).unwrap();
    report(tiering, 1, 7, true, version - 1);
    report(tiering, 2, 7, false, version);
}

#[test]
fn partition_becomes_cold_only_when_all_replicas_agree_and_one_uploaded_it() {
    let mut tiering = state_with_folder();
    assert_eq!(
        begin(&mut tiering, Date(101)),
        Err(TieringRejection::NotDueForUpload(Date(101))),
        "partitions are uploaded in order"
    );
    for (failures, (sum, uploads)) in (1..).zip([(8, [true, false]), (7, [false, false]), (7, [true, true])]) {
        begin(&mut tiering, Date(100)).unwrap();
        report(&mut tiering, 1, 7, uploads[0], 2);
        assert!(tiering.days.is_empty() && tiering.job.is_some());
        report(&mut tiering, 2, sum, uploads[1], 3);
        assert_eq!((tiering.moved_before, &tiering.job), (Date::MIN, &None));
        assert_eq!(tiering.failures.as_ref().unwrap().0, failures);
        assert_eq!(tiering.differing.len(), usize::from(sum != 7));
    }
    upload_day(&mut tiering, Date(100), 5);
    assert_eq!((tiering.moved_before, tiering.days[&Date(100)].spans()), (Date(101), 5));
    assert_eq!(tiering.failures, None);
    Date(101)
        .until(Date(110))
        .for_each(|day| upload_day(&mut tiering, day, 9));
    assert_eq!(
        begin(&mut tiering, Date(110)),
        Err(TieringRejection::NotDueForUpload(Date(110))),
        "the partition is not final"
    );
}

#[test]
fn newest_cold_partition_stays_local_and_queries_use_the_boundary_of_their_version() {
    let mut tiering = state_with_folder();
    upload_day(&mut tiering, Date(100), 10);
    upload_day(&mut tiering, Date(101), 20);
    upload_day(&mut tiering, Date(102), 30);
    let release = |tiering: &mut TieringState, before| tiering.apply(&TieringChange::Release { before }, &context(40));
    let boundaries = |tiering: &TieringState| [19, 20, 29, 30].map(|version| tiering.read_before_at(version));
    assert_eq!(
        release(&mut tiering, Date(103)),
        Err(TieringRejection::StillReadLocally(Date(103)))
    );
    assert_eq!(
        boundaries(&tiering),
        [Some(Date(100)), Some(Date(101)), Some(Date(101)), Some(Date(102))]
    );
    release(&mut tiering, Date(101)).unwrap();
    assert_eq!(
        boundaries(&tiering),
        [None, Some(Date(101)), Some(Date(101)), Some(Date(102))]
    );
}

#[test]
fn erasure_aborts_upload_and_completes_when_all_partitions_are_rewritten() {
    let mut tiering = state_with_folder();
    upload_day(&mut tiering, Date(100), 10);
    begin(&mut tiering, Date(101)).unwrap();
    let generation = tiering.generation + 1;
    let erasure = 3;
    let with_erasure = TieringContext { erasure, ..context(11) };
    tiering
        .apply(&TieringChange::BeginRewrite { generation, token: 1 }, &with_erasure)
        .unwrap();
    assert!(tiering.current_upload().is_none() && !tiering.has_applied_erasure(3));
    let end = |generation| TieringChange::EndRewrite { generation };
    assert_eq!(
        tiering.apply(&end(generation - 1), &with_erasure),
        Err(TieringRejection::Aborted)
    );
    let later = TieringContext {
        erasure: 4,
        ..with_erasure
    };
    tiering.apply(&end(generation), &later).unwrap();
    assert!(tiering.has_applied_erasure(3) && !tiering.has_applied_erasure(4));
}

#[test]
fn only_days_without_own_data_are_adopted() {
    let mut tiering = state_with_folder();
    upload_day(&mut tiering, Date(100), 10);
    assert_eq!(
        [Date(99), Date(100), Date(101)].map(|day| tiering.may_adopt(day, "a")),
        [true, false, false]
    );
    tiering.apply(&set_folder("b"), &context(11)).unwrap();
    assert!(tiering.may_adopt(Date(100), "a") && !tiering.may_adopt(Date(100), "c"));
    assert!(tiering.is_foreign(&tiering.days[&Date(100)]));
}

/// Days 100 to 102 are in object storage, and the local disks still have the last two.
fn state_after_eviction() -> TieringState {
    let mut tiering = state_with_folder();
    Date(100)
        .until(Date(103))
        .for_each(|day| upload_day(&mut tiering, day, 10));
    tiering
        .apply(&TieringChange::Release { before: Date(101) }, &context(11))
        .unwrap();
    tiering
}

fn rules(full_days: u32) -> RetentionRules {
    RetentionRules {
        keep: Vec::new(),
        full_days,
        one_in: 5,
        text: String::new(),
    }
}

fn context_with_rules(full_days: u32) -> TieringContext {
    let mut context = context(20);
    Arc::make_mut(&mut context.downsampling).rules = Some(rules(full_days));
    context
}

#[test]
fn partition_is_downsampled_only_when_due_and_by_the_current_rules() {
    let mut tiering = state_after_eviction();
    let token = 1;
    let generation = tiering.generation + 1;
    let begin = |day| TieringChange::BeginDownsampling { generation, token, day };
    assert_eq!(
        tiering.apply(&begin(Date(100)), &context(20)),
        Err(TieringRejection::NotDueForDownsampling(Date(100))),
        "there are no rules"
    );
    assert_eq!(
        tiering.apply(&begin(Date(100)), &context_with_rules(25)),
        Err(TieringRejection::NotDueForDownsampling(Date(100))),
        "the partition is too recent"
    );
    assert_eq!(
        tiering.apply(&begin(Date(101)), &context_with_rules(2)),
        Err(TieringRejection::NotDueForDownsampling(Date(101))),
        "the partition is still on local disks"
    );
    let mut copy = tiering.clone();
    copy.apply(&set_folder("b"), &context(20)).unwrap();
    assert_eq!(
        copy.apply(&begin(Date(100)), &context_with_rules(24)),
        Err(TieringRejection::NotDueForDownsampling(Date(100))),
        "the partition belongs to another store"
    );
    tiering.apply(&begin(Date(100)), &context_with_rules(24)).unwrap();
    assert_eq!(
        tiering.apply(&TieringChange::EndRewrite { generation }, &context_with_rules(24)),
        Err(TieringRejection::Aborted)
    );

    let elapsed = 0;
    let period = 60;
    let clock = 1_000;
    let downsampled = TieringChange::Downsampled(Box::new(DownsampledRuns {
        generation,
        day: Date(100),
        runs: vec![run(1)],
        rules: rules(24),
        time: CountdownTick { elapsed, period, clock },
    }));
    assert_eq!(
        tiering.apply(&downsampled, &context_with_rules(23)),
        Err(TieringRejection::Aborted)
    );
    tiering.apply(&downsampled, &context_with_rules(24)).unwrap();
    let mut downsampling = DownsamplingState::clone(&context_with_rules(24).downsampling);
    let partition = &tiering.days[&Date(100)];
    assert!(partition.visible_runs(None) == [run(5)] && partition.has_obsolete_variant(None));
    downsampling.apply_tiering_change(&downsampled, &tiering);
    let mut record = downsampling.days[&Date(100)];
    assert_eq!((record.spans_before, record.spans_after, record.one_in), (5, 1, 5));
    assert!(partition.visible_runs(Some(&record)) == [run(1)] && !partition.has_obsolete_variant(Some(&record)));
    assert_eq!(tiering.days_to_downsample(&downsampling, Date(125)).count(), 0);
    assert_eq!(
        downsampling.final_before(Date(100), Date(110), Some(Date(125))),
        Date(110),
        "uploads do not wait for the undo period"
    );
    record.stage = DownsamplingStage::Undone;
    assert!(partition.visible_runs(Some(&record)) == [run(5)] && partition.has_obsolete_variant(Some(&record)));
}

#[test]
fn only_partitions_on_local_disks_can_be_uploaded_again() {
    let mut tiering = state_after_eviction();
    let upload_again = |day| TieringChange::UploadAgain {
        day,
        reason: "lost".into(),
    };
    assert_eq!(
        tiering.apply(&upload_again(Date(100)), &context(20)),
        Err(TieringRejection::NoLocalCopy(Date(100)))
    );
    tiering.apply(&upload_again(Date(101)), &context(20)).unwrap();
    assert_eq!((tiering.days.len(), tiering.moved_before), (1, Date(101)));
    assert_eq!(
        [19, 20].map(|version| tiering.read_before_at(version)),
        [None, Some(Date(101))]
    );
    assert_eq!(
        tiering.apply(&TieringChange::Release { before: Date(102) }, &context(21)),
        Err(TieringRejection::StillReadLocally(Date(102)))
    );
    upload_day(&mut tiering, Date(101), 22);
    assert_eq!(tiering.failures, None);
}

#[test]
fn empty_days_are_rewound_after_a_clock_was_ahead() {
    let mut tiering = state_after_eviction();
    (tiering.moved_before, tiering.read_before, tiering.first_day_on_disk) = (Date(500), Date(499), Date(499));
    let mut downsampling = DownsamplingState::default();
    downsampling.mark_tiered_before(Date(500));
    let context_on = |today| TieringContext { today, ..context(20) };
    assert_eq!(tiering.apply(&TieringChange::Rewind, &context_on(Date(502))), Ok(false));
    assert_eq!(tiering.apply(&TieringChange::Rewind, &context_on(Date(102))), Ok(true));
    downsampling.apply_tiering_change(&TieringChange::Rewind, &tiering);
    let boundaries = [
        tiering.moved_before,
        tiering.read_before,
        tiering.first_day_on_disk,
        downsampling.tiered_before,
    ];
    assert_eq!(
        (boundaries, tiering.days.len(), tiering.rewind_target(Date(102))),
        ([Date(104); 4], 3, None)
    );
}
