//! Translates a PromQL selector for one metric into a query plan.

use super::buckets::{SelectedBucket, select_buckets};
use super::label::{self, AttributeLabels, LabelSource, builtin_labels};
use super::metric::{
    BUCKET_LABEL, CALL_BUCKETS, DurationHistogramSpec, MetricValueKind, NAME_LABEL, SpanMetricDef, SpanMetricFamily,
};
use super::pushdown::matcher_to_filter;
use super::quiet_series::QuietSeriesLookback;
use super::selector::series_name;
use common_model::ids::TenantId;
use common_plan::contract::QueryError;
use common_plan::query::graph::{CallFunction, CallKey, CallSide, ServiceGraphQuery};
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, FunctionKind, GroupKey, Predicate, QueryPlan, QueryShape, SpanField,
    SpanFilter,
};
use promql_parser::label::Matcher;
use std::collections::BTreeSet;
use vtselect_runner::query::windows::SlidingWindows;

/// A request for the values of one metric over time windows.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct MetricSelection {
    pub(super) metric: &'static SpanMetricDef,
    /// Alternative lists of matchers. A series must satisfy all matchers of at least one list.
    pub(super) matchers: Vec<Vec<Matcher>>,
    pub(super) label_set: KeptLabels,
    pub(super) windows: SlidingWindows,
    pub(super) window_function: SelectionWindowFunction,
    /// True if a window without spans has no value, even if the series has spans at other times. `absent()` needs this.
    pub(super) has_gaps: bool,
    pub(super) quiet_series: QuietSeriesLookback,
}

/// The labels that the series of a selection keep.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum KeptLabels {
    /// The metric's built-in labels, those used by matchers, and these.
    BuiltinAnd(BTreeSet<String>),
    /// Only these labels.
    Only(BTreeSet<String>),
    /// The built-in labels and those used by matchers, except these.
    BuiltinExcept(BTreeSet<String>),
}

impl KeptLabels {
    pub(super) fn builtin() -> Self {
        Self::BuiltinAnd(BTreeSet::new())
    }

    /// Returns these labels plus all built-in labels, which distinguish the series.
    pub(super) fn with_builtin(&self) -> Self {
        match self {
            Self::BuiltinAnd(labels) | Self::Only(labels) => Self::BuiltinAnd(labels.clone()),
            Self::BuiltinExcept(_) => Self::builtin(),
        }
    }

    /// Adds labels.
    pub(super) fn including(mut self, added: &[String]) -> Self {
        match &mut self {
            Self::BuiltinAnd(labels) | Self::Only(labels) => labels.extend(added.iter().cloned()),
            Self::BuiltinExcept(labels) => labels.retain(|label| !added.contains(label)),
        }
        self
    }

    /// Removes labels that were to be kept in addition to the built-in ones.
    pub(super) fn excluding(mut self, removed: &[String]) -> Self {
        match &mut self {
            Self::BuiltinAnd(labels) | Self::Only(labels) => labels.retain(|label| !removed.contains(label)),
            Self::BuiltinExcept(labels) => labels.extend(removed.iter().cloned()),
        }
        self
    }
}

/// How the spans of a window are turned into a sample value.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum SelectionWindowFunction {
    /// The unchanged total, for a selector without a range.
    Instant,
    /// The total of the window, as in `increase()`.
    Increase,
    /// The total per second, as in `rate()`.
    Rate,
    /// This quantile of the values of a histogram.
    Quantile(f64),
    /// The variance of the values of a histogram.
    Variance,
}

/// A selection with its query plan.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct PlannedSelection {
    pub(super) selection: MetricSelection,
    pub(super) plan: QueryPlan,
    /// Each label with its source and the index of its first value in the group key.
    pub(super) labels: Vec<(String, LabelSource, usize)>,
    /// Number of trailing values in the group key that identify the time bucket.
    pub(super) time_key_count: usize,
    /// Indexes of the plan's functions that this selection uses.
    pub(super) function_indexes: Vec<usize>,
    /// The buckets that the matchers select, if the metric has any.
    pub(super) buckets: Vec<SelectedBucket>,
}

impl MetricSelection {
    /// Returns the name under which the metric was selected.
    pub(super) fn name(&self) -> &str {
        series_name(self.metric, &self.matchers)
    }

    /// True if a label is either an attribute or, if there is none, a field of the span.
    pub(super) fn has_fallback_label(&self) -> bool {
        let mut needed = self.required_labels(&AttributeLabels::default()).into_iter();
        needed.any(|label| label::fallback_source(self.metric.family, &label::sanitize_name(&label)).is_some())
    }

