//! Tests of the downsampling lifecycle of a partition, and of the conditions that block it.

mod random;

use crate::testing::{ClusterModel, balanced_cluster};
use crate::*;
use common_model::date::Date;
use common_model::ids::Epoch;

const TODAY: Date = Date(1_000);
/// The newest day that is due for downsampling.
const DAY: Date = TODAY.saturating_sub(3);

fn apply_change(model: &mut ClusterModel, change: DownsamplingChange) -> Result<Vec<ClusterEvent>, CommandRejection> {
    model.run(&ClusterCommand::Downsampling(change))
}

fn apply_request(
    model: &mut ClusterModel,
    request: DownsamplingRequest,
) -> Result<Vec<ClusterEvent>, CommandRejection> {
    apply_change(model, DownsamplingChange::Request(request))
}

/// Returns three nodes with retention rules. No day before [`DAY`] is retained, and it and the next day are read-only.
fn closed_cluster() -> ClusterModel {
    let mut model = balanced_cluster(2, 3);
    let rules = RetentionRules {
        keep: Vec::new(),
        full_days: 2,
        one_in: 10,
        text: String::new(),
    };
    let day = TODAY;
    let is_jump = true;
    model
        .run(&ClusterCommand::SetRetention { seconds: 30 * 86_400 })
        .unwrap();
    model.run(&ClusterCommand::SetToday { day, is_jump }).unwrap();
    model.run(&ClusterCommand::SetOldestDay(DAY)).unwrap();
    model.run(&ClusterCommand::EmptyTrash { before: DAY }).unwrap();
    apply_request(&mut model, DownsamplingRequest::SetRules(Some(rules))).unwrap();
    apply_change(&mut model, DownsamplingChange::Close { before: DAY + 2 }).unwrap();
    model
}

fn cluster_in_attempt() -> ClusterModel {
    let mut model = closed_cluster();
    model.seal();
    apply_change(&mut model, DownsamplingChange::Begin { day: DAY }).unwrap();
    model
}

fn report(node: u64, attempt: u64, sum: u64) -> DownsamplingChange {
    let before = 20;
    let after = 2;
    DownsamplingChange::Report(AttemptReport {
        node: NodeId(node),
        attempt,
        tallies: [(0, SlotTally { before, after, sum })].into(),
        next_day: Date::MAX,
        time: CountdownTick {
            elapsed: 0,
            period: 100,
            clock: 5_000,
        },
    })
}

fn downsampled_cluster() -> ClusterModel {
    let mut model = cluster_in_attempt();
    for node in 1..=3 {
        assert_eq!(stage(&model), None);
        apply_change(&mut model, report(node, 1, 7)).unwrap();
    }
    model
}

fn stage(model: &ClusterModel) -> Option<DownsamplingStage> {
    model.state().downsampling.days.get(&DAY).map(|day| day.stage)
}

#[test]
fn partitions_close_with_a_new_epoch_and_are_complete_once_earlier_epochs_are_sealed() {
    let mut model = closed_cluster();
    let downsampling = model.state().downsampling.clone();
    let epoch = model.state().epoch;
    assert_eq!(
        [epoch.0 - 1, epoch.0].map(|number| downsampling.closed_at(Epoch(number))),
        [Date::MIN, DAY + 2]
    );
    assert_eq!(
        apply_change(&mut model, DownsamplingChange::Close { before: TODAY }),
        Err(DownsamplingRejection::TooRecentToClose.into())
    );
    assert_eq!(
        apply_change(&mut model, DownsamplingChange::Close { before: DAY }),
        Ok(Vec::new())
    );
    assert_eq!(
        apply_change(&mut model, DownsamplingChange::Begin { day: DAY }),
        Err(DownsamplingRejection::NotDue(DAY).into())
    );
    assert_eq!(model.state().complete_before(), Date::MIN);
    model.seal();
    assert_eq!(
        (model.state().complete_before(), model.state().final_before()),
        (DAY + 2, DAY)
    );
    model.run(&ClusterCommand::MarkStale { node: NodeId(2) }).unwrap();
    assert_eq!(
        apply_change(&mut model, DownsamplingChange::Begin { day: DAY }),
        Err(DownsamplingRejection::Unsettled(UnsettledReplicas::Stale(NodeId(2))).into())
    );
}

