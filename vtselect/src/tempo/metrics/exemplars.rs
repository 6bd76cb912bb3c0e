//! Exemplars: sample spans of a series with their trace ids, which let users jump from a data point to a trace.

use super::attributes::{attribute_to_columns, attribute_to_expr, label_value};
use super::function::{IntervalAggregation, OverTimeFunction};
use super::series::{SeriesExemplar, SeriesLabel, SeriesLabelValue, TraceQlSeries};
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::query::traces::SummariesQuery;
use common_plan::query::{
    Column, ColumnRows, GroupKeyValue, QueryPlan, QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection,
    RowsQuery, SpanExpr, SpanField, TraceOrder,
};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use vtselect_traceql::ast::{SpansetExpr, TraceQlAggregateOp, TraceQlStage};
use vtselect_traceql::attribute::{AttributeName, IntrinsicField, TraceQlAttribute};

/// Number of spans read per exemplar, because all spans of one trace yield only one exemplar.
const SPANS_PER_EXEMPLAR: usize = 4;

/// Number of time subranges that are searched for exemplars separately. The first matches of a single query would be
/// close together in time.
const SUBRANGE_COUNT: u64 = 4;

/// Plans the exemplar queries of one metrics function and attaches their results to its series.
pub(super) struct ExemplarFinder {
    function: Arc<OverTimeFunction>,
    count: usize,
    attributes: Vec<TraceQlAttribute>,
    source: ExemplarSource,
}

/// Where exemplar spans are read from.
enum ExemplarSource {
    /// Columns, starting with [`IDENTITY_FIELDS`]. `indices` has the positions of each attribute's columns.
    Columns {
        columns: Vec<Column>,
        indices: Vec<Vec<usize>>,
    },
    /// Whole traces.
    Traces,
}

/// Fields that are read for every span.
const IDENTITY_FIELDS: [SpanField; 2] = [SpanField::TraceId, SpanField::Start];

/// A span that may become an exemplar.
struct ExemplarCandidate {
    start: u64,
    /// One value per attribute.
    labels: Vec<SeriesLabelValue>,
    measured: Option<f64>,
}

impl ExemplarFinder {
    /// Returns `None` if no exemplars are requested.
    pub(super) fn new(function: &Arc<OverTimeFunction>, stages: &[TraceQlStage], count: usize) -> Option<Self> {
        if count == 0 {
            return None;
        }
        // The `by` attributes, which identify a series, come first.
        let mut attributes: Vec<TraceQlAttribute> = function
            .by
            .iter()
            .chain(function.measured_attribute())
            .cloned()
            .collect();
        let (plan, _) = function.plan(TenantId::default());
        let needs_traces = matches!(plan.shape, QueryShape::SpanGroups(_));
        visit_stage_attributes(stages, &mut |attribute| {
            // Ids, and attributes that need the whole trace when only columns are read, do not become labels.
            let is_id = matches!(
                attribute.name,
                AttributeName::Intrinsic(IntrinsicField::TraceId | IntrinsicField::SpanId, _)
            );
            let is_readable = needs_traces || attribute_to_columns(attribute).is_some();
            if is_readable && !is_id && !attributes.contains(attribute) {
                attributes.push(attribute.clone());
            }
        });
        let source = if needs_traces {
            ExemplarSource::Traces
        } else {
            ExemplarSource::from_attributes(&attributes)?
        };
        Some(Self {
            function: function.clone(),
            count,
            attributes,
            source,
        })
    }

    /// Returns the plans that find exemplars in each time subrange.
    pub(super) fn plans(&self, tenant: TenantId) -> Vec<QueryPlan> {
        // Reuse the filter of the function's plan, which excludes spans without a measured value.
        let (plan, _) = self.function.plan(tenant);
        let subranges = split_range(plan.range, SUBRANGE_COUNT.min(self.count as u64));
        let count = self.count.div_ceil(subranges.len().max(1));
        let shapes: Vec<QueryShape> = match (&self.source, &plan.shape) {
            (ExemplarSource::Traces, QueryShape::SpanGroups(query)) => vec![QueryShape::Summaries(SummariesQuery {
                stages: query.stages.clone(),
                ..SummariesQuery::new(count, TraceOrder::Newest, SPANS_PER_EXEMPLAR, self.exprs())
            })],
            (ExemplarSource::Columns { columns, .. }, _) => {
                let rows_shape = |order| {
                    QueryShape::Rows(RowsQuery {
                        projection: RowProjection::Columns(columns.clone()),
                        order,
                        limit: Some(count * SPANS_PER_EXEMPLAR),
                    })
                };
                self.row_orders().into_iter().map(rows_shape).collect()
            }
            (ExemplarSource::Traces, _) => return Vec::new(),
        };
        let plans_for_range = |range: TimeRange| {
            let plan = &plan;
            shapes.iter().map(move |shape| QueryPlan {
                range,
                shape: shape.clone(),
                ..plan.clone()
            })
        };
        subranges.into_iter().flat_map(plans_for_range).collect()
    }