    /// Returns the labels that are needed to distinguish series and to evaluate the matchers.
    pub(super) fn required_labels(&self, attributes: &AttributeLabels) -> BTreeSet<String> {
        let mut needed = match &self.label_set {
            KeptLabels::BuiltinAnd(kept) | KeptLabels::Only(kept) => kept.clone(),
            KeptLabels::BuiltinExcept(_) => BTreeSet::new(),
        };
        // For resources, all labels are needed to decide whether a series exists.
        let is_resource_metric = self.metric.family == SpanMetricFamily::Resources;
        if self.metric.value_kind == MetricValueKind::Info || !matches!(self.label_set, KeptLabels::Only(_)) {
            needed.extend(
                builtin_labels(self.metric.family)
                    .iter()
                    .map(|label| (*label).to_owned()),
            );
        }
        if is_resource_metric {
            needed.extend(attributes.labels(self.metric.family));
        }
        needed.extend(self.matchers.iter().flatten().map(|matcher| matcher.name.clone()));
        needed.retain(|label| label != NAME_LABEL && label != BUCKET_LABEL);
        needed
    }

    /// True if the stored attribute names are needed to plan this selection.
    pub(super) fn needs_attributes(&self) -> bool {
        let mut needed = self.required_labels(&AttributeLabels::default()).into_iter();
        self.metric.family == SpanMetricFamily::Resources
            || needed.any(|label| label::is_attribute(self.metric.family, &label))
    }

    /// Builds the query plan.
    ///
    /// # Errors
    /// Fails if the windows need too many time buckets.
    pub(super) fn prepare(
        self,
        tenant: TenantId,
        attributes: &AttributeLabels,
    ) -> Result<PlannedSelection, QueryError> {
        let mut labels = Vec::new();
        let mut by = Vec::new();
        for name in self.required_labels(attributes) {
            let Some(source) = label::label_source(self.metric.family, &name, attributes) else {
                continue;
            };
            let first = by.len();
            if let LabelSource::Columns { side, columns, .. } = &source {
                by.extend(columns.iter().map(|column| CallKey {
                    side: *side,
                    key: GroupKey::from(column.clone()),
                }));
            }
            labels.push((name, source, first));
        }
        let time_keys = self.windows.group_keys()?;
        let time_key_count = time_keys.len();
        by.extend(time_keys.into_iter().map(|key| CallKey {
            side: CallSide::Call,
            key,
        }));
        let (shape, functions) = self.shape(by);
        let plan = QueryPlan {
            tenant,
            range: self.windows.range(),
            filter: self.matcher_filter(&labels).and(self.metric_filter()),
            shape,
        };
        Ok(PlannedSelection {
            function_indexes: functions,
            buckets: self.buckets(),
            selection: self,
            plan,
            labels,
            time_key_count,
        })
    }

    /// Returns the filter for the spans that the metric covers.
    fn metric_filter(&self) -> SpanFilter {
        match self.metric.family {
            SpanMetricFamily::GenAi(spans) => spans.filter(),
            _ => SpanFilter::All,
        }
    }

    /// Returns the column that is summed or bucketed.
    fn measured_column(&self) -> Column {
        match self.metric.family {
            SpanMetricFamily::GenAi(spans) => spans.measured_column(),
            _ => Column::Field(SpanField::Duration),
        }
    }

    /// Returns a span filter implied by the matchers, so that fewer spans are read.
    fn matcher_filter(&self, labels: &[(String, LabelSource, usize)]) -> SpanFilter {
        let [matchers] = self.matchers.as_slice() else {
            return SpanFilter::All;
        };
        if self.metric.family == SpanMetricFamily::Calls {
            return SpanFilter::All;
        }
        let conditions = matchers.iter().filter_map(|matcher| {
            match labels.iter().find(|(name, ..)| *name == matcher.name) {
                Some((_, source, _)) => Some(matcher_to_filter(matcher, source)),
                None if [NAME_LABEL, BUCKET_LABEL].contains(&matcher.name.as_str()) => None,
                // No span has this label.
                None => (!matcher.is_match("")).then_some(SpanFilter::None),
            }
        });
        conditions.fold(SpanFilter::All, SpanFilter::and)
    }

