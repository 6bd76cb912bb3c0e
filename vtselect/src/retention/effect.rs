//! What an order would do, for whoever has to say yes to it. Pure.

use super::days::{Stock, is_to_be_thinned};
use common::cluster::{KeepChange, KeepFacts, KeepOrder, KeepRules, Keeping};
use common::date::Date;
use common::ids::Epoch;
use std::collections::BTreeSet;

/// # Errors
/// Says why the stores would refuse it.
pub(super) fn effect(order: &KeepOrder, keeping: &Keeping, today: u32, stock: &Stock) -> Result<String, String> {
    // Of an order, the stores ask nothing else than what they have reported.
    let facts = KeepFacts {
        today: Some(today),
        first_day: 0,
        complete_before: 0,
        epoch: Epoch(0),
        next_epoch: Epoch(0),
        holders: Ok(BTreeSet::new()),
    };
    if !keeping.clone().apply(&KeepChange::Order(order.clone()), &facts)? {
        return Ok("This is so already: nothing changes.".to_owned());
    }
    let spans = |day| {
        keeping
            .days
            .get(day)
            .map_or((0, 0), |of| (of.spans_before, of.spans_after))
    };
    Ok(match order {
        KeepOrder::SetRules(Some(rules)) => of_rules(rules, keeping, today, stock),
        KeepOrder::SetRules(None) => "No more days are thinned. Days that are thinned stay so.".to_owned(),
        KeepOrder::Undo { day } => format!(
            "{} is whole again, and stays so until `vtctl retention redo`. Other days are thinned as before.",
            Date(*day)
        ),
        KeepOrder::Redo { day } if keeping.rules.is_none() => {
            return Err(format!("there are no rules to thin {} by", Date(*day)));
        }
        KeepOrder::Redo { day } => format!("{} is thinned again, by the rules that hold now.", Date(*day)),
        KeepOrder::Confirm { day } => {
            let (before, after) = spans(day);
            let (day, gone) = (Date(*day), before.saturating_sub(after));
            format!(
                "Of {day}, the {gone} spans that were not kept are deleted for good, and {after} stay. This cannot be undone."
            )
        }
    })
}

fn of_rules(rules: &KeepRules, keeping: &Keeping, today: u32, stock: &Stock) -> String {
    let full = rules.full_days;
    let rest = match rules.one_in {
        0 => "all other traces are deleted".to_owned(),
        one_in => format!("of the other traces one in {one_in} is kept"),
    };
    let names: Vec<&str> = rules.keep.iter().map(|rule| rule.name.as_str()).collect();
    let names = if names.is_empty() {
        "there are none".to_owned()
    } else {
        names.join(", ")
    };
    let old = stock.0.range(..today.saturating_sub(full)).map(|(day, _)| *day);
    let due: Vec<u32> = old.filter(|day| is_to_be_thinned(keeping, *day)).collect();
    let spans: u64 = due.iter().map(|day| stock.of_day(*day).spans).sum();
    let now = match due.as_slice() {
        [] => "No stored day is due yet.".to_owned(),
        [day] => format!(
            "{} is old enough, and is thinned now: it has {spans} spans.",
            Date(*day)
        ),
        [first, .., last] => format!(
            "{} days from {} to {} are old enough, and are thinned now: they have {spans} spans.",
            due.len(),
            Date(*first),
            Date(*last)
        ),
    };
    format!(
        "Days are thinned {full} days after their end: what the rules find stays ({names}), and {rest}. {now} Spans of days before {} \
         are refused from now on, and each day one more day closes. Thinning a day can be undone for --retention.binPeriod.",
        Date(today.saturating_sub(full.saturating_sub(1)))
    )
}
