//! What an order would do, for whoever has to say yes to it. Pure.

use super::days::{Stock, Stores};
use common::cluster::{KeepChange, KeepFacts, KeepOrder, KeepRules, Keeping, ThinStage};
use common::config::Period;
use common::date::Date;
use common::ids::Epoch;
use std::collections::BTreeSet;

/// # Errors
/// Says why the stores would refuse it.
pub(super) fn of(order: &KeepOrder, stores: &Stores, stock: &Stock) -> Result<String, String> {
    let keeping = stores.keeping();
    // Of an order, the stores ask nothing else than what they have reported.
    let facts = KeepFacts {
        lacks_room: false,
        today: Some(stores.today()),
        first_day: 0,
        complete_before: 0,
        epoch: Epoch(0),
        next_epoch: Epoch(0),
        holders: Ok(BTreeSet::new()),
    };
    if !keeping.clone().apply(&KeepChange::Order(order.clone()), &facts)? {
        return Ok("Already in effect: nothing changes.".to_owned());
    }
    match order {
        KeepOrder::SetRules(Some(rules)) => Ok(of_rules(rules, stores, stock)),
        KeepOrder::SetRules(None) => Ok(of_no_rules(keeping)),
        KeepOrder::Undo { day } => Ok(of_undo(&[*day], keeping)),
        KeepOrder::Redo { day } => of_redo(&[*day], keeping),
        KeepOrder::Confirm { day } => {
            let thinned = keeping.days.get(day);
            let (before, after) = thinned.map_or((0, 0), |of| (of.spans_before, of.spans_after));
            let (day, gone) = (Date(*day), before.saturating_sub(after));
            Ok(format!(
                "Partition {day}: the {gone} spans that were not retained are permanently deleted, and {after} remain. This cannot be \
                 undone."
            ))
        }
    }
}

/// An order for each day that it can be given for, oldest first, and what they would do.
///
/// # Errors
/// Where there is no such day, or the order is one that deletes at once.
pub(super) fn of_all_days(order: fn(u32) -> KeepOrder, keeping: &Keeping) -> Result<(Vec<KeepOrder>, String), String> {
    let (days, effect) = match order(0) {
        KeepOrder::Undo { .. } => {
            let days = Some(undoable(keeping)).filter(|days| !days.is_empty());
            let days = days.ok_or("nothing to undo: no partition is downsampled, or the undo period has expired")?;
            let effect = of_undo(&days, keeping);
            (days, effect)
        }
        KeepOrder::Redo { .. } => {
            let days = Some(days_in(keeping, |stage| stage == ThinStage::Undone)).filter(|days| !days.is_empty());
            let days = days.ok_or("nothing to redo: downsampling has not been undone for any partition")?;
            let effect = of_redo(&days, keeping)?;
            (days, effect)
        }
        KeepOrder::Confirm { .. } | KeepOrder::SetRules(_) => {
            return Err("this deletes data permanently: specify a single partition".to_owned());
        }
    };
    Ok((days.into_iter().map(order).collect(), effect))
}

fn days_in(keeping: &Keeping, is_wanted: fn(ThinStage) -> bool) -> Vec<u32> {
    let days = keeping.days.iter().filter(|(_, of)| is_wanted(of.stage));
    days.map(|(day, _)| *day).collect()
}

fn undoable(keeping: &Keeping) -> Vec<u32> {
    days_in(keeping, |stage| matches!(stage, ThinStage::Undoable { .. }))
}

/// Some days, ascending, as the subject of a sentence with its verb.
fn are(days: &[u32]) -> String {
    match days {
        [] => "No partition is".to_owned(),
        [day] => format!("Partition {} is", Date(*day)),
        [first, .., last] => format!("{} partitions from {} to {} are", days.len(), Date(*first), Date(*last)),
    }
}

fn of_undo(days: &[u32], keeping: &Keeping) -> String {
    let others = match keeping.rules {
        Some(_) => " The rules still apply to other partitions: `vtctl downsampling off` disables them.",
        None => "",
    };
    format!(
        "{} restored in full, until `vtctl downsampling redo`.{others}",
        are(days)
    )
}

fn of_redo(days: &[u32], keeping: &Keeping) -> Result<String, String> {
    match keeping.rules {
        Some(_) => Ok(format!("{} downsampled again, using the current rules.", are(days))),
        None => Err("there are no retention rules: set them first".to_owned()),
    }
}

fn of_no_rules(keeping: &Keeping) -> String {
    let thinned = match undoable(keeping).as_slice() {
        [] => "Downsampled partitions stay downsampled.".to_owned(),
        days => format!(
            "{} downsampled, and the traces that were not retained will be deleted soon unless you run `vtctl downsampling undo all`.",
            are(days)
        ),
    };
    format!("No more partitions will be downsampled. {thinned}")
}

fn of_rules(rules: &KeepRules, stores: &Stores, stock: &Stock) -> String {
    let (full, today) = (rules.full_days, stores.today());
    let names: Vec<&str> = rules.keep.iter().map(|rule| rule.name.as_str()).collect();
    let names = match names.as_slice() {
        [] => "there are none".to_owned(),
        names => names.join(", "),
    };
    let rest = match rules.one_in {
        0 => "all other traces are deleted".to_owned(),
        one_in => format!("1 in {one_in} of the other traces is kept"),
    };
    let mut due = stores.spans_by_day(stock);
    due.retain(|day, _| *day < today.saturating_sub(full) && stores.is_to_be_thinned(*day));
    let first_open = Date(today.saturating_sub(full.saturating_sub(1)));
    let closing = match stores.keeping().closing_pause(today) {
        Some(until) => format!(
            "No partition becomes read-only before {} (`vtctl reopen`), and only read-only partitions are downsampled.",
            Date(until)
        ),
        None if due.is_empty() => "Partitions become read-only once there are spans to downsample.".to_owned(),
        None => format!(
            "Spans dated before {first_open} are rejected from now on, and one more partition becomes read-only each day."
        ),
    };
    let now = match due.values().sum::<u64>() {
        0 => "No stored partition is old enough yet.".to_owned(),
        spans => format!(
            "{} old enough and will be downsampled now: {spans} spans.",
            are(&due.into_keys().collect::<Vec<_>>())
        ),
    };
    let undo = match stores.newest.undo_seconds {
        0 => "Downsampling cannot be undone, because --retention.binPeriod is 0.".to_owned(),
        seconds => format!(
            "Downsampling of a partition can be undone for {}.",
            Period::from_secs(seconds)
        ),
    };
    format!(
        "Partitions are downsampled {full} days after they end: traces that match the rules are kept ({names}), and \
         {rest}.\n{now}\n{undo}\n{closing}"
    )
}
