//! Asks storage: for the outlines of traces, and for the rows and numbers that they are compared with.

use super::explained::Explained;
use super::outline::{Outline, OutlineTexts};
use super::records::Record;
use crate::query::QuerySession;
use common::contract::QueryError;
use common::ids::{SpanId, TenantId, TraceId};
use common::query::{
    AggregateQuery, Answer, Column, Filter, Function, GroupKey, Groups, Plan, Predicate, Projection, RowOrder, RowPart,
    RowsQuery, Shape, SpanField, TextMatch,
};
use common::schedule::{give_way, hold};
use common::span::{Span, Trace};
use common::time::TimeRange;
use common::value::AttrValue;
use hashbrown::HashMap;
use std::sync::Arc;

/// What a span takes while it is read and explained.
const BYTES_PER_SPAN: usize = 256;

/// What is read of each span, in the order of [`Records::record`].
const FIELDS: [SpanField; 7] = [
    SpanField::SpanId,
    SpanField::ParentSpanId,
    SpanField::Start,
    SpanField::Duration,
    SpanField::Kind,
    SpanField::StatusCode,
    SpanField::Name,
];

/// Reads within the limits of one request. All its errors are those of plans.
#[derive(Clone, Copy)]
pub struct TraceReader<'a> {
    pub session: &'a QuerySession,
    pub tenant: TenantId,
}

impl TraceReader<'_> {
    /// The traces in the order of their ids here; unknown ones are left out. Each span has the first of `attributes` that it has.
    pub async fn outlines(self, ids: &[TraceId], attributes: Vec<Column>) -> Result<Vec<Outline>, QueryError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        // Of one trace all spans have the same id, and there may be many.
        let mut columns = Vec::from_iter((ids.len() > 1).then_some(Column::Field(SpanField::TraceId)));
        columns.extend(FIELDS.map(Column::Field));
        columns.push(Column::service());
        columns.extend(attributes);
        let filter = with_id(SpanField::TraceId, ids);
        let parts = self
            .rows(TimeRange::ALL, filter, all(Projection::Columns(columns)))
            .await?;
        let ids = ids.to_vec();
        self.session.work(move |_| outlines(&ids, &parts)).await
    }

    /// The same, explained.
    pub async fn explained(self, ids: &[TraceId], attributes: Vec<Column>) -> Result<Vec<Explained>, QueryError> {
        let outlines = self.outlines(ids, attributes).await?;
        let explain = move |_: &_| outlines.into_iter().map(Explained::new).collect();
        self.session.work(explain).await
    }

    /// Some spans of a trace with all that they have, by their start.
    pub async fn spans_by_id(self, trace: TraceId, ids: &[SpanId]) -> Result<Vec<Span>, QueryError> {
        let filter = with_id(SpanField::TraceId, [trace]).and(with_id(SpanField::SpanId, ids));
        // Both ends of a call may have one id, and a faulty sender gives it to all.
        let spans = self.spans(TimeRange::ALL, filter, Some((4 * ids.len().max(1), RowOrder::Any)));
        Ok(Trace::new(trace, spans.await?).spans)
    }

    /// Whether a trace has any span.
    pub async fn is_stored(self, trace: TraceId) -> Result<bool, QueryError> {
        let filter = with_id(SpanField::TraceId, [trace]);
        Ok(!self
            .spans(TimeRange::ALL, filter, Some((1, RowOrder::Any)))
            .await?
            .is_empty())
    }

    async fn answer(self, range: TimeRange, filter: Filter, shape: Shape) -> Result<Answer, QueryError> {
        let plan = Plan {
            tenant: self.tenant,
            range,
            filter,
            shape,
        };
        self.session.whole(plan).await
    }

    async fn rows(self, range: TimeRange, filter: Filter, query: RowsQuery) -> Result<Vec<RowPart>, QueryError> {
        match self.answer(range, filter, Shape::Rows(query)).await? {
            Answer::Rows { parts, .. } => Ok(parts),
            _ => Err(QueryError::Storage("the storage response has no rows".to_owned())),
        }
    }

    /// Whole spans, in any order. With a limit there may be that many of each node.
    pub(super) async fn spans(
        self,
        range: TimeRange,
        filter: Filter,
        first: Option<(usize, RowOrder)>,
    ) -> Result<Vec<Span>, QueryError> {
        let query = first.map_or(all(Projection::Spans), |(limit, order)| RowsQuery {
            projection: Projection::Spans,
            order,
            limit: Some(limit),
        });
        let spans = |part| match part {
            RowPart::Spans(spans) => spans,
            RowPart::Columns(_) => Vec::new(),
        };
        let parts = self.rows(range, filter, query).await?;
        Ok(parts.into_iter().flat_map(spans).collect())
    }

    pub(super) async fn groups(
        self,
        range: TimeRange,
        filter: Filter,
        by: Vec<Column>,
        functions: Vec<Function>,
    ) -> Result<Groups, QueryError> {
        let by = by.into_iter().map(|column| GroupKey { column, bucket: None }).collect();
        match (self.answer(range, filter, Shape::Aggregate(AggregateQuery { by, functions }))).await? {
            Answer::Groups { groups, .. } => Ok(groups),
            _ => Err(QueryError::Storage("the storage response has no groups".to_owned())),
        }
    }
}

