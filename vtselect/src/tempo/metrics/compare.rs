//! `compare()`: counts the spans with each value of each attribute, separately for a selection and for the baseline
//! (all other spans).

use super::MetricsIntervals;
use super::attributes::{column_to_attribute, label_value};
use super::groups::{IntervalValues, ReserveMemoryFn};
use super::request::TempoMetricsRequest;
use super::series::{SeriesLabel, SeriesLabelValue, TraceQlSeries};
use super::span_selection::MetricsSpanSelection;
use super::value_counts::{CompareValueCounts, CountsByField, CountsByValue};
use common_model::ids::TenantId;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::scalar::BucketSpec;
use common_plan::query::states::StateList;
use common_plan::query::traces::{SpanFunction, SpanGroupKey, SpanGroupsQuery, candidate_filter};
use common_plan::query::{
    AggregateGroups, Column, DifferenceCategory, DifferencesQuery, FunctionKind, GroupKeyValue, QueryPlan, QueryShape,
    SpanExpr, SpanField, SpanFilter, TraceField, TrackedFieldValues,
};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtselect_traceql::ast::{FieldExpr, TraceQlStage};
use vtselect_traceql::attribute::TraceQlAttribute;
use vtselect_traceql::plan::TraceQlPlanError;

/// Label that tells whether a series counts the selection or the baseline, and whether it is a total.
const META_TYPE_LABEL: &str = "__meta_type";
const META_ERROR_LABEL: &str = "__meta_error";
const TOO_MANY_VALUES: &str = "__too_many_values__";
const TOO_MANY_ATTRIBUTES: &str = "__too_many_attributes__";

/// The root span fields that are compared too, with their TraceQL names.
const ROOT_FIELDS: [(TraceField, &str); 2] = [
    (TraceField::RootName, "rootName"),
    (TraceField::RootService, "rootServiceName"),
];

/// Default number of values returned per attribute.
const DEFAULT_MAX_VALUES: usize = 10;

/// A `compare()` call. Builds its plans and turns their results into series.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct CompareFunction {
    spans: MetricsSpanSelection,
    selection: SpanFilter,
    max_values: usize,
    max_attributes: usize,
    intervals: MetricsIntervals,
}

impl CompareFunction {
    /// `args` are the optional arguments after the selection: the number of values to return, and the start and end
    /// time of the selection.
    pub(super) fn new(
        stages: &[TraceQlStage],
        selection: &FieldExpr,
        args: &[i64],
        request: &TempoMetricsRequest,
    ) -> Result<Self, TraceQlPlanError> {
        let expected = "compare() takes a selection, a number of values above 0, and the start and end time of the \
             selection in nanoseconds: \
             compare({ status = error }, 10, 1700000000000000000, 1700000060000000000)";
        let (max_values, window) = match *args {
            [] => (DEFAULT_MAX_VALUES as i64, None),
            [max_values] | [max_values, 0, 0] => (max_values, None),
            [max_values, start, end] if 0 < start && start < end => (max_values, Some((start, end))),
            _ => return Err(TraceQlPlanError::Invalid(expected.to_owned())),
        };
        let max_values = usize::try_from(max_values).ok().filter(|max_values| *max_values > 0);
        let window_filter =
            window.map(|(start, end)| SpanFilter::between(SpanField::Start, start, i128::from(end) - 1));
        Ok(Self {
            spans: MetricsSpanSelection::from_stages(stages)?,
            selection: MetricsSpanSelection::compile_condition(selection)?
                .and(window_filter.unwrap_or(SpanFilter::All)),
            max_values: max_values.ok_or_else(|| TraceQlPlanError::Invalid(expected.to_owned()))?,
            max_attributes: request.max_attributes,
            intervals: request.intervals,
        })
    }

    /// Returns true if whole traces are needed to select the spans.
    pub(super) fn needs_traces(&self) -> bool {
        matches!(self.spans, MetricsSpanSelection::TraceLevel(..)) || self.selection.needs_trace()
    }

