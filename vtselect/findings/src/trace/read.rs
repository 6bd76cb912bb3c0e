//! Storage queries for trace outlines, and for the spans and statistics that they are compared with.

use super::analysis::AnalyzedTrace;
use super::outline::{OutlineStrings, TraceOutline};
use super::records::OutlineRecord;
use crate::reader::{id_filter, strings_filter};
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::{Span, Trace};
use common_model::time::TimeRange;
use common_model::value::AttrValue;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::derived::{DerivedField, Outcome};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, ColumnAccess as _, ColumnRows, GroupKey, Predicate,
    QueryPlan, QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowValues, RowsQuery, SpanField,
    SpanFilter,
};
use common_plan::schedule::{maybe_yield, reserve_memory};
use hashbrown::HashMap;
use std::sync::Arc;
use vtselect_runner::query::QuerySession;

/// Memory needed per span while it is read and analyzed.
const BYTES_PER_SPAN: usize = 256;

/// The fields read for each span, in the order that [`OutlineCollector::parse_record`] expects.
const OUTLINE_FIELDS: [SpanField; 7] = [
    SpanField::SpanId,
    SpanField::ParentSpanId,
    SpanField::Start,
    SpanField::Duration,
    SpanField::Kind,
    SpanField::StatusCode,
    SpanField::Name,
];

/// Reads traces within the limits of one request. All its errors come from executing query plans.
#[derive(Clone, Copy)]
pub struct TraceReader<'a> {
    pub session: &'a QuerySession,
    pub tenant: TenantId,
}

impl TraceReader<'_> {
    /// Returns the outlines in the order of `ids`, omitting unknown traces. Each span gets the first of `attributes`
    /// for which it has a value. If the session truncates huge traces, their outlines have only some of their spans.
    pub async fn outlines(self, ids: &[TraceId], attributes: Vec<Column>) -> Result<Vec<TraceOutline>, QueryError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let filter = id_filter(SpanField::TraceId, ids);
        let max_spans = self.max_outline_spans();
        let query = RowsQuery {
            limit: max_spans.map(|spans| spans.saturating_add(1)),
            ..outline_query(ids, attributes)
        };
        let mut parts = self.rows(TimeRange::ALL, filter, query.clone()).await?;
        let span_count: usize = parts.iter().map(ResultRowBatch::len).sum();
        if max_spans.is_some_and(|max_spans| span_count > max_spans) {
            drop(parts);
            parts = self.truncated_rows(ids, query.projection).await?;
        }
        let ids = ids.to_vec();
        self.session.run_on_pool(move |_| build_outlines(&ids, &parts)).await
    }

    /// Returns the number of spans above which outlines are truncated, or `None` if they never are.
    fn max_outline_spans(self) -> Option<usize> {
        let context = self.session.context();
        let free = context.memory_limit().saturating_sub(context.memory_used());
        Some(context.trace_limit()?.spans.min(free / BYTES_PER_SPAN))
    }

    /// Fetches traces by id, so that the stores select the spans of those that are too large, and projects them.
    async fn truncated_rows(
        self,
        ids: &[TraceId],
        projection: RowProjection,
    ) -> Result<Vec<ResultRowBatch>, QueryError> {
        let plan = QueryPlan::traces_by_id(self.tenant, ids.to_vec());
        let (QueryResult::Traces { found, .. }, RowProjection::Columns(columns)) =
            (self.session.execute(plan).await?, projection)
        else {
            return Err(QueryError::unexpected());
        };
        let project = move |_: &QueryContext| {
            let traces = found.iter().map(|found| project_spans(&found.trace.spans, &columns));
            traces.collect()
        };
        self.session.run_on_pool(project).await
    }

    /// Like `outlines`, but also analyzes each trace.
    pub async fn analyzed_traces(
        self,
        ids: &[TraceId],
        attributes: Vec<Column>,
    ) -> Result<Vec<AnalyzedTrace>, QueryError> {
        let outlines = self.outlines(ids, attributes).await?;
        let analyze = move |_: &_| outlines.into_iter().map(AnalyzedTrace::new).collect();
        self.session.run_on_pool(analyze).await
    }

    /// Analyzes one trace with the derived operations and the errors of its spans. `None` if it is unknown.
    pub async fn detailed_trace(self, id: TraceId) -> Result<Option<AnalyzedTrace>, QueryError> {
        let Some(outline) = self.outlines(&[id], Vec::new()).await?.pop() else {
            return Ok(None);
        };
        let outline = self.with_details(outline).await?;
        let analyze = move |_: &QueryContext| AnalyzedTrace::new(outline).map(Some);
        self.session.run_on_pool(analyze).await
    }

    /// Returns the given spans of a trace with all their data, sorted by start time.
    pub async fn spans_by_id(self, trace: TraceId, ids: &[SpanId]) -> Result<Vec<Span>, QueryError> {
        let filter = id_filter(SpanField::TraceId, [trace]).and(id_filter(SpanField::SpanId, ids));
        // The client and server spans of a call may share an id, and a faulty sender may use one id for all spans.
        let spans = self.spans(TimeRange::ALL, filter, Some((4 * ids.len().max(1), RowOrder::Any)));
        Ok(Trace::new(trace, spans.await?).spans)
    }

    /// True if the trace has at least one stored span.
    pub async fn is_stored(self, trace: TraceId) -> Result<bool, QueryError> {
        let filter = id_filter(SpanField::TraceId, [trace]);
        Ok(!self
            .spans(TimeRange::ALL, filter, Some((1, RowOrder::Any)))
            .await?
            .is_empty())
    }

    async fn query(self, range: TimeRange, filter: SpanFilter, shape: QueryShape) -> Result<QueryResult, QueryError> {
        let plan = QueryPlan {
            tenant: self.tenant,
            range,
            filter,
            shape,
        };
        self.session.execute(plan).await
    }

    pub(super) async fn rows(
        self,
        range: TimeRange,
        filter: SpanFilter,
        query: RowsQuery,
    ) -> Result<Vec<ResultRowBatch>, QueryError> {
        self.query(range, filter, QueryShape::Rows(query)).await?.into_rows()
    }

    /// Returns full spans, in any order. A limit applies to each storage node separately.
    pub(super) async fn spans(
        self,
        range: TimeRange,
        filter: SpanFilter,
        limit_and_order: Option<(usize, RowOrder)>,
    ) -> Result<Vec<Span>, QueryError> {
        let query = limit_and_order.map_or(all_rows(RowProjection::Spans), |(limit, order)| RowsQuery {
            projection: RowProjection::Spans,
            order,
            limit: Some(limit),
        });
        Ok(ResultRowBatch::into_spans(self.rows(range, filter, query).await?))
    }

    pub(super) async fn groups(
        self,
        range: TimeRange,
        filter: SpanFilter,
        by: Vec<Column>,
        functions: Vec<AggregateFunction>,
    ) -> Result<AggregateGroups, QueryError> {
        let by = by.into_iter().map(GroupKey::from).collect();
        let shape = QueryShape::Aggregate(AggregateQuery { by, functions });
        self.query(range, filter, shape).await?.into_groups()
    }
}

