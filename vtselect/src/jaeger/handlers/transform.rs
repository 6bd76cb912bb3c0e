//! `POST /api/transform`: converts a trace file to Jaeger's format. Nothing is stored, and the only adjustment is to
//! break reference cycles.

use super::request::JaegerApiCall;
use crate::jaeger::JaegerApi;
use crate::jaeger::adjust::remove_cycles;
use crate::jaeger::envelope::{ENVELOPE_START, INDENT, JaegerApiError, write_envelope_end};
use crate::jaeger::render::JaegerTraceWriter;
use crate::uploaded_file::{FileContents, read_upload};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use common_model::ids::TraceId;
use common_model::span::Span;
use common_plan::contract::QueryError;
use std::collections::HashMap;
use std::sync::Arc;
use vtselect_runner::http::{JSON_CONTENT_TYPE, ResponseWriter, mark_partial};
use vtselect_runner::query::ResultKind;
use vtselect_runner::span_size::spans_bytes;

pub(crate) async fn transform(
    State(api): State<Arc<JaegerApi>>,
    call: JaegerApiCall,
    request: Request<Body>,
) -> Result<Response, JaegerApiError> {
    let body = read_upload(request.into_body()).await?;
    // No stored data is read, but a session is still needed: many concurrent uploads could exceed the query memory
    // limit.
    let session = call.begin_session(&api, ResultKind::Traces).await?;
    let file = FileContents::parse(body, &session).await;
    let file = file.map_err(|error| -> JaegerApiError { error.into_format() })?;
    let is_partial = file.problem.is_some();
    let pretty = call.pretty();
    let body = session
        .renderer()
        .render(move |out| write_traces(out, file, pretty))
        .await?;
    session.mark_completed();
    Ok(mark_partial(body.into_response(JSON_CONTENT_TYPE), is_partial))
}

