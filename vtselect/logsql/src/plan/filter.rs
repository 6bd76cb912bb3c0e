//! Filter pushdown: splits a filter into the part that storage evaluates and a residual that is applied to rows.

use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{Column, FieldSearch, FieldSet, Predicate, SpanField, SpanFilter};

use crate::ast::{FieldTest, LogsqlFilter, StreamSelector, StreamTest};
use crate::exec::filters::{label_text_filter, text_filter};
use crate::fields::{LogsqlField, StreamLabels, is_status, matches_unset_status, stored_fields, unset_status_filter};
use crate::value;

/// A filter split into a time range and two parts that must both match.
#[derive(Debug, Clone, PartialEq)]
pub struct SplitFilter {
    /// No span outside this range matches.
    pub range: TimeRange,
    pub pushed: SpanFilter,
    /// The part that is applied to rows. Its subqueries must already have been replaced by their values.
    pub residual: Option<LogsqlFilter>,
}

/// Splits a filter, pushing as much as possible down to storage.
pub fn split_filter(filter: &LogsqlFilter) -> SplitFilter {
    let mut split = SplitFilter {
        range: TimeRange::ALL,
        pushed: SpanFilter::All,
        residual: None,
    };
    let range = filter.time_range();
    match to_span_time_range(range) {
        Some(range) => split.range = range,
        None => split.pushed = SpanFilter::None,
    }
    let parts = match filter {
        LogsqlFilter::And(filters) => filters.as_slice(),
        filter => std::slice::from_ref(filter),
    };
    let mut residual = Vec::new();
    for part in parts.iter().filter(|part| !matches!(part, LogsqlFilter::Time(_))) {
        match push_down(part) {
            Some(pushed) => split.pushed = split.pushed.and(pushed),
            None => residual.push(part.clone()),
        }
    }
    if !residual.is_empty() {
        split.residual = Some(LogsqlFilter::and(residual));
    }
    split
}

/// Converts a LogsQL time range to a range of span times. Returns `None` if no span can be in it.
fn to_span_time_range(range: value::LogsqlTimeRange) -> Option<TimeRange> {
    if range.is_empty() || range.end < 0 {
        return None;
    }
    let start = UnixNanos(u64::try_from(range.start).unwrap_or(0));
    let end = match range.end {
        i64::MAX => UnixNanos::MAX,
        end => UnixNanos(u64::try_from(end).unwrap_or(0)),
    };
    Some(TimeRange::new(start, end))
}

/// Translates a filter to a storage filter. Returns `None` if it can only be evaluated on rows.
pub(super) fn push_down(filter: &LogsqlFilter) -> Option<SpanFilter> {
    Some(match filter {
        LogsqlFilter::Any => SpanFilter::All,
        LogsqlFilter::And(filters) => filters
            .iter()
            .try_fold(SpanFilter::All, |all, f| Some(all.and(push_down(f)?)))?,
        LogsqlFilter::Or(filters) => disjunction(filters.iter().map(push_down).collect::<Option<_>>()?),
        LogsqlFilter::Not(filter) => !push_down(filter)?,
        LogsqlFilter::Stream(selector) => stream_filter(selector),
        LogsqlFilter::Time(time) => start_time_filter(time.range),
        LogsqlFilter::Field(name, test) if let Some(prefix) = name.strip_suffix('*') => field_search(prefix, test)?,
        LogsqlFilter::Field(name, test) => {
            let field = LogsqlField::resolve(name);
            let exact = exact_int_bounds(test).map(|(min, max)| int_range(min, max));
            let test = text_filter(test)?;
            if let (LogsqlField::Column(column), Some(exact)) = (&field, exact) {
                return Some(exact_range_filter(column, exact, test));
            }
            match (&field, field.constant()) {
                (_, Some(constant)) => constant_filter(test.matches(constant)),
                (LogsqlField::Column(column) | LogsqlField::AnyOf(column), _) => column_filter(column, test),
                _ => return None,
            }
        }
        LogsqlFilter::StreamId(_) | LogsqlFilter::DayRange(_) | LogsqlFilter::WeekRange(_) => return None,
    })
}

