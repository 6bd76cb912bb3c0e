//! Spans as they are stored, for those who take them elsewhere: `GET /select/export` answers with those of a time range, in one message of OTLP.
//!
//! An answer is whole or an error, and so has to fit into memory. Who wants a day asks for it piece by piece, as `vtctl export` does.

use crate::http::Params;
use crate::query::{AnswerKind, Failure, PlainText, QueryRequest, QueryRunner, QuerySession};
use crate::tempo;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use common::contract::{QueryContext, QueryError};
use common::otlp::encode::{by_origin, protobuf};
use common::query::scalar::parse_rfc3339;
use common::query::{Answer, Filter, Plan, Projection, RowOrder, RowPart, RowsQuery, Shape};
use common::running::Caller;
use common::schedule::give_way;
use common::tenancy::tenant_of;
use common::time::{TimeRange, UnixNanos};
use futures::TryStreamExt as _;
use std::sync::Arc;

type ApiError = Failure<PlainText>;

pub(crate) fn router(runner: Arc<QueryRunner>) -> Router {
    Router::new().route("/select/export", get(export)).with_state(runner)
}

async fn export(State(runner): State<Arc<QueryRunner>>, request: Request) -> Result<impl IntoResponse, ApiError> {
    let (head, _) = request.into_parts();
    let params = Params::parse(head.uri.query());
    let tenant = tenant_of(&head.headers).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let most = params.get("max_bytes").map_or(Ok(usize::MAX), str::parse);
    let most = most.map_err(|_| ApiError::bad_request("max_bytes must be a number"))?;
    let range = range_of(&params)?;
    let asked = QueryRequest {
        by: Caller::of(&head.extensions),
        text: format!("export {}", params.get("q").unwrap_or("{}")),
        kind: AnswerKind::Numbers,
        // A file that silently lacks spans is worse than none.
        partial: Some(false),
    };
    let session = runner.begin(tenant, None, asked).await?;
    let filter = match params.get("q") {
        Some(text) => tempo::span_filter(text)?,
        None => Filter::All,
    };
    let plan = Plan {
        tenant,
        range,
        filter,
        shape: Shape::Rows(RowsQuery {
            projection: Projection::Spans,
            order: RowOrder::Any,
            limit: None,
        }),
    };
    let message = message_of(&session, plan, most).await?;
    session.answered();
    Ok(([(CONTENT_TYPE, "application/x-protobuf")], message))
}

/// From `start` to just before `end`, so that one piece's end is the next one's start.
fn range_of(params: &Params) -> Result<TimeRange, ApiError> {
    let time = |name: &str| {
        let nanos = params.get(name).and_then(parse_rfc3339);
        let nanos = nanos.and_then(|nanos| u64::try_from(nanos).ok());
        nanos.ok_or_else(|| ApiError::bad_request(format!("{name} must be a time such as 2026-12-20T08:00:00Z")))
    };
    match (time("start")?, time("end")?) {
        (start, end) if start < end => Ok(TimeRange::new(UnixNanos(start), UnixNanos(end - 1))),
        _ => Err(ApiError::bad_request("end must be after start")),
    }
}

/// Messages of protobuf that follow each other are one message.
async fn message_of(session: &QuerySession, plan: Plan, most: usize) -> Result<Vec<u8>, ApiError> {
    let (mut answers, mut message) = (session.parts(plan).await?, Vec::new());
    while let Some(answer) = answers.try_next().await? {
        let Answer::Rows { parts, .. } = answer else {
            return Err(ApiError::unexpected());
        };
        message.extend(session.work(move |limits| encoded(&parts, limits)).await?);
        if message.len() > most {
            let why = format!("the export exceeds {most} bytes (max_bytes): use a shorter time range");
            return Err(ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, why));
        }
    }
    Ok(message)
}

fn encoded(parts: &[RowPart], limits: &QueryContext) -> Result<Vec<u8>, QueryError> {
    let mut message = Vec::new();
    for part in parts {
        give_way()?;
        let RowPart::Spans(spans) = part else {
            return Err(QueryError::unexpected());
        };
        let more = protobuf(by_origin(spans));
        limits.reserve(more.len(), "writing spans for an export")?;
        message.extend(more);
    }
    Ok(message)
}
