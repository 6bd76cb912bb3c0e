//! Span search. Returns only the matching spans, not their whole traces, so Jaeger's adjustments are not applied.

use super::page::PageCursor;
use super::params;
use super::response::JaegerV3Error;
use crate::jaeger::JaegerApi;
use crate::jaeger::envelope::{INDENT, JaegerApiError};
use crate::jaeger::handlers::JaegerApiCall;
use axum::extract::State;
use axum::response::Response;
use common_model::otlp::encode::OtlpJsonStyle;
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{QueryPlan, QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery};
use futures::TryStreamExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtselect_runner::http::{JSON_CONTENT_TYPE, ResponseWriter, mark_partial, write_resource_spans};
use vtselect_runner::query::{QuerySession, ResultKind};
use vtselect_runner::span_size::spans_bytes;

/// `GET /api/v3/spans`.
pub(super) async fn spans(State(api): State<Arc<JaegerApi>>, call: JaegerApiCall) -> Result<Response, JaegerV3Error> {
    Ok(search_spans(&api, &call).await?)
}

async fn search_spans(api: &JaegerApi, call: &JaegerApiCall) -> Result<Response, JaegerApiError> {
    let search = params::search(&call.params, api.max_traces)?;
    let mut collector = SpanPageCollector {
        after: search.page.and_then(|page| page.after),
        size: search.limit,
        spans: BTreeMap::new(),
        has_more: false,
    };
    let session = call.begin_session(api, ResultKind::PlainList).await?;
    collector
        .read(&session, search.into_plan(call.tenant()?, rows_shape(None)))
        .await?;
    let partial = session.is_partial();
    if collector.spans.is_empty() {
        session.caveats().check_not_found()?;
    }
    let pretty = call.pretty();
    let body = session
        .renderer()
        .render(move |out| collector.write(out, pretty))
        .await?;
    session.mark_completed();
    Ok(mark_partial(body.into_response(JSON_CONTENT_TYPE), partial))
}

fn rows_shape(limit: Option<usize>) -> QueryShape {
    QueryShape::Rows(RowsQuery {
        projection: RowProjection::Spans,
        order: limit.map_or(RowOrder::Any, |_| RowOrder::Newest),
        limit,
    })
}

/// Collects the spans of one page.
struct SpanPageCollector {
    after: Option<PageCursor>,
    size: usize,
    spans: BTreeMap<PageCursor, Span>,
    has_more: bool,
}

impl SpanPageCollector {
    /// Reads the spans of the page. With a limit, storage returns an arbitrary subset of the spans that have the same
    /// start time, so the start times at both page boundaries are queried separately, without a limit.
    async fn read(&mut self, session: &QuerySession, plan: QueryPlan) -> Result<(), QueryError> {
        let TimeRange { start, mut end } = plan.range;
        let plan_for_range = |first: UnixNanos, last: UnixNanos, limit| QueryPlan {
            range: TimeRange::new(first.max(start), last.min(plan.range.end)),
            shape: rows_shape(limit),
            ..plan.clone()
        };
        if let Some(after) = self.after.map(|after| UnixNanos(after.start())) {
            self.collect_from(session, plan_for_range(after, after, None)).await?;
            end = UnixNanos(after.0.saturating_sub(1));
        }
        if self.has_more {
            return Ok(());
        }
        let mut starts = self
            .collect_from(session, plan_for_range(start, end, Some(self.size + 1)))
            .await?;
        starts.sort_unstable_by(|a, b| b.cmp(a));
        if let Some(last) = starts.get(self.size) {
            // One node may have returned spans that are older than those another node cut off.
            self.spans.retain(|cursor, _| cursor.start() >= last.0);
            self.collect_from(session, plan_for_range(*last, *last, None)).await?;
            self.has_more = true;
        }
        Ok(())
    }

    /// Runs `plan` and keeps the spans that belong to the page so far. If the plan has a limit, returns the start times
    /// of all spans read.
    async fn collect_from(&mut self, session: &QuerySession, plan: QueryPlan) -> Result<Vec<UnixNanos>, QueryError> {
        let is_limited = matches!(&plan.shape, QueryShape::Rows(query) if query.limit.is_some());
        let mut results = session.stream(plan).await?;
        let mut starts = Vec::new();
        while let Some(QueryResult::Rows { parts, .. }) = results.try_next().await? {
            for part in parts {
                let ResultRowBatch::Spans(spans) = part else { continue };
                starts.extend(spans.iter().filter(|_| is_limited).map(|span| span.start));
                spans.into_iter().for_each(|span| self.insert(span));
            }
        }
        Ok(starts)
    }

    fn insert(&mut self, span: Span) {
        let cursor = PageCursor::from_span(&span);
        if self.after.is_none_or(|after| cursor > after) {
            self.spans.insert(cursor, span);
        }
        if self.spans.len() > self.size {
            self.spans.pop_last();
            self.has_more = true;
        }
    }

    fn write(self, out: &mut ResponseWriter, pretty: bool) -> Result<(), QueryError> {
        if pretty {
            out.pretty_print(INDENT);
        }
        out.hold(spans_bytes(self.spans.values()))?;
        let next = self.spans.keys().next_back().filter(|_| self.has_more);
        let next = next.map_or_else(String::new, |last| format!(",\"nextPageToken\":\"{last}\""));
        // Keep the result order, even though resources are then encoded more than once.
        let spans: Vec<&Span> = self.spans.values().collect();
        out.append(br#"{"result":{"spans":{"resourceSpans":["#)?;
        write_resource_spans(out, &spans, OtlpJsonStyle::Complete)?;
        out.append(format!("]}}{next}}}}}").as_bytes())
    }
}
