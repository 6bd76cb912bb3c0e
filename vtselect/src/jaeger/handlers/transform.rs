//! `POST /api/transform`: OTLP/JSON in, Jaeger's form out, without storing or adjusting, but for references that would never
//! end.

use super::super::JaegerApi;
use super::super::adjust::remove_cycles;
use super::super::envelope::{ApiError, Envelope, Written, close_list, json_response};
use super::super::render::TraceWriter;
use super::request::Call;
use crate::http::read_body;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use common::ids::TraceId;
use common::otlp::{decode, json};
use common::span::Span;
use std::collections::HashMap;
use std::sync::Arc;

/// The largest body, as people upload files with traces in the UI.
const MAX_BODY: usize = 32 << 20;
/// How many times the size of a body it takes at least beside the body, with what is written of it.
const MEMORY_PER_BYTE: usize = 2;

pub(crate) async fn transform(
    State(api): State<Arc<JaegerApi>>,
    call: Call,
    request: Request<Body>,
) -> Result<Response, ApiError> {
    let body = read_body(request.into_body(), MAX_BODY, "body").await?;
    // Nothing that is stored is read, but many files at once would take more memory than queries may have.
    let session = call.begin(&api).await?;
    let memory = body.len().saturating_mul(MEMORY_PER_BYTE);
    session.context().reserve(memory, "converting a file")?;
    let pretty = call.pretty();
    let written = tokio::task::spawn_blocking(move || write(&body, pretty)).await;
    let written = written.map_err(|e| ApiError::internal(e.to_string()))??;
    session.answered();
    Ok(json_response(written))
}

fn write(body: &[u8], pretty: bool) -> Result<Written, ApiError> {
    let unreadable = |e: &dyn std::fmt::Display| ApiError::bad_request(format!("cannot unmarshal OTLP: {e}"));
    let converted = json::to_protobuf(body).map_err(|e| unreadable(&e))?;
    let spans = decode::spans(&converted.otlp).map_err(|e| unreadable(&e))?;
    if spans.is_empty() && !converted.left_out.is_empty() {
        return Err(unreadable(&converted.left_out));
    }
    let mut traces = by_trace(spans);
    for (_, spans) in &mut traces {
        remove_cycles(spans);
    }
    let mut envelope = Envelope::with_capacity(body.len() * 2);
    let mut writer = TraceWriter::new(false);
    envelope.out.push(b'[');
    for (id, spans) in &traces {
        writer.write(&mut envelope.out, *id, spans);
        envelope.out.push(b',');
    }
    close_list(&mut envelope.out);
    Ok(envelope.close(0, &[], pretty))
}

/// Traces in the order in which their first spans came; repeated spans are kept.
fn by_trace(spans: Vec<Span>) -> Vec<(TraceId, Vec<Span>)> {
    let mut traces: Vec<(TraceId, Vec<Span>)> = Vec::new();
    let mut places = HashMap::new();
    for span in spans {
        let place = *places.entry(span.trace_id).or_insert(traces.len());
        match traces.get_mut(place) {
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
    use crate::query::QueryRunner;
    use common::config::ByteSize;
    use common::memory::MemoryStore;
    use common::schedule::WorkPool;
    use tower::ServiceExt as _;

    #[tokio::test]
    async fn a_file_has_the_memory_of_a_query() {
        let config = SelectConfig {
            search_max_memory_per_query: ByteSize::kib(1),
            ..SelectConfig::default()
        };
        let pool = Arc::new(WorkPool::new("test", 1).unwrap());
        let runner = Arc::new(QueryRunner::new(&config, Arc::new(MemoryStore::new()), pool));
        let router = JaegerApi::new(&config, runner).router();
        for (blanks, status) in [(10, 200), (1_000, 422)] {
            let body = format!("{{\"resourceSpans\":[]{}}}", " ".repeat(blanks));
            let request = Request::post("/api/transform").body(Body::from(body)).unwrap();
            let response = router.clone().oneshot(request).await.unwrap();
            assert_eq!(response.status().as_u16(), status);
        }
    }

    #[test]
    fn every_form_of_otlp_json_is_read() {
        let body = br#"{"resource_spans":[{"scopeSpans":[{"spans":[{
            "traceId":"5b8efff798038103d269b633813fc60c","spanId":"eee19b7ec3c1b174","name":"n",
            "kind":"SPAN_KIND_SERVER","startTimeUnixNano":"1000000","endTimeUnixNano":3000000,
            "attributes":[{"key":"load","value":{"doubleValue":"NaN"}}],
            "status":{"code":"STATUS_CODE_ERROR"}}]}]}]}"#;
        let written = write(body, false).map_err(|_| "refused").unwrap();
        let text = String::from_utf8(written.body.concat()).unwrap();
        for part in [
            r#""spanID":"eee19b7ec3c1b174""#,
            r#""duration":2000"#,
            r#""value":"server""#,
            "NaN",
        ] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
        assert!(write(br#"{"resourceSpans":[{"scopeSpans":1}]}"#, false).is_err());
    }
}
