//! Traces by id.

use super::super::TempoApi;
use super::super::error::ApiError;
use super::super::message::{PartialStatus, TraceByIdMetrics, TraceByIdResponse};
use super::super::plan::Search;
use super::super::request::{Call, traceql};
use super::super::trace::{Part, short_json};
use crate::http::mark_partial;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use common::contract::{PartialMark, QueryContext};
use common::ids::TraceId;
use common::otlp::encode::{JsonForm, by_origin, protobuf, resource_spans_json};
use common::query::{Answer, Plan};
use common::span::{Resource, SERVICE_NAME, Span, Trace};
use common::value::Attribute;
use prost::Message as _;
use serde_json::json;
use std::sync::Arc;

/// `GET /api/traces/{id}`: OTLP's `TracesData`. Times of the request are hints that nothing needs here.
pub(in super::super) async fn trace(
    State(api): State<Arc<TempoApi>>,
    Path(id): Path<String>,
    call: Call,
) -> Result<Response, ApiError> {
    let (trace, partial) = found(&api, &call, &id).await?;
    let Some(trace) = trace else {
        partial.check_not_found()?;
        return Ok(not_found(&api, &id).await);
    };
    let form = match call.wants_protobuf {
        true => Form::Protobuf,
        false => Form::Json,
    };
    let response = written(&api, &call, form, move || match form {
        Form::Protobuf => Ok(spans_protobuf(trace.spans)),
        _ => Ok(format!("{{\"batches\":{}}}", spans_json(&trace.spans)?).into_bytes()),
    });
    Ok(mark_partial(response.await?, partial.is_set()))
}

/// Without a body, as Tempo's, unless there is something to say. Grafana shows it.
async fn not_found(api: &TempoApi, id: &str) -> Response {
    if let Ok(id) = id.trim().parse()
        && let Some(why) = api.runner.why_missing(id).await
    {
        return ApiError::not_found(format!("trace not found: {why}")).into_response();
    }
    StatusCode::NOT_FOUND.into_response()
}

/// `GET /api/v2/traces/{id}?q=`: `tempopb.TraceByIDResponse`. A trace that is not there is an empty one. Grafana always allows that
/// similar spans are joined (`span_pruning=true`), for servers that cannot give large traces whole: here all spans are given.
pub(in super::super) async fn trace_v2(
    State(api): State<Arc<TempoApi>>,
    Path(id): Path<String>,
    call: Call,
) -> Result<Response, ApiError> {
    let part = part(&call)?;
    let (trace, partial) = found(&api, &call, &id).await?;
    if trace.is_none() {
        partial.check_empty_result()?;
    }
    let filtered = part
        .as_ref()
        .map(|_| "only spans that match the query are returned".to_owned());
    let why_partial = partial.cause().or(filtered);
    let form = match (call.wants_protobuf, call.is_for_models) {
        (true, _) => Form::Protobuf,
        (false, true) => Form::Short,
        (false, false) => Form::Json,
    };
    let response = written(&api, &call, form, move || {
        let why_partial = why_partial.as_deref();
        let mut trace = trace.unwrap_or_default();
        if let Some(part) = part {
            part.keep(&mut trace);
        }
        match form {
            Form::Protobuf => Ok(response_protobuf(trace.spans, why_partial)),
            Form::Json => response_json(&trace.spans, why_partial),
            Form::Short => Ok(response_short(&trace.spans, why_partial)),
        }
    });
    Ok(mark_partial(response.await?, partial.is_set()))
}

/// The part of the trace that the call asks for, if not for all of it.
fn part(call: &Call) -> Result<Option<Part>, ApiError> {
    let Some(query) = call.params.get("q") else {
        return Ok(None);
    };
    let above = match call.params.get("keep_hierarchy") {
        None | Some("false" | "0") => 0,
        Some("true" | "1") => levels(call, "ancestor_depth", usize::MAX)?,
        Some(other) => {
            let message = format!("keep_hierarchy: expected true or false, got {other:?}");
            return Err(ApiError::bad_request(message));
        }
    };
    let search = Search::new(&traceql(query)?)?;
    Ok(Some(Part::new(&search, above, levels(call, "match_depth", 0)?)?))
}

