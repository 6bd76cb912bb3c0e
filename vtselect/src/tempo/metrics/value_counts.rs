//! Decodes the storage results of a `compare()`: span counts by field, value and interval.

use super::MetricsIntervals;
use super::attributes::{column_to_attribute, label_value};
use super::groups::IntervalValues;
use super::series::SeriesLabelValue;
use common_plan::query::{
    AggregateGroups, Column, DifferenceCategory, DifferenceCount, DifferencesQuery, GroupKeyValue, SpanField,
    TrackedFieldValues,
};
use std::collections::{BTreeMap, BTreeSet};

/// Fields that every span has. Storage does not count spans in which they are unset.
const ALWAYS_PRESENT_COLUMNS: [Column; 2] = [Column::Field(SpanField::Kind), Column::Field(SpanField::StatusCode)];

/// Value counts by field and side. The side is `true` for the selection and `false` for the baseline.
pub(super) type CountsByField<F = Column> = BTreeMap<(F, bool), CountsByValue>;

/// Span counts by value and interval. The key `None` holds the counts of all other values.
pub(super) type CountsByValue = BTreeMap<Option<SeriesLabelValue>, IntervalValues>;

/// The number of spans with each value of each field.
pub(super) struct CompareValueCounts {
    intervals: MetricsIntervals,
    fields: CountsByField,
    /// Total span counts by side and interval. Trace-level plans do not report these.
    span_totals: BTreeMap<(bool, usize), f64>,
    /// Fields for which only some of the values are included.
    too_many: BTreeSet<Column>,
    /// Attributes that are dropped because too many others are more frequent.
    rare: BTreeSet<Column>,
}

/// Consecutive groups with the same field and value. Most groups are part of such a run.
struct ValueGroupRun<'g> {
    category: DifferenceCategory<'g>,
    /// Counts of the baseline and of the selection, in that order.
    sides: [IntervalValues; 2],
}

impl ValueGroupRun<'_> {
    /// Reassigns the run to the "other values" category unless its value is listed in `fields`.
    fn collapse_unless_listed(&mut self, fields: &[TrackedFieldValues]) {
        if let DifferenceCategory::Value(column, value) = &self.category {
            let listed_values = TrackedFieldValues::tracked_values(Some(fields), column).flatten();
            if !listed_values.unwrap_or_default().contains(&value.to_bytes()) {
                self.category = DifferenceCategory::Other(column.clone());
            }
        }
    }

    fn span_counts(&self) -> [u64; 2] {
        let sum = |numbers: &IntervalValues| numbers.iter().map(|(_, spans)| *spans as u64).sum();
        self.sides.each_ref().map(sum)
    }
}

/// Baseline and selection span counts by field and value. The key `None` holds the total over all values of the field.
type FieldValueTotals = BTreeMap<Column, BTreeMap<Option<Vec<u8>>, [u64; 2]>>;

impl CompareValueCounts {
    fn new(intervals: MetricsIntervals, rare: BTreeSet<Column>) -> Self {
        Self {
            intervals,
            fields: CountsByField::new(),
            span_totals: BTreeMap::new(),
            too_many: BTreeSet::new(),
            rare,
        }
    }

    /// Decodes the counts of all values for a query with a single interval. The `rare` attributes are dropped.
    pub(super) fn for_single_interval(
        intervals: MetricsIntervals,
        groups: &AggregateGroups,
        rare: BTreeSet<Column>,
    ) -> Self {
        let mut counts = Self::new(intervals, rare);
        let (runs, _) = counts.split_into_runs(groups);
        counts.too_many = uncounted_fields(&runs);
        // Exclude these fields explicitly, because another node may have returned counts for them.
        let excluded = counts.too_many.clone();
        counts.add_runs(runs, &excluded);
        counts
    }