fn project_spans(spans: &[Span], columns: &[Column]) -> Result<ResultRowBatch, QueryError> {
    let project = |column: &Column| {
        maybe_yield()?;
        let first_value = |span: &Span| {
            let mut first = None;
            span.any_value(column, &mut |value| {
                first = Some(value.to_value());
                true
            });
            first
        };
        Ok(RowValues::Values(spans.iter().map(first_value).collect()))
    };
    Ok(ResultRowBatch::Columns(ColumnRows {
        len: spans.len(),
        columns: columns.iter().map(project).collect::<Result<_, QueryError>>()?,
    }))
}

fn all_rows(projection: RowProjection) -> RowsQuery {
    RowsQuery {
        projection,
        order: RowOrder::Any,
        limit: None,
    }
}

/// Matches the spans of an operation.
pub(super) fn operation_filter(service: &Arc<str>, name: &Arc<str>) -> SpanFilter {
    strings_filter(Column::service(), [service.clone()])
        .and(strings_filter(Column::Field(SpanField::Name), [name.clone()]))
}

/// Matches the spans with the operation and the kind of a span. The client and server spans of a call within one service
/// may have the same name.
pub(super) fn similar_spans_filter(outline: &TraceOutline, span: usize) -> SpanFilter {
    let filter = operation_filter(outline.service(span), outline.name(span));
    match i64::from(outline.spans[span].kind.0) {
        0 => filter,
        kind => filter.and(SpanFilter::Test(
            Column::Field(SpanField::Kind),
            Predicate::Is(kind.into()),
        )),
    }
}