    /// Returns true if the spans are counted by interval.
    fn is_over_time(&self) -> bool {
        self.intervals.bucket().is_some()
    }

    /// Plans a query that discovers the fields with countable values, using span-level conditions only.
    pub(super) fn field_discovery_plan(&self, tenant: TenantId) -> QueryPlan {
        let (filter, stages) = self.spans.filter_and_stages();
        // Keep the selection, so that an attribute that only selected spans have ranks high when there are too many
        // attributes.
        let selection = candidate_filter(&self.selection, &[]);
        QueryPlan {
            filter: candidate_filter(&filter, &stages),
            ..self.plan_with_shape(tenant, QueryShape::Differences(DifferencesQuery::new(selection)))
        }
    }

    /// Returns the attributes that are dropped as too rare. `groups` has the value counts of all fields.
    pub(super) fn rare_attributes(&self, groups: &AggregateGroups) -> BTreeSet<Column> {
        DifferencesQuery::rare_attributes(groups, self.max_attributes)
    }

    /// Returns the fields in `groups` that are to be counted with all their values, excluding the `rare` ones. Also
    /// returns the fields that have too many values.
    pub(super) fn countable_fields(
        groups: &AggregateGroups,
        rare: &BTreeSet<Column>,
    ) -> (Vec<TrackedFieldValues>, BTreeSet<Column>) {
        let mut fields = BTreeSet::new();
        let mut too_many = BTreeSet::new();
        for counted in DifferencesQuery::decode_counts(groups) {
            let (target, column) = match counted.category {
                DifferenceCategory::Value(column, _) => (&mut fields, column),
                DifferenceCategory::TooMany(column) => (&mut too_many, column),
                DifferenceCategory::All | DifferenceCategory::Other(_) => continue,
            };
            target.insert(column);
        }
        fields.retain(|column| !rare.contains(column));
        let with_all_values = |column| TrackedFieldValues {
            column,
            values: Vec::new(),
        };
        (
            fields.difference(&too_many).cloned().map(with_all_values).collect(),
            too_many,
        )
    }

    /// Plans a query that counts the spans with the values in `fields`, using whole traces and no time buckets.
    pub(super) fn trace_counts_plan(&self, tenant: TenantId, fields: Vec<TrackedFieldValues>) -> QueryPlan {
        self.span_groups_plan(tenant, fields, None, &[])
    }

    /// Like `trace_counts_plan`, but counts by interval.
    pub(super) fn trace_time_series_plan(&self, tenant: TenantId, fields: Vec<TrackedFieldValues>) -> QueryPlan {
        self.span_groups_plan(tenant, fields, self.intervals.bucket(), &[])
    }

    /// Plans a query that counts spans by the root of their trace and by interval.
    pub(super) fn root_counts_plan(&self, tenant: TenantId) -> QueryPlan {
        let roots = ROOT_FIELDS.map(|(field, _)| field);
        self.span_groups_plan(tenant, Vec::new(), self.intervals.bucket(), &roots)
    }

    fn span_groups_plan(
        &self,
        tenant: TenantId,
        fields: Vec<TrackedFieldValues>,
        bucket: Option<BucketSpec>,
        roots: &[TraceField],
    ) -> QueryPlan {
        let (filter, stages) = self.spans.filter_and_stages();
        let start = match bucket {
            Some(_) => Column::Field(SpanField::Start).into(),
            None => SpanExpr::Value(AttrValue::Empty),
        };
        let is_selected = SpanExpr::Holds(self.selection.clone().into());
        let mut by = vec![
            SpanGroupKey { expr: start, bucket },
            SpanGroupKey {
                expr: is_selected,
                bucket: None,
            },
        ];
        by.extend(roots.iter().map(|field| SpanGroupKey {
            expr: SpanExpr::Trace(*field),
            bucket: None,
        }));
        let functions = vec![SpanFunction {
            kind: FunctionKind::Count,
            input: None,
        }];
        let query = SpanGroupsQuery {
            stages,
            by,
            functions,
            per_field: fields,
        };
        QueryPlan {
            filter,
            ..self.plan_with_shape(tenant, QueryShape::SpanGroups(query))
        }
    }

