//! The search for spans: those that match, without the rest of their traces, and so without Jaeger's repairs.

use super::super::JaegerApi;
use super::super::envelope::{ApiError, Written, indented, json_response};
use super::super::handlers::Call;
use super::answer::Failed;
use super::page::Position;
use super::params;
use crate::query::QuerySession;
use axum::extract::State;
use axum::response::Response;
use common::contract::QueryError;
use common::otlp::encode::{JsonForm, protobuf, resource_spans_json};
use common::query::{Answer, Plan, Projection, RowOrder, RowPart, RowsQuery, Shape};
use common::span::Span;
use common::time::{TimeRange, UnixNanos};
use futures::TryStreamExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;

/// `GET /api/v3/spans`.
pub(super) async fn spans(State(api): State<Arc<JaegerApi>>, call: Call) -> Result<Response, Failed> {
    Ok(json_response(answer(&api, &call).await?))
}

async fn answer(api: &JaegerApi, call: &Call) -> Result<Written, ApiError> {
    let search = params::search(&call.params, api.max_traces)?;
    let mut found = Found {
        after: search.page.and_then(|page| page.after),
        size: search.limit,
        first: BTreeMap::new(),
        has_more: false,
    };
    let session = call.begin(api).await?;
    found.read(&session, search.plan(call.tenant()?, rows(None))).await?;
    let partial = session.is_partial();
    if found.first.is_empty() {
        session.partial().check_not_found()?;
    }
    let mut body = vec![session.work(move |_| found.into_json()).await?.into()];
    if call.pretty() {
        body = indented(body).await?;
    }
    session.answered();
    Ok(Written { body, partial })
}

fn rows(limit: Option<usize>) -> Shape {
    Shape::Rows(RowsQuery {
        projection: Projection::Spans,
        order: limit.map_or(RowOrder::Any, |_| RowOrder::Newest),
        limit,
    })
}

/// The spans of a page.
struct Found {
    after: Option<Position>,
    size: usize,
    first: BTreeMap<Position, Span>,
    has_more: bool,
}

impl Found {
    /// Stores give any of the spans that start at the same time. So those at both ends of the page are asked for by themselves.
    async fn read(&mut self, session: &QuerySession, all: Plan) -> Result<(), QueryError> {
        let TimeRange { start, mut end } = all.range;
        let within = |first: UnixNanos, last: UnixNanos, limit| Plan {
            range: TimeRange::new(first.max(start), last.min(all.range.end)),
            shape: rows(limit),
            ..all.clone()
        };
        if let Some(after) = self.after.map(|after| UnixNanos(after.start())) {
            self.add(session, within(after, after, None)).await?;
            end = UnixNanos(after.0.saturating_sub(1));
        }
        if self.has_more {
            return Ok(());
        }
        let mut starts = self.add(session, within(start, end, Some(self.size + 1))).await?;
        starts.sort_unstable_by(|a, b| b.cmp(a));
        if let Some(last) = starts.get(self.size) {
            // One node may have given older spans than another one has left out.
            self.first.retain(|position, _| position.start() >= last.0);
            self.add(session, within(*last, *last, None)).await?;
            self.has_more = true;
        }
        Ok(())
    }

    /// Keeps those of a plan's spans that belong to the page so far. Where it has a limit, says when all of them start.
    async fn add(&mut self, session: &QuerySession, plan: Plan) -> Result<Vec<UnixNanos>, QueryError> {
        let is_limited = matches!(&plan.shape, Shape::Rows(query) if query.limit.is_some());
        let (mut answers, mut starts) = (session.parts(plan).await?, Vec::new());
        while let Some(Answer::Rows { parts, .. }) = answers.try_next().await? {
            for part in parts {
                let RowPart::Spans(spans) = part else { continue };
                starts.extend(spans.iter().filter(|_| is_limited).map(|span| span.start));
                spans.into_iter().for_each(|span| self.keep(span));
            }
        }
        Ok(starts)
    }

    fn keep(&mut self, span: Span) {
        let position = Position::of_span(&span);
        if self.after.is_none_or(|after| position > after) {
            self.first.insert(position, span);
        }
        if self.first.len() > self.size {
            self.first.pop_last();
            self.has_more = true;
        }
    }

    fn into_json(self) -> Result<Vec<u8>, QueryError> {
        let next = self.first.keys().next_back().filter(|_| self.has_more);
        let next = next.map_or_else(String::new, |last| format!(",\"nextPageToken\":\"{last}\""));
        let spans: Vec<Span> = self.first.into_values().collect();
        // In their order, although resources are then written more than once.
        let list = resource_spans_json(&protobuf(&spans), JsonForm::Complete);
        let list = list.map_err(|error| QueryError::Storage(error.to_string()))?;
        let mut out = br#"{"result":{"spans":{"resourceSpans":"#.to_vec();
        out.extend(list.into_bytes());
        out.extend(format!("}}{next}}}}}").into_bytes());
        Ok(out)
    }
}