    /// Decodes the counts of the `max_values` most frequent values for a query with several intervals. `groups` has the
    /// totals of all values, and may also have time series. Each store only knows its own most frequent values, so this
    /// also returns the values whose time series are incomplete and must be [added](Self::add_time_series). The `rare`
    /// attributes are dropped.
    pub(super) fn for_multiple_intervals(
        intervals: MetricsIntervals,
        groups: &AggregateGroups,
        max_values: usize,
        rare: BTreeSet<Column>,
    ) -> (Self, Vec<TrackedFieldValues>) {
        let mut counts = Self::new(intervals, rare);
        let (totals, mut time_series) = counts.split_into_runs(groups);
        let mut missing = DifferencesQuery::most_frequent(groups, max_values);
        missing.retain(|field| !counts.rare.contains(&field.column));
        time_series
            .iter_mut()
            .for_each(|run| run.collapse_unless_listed(&missing));
        let uncounted = uncounted_fields(&totals);
        let overall = sum_runs(&totals);
        let bucketed = sum_runs(&time_series);
        let has_more = |values: &BTreeMap<Option<Vec<u8>>, [u64; 2]>| {
            let values = || values.iter().filter(|(value, _)| value.is_some());
            values().filter(|(_, [baseline, _])| *baseline > 0).count() > max_values
                || values().filter(|(_, [_, selection])| *selection > 0).count() > max_values
        };
        let with_more = overall.iter().filter(|(_, values)| has_more(values));
        counts.too_many = with_more.map(|(column, _)| column).chain(&uncounted).cloned().collect();
        missing.retain(|field| {
            let values = field.values.iter().cloned().map(Some).chain([None]);
            let lookup =
                |sums: &FieldValueTotals, value: &Option<Vec<u8>>| sums.get(&field.column)?.get(value).copied();
            let is_complete = |value| lookup(&overall, &value) == lookup(&bucketed, &value);
            uncounted.contains(&field.column) || !values.into_iter().all(is_complete)
        });
        counts.add_runs(time_series, &missing.iter().map(|field| field.column.clone()).collect());
        (counts, missing)
    }

    /// Adds fields that were counted by interval.
    pub(super) fn add_time_series(&mut self, groups: &AggregateGroups) {
        // Every result repeats the span totals.
        self.span_totals.clear();
        let (_, time_series) = self.split_into_runs(groups);
        self.add_runs(time_series, &BTreeSet::new());
    }

    /// Returns the attributes that were dropped as too rare.
    pub(super) fn rare(&self) -> &BTreeSet<Column> {
        &self.rare
    }

    /// Returns the value counts of each field, and the fields that are known to have more values.
    pub(super) fn into_fields(mut self) -> (CountsByField, BTreeSet<Column>) {
        for column in ALWAYS_PRESENT_COLUMNS {
            for is_selected in [false, true] {
                self.add_unset(&column, is_selected);
            }
        }
        (self.fields, self.too_many)
    }

    /// Splits `groups` into runs without a timestamp, which are assigned to the first interval, and runs with one.
    fn split_into_runs<'g>(&self, groups: &'g AggregateGroups) -> (Vec<ValueGroupRun<'g>>, Vec<ValueGroupRun<'g>>) {
        let mut untimed = Vec::<ValueGroupRun<'g>>::new();
        let mut timed = Vec::new();
        for DifferenceCount {
            category,
            time,
            is_selected,
            spans,
        } in DifferencesQuery::decode_counts(groups)
        {
            if let DifferenceCategory::Value(column, _) | DifferenceCategory::Other(column) = &category
                && self.rare.contains(column)
            {
                continue;
            }
            let (runs, interval) = match time {
                None => (&mut untimed, Some(0)),
                Some(time) => (&mut timed, self.intervals.index_of(time.cast_unsigned())),
            };
            if runs.last().is_none_or(|last| last.category != category) {
                let sides = Default::default();
                runs.push(ValueGroupRun { category, sides });
            }
            if let Some(numbers) = runs
                .last_mut()
                .and_then(|run| run.sides.get_mut(usize::from(is_selected)))
            {
                numbers.extend(interval.map(|interval| (interval, spans as f64)));
            }
        }
        (untimed, timed)
    }

    fn add_runs(&mut self, runs: Vec<ValueGroupRun<'_>>, excluded: &BTreeSet<Column>) {
        for ValueGroupRun { category, sides } in runs {
            let sides = [false, true]
                .into_iter()
                .zip(sides)
                .filter(|(_, numbers)| !numbers.is_empty());
            let (column, value) = match category {
                DifferenceCategory::Value(column, value) => {
                    let value = label_value(&column_to_attribute(&column), value);
                    (column, Some(value))
                }
                DifferenceCategory::Other(column) => (column, None),
                DifferenceCategory::TooMany(_) => continue,
                DifferenceCategory::All => {
                    sides.for_each(|(is_selected, numbers)| self.add_span_totals(is_selected, numbers));
                    continue;
                }
            };
            for (is_selected, numbers) in sides.filter(|_| !excluded.contains(&column)) {
                let values = self.fields.entry((column.clone(), is_selected)).or_default();
                values.entry(value.clone()).or_default().extend(numbers);
            }
        }
    }

    fn add_span_totals(&mut self, is_selected: bool, numbers: IntervalValues) {
        for (interval, spans) in numbers {
            *self.span_totals.entry((is_selected, interval)).or_default() += spans;
        }
    }

    /// Counts the remaining spans as unset, for a field that every span has.
    fn add_unset(&mut self, column: &Column, is_selected: bool) {
        let totals = self.span_totals.iter().filter(|((side, _), _)| *side == is_selected);
        let mut remaining: BTreeMap<usize, f64> = totals.map(|((_, interval), spans)| (*interval, *spans)).collect();
        if remaining.is_empty() {
            return;
        }
        let values = self.fields.entry((column.clone(), is_selected)).or_default();
        for (interval, spans) in values.values().flatten() {
            remaining.entry(*interval).and_modify(|remaining| *remaining -= spans);
        }
        remaining.retain(|_, spans| *spans > 0.0);
        if !remaining.is_empty() {
            let unset = label_value(&column_to_attribute(column), GroupKeyValue::Missing);
            values.entry(Some(unset)).or_default().extend(remaining);
        }
    }
}