#[test]
fn differing_replicas_block_downsampling_until_an_operator_skips_the_partition() {
    let mut model = cluster_in_attempt();
    for (node, sum) in [(1, 7), (2, 8), (3, 7)] {
        apply_change(&mut model, report(node, 1, sum)).unwrap();
    }
    assert_eq!(stage(&model), None);
    assert!(
        model
            .state()
            .downsampling
            .current_attempt
            .as_ref()
            .unwrap()
            .differs
            .is_some()
    );
    apply_change(&mut model, DownsamplingChange::Abort { attempt: 1 }).unwrap();
    apply_change(&mut model, DownsamplingChange::Begin { day: DAY }).unwrap();
    assert!(model.state().downsampling.differing_slots.iter().eq([Slot(0)]));
    apply_request(&mut model, DownsamplingRequest::Undo { day: DAY }).unwrap();
    assert!(model.state().downsampling.differing_slots.is_empty());
    assert_eq!(
        (stage(&model), model.state().final_before()),
        (Some(DownsamplingStage::Undone), DAY + 2)
    );
}

#[test]
fn changes_that_could_make_replicas_differ_abort_the_attempt() {
    let mut rules = cluster_in_attempt().state().downsampling.rules.clone().unwrap();
    rules.one_in = 5;
    for command in [
        ClusterCommand::NextEpoch {
            epoch: cluster_in_attempt().state().epoch,
        },
        ClusterCommand::Downsampling(DownsamplingChange::Request(DownsamplingRequest::SetRules(Some(rules)))),
        ClusterCommand::Downsampling(DownsamplingChange::Abort { attempt: 1 }),
    ] {
        let mut model = cluster_in_attempt();
        (1..=2).for_each(|node| drop(apply_change(&mut model, report(node, 1, 7)).unwrap()));
        model.run(&command).unwrap();
        assert_eq!(
            apply_change(&mut model, report(3, 1, 7)),
            Err(DownsamplingRejection::Aborted.into()),
            "{command:?}"
        );
        assert_eq!(stage(&model), None);
    }
    let mut model = cluster_in_attempt();
    model.lose_disk(2, 9);
    assert_eq!(model.state().downsampling.current_attempt, None);
}

#[test]
fn partition_is_final_only_after_the_undo_period_with_no_replica_missing() {
    let mut model = downsampled_cluster();
    let finish = DownsamplingChange::Finish { day: DAY };
    let age = |elapsed| DownsamplingChange::Age { elapsed, clock: 5_000 };
    apply_change(&mut model, age(99)).unwrap();
    assert_eq!(
        apply_change(&mut model, finish.clone()),
        Err(DownsamplingRejection::CannotFinalize(DAY).into())
    );
    assert_eq!(
        apply_change(&mut model, DownsamplingChange::HandOverToTiering { before: DAY + 1 }),
        Err(DownsamplingRejection::NotFinal(DAY + 1).into())
    );
    apply_change(&mut model, age(1)).unwrap();
    model.run(&ClusterCommand::MarkStale { node: NodeId(2) }).unwrap();
    assert_eq!(
        apply_change(&mut model, finish.clone()),
        Err(DownsamplingRejection::Unsettled(UnsettledReplicas::Stale(NodeId(2))).into())
    );
    model.clear_stale(2);
    apply_change(&mut model, finish).unwrap();
    assert_eq!(model.state().final_before(), DAY + 2);
    for (request, reason) in [
        (
            DownsamplingRequest::Undo { day: DAY },
            DownsamplingRejection::UndoPeriodOver(DAY),
        ),
        (
            DownsamplingRequest::Redo { day: DAY },
            DownsamplingRejection::NotUndone(DAY),
        ),
    ] {
        assert_eq!(apply_request(&mut model, request), Err(reason.into()));
    }
    assert_eq!(stage(&model), Some(DownsamplingStage::Final));
}

#[test]
fn stale_node_with_a_full_disk_does_not_block_finalization() {
    let mut model = downsampled_cluster();
    let node = NodeId(2);
    apply_request(&mut model, DownsamplingRequest::Confirm { day: DAY }).unwrap();
    model.run(&ClusterCommand::MarkStale { node }).unwrap();
    assert_eq!(
        apply_change(&mut model, DownsamplingChange::Finish { day: DAY }),
        Err(DownsamplingRejection::Unsettled(UnsettledReplicas::Stale(NodeId(2))).into())
    );
    model.state.as_mut().unwrap().members.get_mut(&node).unwrap().full = true;
    apply_change(&mut model, DownsamplingChange::Finish { day: DAY }).unwrap();
}

