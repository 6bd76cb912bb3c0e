//! `POST /api/transform`: converts OTLP/JSON to Jaeger's format. Nothing is stored, and the only adjustment is to break
//! reference cycles.

use super::super::JaegerApi;
use super::super::adjust::remove_cycles;
use super::super::envelope::{JaegerApiError, JaegerEnvelope, JsonResponseBody, close_list, json_response};
use super::super::render::JaegerTraceWriter;
use super::request::JaegerApiCall;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use common_model::ids::TraceId;
use common_model::otlp::{decode, json};
use common_model::span::Span;
use std::collections::HashMap;
use std::sync::Arc;
use vtselect_runner::http::read_body;

/// Maximum body size. Users upload trace files to this endpoint through the UI.
const MAX_BODY_BYTES: usize = 32 << 20;
/// Lower bound on the memory that a conversion needs per byte of the body, including the output but not the body
/// itself.
const MEMORY_PER_BYTE: usize = 2;

pub(crate) async fn transform(
    State(api): State<Arc<JaegerApi>>,
    call: JaegerApiCall,
    request: Request<Body>,
) -> Result<Response, JaegerApiError> {
    let body = read_body(request.into_body(), MAX_BODY_BYTES, "body").await?;
    // No stored data is read, but a session is still needed: many concurrent uploads could exceed the query memory
    // limit.
    let session = call.begin_session(&api).await?;
    let memory = body.len().saturating_mul(MEMORY_PER_BYTE);
    session.context().reserve(memory, "converting a file")?;
    let pretty = call.pretty();
    let output = tokio::task::spawn_blocking(move || convert(&body, pretty)).await;
    let output = output.map_err(|e| JaegerApiError::internal(e.to_string()))??;
    session.mark_completed();
    Ok(json_response(output))
}

fn convert(body: &[u8], pretty: bool) -> Result<JsonResponseBody, JaegerApiError> {
    let invalid_otlp = |e: &dyn std::fmt::Display| JaegerApiError::bad_request(format!("cannot unmarshal OTLP: {e}"));
    let converted = json::to_protobuf(body).map_err(|e| invalid_otlp(&e))?;
    let spans = decode::spans(&converted.otlp).map_err(|e| invalid_otlp(&e))?;
    if spans.is_empty() && !converted.skipped.is_empty() {
        return Err(invalid_otlp(&converted.skipped));
    }
    let mut traces = group_by_trace(spans);
    for (_, spans) in &mut traces {
        remove_cycles(spans);
    }
    let mut envelope = JaegerEnvelope::with_capacity(body.len() * 2);
    let mut writer = JaegerTraceWriter::new(false);
    envelope.out.push(b'[');
    for (id, spans) in &traces {
        writer.write(&mut envelope.out, *id, spans);
        envelope.out.push(b',');
    }
    close_list(&mut envelope.out);
    Ok(envelope.finish(0, &[], pretty))
}

/// Groups spans by trace, in order of first appearance. Duplicate spans are kept.
fn group_by_trace(spans: Vec<Span>) -> Vec<(TraceId, Vec<Span>)> {
    let mut traces: Vec<(TraceId, Vec<Span>)> = Vec::new();
    let mut index_by_id = HashMap::new();
    for span in spans {
        let index = *index_by_id.entry(span.trace_id).or_insert(traces.len());
        match traces.get_mut(index) {
            Some((_, spans)) => spans.push(span),
            None => traces.push((span.trace_id, vec![span])),
        }
    }
    traces
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SelectConfig;
    use common_base::config::ByteSize;
    use common_memory_store::MemoryStore;
    use common_plan::schedule::QueryThreadPool;
    use tower::ServiceExt as _;
    use vtselect_runner::query::QueryRunner;

    #[tokio::test]
    async fn uploads_are_subject_to_the_query_memory_limit() {
        let config = SelectConfig {
            search_max_memory_per_query: ByteSize::kib(1),
            ..SelectConfig::default()
        };
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        let runner = Arc::new(QueryRunner::new(
            config.runner_options(),
            Arc::new(MemoryStore::new()),
            pool,
        ));
        let router = JaegerApi::new(&config, runner).router();
        for (padding, status) in [(10, 200), (1_000, 422)] {
            let body = format!("{{\"resourceSpans\":[]{}}}", " ".repeat(padding));
            let request = Request::post("/api/transform").body(Body::from(body)).unwrap();
            let response = router.clone().oneshot(request).await.unwrap();
            assert_eq!(response.status().as_u16(), status);
        }
    }

    #[test]
    fn all_otlp_json_variants_are_accepted() {
        let body = br#"{"resource_spans":[{"scopeSpans":[{"spans":[{
            "traceId":"5b8efff798038103d269b633813fc60c","spanId":"eee19b7ec3c1b174","name":"n",
            "kind":"SPAN_KIND_SERVER","startTimeUnixNano":"1000000","endTimeUnixNano":3000000,
            "attributes":[{"key":"load","value":{"doubleValue":"NaN"}}],
            "status":{"code":"STATUS_CODE_ERROR"}}]}]}]}"#;
        let output = convert(body, false).map_err(|_| "refused").unwrap();
        let text = String::from_utf8(output.body.concat()).unwrap();
        for part in [
            r#""spanID":"eee19b7ec3c1b174""#,
            r#""duration":2000"#,
            r#""value":"server""#,
            "NaN",
        ] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
        assert!(convert(br#"{"resourceSpans":[{"scopeSpans":1}]}"#, false).is_err());
    }
}
