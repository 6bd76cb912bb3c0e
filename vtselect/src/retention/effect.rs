//! Describes the effect of a downsampling request, for the operator who must confirm it. Pure.

use super::overview::{ClusterDownsamplingView, PartitionInventory};
use common_base::config::Period;
use common_cluster::{
    DownsamplingChange, DownsamplingContext, DownsamplingRequest, DownsamplingStage, DownsamplingState, RetentionRules,
};
use common_model::date::Date;
use common_model::ids::Epoch;
use std::collections::BTreeSet;

/// The reason why a request cannot be applied in the current state.
#[derive(Debug, thiserror::Error)]
pub(super) enum DownsamplingRequestError {
    /// The stores would reject it.
    #[error("{0}")]
    Rejected(String),
    #[error("nothing to undo: no partition is downsampled, or the undo period has expired")]
    NothingToUndo,
    #[error("nothing to redo: downsampling has not been undone for any partition")]
    NothingToRedo,
    #[error("this deletes data permanently: specify a single partition")]
    NeedsSinglePartition,
    #[error("there are no retention rules: set them first")]
    NoRules,
}

/// Describes what `request` would do.
///
/// # Errors
/// Returns the reason why the stores would reject it.
pub(super) fn describe(
    request: &DownsamplingRequest,
    stores: &ClusterDownsamplingView,
    inventory: &PartitionInventory,
) -> Result<String, DownsamplingRequestError> {
    let state = stores.downsampling();
    // The stores validate an admin request only against state that they have reported, so the other values are
    // placeholders.
    let context = DownsamplingContext {
        is_low_on_space: false,
        today: Some(stores.today()),
        first_day: Date::MIN,
        complete_before: Date::MIN,
        epoch: Epoch(0),
        next_epoch: Epoch(0),
        holders: Ok(BTreeSet::new()),
    };
    if !state
        .clone()
        .apply(&DownsamplingChange::Request(request.clone()), &context)
        .map_err(|error| DownsamplingRequestError::Rejected(error.to_string()))?
    {
        return Ok("Already in effect: nothing changes.".to_owned());
    }
    match request {
        DownsamplingRequest::SetRules(Some(rules)) => Ok(describe_rules(rules, stores, inventory)),
        DownsamplingRequest::SetRules(None) => Ok(describe_disable(state)),
        DownsamplingRequest::Undo { day } => Ok(describe_undo(&[*day], state)),
        DownsamplingRequest::Redo { day } => describe_redo(&[*day], state),
        DownsamplingRequest::Confirm { day } => {
            let downsampled = state.days.get(day);
            let (before, after) =
                downsampled.map_or((0, 0), |partition| (partition.spans_before, partition.spans_after));
            let deleted = before.saturating_sub(after);
            Ok(format!(
                "Partition {day}: the {deleted} spans that were not retained are permanently deleted, and {after} remain. This cannot be \
                 undone."
            ))
        }
    }
}

/// Returns one request for each partition that it applies to, oldest first, and a description of their combined effect.
///
/// # Errors
/// Fails if there is no such partition, or if the request would delete data immediately.
pub(super) fn expand_to_all_days(
    make_request: fn(Date) -> DownsamplingRequest,
    state: &DownsamplingState,
) -> Result<(Vec<DownsamplingRequest>, String), DownsamplingRequestError> {
    let (days, effect) = match make_request(Date::MIN) {
        DownsamplingRequest::Undo { .. } => {
            let days = Some(undoable_days(state)).filter(|days| !days.is_empty());
            let days = days.ok_or(DownsamplingRequestError::NothingToUndo)?;
            let effect = describe_undo(&days, state);
            (days, effect)
        }
        DownsamplingRequest::Redo { .. } => {
            let days =
                Some(days_in_stage(state, |stage| stage == DownsamplingStage::Undone)).filter(|days| !days.is_empty());
            let days = days.ok_or(DownsamplingRequestError::NothingToRedo)?;
            let effect = describe_redo(&days, state)?;
            (days, effect)
        }
        DownsamplingRequest::Confirm { .. } | DownsamplingRequest::SetRules(_) => {
            return Err(DownsamplingRequestError::NeedsSinglePartition);
        }
    };
    Ok((days.into_iter().map(make_request).collect(), effect))
}