fn write_traces(out: &mut ResponseWriter, file: FileContents, pretty: bool) -> Result<(), QueryError> {
    if pretty {
        out.pretty_print(INDENT);
    }
    out.hold(spans_bytes(&file.spans))?;
    // Clients take any entry in `errors` for a failure, and only traces have `warnings`. The first one gets those of the
    // whole file.
    let mut warning = file.warning;
    let mut writer = JaegerTraceWriter::new(false);
    out.append(ENVELOPE_START)?;
    out.array(group_by_trace(file.spans), |out, (id, mut spans)| {
        remove_cycles(&mut spans);
        writer.write(out, id, &spans, warning.take().as_deref())
    })?;
    let problem = file
        .problem
        .map(|problem| format!("a part of the file was skipped: {problem}"));
    write_envelope_end(out.buffer(), 0, &[], problem.as_deref());
    Ok(())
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
    use axum::body::to_bytes;
    use common_base::config::ByteSize;
    use common_memory_store::MemoryStore;
    use common_plan::schedule::QueryThreadPool;
    use serde_json::{Value, json};
    use std::sync::LazyLock;
    use tower::ServiceExt as _;
    use vtselect_runner::query::QueryRunner;

    async fn post(body: &[u8], memory_limit: ByteSize) -> Response {
        let config = SelectConfig {
            search_max_memory_per_query: memory_limit,
            ..SelectConfig::default()
        };
        // Dropping a pool waits for its jobs, and a streaming one waits for the test to read the response.
        static POOL: LazyLock<Arc<QueryThreadPool>> = LazyLock::new(|| QueryThreadPool::new("test", 1).unwrap().into());
        let runner = Arc::new(QueryRunner::new(
            config.runner_options(),
            Arc::new(MemoryStore::new()),
            POOL.clone(),
        ));
        let request = Request::post("/api/transform").body(Body::from(body.to_vec()));
        let router = JaegerApi::new(&config, runner).router();
        router.oneshot(request.unwrap()).await.unwrap()
    }

    async fn text(response: Response) -> String {
        String::from_utf8(to_bytes(response.into_body(), usize::MAX).await.unwrap().into()).unwrap()
    }

    async fn converted(body: &[u8]) -> Option<String> {
        let response = post(body, ByteSize::mib(1)).await;
        if response.status().is_success() {
            Some(text(response).await)
        } else {
            None
        }
    }

    #[tokio::test]
    async fn uploads_are_subject_to_the_query_memory_limit() {
        for (padding, status) in [(10, 200), (1_000, 422)] {
            let body = format!("{{\"resourceSpans\":[]{}}}", " ".repeat(padding));
            assert_eq!(post(body.as_bytes(), ByteSize::kib(1)).await.status().as_u16(), status);
        }
    }

    #[tokio::test]
    async fn parsed_spans_count_against_the_query_memory_limit() {
        let body = format!("[{}]", [r#"{"traceId":"1","id":"2","name":"a"}"#; 3_000].join(","));
        assert!(body.len() < 128 << 10);
        let response = post(body.as_bytes(), ByteSize::mib(1)).await;
        assert_eq!(response.status().as_u16(), 422);
        assert!(text(response).await.contains("converting a file"));
    }

    #[tokio::test]
    async fn resource_that_many_traces_share_is_streamed() {
        let span = |number: u32| json!({"traceId": format!("{number:032x}"), "spanId": "eee19b7ec3c1b174"});
        let attribute = json!({"key": "command", "value": {"stringValue": "x".repeat(50_000)}});
        let spans = Value::from_iter((1..=100).map(span));
        let body =
            json!({"resourceSpans": [{"resource": {"attributes": [attribute]}, "scopeSpans": [{"spans": spans}]}]});
        let response = post(body.to_string().as_bytes(), ByteSize::mib(1)).await;
        assert!(!response.headers().contains_key("content-length"));
        let response: Value = serde_json::from_str(&text(response).await).unwrap();
        let tag = &response["data"][99]["processes"]["p1"]["tags"][0];
        assert_eq!(tag["value"], attribute["value"]["stringValue"]);
    }

    #[tokio::test]
    async fn all_otlp_json_variants_are_accepted() {
        let body = br#"{"resource_spans":[{"scopeSpans":[{"spans":[{
            "traceId":"5b8efff798038103d269b633813fc60c","spanId":"eee19b7ec3c1b174","name":"n",
            "kind":"SPAN_KIND_SERVER","startTimeUnixNano":"1000000","endTimeUnixNano":3000000,
            "attributes":[{"key":"load","value":{"doubleValue":"NaN"}}],
            "status":{"code":"STATUS_CODE_ERROR"}}]}]}]}"#;
        let text = converted(body).await.unwrap();
        for part in [
            r#""spanID":"eee19b7ec3c1b174""#,
            r#""duration":2000"#,
            r#""value":"server""#,
            "NaN",
        ] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
        assert_eq!(converted(br#"{"resourceSpans":[{"scopeSpans":1}]}"#).await, None);
    }

    #[tokio::test]
    async fn ignored_fields_are_a_warning_and_not_an_error() {
        let body = br#"[{"traceId":"1","id":"2","name":"order"},{"traceId":"3","id":"4","name":"pay","cost":3}]"#;
        let response = post(body, ByteSize::mib(1)).await;
        assert!(!response.headers().contains_key("x-partial-response"));
        let response: Value = serde_json::from_str(&text(response).await).unwrap();
        assert_eq!(response["errors"], Value::Null);
        assert_eq!(response["data"][0]["warnings"], json!(["ignored fields: cost"]));
        assert_eq!(response["data"][1]["warnings"], Value::Null);
    }

    #[tokio::test]
    async fn a_damaged_line_is_reported_with_the_spans_of_the_others() {
        let text = converted(b"[{\"traceId\":\"1\",\"id\":\"2\",\"name\":\"order\"}]\n[{\"traceId\":")
            .await
            .unwrap();
        assert!(text.contains(r#""operationName":"order""#), "{text}");
        assert!(text.contains("skipped: line 2: the record is truncated"), "{text}");
    }
}