    /// Plans a query that counts the spans with each value of each field. A comparison over time also counts the most
    /// frequent values by interval.
    pub(super) fn value_counts_plan(&self, tenant: TenantId) -> QueryPlan {
        let shape = if self.is_over_time() {
            QueryShape::DifferencesOverTime(self.bucketed_query(), self.max_values)
        } else {
            QueryShape::Differences(DifferencesQuery::new(self.selection.clone()))
        };
        self.plan_with_shape(tenant, shape)
    }

    /// Plans a query that counts the spans with the values in `fields` by interval.
    pub(super) fn time_series_plan(&self, tenant: TenantId, fields: Vec<TrackedFieldValues>) -> QueryPlan {
        self.plan_with_shape(tenant, QueryShape::DifferencesOf(self.bucketed_query(), fields))
    }

    fn bucketed_query(&self) -> DifferencesQuery {
        let selection = self.selection.clone();
        let time = self.intervals.bucket();
        DifferencesQuery { selection, time }
    }

    /// Decodes the value counts in `groups`. Also returns the values whose time series still have to be queried. `rare`
    /// are the attributes that were not queried.
    pub(super) fn decode_counts(
        &self,
        groups: &AggregateGroups,
        mut rare: BTreeSet<Column>,
    ) -> (CompareValueCounts, Vec<TrackedFieldValues>) {
        rare.extend(self.rare_attributes(groups));
        if self.is_over_time() {
            CompareValueCounts::for_multiple_intervals(self.intervals, groups, self.max_values, rare)
        } else {
            (
                CompareValueCounts::for_single_interval(self.intervals, groups, rare),
                Vec::new(),
            )
        }
    }

    fn plan_with_shape(&self, tenant: TenantId, shape: QueryShape) -> QueryPlan {
        QueryPlan {
            tenant,
            range: self.intervals.range(),
            filter: self.spans.filter_and_stages().0,
            shape,
        }
    }

    /// Builds the series of each attribute: one for each of its most frequent values, and one for the total of spans
    /// that have any value. The fields in `uncounted` were not counted. Root fields were counted only if `roots` has
    /// the result of [`Self::root_counts_plan`].
    ///
    /// # Errors
    /// Returns the errors of `reserve`.
    pub(super) fn build_series(
        &self,
        counts: CompareValueCounts,
        roots: Option<&AggregateGroups>,
        uncounted: &BTreeSet<Column>,
        reserve: ReserveMemoryFn<'_>,
    ) -> Result<Vec<TraceQlSeries>, QueryError> {
        let name = |column: &Column| Arc::from(column_to_attribute(column).to_string());
        let rare: Vec<Arc<str>> = counts.rare().iter().map(name).collect();
        let (fields, too_many) = counts.into_fields();
        let mut too_many: BTreeSet<Arc<str>> = too_many.union(uncounted).map(name).collect();
        let named = |((column, is_selected), values)| ((name(&column), is_selected), values);
        let mut fields: CountsByField<Arc<str>> = fields.into_iter().map(named).collect();
        match roots {
            Some(roots) => self.add_roots(roots, &mut fields)?,
            None => too_many.extend(ROOT_FIELDS.map(|(_, name)| Arc::from(name))),
        }
        let mut series = Vec::new();
        for ((name, is_selected), values) in fields {
            maybe_yield()?;
            reserve((self.max_values.min(values.len()) + 1) * self.intervals.len() * size_of::<f64>())?;
            if values.keys().flatten().count() > self.max_values {
                too_many.insert(name.clone());
            }
            self.add_field_series(&name, is_selected, values, &mut series);
        }
        for name in too_many {
            let labels = meta_labels(META_ERROR_LABEL, TOO_MANY_VALUES, &name, SeriesLabelValue::nil());
            series.push(TraceQlSeries::new(labels, Vec::new()));
        }
        for name in rare {
            let labels = meta_labels(META_ERROR_LABEL, TOO_MANY_ATTRIBUTES, &name, SeriesLabelValue::nil());
            series.push(TraceQlSeries::new(labels, Vec::new()));
        }
        series.sort_by(|a, b| a.labels.cmp(&b.labels));
        Ok(series)
    }