fn days_in_stage(state: &DownsamplingState, matches: fn(DownsamplingStage) -> bool) -> Vec<Date> {
    let days = state.days.iter().filter(|(_, partition)| matches(partition.stage));
    days.map(|(day, _)| *day).collect()
}

fn undoable_days(state: &DownsamplingState) -> Vec<Date> {
    days_in_stage(state, |stage| matches!(stage, DownsamplingStage::Undoable { .. }))
}

/// Formats the ascending `days` as the subject and verb of a sentence.
fn subject_phrase(days: &[Date]) -> String {
    match days {
        [] => "No partition is".to_owned(),
        [day] => format!("Partition {day} is"),
        [first, .., last] => format!("{} partitions from {first} to {last} are", days.len()),
    }
}

fn describe_undo(days: &[Date], state: &DownsamplingState) -> String {
    let others = match state.rules {
        Some(_) => " The rules still apply to other partitions: `vtctl downsampling off` disables them.",
        None => "",
    };
    format!(
        "{} restored in full, until `vtctl downsampling redo`.{others}",
        subject_phrase(days)
    )
}

fn describe_redo(days: &[Date], state: &DownsamplingState) -> Result<String, DownsamplingRequestError> {
    match state.rules {
        Some(_) => Ok(format!(
            "{} downsampled again, using the current rules.",
            subject_phrase(days)
        )),
        None => Err(DownsamplingRequestError::NoRules),
    }
}

fn describe_disable(state: &DownsamplingState) -> String {
    let existing_effect = match undoable_days(state).as_slice() {
        [] => "Downsampled partitions stay downsampled.".to_owned(),
        days => format!(
            "{} downsampled, and the traces that were not retained will be deleted soon unless you run `vtctl downsampling undo all`.",
            subject_phrase(days)
        ),
    };
    let read_only_effect = if state.closed_before() > Date::MIN {
        " Read-only partitions reject spans until you run `vtctl reopen`."
    } else {
        ""
    };
    format!("No more partitions will be downsampled. {existing_effect}{read_only_effect}")
}

fn describe_rules(rules: &RetentionRules, stores: &ClusterDownsamplingView, inventory: &PartitionInventory) -> String {
    let full_days = rules.full_days;
    let today = stores.today();
    let names: Vec<&str> = rules.keep.iter().map(|rule| rule.name.as_str()).collect();
    let names = match names.as_slice() {
        [] => "there are none".to_owned(),
        names => names.join(", "),
    };
    let rest = match rules.one_in {
        0 => "all other traces are deleted".to_owned(),
        one_in => format!("1 in {one_in} of the other traces is kept"),
    };
    let mut due = stores.spans_by_day(inventory);
    due.retain(|day, _| *day < today.saturating_sub(full_days) && stores.awaits_downsampling(*day));
    let first_writable = today.saturating_sub(full_days.saturating_sub(1));
    let read_only_effect = match stores.downsampling().closing_pause(today) {
        Some(until) => format!(
            "No partition becomes read-only before {until} (`vtctl reopen`), and only read-only partitions are downsampled."
        ),
        None if due.is_empty() => "Partitions become read-only once there are spans to downsample.".to_owned(),
        None => format!(
            "Spans dated before {first_writable} are rejected from now on, and one more partition becomes read-only each day."
        ),
    };
    let immediate_effect = match due.values().sum::<u64>() {
        0 => "No stored partition is old enough yet.".to_owned(),
        spans => format!(
            "{} old enough and will be downsampled now: {spans} spans.",
            subject_phrase(&due.into_keys().collect::<Vec<_>>())
        ),
    };
    let undo = match stores.newest.undo_seconds {
        0 => "Downsampling cannot be undone, because --retention.trashPeriod is 0.".to_owned(),
        seconds => format!(
            "Downsampling of a partition can be undone for {}.",
            Period::from_secs(seconds)
        ),
    };
    format!(
        "Partitions are downsampled {full_days} days after they end: traces that match the rules are kept ({names}), and \
         {rest}.\n{immediate_effect}\n{undo}\n{read_only_effect}"
    )
}