    /// Returns the orders in which spans are read. Spans near a maximum or a high quantile are rare, so an arbitrary
    /// sample would miss them.
    fn row_orders(&self) -> Vec<RowOrder> {
        let descending = match &self.function.measure {
            IntervalAggregation::Summary(TraceQlAggregateOp::Min, _) => false,
            IntervalAggregation::Summary(TraceQlAggregateOp::Max, _) => true,
            IntervalAggregation::Quantiles(_, quantiles) if quantiles.iter().any(|quantile| *quantile > 0.5) => true,
            _ => return vec![RowOrder::Any],
        };
        let columns = self
            .function
            .measured_attribute()
            .and_then(attribute_to_columns)
            .unwrap_or_default();
        let extreme = columns
            .into_iter()
            .take(1)
            .map(|column| RowOrder::ByNumber { column, descending });
        std::iter::once(RowOrder::Any).chain(extreme).collect()
    }

    fn exprs(&self) -> Vec<SpanExpr> {
        self.attributes.iter().map(attribute_to_expr).collect()
    }

    /// Attaches exemplars to the series that they belong to. Uses one span per trace, and gives each series about the
    /// same number.
    pub(super) fn attach_to(&self, series: &mut [TraceQlSeries], results: &[QueryResult]) {
        let mut traces: BTreeMap<String, ExemplarCandidate> = BTreeMap::new();
        self.for_each_candidate(results, &mut |trace, candidate| {
            let is_earliest = traces
                .get(&trace)
                .is_none_or(|existing| candidate.start < existing.start);
            if is_earliest {
                traces.insert(trace, candidate);
            }
        });
        let mut series_by_labels: HashMap<Vec<Option<String>>, Vec<usize>> = HashMap::new();
        let by: Vec<String> = self.function.by.iter().map(ToString::to_string).collect();
        for (index, series) in series.iter().enumerate() {
            // A series has no label for an attribute that its spans lack.
            let value = |name: &String| series.labels.iter().find(|(label_name, _)| **label_name == **name);
            let labels = by.iter().map(|name| label_key(&value(name)?.1));
            series_by_labels.entry(labels.collect()).or_default().push(index);
        }
        let mut exemplars_by_series: BTreeMap<usize, Vec<(f64, SeriesExemplar)>> = BTreeMap::new();
        for (trace, candidate) in traces {
            let labels: Vec<Option<String>> = candidate.labels.iter().take(by.len()).map(label_key).collect();
            let Some(interval) = self.function.intervals.index_of(candidate.start) else {
                continue;
            };
            let indices = series_by_labels.get(&labels).map_or(&[][..], Vec::as_slice);
            if let Some((distance, index)) = self.nearest_series(series, indices, interval, candidate.measured) {
                let exemplars = exemplars_by_series.entry(index).or_default();
                exemplars.push((distance, self.build_exemplar(trace, candidate, interval)));
            }
        }
        for exemplars in exemplars_by_series.values_mut() {
            exemplars.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        }
        for (index, (_, exemplar)) in round_robin(exemplars_by_series).take(self.count) {
            if let Some(series) = series.get_mut(index) {
                series.exemplars.push(exemplar);
            }
        }
    }