fn all(projection: Projection) -> RowsQuery {
    RowsQuery {
        projection,
        order: RowOrder::Any,
        limit: None,
    }
}

/// Spans with one of these ids.
pub(super) fn with_id(field: SpanField, ids: impl IntoIterator<Item = impl ToString>) -> Filter {
    with_text(Column::Field(field), ids.into_iter().map(|id| id.to_string().into()))
}

/// Spans with one of these texts. The empty one also stands for none.
pub(super) fn with_text(column: Column, texts: impl IntoIterator<Item = Arc<str>>) -> Filter {
    let mut texts: Vec<Arc<str>> = texts.into_iter().collect();
    texts.sort_unstable();
    texts.dedup();
    let lacks = texts.first().filter(|text| text.is_empty());
    let mut ways = Vec::from_iter(lacks.map(|_| !Filter::Test(column.clone(), Predicate::Exists)));
    ways.push(Filter::Test(column, Predicate::Text(TextMatch::In(texts))));
    Filter::any(ways)
}

/// The calls of an operation.
pub(super) fn of_operation(service: &Arc<str>, name: &Arc<str>) -> Filter {
    with_text(Column::service(), [service.clone()]).and(with_text(Column::Field(SpanField::Name), [name.clone()]))
}

fn outlines(ids: &[TraceId], parts: &[RowPart]) -> Result<Vec<Outline>, QueryError> {
    let mut read = Records::default();
    let only = ids.first().copied().filter(|_| ids.len() == 1);
    for part in parts {
        let RowPart::Columns(rows) = part else { continue };
        hold(rows.len * BYTES_PER_SPAN, "the outline of a trace")?;
        for row in 0..rows.len {
            if row % 256 == 0 {
                give_way()?;
            }
            let mut values = rows.columns.iter().map(|column| column.get(row));
            let trace = only.or_else(|| values.next()??.as_str()?.parse().ok());
            if let (Some(trace), Some(record)) = (trace, read.record(values)) {
                read.traces.entry(trace).or_default().push(record);
            }
        }
    }
    let texts = Arc::new(OutlineTexts {
        names: read.names.list,
        services: read.services.list,
        attributes: read.attributes.list,
    });
    let outline = |id: &TraceId| Outline::stored(*id, read.traces.remove(id)?, texts.clone());
    Ok(ids.iter().filter_map(outline).collect())
}

/// Texts, each once.
#[derive(Default)]
struct Texts {
    places: HashMap<Arc<str>, u32>,
    list: Vec<Arc<str>>,
}

impl Texts {
    fn place(&mut self, text: Arc<str>) -> u32 {
        let next = self.list.len() as u32;
        *self.places.entry(text).or_insert_with_key(|text| {
            self.list.push(text.clone());
            next
        })
    }
}

/// The spans of traces, as they are put together out of rows.
#[derive(Default)]
struct Records {
    traces: HashMap<TraceId, Vec<Record>>,
    names: Texts,
    services: Texts,
    attributes: Texts,
}

impl Records {
    /// A span out of the values behind that of its trace.
    fn record(&mut self, mut values: impl Iterator<Item = Option<AttrValue>>) -> Option<Record> {
        let mut next = || values.next().flatten();
        let id = next()?.as_str()?.parse().ok()?;
        let parent = next().and_then(|parent| parent.as_str()?.parse().ok());
        let (start, duration) = (number(next()), number(next()));
        // Numbers that OTLP does not define count as nothing said.
        let defined = |value, most: u8| u8::try_from(number(value)).ok().filter(|code| *code <= most);
        let (kind, status) = (defined(next(), 5), defined(next(), 2));
        let (name, service) = (text(next()), text(next()));
        let attribute = values
            .flatten()
            .map(|value| text(Some(value)))
            .find(|text| !text.is_empty());
        Some(Record {
            start,
            id,
            kind: kind.unwrap_or_default(),
            name: self.names.place(name),
            parent,
            duration,
            status: status.unwrap_or_default(),
            service: self.services.place(service),
            attribute: attribute.map(|text| self.attributes.place(text)),
        })
    }
}

/// A number that is not negative; large ones come as texts.
fn number(value: Option<AttrValue>) -> u64 {
    match value {
        Some(AttrValue::Int(number)) => u64::try_from(number).unwrap_or_default(),
        Some(AttrValue::Str(text)) => text.parse().unwrap_or_default(),
        _ => 0,
    }
}

fn text(value: Option<AttrValue>) -> Arc<str> {
    match value {
        None => Arc::default(),
        Some(AttrValue::Str(text)) => text,
        Some(value) => value.to_text().into(),
    }
}