/// Returns the fields for which a store counted no values because there were too many.
fn uncounted_fields(runs: &[ValueGroupRun<'_>]) -> BTreeSet<Column> {
    let column = |run: &ValueGroupRun<'_>| match &run.category {
        DifferenceCategory::TooMany(column) => Some(column.clone()),
        _ => None,
    };
    runs.iter().filter_map(column).collect()
}

fn sum_runs(runs: &[ValueGroupRun<'_>]) -> FieldValueTotals {
    let mut sums = FieldValueTotals::new();
    for run in runs {
        let (column, value) = match &run.category {
            DifferenceCategory::Value(column, value) => (column, Some(Some(value.to_bytes()))),
            DifferenceCategory::Other(column) => (column, None),
            DifferenceCategory::All | DifferenceCategory::TooMany(_) => continue,
        };
        let field_totals = sums.entry(column.clone()).or_default();
        let [baseline, selection] = run.span_counts();
        for value in value.into_iter().chain([None]) {
            let [baseline_total, selection_total] = field_totals.entry(value).or_default();
            *baseline_total += baseline;
            *selection_total += selection;
        }
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::TenantId;
    use common_model::span::Span;
    use common_model::time::UnixNanos;
    use common_model::value::Attribute;
    use common_plan::contract::QueryContext;
    use common_plan::query::{QueryPlan, QueryResult, QueryShape, SpanFilter};

    const SECOND: u64 = 1_000_000_000;

    fn intervals() -> MetricsIntervals {
        MetricsIntervals::covering(100 * SECOND, 160 * SECOND, 10 * SECOND)
    }

    fn query() -> DifferencesQuery {
        let selection = SpanFilter::None;
        let time = intervals().bucket();
        DifferencesQuery { selection, time }
    }

    /// Returns the merged result of several stores. Each string is one store, and each character is a span of that
    /// user. Span start times increase.
    fn query_stores(stores: &[&str], shape: QueryShape) -> AggregateGroups {
        let plan = QueryPlan {
            tenant: TenantId::default(),
            range: intervals().range(),
            filter: SpanFilter::All,
            shape,
        };
        let mut all = query().empty_groups();
        let mut seconds = (101..).step_by(4);
        for users in stores {
            let span = |(user, second): (char, u64)| Span {
                name: "GET".into(),
                start: UnixNanos(second * SECOND),
                attributes: vec![Attribute::new("user", &*user.to_string())],
                ..Span::default()
            };
            let spans: Vec<Span> = users.chars().zip(&mut seconds).map(span).collect();
            let Ok(QueryResult::Groups { groups, .. }) =
                common_memory_store::evaluate_plan(&plan, &spans, &QueryContext::unlimited())
            else {
                panic!("no groups")
            };
            all.merge(groups).unwrap();
        }
        all
    }

    /// Returns the span count of each user that is reported separately, and the fields that needed a second query.
    fn most_frequent_user(stores: &[&str]) -> (Vec<(Option<SeriesLabelValue>, f64)>, Vec<Column>) {
        let groups = query_stores(stores, QueryShape::DifferencesOverTime(query(), 1));
        let (mut counts, missing) =
            CompareValueCounts::for_multiple_intervals(intervals(), &groups, 1, BTreeSet::new());
        let requeried = missing.iter().map(|field| field.column.clone()).collect();
        if !missing.is_empty() {
            counts.add_time_series(&query_stores(stores, QueryShape::DifferencesOf(query(), missing)));
        }
        let users = counts.into_fields().0.remove(&(Column::span("user"), false)).unwrap();
        let sum = |(user, numbers): (_, IntervalValues)| (user, numbers.iter().map(|(_, spans)| spans).sum());
        (users.into_iter().map(sum).collect(), requeried)
    }

    #[test]
    fn field_is_requeried_only_if_stores_disagree_on_frequent_values() {
        let users = vec![(None, 6.0), (Some(SeriesLabelValue::Str("c".into())), 4.0)];
        assert_eq!(most_frequent_user(&["aaaccbbbcc"]), (users.clone(), vec![]));
        assert_eq!(most_frequent_user(&["aaabbb", "cccc"]), (users.clone(), vec![]));
        assert_eq!(
            most_frequent_user(&["aaacc", "bbbcc"]),
            (users, vec![Column::span("user")])
        );
    }
}