    /// Calls `visit` with the trace id and the candidate for each span in `results`.
    fn for_each_candidate(&self, results: &[QueryResult], visit: &mut dyn FnMut(String, ExemplarCandidate)) {
        for result in results {
            match result {
                QueryResult::Rows { parts, .. } => {
                    let parts = parts.iter().filter_map(|part| match part {
                        ResultRowBatch::Columns(rows) => Some(rows),
                        ResultRowBatch::Spans(_) => None,
                    });
                    for rows in parts {
                        let found = (0..rows.len).filter_map(|row| self.candidate_from_row(rows, row));
                        found.for_each(|(trace, found)| visit(trace, found));
                    }
                }
                QueryResult::Summaries { found, .. } => {
                    let exprs = self.exprs();
                    for trace in found {
                        let spans = trace.sets.iter().flat_map(|set| &set.spans);
                        let in_range = spans.filter(|span| self.function.intervals.index_of(span.start.0).is_some());
                        for span in in_range {
                            let values = exprs.iter().zip(&span.values);
                            let values = values.map(|(expr, value)| Some((decoding_column(expr), value.clone()?)));
                            visit(trace.trace_id.to_string(), self.build_candidate(span.start.0, values));
                        }
                    }
                }
                _ => {}
            }
        }
    }

    /// Returns the trace id and the candidate for one row.
    fn candidate_from_row(&self, rows: &ColumnRows, row: usize) -> Option<(String, ExemplarCandidate)> {
        let ExemplarSource::Columns { columns, indices } = &self.source else {
            return None;
        };
        let value = |index: usize| rows.columns.get(index)?.get(row);
        let AttrValue::Str(trace) = value(0)? else { return None };
        let AttrValue::Int(start) = value(1)? else { return None };
        let values = indices.iter().map(|indices| {
            let mut indices = indices.iter();
            indices.find_map(|index| Some((columns.get(*index)?.clone(), value(*index)?)))
        });
        Some((trace.to_string(), self.build_candidate(start.cast_unsigned(), values)))
    }

    /// Builds a candidate from the attribute values of a span.
    fn build_candidate(
        &self,
        start: u64,
        values: impl Iterator<Item = Option<(Column, AttrValue)>>,
    ) -> ExemplarCandidate {
        let mut measured = None;
        let mut labels = Vec::with_capacity(self.attributes.len());
        for (attribute, found) in self.attributes.iter().zip(values) {
            let mut text = String::new();
            labels.push(match &found {
                Some((column, value)) => label_value(attribute, GroupKeyValue::from_value(column, value, &mut text)),
                None => label_value(attribute, GroupKeyValue::Missing),
            });
            if self.function.measured_attribute() == Some(attribute) {
                measured = found.and_then(|(_, value)| match value {
                    AttrValue::Int(number) => Some(self.function.to_output_unit(number as f64)),
                    AttrValue::Double(number) => Some(self.function.to_output_unit(number)),
                    _ => None,
                });
            }
        }
        ExemplarCandidate {
            start,
            labels,
            measured,
        }
    }

    /// Picks the series that a span belongs to among those with its labels, based on the histogram bucket or quantile.
    /// Returns the distance between the span's value and the series' value in that interval, and the index of the
    /// series.
    fn nearest_series(
        &self,
        series: &[TraceQlSeries],
        indices: &[usize],
        interval: usize,
        measured: Option<f64>,
    ) -> Option<(f64, usize)> {
        let distance = |index: &usize| {
            let series = series.get(*index)?;
            let measured = measured.unwrap_or_default();
            match (&self.function.measure, series.labels.last()) {
                (IntervalAggregation::Histogram(_), Some((_, SeriesLabelValue::Double(end)))) => {
                    (measured <= *end).then_some(end - measured)
                }
                (
                    IntervalAggregation::Quantiles(..)
                    | IntervalAggregation::Summary(TraceQlAggregateOp::Min | TraceQlAggregateOp::Max, _),
                    _,
                ) => Some((series.value(interval)? - measured).abs()),
                _ => Some(0.0),
            }
        };
        let distances = indices.iter().filter_map(|index| Some((distance(index)?, *index)));
        distances.min_by(|(a, _), (b, _)| a.total_cmp(b))
    }

    fn build_exemplar(&self, trace: String, candidate: ExemplarCandidate, interval: usize) -> SeriesExemplar {
        let names = self.attributes.iter().map(|attribute| attribute.to_string().into());
        let mut labels: Vec<SeriesLabel> = names.zip(candidate.labels).collect();
        labels.push(("trace:id".into(), SeriesLabelValue::Str(trace.into())));
        let value = match self.function.measure {
            IntervalAggregation::Count { .. } | IntervalAggregation::Histogram(_) => None,
            IntervalAggregation::Summary(..) | IntervalAggregation::Quantiles(..) => candidate.measured,
        };
        SeriesExemplar {
            labels,
            start: candidate.start,
            interval,
            value,
        }
    }
}