    /// Adds the result of [`Self::root_counts_plan`]. Spans of traces without a root have no value.
    fn add_roots(&self, groups: &AggregateGroups, fields: &mut CountsByField<Arc<str>>) -> Result<(), QueryError> {
        let Some(StateList::Count(counts)) = groups.states(0) else {
            return Ok(());
        };
        let names = ROOT_FIELDS.map(|(_, name)| (Arc::<str>::from(name), TraceQlAttribute::unscoped(name)));
        for (group, spans) in counts.iter().enumerate() {
            maybe_yield()?;
            let mut key = groups.key(group);
            let interval = self.interval_index(match key.next() {
                Some(GroupKeyValue::Int(time)) => Some(time),
                _ => None,
            });
            let is_selected = key.next() == Some(GroupKeyValue::Bool(true));
            for ((name, attribute), value) in names
                .iter()
                .zip(key)
                .filter(|(_, value)| *value != GroupKeyValue::Missing)
            {
                let values = fields.entry((name.clone(), is_selected)).or_default();
                let numbers = values.entry(Some(label_value(attribute, value))).or_default();
                numbers.extend(interval.map(|interval| (interval, spans.get() as f64)));
            }
        }
        Ok(())
    }

    /// Returns the interval that contains `time`, or `None` if it is outside the time range.
    fn interval_index(&self, time: Option<i64>) -> Option<usize> {
        time.map_or(Some(0), |time| self.intervals.index_of(time.cast_unsigned()))
    }

    /// Adds the series of one field.
    fn add_field_series(
        &self,
        name: &Arc<str>,
        is_selected: bool,
        mut values: CountsByValue,
        series: &mut Vec<TraceQlSeries>,
    ) {
        let (kind, total) = if is_selected {
            ("selection", "selection_total")
        } else {
            ("baseline", "baseline_total")
        };
        let all: Vec<(usize, f64)> = values.values().flatten().copied().collect();
        series.push(self.dense_series(meta_labels(META_TYPE_LABEL, total, name, SeriesLabelValue::nil()), all));
        values.remove(&None);
        let mut values: Vec<(Option<SeriesLabelValue>, IntervalValues)> = values.into_iter().collect();
        let spans = |numbers: &[(usize, f64)]| numbers.iter().map(|(_, spans)| spans).sum::<f64>();
        values.sort_by(|(_, a), (_, b)| spans(b).total_cmp(&spans(a)));
        let values = values.into_iter().take(self.max_values);
        series.extend(values.filter_map(|(value, numbers)| {
            Some(self.dense_series(meta_labels(META_TYPE_LABEL, kind, name, value?), numbers))
        }));
    }

    fn dense_series(&self, labels: Vec<SeriesLabel>, numbers: Vec<(usize, f64)>) -> TraceQlSeries {
        let mut values = vec![0.0; self.intervals.len()];
        for (interval, number) in numbers {
            if let Some(value) = values.get_mut(interval) {
                *value += number;
            }
        }
        TraceQlSeries::new(labels, values)
    }
}

fn meta_labels(meta_label: &str, meta_value: &str, name: &Arc<str>, value: SeriesLabelValue) -> Vec<SeriesLabel> {
    vec![
        (meta_label.into(), SeriesLabelValue::Str(meta_value.into())),
        (name.clone(), value),
    ]
}
