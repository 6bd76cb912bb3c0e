//! Bulk export of stored spans: `GET /select/export` returns the spans of a time range as one OTLP message.
//!
//! The response is either complete or an error, so it must fit in memory. To export a whole day, request it in smaller
//! time ranges, as `vtctl export` does.

use crate::api_error::{PlainTextFormat, QueryApiError};
use crate::tempo;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::get;
use common_model::otlp::encode::{group_by_origin, protobuf_for_export};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::scalar::TimeRole;
use common_plan::query::scalar::format_rfc3339;
use common_plan::query::{QueryPlan, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanFilter};
use common_plan::schedule::maybe_yield;
use common_server::audit::AuditContext;
use common_server::running_queries::QueryCaller;
use common_server::tenancy::tenant_from_headers;
use futures::TryStreamExt as _;
use std::sync::Arc;
use utoipa::OpenApi;
use vtselect_runner::http::openapi::TenantHeaders;
use vtselect_runner::http::{ResponseWriter, UrlParams, resource_groups};
use vtselect_runner::query::{ParamError, QueryRequest, QueryRunner, QuerySession, ResultKind, parse_time_param};

type ExportApiError = QueryApiError<PlainTextFormat>;

#[derive(OpenApi)]
#[openapi(
    paths(export_spans),
    tags((
        name = "export",
        description = "Bulk export of stored spans. Requires the `select` permission."
    ))
)]
pub(crate) struct ExportOpenApi;

pub(crate) fn router(runner: Arc<QueryRunner>) -> Router {
    Router::new()
        .route("/select/export", get(export_spans))
        .with_state(runner)
}

/// Exports the spans of a time range as one OTLP message.
///
/// The response is never partial, and must fit in memory. Export longer time ranges in several requests.
#[utoipa::path(
    get,
    path = "/select/export",
    params(
        TenantHeaders,
        ("start" = String, Query, description = "Only spans that start at or after this time: a date, RFC 3339, Unix seconds, or `now-1h`."),
        ("end" = String, Query, description = "Only spans that start before this time."),
        ("q" = Option<String>, Query, description = "A TraceQL filter on single spans."),
        ("max_bytes" = Option<u64>, Query, description = "Maximum size of the response."),
    ),
    responses(
        (status = 200, description = "An OTLP `ExportTraceServiceRequest`.", content_type = "application/x-protobuf"),
        (status = 422, description = "The result exceeds `max_bytes` or the query's memory limit.", body = String),
    )
)]
async fn export_spans(
    State(runner): State<Arc<QueryRunner>>,
    request: Request,
) -> Result<impl IntoResponse, ExportApiError> {
    let (head, _) = request.into_parts();
    let params = UrlParams::parse(head.uri.query());
    let tenant = tenant_from_headers(&head.headers).map_err(|error| ExportApiError::bad_request(error.to_string()))?;
    let max_bytes = params.get("max_bytes").map_or(Ok(usize::MAX), str::parse);
    let max_bytes = max_bytes.map_err(|_| ExportApiError::bad_request("max_bytes must be a number"))?;
    let range = parse_time_range(&params, UnixNanos::now())?;
    let audit = AuditContext::from_extensions(&head.extensions);
    audit.record_export();
    let caller = QueryCaller::from_extensions(&head.extensions);
    audit.add_detail("tenant", caller.scope.format_tenants(tenant));
    // The parameters may be relative times, so record the resolved ones.
    audit.add_detail("start", format_rfc3339(range.start.0.cast_signed()));
    audit.add_detail("end", format_rfc3339(range.end.0.cast_signed() + 1));
    // The filter itself may contain personal data.
    audit.add_detail("filtered", params.get("q").is_some());
    let query_request = QueryRequest {
        caller,
        text: format!("export {}", params.get("q").unwrap_or("{}")),
        kind: ResultKind::Numbers,
        // An export that silently lacks spans is worse than no export.
        allow_partial: Some(false),
    };
    let session = runner.begin(tenant, None, query_request).await?;
    let filter = match params.get("q") {
        Some(text) => tempo::compile_span_filter(text)?,
        None => SpanFilter::All,
    };
    let plan = QueryPlan {
        tenant,
        range,
        filter,
        shape: QueryShape::Rows(RowsQuery {
            projection: RowProjection::Spans,
            order: RowOrder::Any,
            limit: None,
        }),
    };
    let message = export_message(&session, plan, max_bytes).await?;
    let bytes = message.buffered_bytes();
    let body = message.finish()?;
    session.mark_completed();
    audit.add_detail("bytes", bytes);
    Ok(body.into_response("application/x-protobuf"))
}

