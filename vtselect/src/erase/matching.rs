//! From a filter in any language to the identities of what it matches.

use super::request::{Asker, EraseRequest, Filter};
use super::{ApiError, EraseApi};
use crate::logsql::ast::Filter as RowFilter;
use crate::logsql::exec::{ExecError, Flow, Rows};
use crate::logsql::run::{Engine, RequestContext};
use crate::logsql::{ParseContext, parse_query, parse_typed_filter};
use crate::query::{AnswerKind, QueryRequest, QuerySession};
use crate::tempo;
use axum::http::StatusCode;
use common::contract::QueryError;
use common::erasure::{ErasureList, ListedSpan, Target};
use common::ids::TraceId;
use common::query::scalar::format_rfc3339;
use common::query::traces::{FoundSpan, SummariesQuery};
use common::query::{Column, Expr, Order, SpanField};
use common::span::SpanKind;
use common::time::{TimeRange, UnixNanos};
use common::value::AttrValue;
use tokio::runtime::Handle;

/// What tells spans apart, as LogsQL names it.
const FIELDS: &str = "trace_id, span_id, kind, start_time_unix_nano, duration, name";

impl EraseApi {
    /// A query that sees all that is on the disks or fails: what cannot be read cannot be promised.
    pub(super) async fn begin(&self, asker: &Asker) -> Result<QuerySession, ApiError> {
        let asked = QueryRequest {
            by: asker.by.clone(),
            text: "an erasure".to_owned(),
            kind: AnswerKind::Numbers,
            partial: Some(false),
        };
        let session = self.runner.begin(asker.tenant, None, asked).await?;
        session.context().set_for_erasure();
        Ok(session)
    }

    pub(super) async fn matching(&self, asker: &Asker, wanted: &EraseRequest) -> Result<ErasureList, ApiError> {
        let list = match &wanted.filter {
            Filter::Ids(ids) => ErasureList::of_traces(asker.tenant, ids.iter().copied()),
            Filter::TraceQl(text) => self.by_traceql(asker, wanted, text).await?,
            Filter::LogsQl(text) => self.by_logsql(asker, wanted, text).await?,
        };
        if list.len() > self.max_entries {
            let why = format!(
                "the filter matches more than {} (--erase.maxEntries): erase whole traces, or use a shorter time range",
                self.max_entries
            );
            return Err(ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, why));
        }
        Ok(list)
    }

    async fn by_traceql(&self, asker: &Asker, wanted: &EraseRequest, text: &str) -> Result<ErasureList, ApiError> {
        let are_whole = wanted.target == Target::Traces;
        let spans = if are_whole { 0 } else { usize::MAX };
        let kind = Expr::Column(Column::Field(SpanField::Kind));
        // One more than may be, by which it shows that they are too many.
        let query = SummariesQuery::new(self.max_entries + 1, Order::Newest, spans, vec![kind]);
        let found = tempo::found(self.begin(asker).await?, (asker.tenant, wanted.range), text, query).await?;
        if are_whole {
            return Ok(ErasureList::of_traces(asker.tenant, found.iter().map(|of| of.trace_id)));
        }
        let mut list = ErasureList::new(asker.tenant, wanted.target.clone());
        for trace in &found {
            // A trace is judged whole, with its spans outside of the range.
            let spans = trace.sets.iter().flat_map(|set| &set.spans);
            for span in spans.filter(|span| wanted.range.contains(span.start)) {
                list.add(trace.trace_id, listed(span));
            }
        }
        Ok(list)
    }

    async fn by_logsql(&self, asker: &Asker, wanted: &EraseRequest, text: &str) -> Result<ErasureList, ApiError> {
        let now = UnixNanos::now().0.cast_signed();
        let (context, unreadable) = (ParseContext::at(now), |error| format!("query: {error}"));
        let filter = parse_typed_filter(text, &context).map_err(|error| ApiError::bad_request(unreadable(error)))?;
        let query = parse_query(&format!("{} | fields {FIELDS}", during(wanted.range)), &context);
        let mut query = query.map_err(|error| ApiError::internal(unreadable(error)))?;
        query.filter = RowFilter::and(vec![query.filter, filter]);

        let session = self.begin(asker).await?;
        let _guard = session.cancel_with_client();
        let request = RequestContext {
            tenant: asker.tenant,
            now,
            rate_seconds: None,
        };
        // This one is kept until the work's own error is known: a session that ends cancels.
        let kept = Engine::new(session, Handle::current(), request);
        let (engine, range, most) = (kept.clone(), wanted.range, self.max_entries);
        let mut list = ErasureList::new(asker.tenant, wanted.target.clone());
        let found = self.runner.pool().done(asker.tenant, kept.limits(), move || {
            engine.run(&query, &mut |rows| {
                add_rows(&mut list, &rows, range)?;
                Ok(if list.len() > most { Flow::Enough } else { Flow::More })
            })?;
            engine.answered();
            Ok(list)
        });
        found.await?.map_err(failure)
    }
}

fn listed(span: &FoundSpan) -> ListedSpan {
    let kind = match span.values.first() {
        Some(Some(AttrValue::Int(kind))) => SpanKind(*kind as i32),
        _ => SpanKind::UNSPECIFIED,
    };
    ListedSpan::new(span.span_id, kind, span.start.0, span.duration, &span.name)
}

/// A filter of LogsQL that holds for at least the range.
fn during(range: TimeRange) -> String {
    let text = |at: UnixNanos| format_rfc3339(at.0.cast_signed());
    match range.end == TimeRange::ALL.end {
        true => format!("_time:>={}", text(range.start)),
        false => format!("_time:[{}, {}]", text(range.start), text(range.end)),
    }
}

fn add_rows(list: &mut ErasureList, rows: &Rows, range: TimeRange) -> Result<(), ExecError> {
    for row in 0..rows.len() {
        let lacking = || QueryError::Storage("a span is missing a required field".to_owned());
        let (trace, start, span) = row_of(rows, row).ok_or_else(lacking)?;
        if range.contains(start) {
            list.add(trace, span);
        }
    }
    Ok(())
}

fn row_of(rows: &Rows, row: usize) -> Option<(TraceId, UnixNanos, ListedSpan)> {
    let field = |name| rows.get(name, row);
    // Rows leave out what is not set.
    let number = |name| Some(field(name)).filter(|text| !text.is_empty()).unwrap_or("0");
    let (kind, start) = (
        number("kind").parse().ok()?,
        number("start_time_unix_nano").parse().ok()?,
    );
    let (id, duration) = (field("span_id").parse().ok()?, number("duration").parse().ok()?);
    let span = ListedSpan::new(id, SpanKind(kind), start, duration, field("name"));
    Some((field("trace_id").parse().ok()?, UnixNanos(start), span))
}

fn failure(error: ExecError) -> ApiError {
    match error {
        ExecError::Source(error) => error.into(),
        ExecError::Cancelled => QueryError::Cancelled.into(),
        ExecError::OverBudget { .. } => ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, error.to_string()),
        ExecError::Unsupported(_) | ExecError::Invalid(_) => ApiError::bad_request(error.to_string()),
    }
}