/// Translates a test on the value that rows have for `column`.
fn column_filter(column: &Column, test: TextFilter) -> SpanFilter {
    // Stores take an unset status for a missing value, so their outcome for it may need a correction.
    let unset_outcome = is_status(column).then(|| (matches_unset_status(&test), test.matches("")));
    let stored = SpanFilter::Test(column.clone(), Predicate::Field(test));
    match unset_outcome {
        Some((true, false)) => disjunction(vec![stored, unset_status_filter()]),
        Some((false, true)) => stored.and(!unset_status_filter()),
        _ => stored,
    }
}

/// Translates a test on the fields with a prefix. Returns `None` if it can only be evaluated on rows.
fn field_search(prefix: &str, test: &FieldTest) -> Option<SpanFilter> {
    // A search compares numbers as doubles.
    let filter = text_filter(test).filter(|_| exact_int_bounds(test).is_none())?;
    let fields = stored_fields(prefix)?;
    if fields == FieldSet::default() {
        return Some(SpanFilter::None);
    }
    let finds_unset_status = fields.columns.iter().any(is_status) && matches_unset_status(&filter);
    let search = SpanFilter::AnyField(Box::new(FieldSearch { fields, filter }));
    Some(if finds_unset_status {
        disjunction(vec![search, unset_status_filter()])
    } else {
        search
    })
}

/// Returns the integer bounds of a range test that must be evaluated exactly.
fn exact_int_bounds(test: &FieldTest) -> Option<(i64, i64)> {
    match test {
        FieldTest::Range(range) => range.int_bounds,
        _ => None,
    }
}

/// Builds a filter that compares integers exactly with `range`, and all other values with `test`, which rounds numbers.
fn exact_range_filter(column: &Column, range: Predicate, test: TextFilter) -> SpanFilter {
    let in_range = SpanFilter::Test(column.clone(), range);
    if matches!(column, Column::Field(SpanField::Start | SpanField::End)) {
        return in_range;
    }
    let is_integer = SpanFilter::Test(column.clone(), int_range(i64::MIN, i64::MAX));
    let others = SpanFilter::Test(column.clone(), Predicate::Field(test)).and(!is_integer);
    disjunction(vec![in_range, others])
}

fn int_range(min: i64, max: i64) -> Predicate {
    Predicate::Int {
        min: min.into(),
        max: max.into(),
    }
}

fn constant_filter(matches: bool) -> SpanFilter {
    if matches { SpanFilter::All } else { SpanFilter::None }
}

/// Returns the disjunction of `filters`, with constant operands folded.
fn disjunction(filters: Vec<SpanFilter>) -> SpanFilter {
    if filters.contains(&SpanFilter::All) {
        return SpanFilter::All;
    }
    SpanFilter::any(
        filters
            .into_iter()
            .filter(|filter| *filter != SpanFilter::None)
            .collect(),
    )
}

fn start_time_filter(range: value::LogsqlTimeRange) -> SpanFilter {
    if range.is_empty() {
        return SpanFilter::None;
    }
    SpanFilter::Test(Column::Field(SpanField::Start), int_range(range.start, range.end))
}

fn stream_filter(selector: &StreamSelector) -> SpanFilter {
    if selector.any_of.is_empty() {
        return SpanFilter::All;
    }
    let all_of = |tests: &Vec<StreamTest>| tests.iter().map(label_filter).fold(SpanFilter::All, SpanFilter::and);
    disjunction(selector.any_of.iter().map(all_of).collect())
}

/// Translates the condition on one label.
fn label_filter(test: &StreamTest) -> SpanFilter {
    let (negated, text) = label_text_filter(test);
    let matches = match StreamLabels::label_column(&test.label) {
        Some(column) => column_filter(&column, text),
        None => constant_filter(text.matches("")),
    };
    if negated { !matches } else { matches }
}