/// Parses the half-open range `[start, end)`, so that the end of one request can be the start of the next.
fn parse_time_range(params: &UrlParams, now: UnixNanos) -> Result<TimeRange, ParamError> {
    let start = parse_time_param(params, "start", TimeRole::Start, now)?;
    // The end is the start of the next request, and an export must reach any stored day.
    let end = parse_time_param(params, "end", TimeRole::Start, now)?;
    match start.zip(end) {
        Some((start, end)) if start < end => Ok(TimeRange::new(start, UnixNanos(end.0 - 1))),
        Some(_) => Err(ParamError::InvalidCombination("end must be after start")),
        None => Err(ParamError::InvalidCombination(
            "start and end are required, such as start=now-1h&end=now",
        )),
    }
}

/// Runs `plan` and encodes its spans as one OTLP message. This relies on concatenated protobuf messages forming one
/// valid message.
async fn export_message(
    session: &QuerySession,
    plan: QueryPlan,
    max_bytes: usize,
) -> Result<ResponseWriter, ExportApiError> {
    let mut results = session.stream(plan).await?;
    let mut message = ResponseWriter::buffered(session.context());
    while let Some(result) = results.try_next().await? {
        let parts = result.into_rows()?;
        let write = move |_: &_| write_spans(&mut message, &parts).map(|()| message);
        message = session.run_on_pool(write).await?;
        if message.buffered_bytes() > max_bytes {
            let reason = format!("the export exceeds {max_bytes} bytes (max_bytes): use a shorter time range");
            return Err(ExportApiError::new(StatusCode::UNPROCESSABLE_ENTITY, reason));
        }
    }
    Ok(message)
}

fn write_spans(out: &mut ResponseWriter, parts: &[ResultRowBatch]) -> Result<(), QueryError> {
    for part in parts {
        maybe_yield()?;
        let ResultRowBatch::Spans(spans) = part else {
            return Err(QueryError::unexpected());
        };
        for group in resource_groups(&group_by_origin(spans)) {
            out.append(&protobuf_for_export(group.iter().copied()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::date::Date;

    fn parse(query: &str) -> Result<TimeRange, ParamError> {
        parse_time_range(&UrlParams::parse(Some(query)), Date(2).start())
    }

    #[test]
    fn end_is_exclusive_in_every_form() {
        for query in [
            "start=1970-01-02&end=1970-01-03",
            "start=1970-01-02T00:00:00Z&end=1970-01-03T01:00:00+01:00",
            "start=now-1d&end=now",
        ] {
            assert_eq!(parse(query).unwrap(), Date(1).time_range(), "{query}");
        }
        let range = parse("start=1728000000&end=1728086400000").unwrap();
        assert_eq!(range, Date(20_000).time_range());
    }

    #[test]
    fn invalid_ranges_are_reported() {
        for (query, expected) in [
            ("start=now-1h", "are required"),
            ("start=now&end=now", "after start"),
            ("start=yesterday&end=now", "start: expected a time"),
        ] {
            let message = parse(query).unwrap_err().to_string();
            assert!(message.contains(expected), "{query}: {message}");
        }
    }
}
