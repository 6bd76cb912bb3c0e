//! Endpoints that fetch a trace by id.

use crate::tempo::TempoApi;
use crate::tempo::error::TempoApiError;
use crate::tempo::message::{PartialStatus, TraceByIdMetrics, TraceByIdResponse};
use crate::tempo::request::{TempoCall, parse_traceql};
use crate::tempo::trace::{TraceSubsetFilter, write_llm_response};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use common_model::ids::TraceId;
use common_model::otlp::encode::{OtlpJsonStyle, group_by_origin, protobuf};
use common_model::otlp::write::MessageWriter;
use common_model::pasted::PastedId as _;
use common_model::span::parents::reparent_early_children;
use common_model::span::{Resource, SERVICE_NAME, Span, Trace};
use common_model::value::Attribute;
use common_plan::contract::{QueryCaveats, QueryError};
use common_plan::query::QueryPlan;
use prost::Message as _;
use std::sync::Arc;
use vtselect_runner::http::{ResponseWriter, mark_partial, resource_groups, write_resource_spans};
use vtselect_runner::span_size::spans_bytes;
use vtselect_traceql::plan::TraceQlSearch;

const WARNING_ATTRIBUTE: &str = "vt.warning";

/// `GET /api/traces/{id}`: returns OTLP `TracesData`. A time range in the request is only a hint, and is ignored.
pub(in crate::tempo) async fn trace(
    State(api): State<Arc<TempoApi>>,
    Path(id): Path<String>,
    call: TempoCall,
) -> Result<Response, TempoApiError> {
    let (trace, caveats) = fetch_trace(&api, &call, &id).await?;
    let Some(mut trace) = trace else {
        caveats.check_not_found()?;
        return Ok(not_found_response(&api, &id).await);
    };
    // This version has no status, so only an attribute can tell its readers.
    if let Some((first, warning)) = trace.spans.first_mut().zip(caveats.missing_data_warning()) {
        first.attributes.push(Attribute::new(WARNING_ATTRIBUTE, warning));
    }
    let format = if call.wants_protobuf {
        TraceResponseFormat::Protobuf
    } else {
        TraceResponseFormat::Json
    };
    let response = encode_response_on_pool(&api, &call, format, move |out| match format {
        TraceResponseFormat::Protobuf => spans_protobuf(out, trace.spans)?
            .into_iter()
            .try_for_each(|piece| out.append(&piece)),
        _ => {
            out.append(b"{\"batches\":")?;
            write_spans_json(out, &trace.spans)?;
            out.append(b"}")
        }
    });
    Ok(mark_partial(response.await?, caveats.is_partial()))
}

/// Returns a 404. As in Tempo it has no body, unless the reason is known. Grafana shows the body to the user.
async fn not_found_response(api: &TempoApi, id: &str) -> Response {
    if let Ok(id) = TraceId::from_pasted(id)
        && let Some(reason) = api.runner.explain_missing_trace(id).await
    {
        return TempoApiError::not_found(format!("trace not found: {reason}")).into_response();
    }
    StatusCode::NOT_FOUND.into_response()
}

/// `GET /api/v2/traces/{id}?q=`: returns `tempopb.TraceByIDResponse`, with an empty trace if none is found. Grafana
/// always sends `span_pruning=true`, which lets servers that cannot return large traces merge similar spans. This is
/// ignored.
pub(in crate::tempo) async fn trace_v2(
    State(api): State<Arc<TempoApi>>,
    Path(id): Path<String>,
    call: TempoCall,
) -> Result<Response, TempoApiError> {
    let subset = parse_subset(&call)?;
    let (trace, caveats) = fetch_trace(&api, &call, &id).await?;
    if trace.is_none() {
        caveats.check_empty_result()?;
    }
    let filtered = subset
        .as_ref()
        .map(|_| "only spans that match the query are returned".to_owned());
    let partial_reason = caveats.missing_data_cause().or(filtered);
    let format = match (call.wants_protobuf, call.wants_llm_json) {
        (true, _) => TraceResponseFormat::Protobuf,
        (false, true) => TraceResponseFormat::LlmJson,
        (false, false) => TraceResponseFormat::Json,
    };
    let response = encode_response_on_pool(&api, &call, format, move |out| {
        let partial_reason = partial_reason.as_deref();
        let mut trace = trace.unwrap_or_default();
        if let Some(subset) = subset {
            subset.apply(&mut trace);
        }
        match format {
            TraceResponseFormat::Protobuf => write_response_protobuf(out, trace.spans, partial_reason),
            TraceResponseFormat::Json => write_response_json(out, &trace.spans, partial_reason),
            TraceResponseFormat::LlmJson => write_llm_response(out, &trace.spans, partial_reason),
        }
    });
    Ok(mark_partial(response.await?, caveats.is_partial()))
}

/// Parses the parameters that select a subset of the trace. Returns `None` if the whole trace is requested.
fn parse_subset(call: &TempoCall) -> Result<Option<TraceSubsetFilter>, TempoApiError> {
    let Some(query) = call.params.get("q") else {
        return Ok(None);
    };
    let ancestor_depth = match call.params.get("keep_hierarchy") {
        None | Some("false" | "0") => 0,
        Some("true" | "1") => parse_depth(call, "ancestor_depth", usize::MAX)?,
        Some(other) => {
            let message = format!("keep_hierarchy: expected true or false, got {other:?}");
            return Err(TempoApiError::bad_request(message));
        }
    };
    let search = TraceQlSearch::new(&parse_traceql(query)?)?;
    Ok(Some(TraceSubsetFilter::new(
        &search,
        ancestor_depth,
        parse_depth(call, "match_depth", 0)?,
    )?))
}

