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
        return Ok("This is so already: nothing changes.".to_owned());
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
                "Of {day}, the {gone} spans that were not kept are deleted for good, and {after} stay. This cannot be undone."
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
            let days = days.ok_or("no day can be undone: none is thinned, or the time to undo it is over")?;
            let effect = of_undo(&days, keeping);
            (days, effect)
        }
        KeepOrder::Redo { .. } => {
            let days = Some(days_in(keeping, |stage| stage == ThinStage::Undone)).filter(|days| !days.is_empty());
            let days = days.ok_or("no day was undone")?;
            let effect = of_redo(&days, keeping)?;
            (days, effect)
        }
        KeepOrder::Confirm { .. } | KeepOrder::SetRules(_) => {
            return Err("this deletes for good: name a day".to_owned());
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
        [] => "No day is".to_owned(),
        [day] => format!("{} is", Date(*day)),
        [first, .., last] => format!("{} days from {} to {} are", days.len(), Date(*first), Date(*last)),
    }
}

fn of_undo(days: &[u32], keeping: &Keeping) -> String {
    let others = match keeping.rules {
        Some(_) => " The rules still hold for other days: `vtctl retention off` ends that.",
        None => "",
    };
    format!("{} whole again, until `vtctl retention redo`.{others}", are(days))
}

fn of_redo(days: &[u32], keeping: &Keeping) -> Result<String, String> {
    match keeping.rules {
        Some(_) => Ok(format!("{} thinned again, by the rules that hold now.", are(days))),
        None => Err("there are no rules to thin days by: set them first".to_owned()),
    }
}

fn of_no_rules(keeping: &Keeping) -> String {
    let thinned = match undoable(keeping).as_slice() {
        [] => "Days that are thinned stay so.".to_owned(),
        days => format!(
            "{} thinned, and what was not kept is deleted soon unless you run `vtctl retention undo all`.",
            are(days)
        ),
    };
    format!("No more days are thinned. {thinned}")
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
        one_in => format!("of the other traces one in {one_in} is kept"),
    };
    let mut due = stores.spans_by_day(stock);
    due.retain(|day, _| *day < today.saturating_sub(full) && stores.is_to_be_thinned(*day));
    let first_open = Date(today.saturating_sub(full.saturating_sub(1)));
    let closing = match stores.keeping().closing_pause(today) {
        Some(until) => format!(
            "No day is closed before {} (`vtctl reopen`), and only closed days are thinned.",
            Date(until)
        ),
        None if due.is_empty() => "Days are closed for new spans once there are spans to thin.".to_owned(),
        None => format!("Spans of days before {first_open} are refused from now on, and each day one more day closes."),
    };
    let now = match due.values().sum::<u64>() {
        0 => "No stored day is old enough yet.".to_owned(),
        spans => format!(
            "{} old enough, and thinned now: {spans} spans.",
            are(&due.into_keys().collect::<Vec<_>>())
        ),
    };
    let undo = match stores.newest.undo_seconds {
        0 => "Thinning cannot be undone, as --retention.binPeriod is 0.".to_owned(),
        seconds => format!(
            "A day can be undone for {} after it was thinned.",
            Period::from_secs(seconds)
        ),
    };
    format!(
        "Days are thinned {full} days after their end: what the rules find stays ({names}), and {rest}.\n{now}\n{undo}\n\
         {closing}"
    )
}