/// Returns the query for the rows from which [`build_outlines`] builds the outlines of these traces.
pub(crate) fn outline_query(ids: &[TraceId], attributes: Vec<Column>) -> RowsQuery {
    // For a single trace, skip the trace id column: it is the same for all spans, and there may be many.
    let mut columns = Vec::from_iter((ids.len() > 1).then_some(Column::Field(SpanField::TraceId)));
    columns.extend(OUTLINE_FIELDS.map(Column::Field));
    columns.extend([Column::service(), DerivedField::Outcome.column()]);
    columns.extend(attributes);
    all_rows(RowProjection::Columns(columns))
}

pub(crate) fn build_outlines(ids: &[TraceId], parts: &[ResultRowBatch]) -> Result<Vec<TraceOutline>, QueryError> {
    let mut collector = OutlineCollector::default();
    let single_trace = ids.first().copied().filter(|_| ids.len() == 1);
    for part in parts {
        let ResultRowBatch::Columns(rows) = part else { continue };
        reserve_memory(rows.len * BYTES_PER_SPAN, "the outline of a trace")?;
        for row in 0..rows.len {
            if row % 256 == 0 {
                maybe_yield()?;
            }
            let mut values = rows.columns.iter().map(|column| column.get(row));
            let trace = single_trace.or_else(|| values.next()??.as_str()?.parse().ok());
            if let (Some(trace), Some(record)) = (trace, collector.parse_record(values)) {
                collector.traces.entry(trace).or_default().push(record);
            }
        }
    }
    let strings = Arc::new(OutlineStrings {
        names: collector.names.list,
        services: collector.services.list,
        attributes: collector.attributes.list,
    });
    let outline = |id: &TraceId| TraceOutline::from_records(*id, collector.traces.remove(id)?, strings.clone());
    Ok(ids.iter().filter_map(outline).collect())
}

/// Interns strings and assigns them consecutive codes.
#[derive(Default)]
struct OutlineStringInterner {
    codes: HashMap<Arc<str>, u32>,
    list: Vec<Arc<str>>,
}

impl OutlineStringInterner {
    fn intern(&mut self, text: Arc<str>) -> u32 {
        let next = self.list.len() as u32;
        *self.codes.entry(text).or_insert_with_key(|text| {
            self.list.push(text.clone());
            next
        })
    }
}

/// Collects the spans of traces from result rows.
#[derive(Default)]
struct OutlineCollector {
    traces: HashMap<TraceId, Vec<OutlineRecord>>,
    names: OutlineStringInterner,
    services: OutlineStringInterner,
    attributes: OutlineStringInterner,
}

impl OutlineCollector {
    /// Parses a span from the values that follow the trace id.
    fn parse_record(&mut self, mut values: impl Iterator<Item = Option<AttrValue>>) -> Option<OutlineRecord> {
        let mut next = || values.next().flatten();
        let id = next()?.as_str()?.parse().ok()?;
        let parent = next().and_then(|parent| parent.as_str()?.parse().ok());
        let start = to_u64(next());
        let duration = to_u64(next());
        // Values that OTLP does not define are treated as unset.
        let defined = |value, max: u8| u8::try_from(to_u64(value)).ok().filter(|code| *code <= max);
        let kind = defined(next(), 5);
        let status = defined(next(), 2);
        let name = to_shared_str(next());
        let service = to_shared_str(next());
        let outcome = next().and_then(|outcome| Outcome::from_name(outcome.as_str()?));
        let attribute = values
            .flatten()
            .map(|value| to_shared_str(Some(value)))
            .find(|text| !text.is_empty());
        Some(OutlineRecord {
            start,
            id,
            kind: kind.unwrap_or_default(),
            name: self.names.intern(name),
            parent,
            duration,
            status: status.unwrap_or_default(),
            outcome: outcome.unwrap_or_default(),
            service: self.services.intern(service),
            attribute: attribute.map(|text| self.attributes.intern(text)),
        })
    }
}

/// Converts a value to an unsigned integer. Large numbers arrive as strings.
pub(super) fn to_u64(value: Option<AttrValue>) -> u64 {
    match value {
        Some(AttrValue::Int(number)) => u64::try_from(number).unwrap_or_default(),
        Some(AttrValue::Str(text)) => text.parse().unwrap_or_default(),
        _ => 0,
    }
}

pub(super) fn to_shared_str(value: Option<AttrValue>) -> Arc<str> {
    match value {
        None => Arc::default(),
        Some(AttrValue::Str(text)) => text,
        Some(value) => value.to_text().into(),
    }
}
