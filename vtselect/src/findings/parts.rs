//! Trouble of a single version, host, customer or region, which is too small a part of its operations to show in their courses.
//!
//! One pass counts, for each value of each field, the spans that fail or are slow for their operation. The few values for which that
//! has changed most get a survey of their own.

use super::change::{Share, changes};
use super::course::Course;
use super::finding::may_be_cause;
use super::frequent_fields::count_values;
use super::judge::Suspect;
use super::reader::{Reader, failed, longer_than};
use super::steps::{MINUTE, Steps};
use super::survey::survey;
use super::{Operation, Value};
use crate::query::differences::owned;
use common::contract::QueryError;
use common::query::{AttrLevel, Column, CountedOf, DifferencesQuery, Filter, Groups, KeyValue};
use common::schedule::give_way;
use common::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;

/// All fields are read, which takes long: of so many spans, but of at least and at most so much time.
const MOST_SPANS: f64 = 3e6;
const LEAST_TIME: u64 = 30 * MINUTE;
const MOST_TIME: u64 = 120 * MINUTE;
/// Storage gives up fields with too many values times steps.
const STEPS: u64 = 30;
/// The most frequent operations: each is a condition that spans are compared with.
const OPERATIONS: usize = 300;
/// Spans are slow above the power of two that is next after so many times the median of their operation. A high percentile would
/// hide what is lost in a long tail.
const SLOW: f64 = 1.5;
/// Values that get a survey.
const LOOKED_AT: usize = 3;
const LEAST_EVIDENCE: f64 = 4.0;

/// The courses within the values that stand out most, and how many values were looked at. What `found` tells already is left out.
pub(super) fn parts(
    reader: &Reader<'_>,
    courses: &[Course],
    found: &[Suspect],
) -> Result<(Vec<Course>, usize), QueryError> {
    let Some(recent) = courses.first().map(|course| course.steps) else {
        return Ok((Vec::new(), 0));
    };
    let steps = Steps::of_minutes(affordable(courses, recent), STEPS);
    let query = DifferencesQuery {
        selection: troubled(courses, found),
        time: Some(steps.bucket()),
    };
    let groups = count_values(reader, steps.all(), Filter::All, query)?;
    let (values, looked_at) = changed(&groups, steps)?;
    let mut parts = Vec::new();
    for value in values {
        for mut part in survey(reader, recent, &value.filter())? {
            if is_of_sender(&value.column) {
                lend_usual(&mut part, courses);
            }
            part.within = Some(value.clone());
            parts.push(part);
        }
    }
    Ok((parts, looked_at))
}

fn affordable(courses: &[Course], steps: Steps) -> TimeRange {
    let mut counts = vec![0.0; steps.count()];
    for cell in courses.iter().flat_map(|course| &course.cells) {
        if let Some(count) = counts.get_mut(cell.step) {
            *count += cell.count;
        }
    }
    let mut left = MOST_SPANS;
    let too_early = counts.iter().rposition(|count| {
        left -= count;
        left < 0.0
    });
    let end = steps.all().end;
    let length = end.0.saturating_sub(steps.start(too_early.unwrap_or_default()).0);
    TimeRange::new(
        UnixNanos(end.0.saturating_sub(length.clamp(LEAST_TIME, MOST_TIME))),
        end,
    )
}

/// Holds for spans that fail or are slow for their operation, unless that stands out as a whole.
fn troubled(courses: &[Course], found: &[Suspect]) -> Filter {
    let known: Vec<&Operation> = found.iter().map(|suspect| &suspect.finding.operation).collect();
    let others = courses.iter().filter(|course| !known.contains(&&course.operation));
    let mut others: Vec<(f64, &Course)> = others.map(|course| (course.count(), course)).collect();
    others.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mut by_border: BTreeMap<u64, Vec<Filter>> = BTreeMap::new();
    for (_, course) in others.into_iter().take(OPERATIONS) {
        let border = ((SLOW * course.estimate(|_| true, 0.5)) as u64).checked_next_power_of_two();
        let of_border = by_border.entry(border.unwrap_or(u64::MAX)).or_default();
        of_border.push(course.operation.filter());
    }
    let slow = by_border.into_iter();
    let slow = slow.map(|(border, operations)| longer_than(border).and(Filter::any(operations)));
    let failing = failed().and(!Filter::any(known.into_iter().map(Operation::filter).collect()));
    Filter::any(slow.chain([failing]).collect())
}

/// The values with the most evidence of a change, and the number of all.
fn changed(groups: &Groups, steps: Steps) -> Result<(Vec<Value>, usize), QueryError> {
    let empty = vec![Share::default(); steps.count()];
    let (mut all, mut by_value) = (empty.clone(), BTreeMap::new());
    for counted in DifferencesQuery::counted(groups) {
        give_way()?;
        let series = match counted.of {
            CountedOf::All => &mut all,
            CountedOf::Value(column, value) if may_be_cause(&column) => {
                let mut bytes = Vec::new();
                value.write(&mut bytes);
                &mut by_value.entry((column, bytes)).or_insert((value, empty.clone())).1
            }
            _ => continue,
        };
        if let Some(step) = series.get_mut(steps.of_key(counted.time.map(KeyValue::Int))) {
            step.all += counted.spans as f64;
            step.hits += if counted.is_selected { counted.spans as f64 } else { 0.0 };
        }
    }
    let (looked_at, mut found) = (by_value.len(), Vec::new());
    for ((column, _), (value, mut series)) in by_value {
        give_way()?;
        if is_of_sender(&column) {
            let unseen = series.iter_mut().zip(&all).take_while(|(own, _)| own.all <= 0.0);
            unseen.for_each(|(own, all)| *own = *all);
        }
        let most = changes(&series).map(|change| change.evidence()).reduce(f64::max);
        let value = owned(value);
        found.extend(
            most.filter(|most| *most >= LEAST_EVIDENCE)
                .map(|most| (most, Value { column, value })),
        );
    }
    found.sort_by(|a, b| b.0.total_cmp(&a.0));
    let most = found.into_iter().take(LOOKED_AT);
    Ok((most.map(|(_, value)| value).collect(), looked_at))
}

/// A new version or host should do as the others did. A new customer need not: customers may always ask for more.
fn is_of_sender(column: &Column) -> bool {
    !matches!(
        column,
        Column::Attr {
            level: AttrLevel::Span,
            ..
        }
    )
}

/// Gives a part, for the time before its first span, the course of its whole operation.
fn lend_usual(part: &mut Course, courses: &[Course]) {
    let first = part.cells.iter().map(|cell| cell.step).min().unwrap_or_default();
    let whole = courses.iter().find(|course| course.operation == part.operation);
    let earlier = whole
        .iter()
        .flat_map(|course| &course.cells)
        .filter(|cell| cell.step < first);
    let own = part.cells.len();
    part.cells.extend(earlier);
    part.whole = whole.filter(|_| part.cells.len() > own).cloned().map(Box::new);
}