impl ExemplarSource {
    /// Returns `None` if an attribute has no column.
    fn from_attributes(attributes: &[TraceQlAttribute]) -> Option<Self> {
        let mut columns = IDENTITY_FIELDS.map(Column::Field).to_vec();
        let mut indices = Vec::with_capacity(attributes.len());
        for attribute in attributes {
            let attribute_columns = attribute_to_columns(attribute)?;
            let first = columns.len();
            indices.push((first..first + attribute_columns.len()).collect());
            columns.extend(attribute_columns);
        }
        Some(Self::Columns { columns, indices })
    }
}

/// Returns a hashable key for a label value, or `None` for the value of spans that lack the attribute.
fn label_key(value: &SeriesLabelValue) -> Option<String> {
    match value {
        SeriesLabelValue::Str(text) if &**text == "nil" => None,
        value => Some(format!("{value:?}")),
    }
}

/// Yields the first item of each list, then the second item of each list, and so on.
fn round_robin<T>(lists: BTreeMap<usize, Vec<T>>) -> impl Iterator<Item = (usize, T)> {
    let number_items = |(index, list): (usize, Vec<T>)| (0..).zip(list).map(move |(round, item)| (round, index, item));
    let mut all: Vec<(usize, usize, T)> = lists.into_iter().flat_map(number_items).collect();
    all.sort_by_key(|(round, index, _)| (*round, *index));
    all.into_iter().map(|(_, index, item)| (index, item))
}

/// Returns the column whose rules are used to decode the values of `expr`. For a computed expression, zero is a value
/// rather than a missing one.
fn decoding_column(expr: &SpanExpr) -> Column {
    match expr {
        SpanExpr::Column(column) => column.clone(),
        _ => Column::span(""),
    }
}

/// Splits a time range into `count` parts, or fewer if it is too short.
fn split_range(range: TimeRange, count: u64) -> Vec<TimeRange> {
    let length = (range.end.0.saturating_sub(range.start.0) / count.max(1)).max(1);
    let mut parts = Vec::new();
    let mut start = range.start.0;
    while start <= range.end.0 {
        let is_last = parts.len() as u64 + 1 >= count;
        let end = if is_last {
            range.end.0
        } else {
            range.end.0.min(start.saturating_add(length - 1))
        };
        parts.push(TimeRange::new(UnixNanos(start), UnixNanos(end)));
        let Some(next) = end.checked_add(1) else { break };
        start = next;
    }
    parts
}

/// Calls `visit` with each attribute that the span filters in `stages` refer to.
fn visit_stage_attributes(stages: &[TraceQlStage], visit: &mut dyn FnMut(&TraceQlAttribute)) {
    for stage in stages {
        if let TraceQlStage::Spans(spans) = stage {
            visit_spanset_attributes(spans, visit);
        }
    }
}

fn visit_spanset_attributes(spans: &SpansetExpr, visit: &mut dyn FnMut(&TraceQlAttribute)) {
    match spans {
        SpansetExpr::Filter(field) => field.for_each_attribute(visit),
        SpansetExpr::Combined(_, sides) => {
            visit_spanset_attributes(&sides.0, visit);
            visit_spanset_attributes(&sides.1, visit);
        }
        SpansetExpr::Pipeline(stages) => visit_stage_attributes(stages, visit),
        SpansetExpr::ResolvedLink(spans, _) => visit_spanset_attributes(spans, visit),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subranges_cover_the_range_without_overlap() {
        for (start, end, count) in [(10, 110, 4), (10, 12, 4), (5, 5, 4), (0, u64::MAX, 4), (0, 9, 1)] {
            let parts = split_range(TimeRange::new(UnixNanos(start), UnixNanos(end)), count);
            assert!(parts.len() as u64 <= count, "{parts:?}");
            assert_eq!((parts[0].start.0, parts[parts.len() - 1].end.0), (start, end));
            for pair in parts.windows(2) {
                assert_eq!(pair[0].end.0 + 1, pair[1].start.0, "{parts:?}");
            }
        }
    }
}