    /// Returns the shape of the plan, and the indexes of the functions that this selection uses.
    fn shape(&self, by: Vec<CallKey>) -> (QueryShape, Vec<usize>) {
        if self.metric.family == SpanMetricFamily::Calls {
            let required = self.call_functions();
            let all = service_graph_functions();
            let indexes = required
                .iter()
                .map(|function| all.iter().position(|candidate| candidate == function));
            // For a single window, computing all functions costs little more, and lets queries for other metrics share
            // the same plan.
            return match indexes
                .collect::<Option<Vec<usize>>>()
                .filter(|_| self.windows.count == 1)
            {
                Some(indexes) => (
                    QueryShape::ServiceGraph(ServiceGraphQuery { by, functions: all }),
                    indexes,
                ),
                None => {
                    let indexes = (0..required.len()).collect();
                    (
                        QueryShape::ServiceGraph(ServiceGraphQuery {
                            by,
                            functions: required,
                        }),
                        indexes,
                    )
                }
            };
        }
        let by = by.into_iter().map(|by| by.key).collect();
        let functions = self.span_functions();
        let indexes = (0..functions.len()).collect();
        (QueryShape::Aggregate(AggregateQuery { by, functions }), indexes)
    }

    fn call_functions(&self) -> Vec<CallFunction> {
        if self.metric.is_message_wait() {
            return vec![CallFunction::Waits];
        }
        match (self.metric.value_kind, self.window_function) {
            (
                MetricValueKind::Buckets(unit),
                SelectionWindowFunction::Quantile(_) | SelectionWindowFunction::Variance,
            ) => {
                vec![CallFunction::Times(unit.side)]
            }
            (MetricValueKind::Buckets(unit), _) => {
                let within = |nanos: u64| CallFunction::Within { side: unit.side, nanos };
                let buckets = self.buckets().into_iter().filter_map(|bucket| bucket.nanos).map(within);
                buckets.chain([CallFunction::Calls]).collect()
            }
            (MetricValueKind::Sum(unit), _) => vec![CallFunction::Time(unit.side)],
            (MetricValueKind::Failures, _) => vec![CallFunction::Failed],
            (MetricValueKind::Count | MetricValueKind::Info | MetricValueKind::Total { .. }, _) => {
                vec![CallFunction::Calls]
            }
        }
    }

    /// Returns the aggregate functions over spans. The last one is the span count, except for quantiles.
    fn span_functions(&self) -> Vec<AggregateFunction> {
        let measured = self.measured_column();
        let function = |kind, columns| AggregateFunction {
            kind,
            columns,
            condition: None,
        };
        let count = || function(FunctionKind::Count, Vec::new());
        match (self.metric.value_kind, self.window_function) {
            // The state of any quantile has the whole distribution.
            (MetricValueKind::Buckets(_), SelectionWindowFunction::Variance) => {
                vec![function(FunctionKind::Quantile { at: vec![0.5] }, vec![measured])]
            }
            (MetricValueKind::Buckets(_), SelectionWindowFunction::Quantile(phi)) => {
                vec![function(FunctionKind::Quantile { at: vec![phi] }, vec![measured])]
            }
            (MetricValueKind::Buckets(_), _) => {
                let within = |nanos: u64| AggregateFunction {
                    condition: Some(duration_at_most(measured.clone(), nanos)),
                    ..count()
                };
                let buckets = self.buckets().into_iter().filter_map(|bucket| bucket.nanos).map(within);
                buckets.chain([count()]).collect()
            }
            (MetricValueKind::Sum(_) | MetricValueKind::Total { .. }, _) => {
                vec![function(FunctionKind::Sum, vec![measured]), count()]
            }
            (MetricValueKind::Count | MetricValueKind::Failures | MetricValueKind::Info, _) => vec![count()],
        }
    }

    fn buckets(&self) -> Vec<SelectedBucket> {
        let histogram = self.metric.buckets();
        histogram.map_or_else(Vec::new, |histogram| select_buckets(histogram, &self.matchers))
    }

    /// Returns the unit and buckets if the metric is the `_sum` or `_bucket` series of a histogram.
    pub(super) fn histogram_spec(&self) -> Option<DurationHistogramSpec> {
        match self.metric.value_kind {
            MetricValueKind::Sum(unit) | MetricValueKind::Buckets(unit) => Some(unit),
            _ => None,
        }
    }
}

/// Returns a filter for durations of at most `nanos`. Computed durations may be fractional.
fn duration_at_most(duration: Column, nanos: u64) -> SpanFilter {
    let within = match duration {
        Column::Computed(_) => Predicate::Number {
            min: 0.0,
            max: nanos as f64,
        },
        _ => Predicate::Int {
            min: 0,
            max: nanos.into(),
        },
    };
    SpanFilter::Test(duration, within)
}

/// Returns all functions that Grafana's service graph requests per edge, in several concurrent queries.
fn service_graph_functions() -> Vec<CallFunction> {
    let side = CallSide::Server;
    let within = |(_, nanos): &(&str, u64)| CallFunction::Within { side, nanos: *nanos };
    let totals = [CallFunction::Calls, CallFunction::Failed, CallFunction::Time(side)];
    totals.into_iter().chain(CALL_BUCKETS.iter().map(within)).collect()
}