/// A number of levels; -1 stands for all.
fn levels(call: &Call, name: &str, default: usize) -> Result<usize, ApiError> {
    match call.params.get(name) {
        Some("-1") => Ok(usize::MAX),
        _ => Ok(call.number(name, 0, usize::MAX)?.unwrap_or(default)),
    }
}

/// Grafana shows no spans whose resource has no attributes: these get the name that SDKs give to a service without one.
fn spans_protobuf(mut spans: Vec<Span>) -> Vec<u8> {
    let nameless = Arc::new(Resource {
        attributes: vec![Attribute::new(SERVICE_NAME, "unknown_service")],
        ..Resource::default()
    });
    for span in spans.iter_mut().filter(|span| span.resource.attributes.is_empty()) {
        span.resource = nameless.clone();
    }
    protobuf(by_origin(&spans))
}

fn response_protobuf(spans: Vec<Span>, why_partial: Option<&str>) -> Vec<u8> {
    let status = match why_partial {
        Some(_) => PartialStatus::Partial,
        None => PartialStatus::Complete,
    };
    let response = TraceByIdResponse {
        trace: Some(spans_protobuf(spans)),
        metrics: Some(TraceByIdMetrics::default()),
        status: status.into(),
        message: why_partial.unwrap_or_default().to_owned(),
    };
    response.encode_to_vec()
}

fn response_json(spans: &[Span], why_partial: Option<&str>) -> Result<Vec<u8>, ApiError> {
    let spans = match spans.is_empty() {
        true => String::new(),
        false => format!("\"resourceSpans\":{}", spans_json(spans)?),
    };
    let status = why_partial.map_or_else(String::new, |why| {
        format!(",\"status\":\"PARTIAL\",\"message\":{}", json!(why))
    });
    Ok(format!("{{\"trace\":{{{spans}}},\"metrics\":{{}}{status}}}").into_bytes())
}

fn response_short(spans: &[Span], why_partial: Option<&str>) -> Vec<u8> {
    let mut response = json!({"trace": short_json(spans), "metrics": {}, "status": "COMPLETE"});
    if let Some(why) = why_partial {
        response["status"] = "PARTIAL".into();
        response["message"] = why.into();
    }
    response.to_string().into_bytes()
}

/// The trace if it is there, and whether something could not be reached.
pub(super) async fn found(api: &TempoApi, call: &Call, id: &str) -> Result<(Option<Trace>, PartialMark), ApiError> {
    let id: TraceId = id
        .trim()
        .parse()
        .map_err(|error| ApiError::bad_request(format!("trace id: {error}")))?;
    let whole = call.ask(api, Plan::traces_by_id(call.tenant, vec![id])).await?;
    let Answer::Traces { found, .. } = whole.answer else {
        return Err(ApiError::unexpected());
    };
    Ok((found.into_iter().next().map(|found| found.trace), whole.partial))
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Form {
    Protobuf,
    Json,
    /// For language models
    Short,
}

/// The answer that `write` makes, on the threads of queries: traces may be large.
pub(super) async fn written(
    api: &TempoApi,
    call: &Call,
    form: Form,
    write: impl FnOnce() -> Result<Vec<u8>, ApiError> + Send + 'static,
) -> Result<Response, ApiError> {
    let content_type = match form {
        Form::Protobuf => "application/protobuf",
        Form::Json => "application/json",
        Form::Short => "application/vnd.grafana.llm+json",
    };
    let query = QueryContext::unlimited();
    let body = api.runner.pool().done(call.tenant, &query, write).await??;
    Ok(([(CONTENT_TYPE, content_type)], body).into_response())
}

fn spans_json(spans: &[Span]) -> Result<String, ApiError> {
    let message = protobuf(by_origin(spans));
    resource_spans_json(&message, JsonForm::Protobuf).map_err(|error| ApiError::internal(error.to_string()))
}