#[test]
fn partition_is_downsampled_again_after_a_loss_is_accepted() {
    let mut model = downsampled_cluster();
    (1..=2).for_each(|node| model.lose_disk(node, 9));
    model.run(&ClusterCommand::AcceptLoss).unwrap();
    assert_eq!(stage(&model), Some(DownsamplingStage::Again));
}

#[test]
fn closing_waits_for_pending_hints_and_does_not_abort_an_attempt() {
    let mut model = cluster_in_attempt();
    let close = DownsamplingChange::Close { before: DAY + 3 };
    let day = TODAY + 1;
    let is_jump = false;
    model.run(&ClusterCommand::SetToday { day, is_jump }).unwrap();
    model.run(&ClusterCommand::MarkStale { node: NodeId(2) }).unwrap();
    assert_eq!(
        apply_change(&mut model, close.clone()),
        Err(DownsamplingRejection::Unsettled(UnsettledReplicas::Stale(NodeId(2))).into())
    );
    model.clear_stale(2);
    apply_change(&mut model, close).unwrap();
    assert_eq!(model.state().downsampling.closed_before(), DAY + 3);
    assert!(model.state().downsampling.current_attempt.is_some());
}

#[test]
fn partitions_reopen_when_a_clock_that_was_ahead_is_corrected() {
    let mut model = downsampled_cluster();
    assert_eq!(apply_change(&mut model, DownsamplingChange::Reopen), Ok(Vec::new()));
    let day = DAY;
    let is_jump = true;
    let closing_epoch = model.state().epoch;
    model.run(&ClusterCommand::SetToday { day, is_jump }).unwrap();
    apply_change(&mut model, DownsamplingChange::Reopen).unwrap();
    let state = model.state();
    let closed = [closing_epoch, state.epoch].map(|epoch| state.downsampling.closed_at(epoch));
    assert_eq!((closed, state.complete_before()), ([DAY + 2, DAY - 1], DAY - 1));
    assert_eq!((stage(&model), state.downsampling.next_day(Date::MIN)), (None, DAY - 1));

    let mut model = downsampled_cluster();
    apply_request(&mut model, DownsamplingRequest::Confirm { day }).unwrap();
    apply_change(&mut model, DownsamplingChange::Finish { day }).unwrap();
    model.run(&ClusterCommand::SetToday { day, is_jump }).unwrap();
    apply_change(&mut model, DownsamplingChange::Reopen).unwrap();
    let downsampling = &model.state().downsampling;
    assert_eq!(
        (downsampling.closed_before(), downsampling.to_reopen(day)),
        (DAY + 1, None)
    );
    assert_eq!(stage(&model), Some(DownsamplingStage::Final));
}

#[test]
fn undone_partition_stays_full_until_it_is_redone() {
    let mut model = downsampled_cluster();
    apply_request(&mut model, DownsamplingRequest::Undo { day: DAY }).unwrap();
    for (change, reason) in [
        (
            DownsamplingChange::Begin { day: DAY },
            DownsamplingRejection::NotDue(DAY),
        ),
        (
            DownsamplingChange::Finish { day: DAY },
            DownsamplingRejection::CannotFinalize(DAY),
        ),
        (
            DownsamplingChange::Request(DownsamplingRequest::Confirm { day: DAY }),
            DownsamplingRejection::Undone(DAY),
        ),
    ] {
        assert_eq!(apply_change(&mut model, change), Err(reason.into()));
    }
    apply_request(&mut model, DownsamplingRequest::Redo { day: DAY }).unwrap();
    assert_eq!(model.state().final_before(), DAY);
    apply_change(&mut model, DownsamplingChange::Begin { day: DAY }).unwrap();
    assert_eq!(
        apply_change(&mut model, report(1, 1, 7)),
        Err(DownsamplingRejection::Aborted.into()),
        "the report belongs to the first attempt"
    );
}

#[test]
fn released_json_format_is_still_readable() {
    let released_json = r#"{"rules":{"keep":[],"full_days":2,"one_in":10,"text":""},"closings":[{"from":E,"before":999}],"judged_before":999,"left_before":0,"days":{"997":{"stage":{"Undoable":{"left_seconds":100,"until":5100}},"one_in":10,"spans_before":20,"spans_after":2,"epoch":E}},"making":null,"attempts":1,"uneven":{"words":[]}}"#;
    let model = downsampled_cluster();
    let released_json = released_json.replace('E', &model.state().epoch.0.to_string());
    assert_eq!(
        serde_json::from_str::<DownsamplingState>(&released_json).unwrap(),
        *model.state().downsampling
    );
}