/// Parses a depth parameter, where -1 means unlimited.
fn parse_depth(call: &TempoCall, name: &str, default: usize) -> Result<usize, TempoApiError> {
    match call.params.get(name) {
        Some("-1") => Ok(usize::MAX),
        _ => Ok(call.integer(name, 0, usize::MAX)?.unwrap_or(default)),
    }
}

/// Encodes spans as the pieces of an OTLP protobuf message. Grafana hides spans whose resource has no attributes, so
/// these get the default service name of the SDKs.
fn spans_protobuf(out: &mut ResponseWriter, mut spans: Vec<Span>) -> Result<Vec<Vec<u8>>, QueryError> {
    let default_resource = Arc::new(Resource {
        attributes: vec![Attribute::new(SERVICE_NAME, "unknown_service")],
        ..Resource::default()
    });
    for span in spans.iter_mut().filter(|span| span.resource.attributes.is_empty()) {
        span.resource = default_resource.clone();
    }
    let mut pieces = Vec::new();
    for group in resource_groups(&group_by_origin(&spans)) {
        let piece = protobuf(group.iter().copied());
        out.hold(piece.len())?;
        pieces.push(piece);
    }
    Ok(pieces)
}

fn write_response_protobuf(
    out: &mut ResponseWriter,
    spans: Vec<Span>,
    partial_reason: Option<&str>,
) -> Result<(), QueryError> {
    const TRACE_FIELD: u32 = 1;
    let pieces = spans_protobuf(out, spans)?;
    let mut header = MessageWriter::default();
    header.begin(TRACE_FIELD, pieces.iter().map(Vec::len).sum());
    out.append(&header.finish())?;
    pieces.into_iter().try_for_each(|piece| out.append(&piece))?;
    let status = match partial_reason {
        Some(_) => PartialStatus::Partial,
        None => PartialStatus::Complete,
    };
    let other_fields = TraceByIdResponse {
        trace: None,
        metrics: Some(TraceByIdMetrics::default()),
        status: status.into(),
        message: partial_reason.unwrap_or_default().to_owned(),
    };
    out.append(&other_fields.encode_to_vec())
}

fn write_response_json(
    out: &mut ResponseWriter,
    spans: &[Span],
    partial_reason: Option<&str>,
) -> Result<(), QueryError> {
    out.append(b"{\"trace\":{")?;
    if !spans.is_empty() {
        out.append(b"\"resourceSpans\":")?;
        write_spans_json(out, spans)?;
    }
    out.append(b"},\"metrics\":{}")?;
    if let Some(reason) = partial_reason {
        out.append(b",\"status\":\"PARTIAL\",\"message\":")?;
        out.json(reason)?;
    }
    out.append(b"}")
}

/// Returns the trace if it exists, and a flag that is set if the result is partial.
pub(super) async fn fetch_trace(
    api: &TempoApi,
    call: &TempoCall,
    id: &str,
) -> Result<(Option<Trace>, QueryCaveats), TempoApiError> {
    let id = TraceId::from_pasted(id).map_err(|error| TempoApiError::bad_request(format!("trace id: {error}")))?;
    let output = call
        .run_plan(api, QueryPlan::traces_by_id(call.tenant, vec![id]))
        .await?;
    let found = output.result.into_traces()?;
    output.caveats.mark_partial_if_truncated();
    let mut trace = found.into_iter().next().map(|found| found.trace);
    if let Some(trace) = &mut trace {
        reparent_early_children(&mut trace.spans);
    }
    // Grafana subtracts the start without a sign, so a missing end would make a span last for centuries.
    for span in trace.iter_mut().flat_map(|trace| &mut trace.spans) {
        span.end.0 = span.start.0.saturating_add(span.duration_nanos());
    }
    Ok((trace, output.caveats))
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum TraceResponseFormat {
    Protobuf,
    Json,
    /// Compact JSON for LLMs.
    LlmJson,
}

/// Builds a response from the output of `write`, which runs on the query thread pool because traces can be large.
pub(super) async fn encode_response_on_pool(
    api: &TempoApi,
    call: &TempoCall,
    format: TraceResponseFormat,
    write: impl FnOnce(&mut ResponseWriter) -> Result<(), QueryError> + Send + 'static,
) -> Result<Response, TempoApiError> {
    let content_type = match format {
        TraceResponseFormat::Protobuf => "application/protobuf",
        TraceResponseFormat::Json => "application/json",
        TraceResponseFormat::LlmJson => "application/vnd.grafana.llm+json",
    };
    let body = api.runner.renderer(call.tenant).render(write).await?;
    Ok(body.into_response(content_type))
}

fn write_spans_json(out: &mut ResponseWriter, spans: &[Span]) -> Result<(), QueryError> {
    out.hold(spans_bytes(spans))?;
    out.append(b"[")?;
    write_resource_spans(out, &group_by_origin(spans), OtlpJsonStyle::Protobuf)?;
    out.append(b"]")
}
