//! Tests of `gen_ai.*` events sent as log records, and of other logs.

use crate::support::client::{JSON, PROTOBUF, RawHttpResponse, send};
use crate::support::{TestReceiverNode, attribute, now};
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, KeyValueList};
use prost::Message;
use serde_json::{Value, json};
use vtinsert::InsertConfig;

/// The fields of OTLP's `LogRecord` that the Python SDK sets.
#[derive(Message)]
struct LogRecord {
    #[prost(int32, tag = "2")]
    severity_number: i32,
    #[prost(message, tag = "5")]
    body: Option<AnyValue>,
    #[prost(message, repeated, tag = "6")]
    attributes: Vec<KeyValue>,
    #[prost(fixed32, tag = "8")]
    flags: u32,
    #[prost(bytes, tag = "9")]
    trace_id: Vec<u8>,
    #[prost(bytes, tag = "10")]
    span_id: Vec<u8>,
    #[prost(fixed64, tag = "11")]
    observed_time_unix_nano: u64,
    #[prost(string, tag = "12")]
    event_name: String,
}

fn attributes() -> [KeyValue; 2] {
    let system = attribute("gen_ai.system", Any::StringValue("openai".into()));
    [system, attribute("index", Any::IntValue(0))]
}

/// Encodes a logs request with one `gen_ai.choice` event.
pub(crate) fn protobuf_logs_request() -> Vec<u8> {
    let [record_attribute, body_attribute] = attributes();
    let record = LogRecord {
        severity_number: 9,
        body: Some(AnyValue {
            value: Some(Any::KvlistValue(KeyValueList {
                values: vec![body_attribute],
            })),
        }),
        attributes: vec![record_attribute],
        flags: 1,
        trace_id: vec![1; 16],
        span_id: vec![2; 8],
        observed_time_unix_nano: now(),
        event_name: "gen_ai.choice".into(),
    };
    let wrap = |message: Vec<u8>, field| {
        let mut outer = Vec::new();
        prost::encoding::bytes::encode(field, &message, &mut outer);
        outer
    };
    [2, 2, 1].into_iter().fold(record.encode_to_vec(), wrap)
}

fn record(extra: &Value) -> Value {
    let mut record = json!({"traceId": "01".repeat(16), "spanId": "02".repeat(8), "severityNumber": 9, "flags": 1});
    let fields = record.as_object_mut().unwrap();
    fields.extend(extra.as_object().unwrap().clone());
    record
}

async fn post(node: &TestReceiverNode, records: &[Value]) -> RawHttpResponse {
    let records: Vec<_> = records.iter().map(record).collect();
    let request = json!({"resourceLogs": [{"scopeLogs": [{"scope": {"name": "openai"}, "logRecords": records}]}]});
    send(node.http, "POST", "/v1/logs", &[JSON], request.to_string().as_bytes()).await
}

#[tokio::test]
async fn record_becomes_an_event_with_record_and_body_attributes() {
    let node = TestReceiverNode::start().await;
    for path in ["/v1/logs", "/insert/opentelemetry/v1/logs"] {
        let reply = send(node.http, "POST", path, &[PROTOBUF], &protobuf_logs_request()).await;
        assert_eq!((reply.status, reply.body.len()), (200, 0));
    }
    let text = |key, text| json!({"key": key, "value": {"stringValue": text}});
    let legacy_record = json!({
        "timeUnixNano": now().to_string(),
        "attributes": [text("gen_ai.system", "openai"), text("event.name", "gen_ai.choice")],
        "body": {"kvlistValue": {"values": [{"key": "index", "value": {"intValue": "0"}}]}},
    });
    let plain = json!({"eventName": "gen_ai.user.message", "body": {"stringValue": "hello"}});
    assert_eq!(post(&node, &[legacy_record, plain]).await.text(), "{}");

    let mut detached_events = node.sink.spans();
    let plain = detached_events.pop().unwrap().events.remove(0);
    assert_eq!(plain.attributes, [attribute("body", Any::StringValue("hello".into()))]);
    assert_eq!(detached_events.len(), 3);
    for detached in detached_events {
        assert_eq!(
            (detached.trace_id, detached.span_id, detached.kind),
            (vec![1; 16], vec![2; 8], DETACHED_EVENT_KIND.0)
        );
        let event = &detached.events[0];
        assert_eq!(
            (&*event.name, event.time_unix_nano),
            ("gen_ai.choice", detached.start_time_unix_nano)
        );
        assert_eq!(event.attributes, attributes());
    }
}

#[tokio::test]
async fn rejected_records_are_counted_in_the_response() {
    let node = TestReceiverNode::with_config(InsertConfig {
        insert_max_attributes: 1,
        ..InsertConfig::default()
    })
    .await;
    let other = json!({"eventName": "browser.click", "body": {"stringValue": "gen_ai."}});
    let rejected = post(&node, std::slice::from_ref(&other)).await;
    assert!(
        rejected.status == 404 && rejected.text().contains("OTEL_LOGS_EXPORTER=none"),
        "{rejected:?}"
    );

    let records = [
        other,
        json!({"eventName": "gen_ai.choice"}),
        json!({"eventName": "gen_ai.choice", "traceId": ""}),
        json!({"eventName": "gen_ai.choice", "attributes": {"a": 1, "b": 2}}),
    ];
    let message = "1 gen_ai.* event: trace id must be 16 bytes, not zero; \
                1 gen_ai.* event: more attributes than --insert.maxAttributesPerSpan; \
                1 of the log records: only gen_ai.* events are accepted";
    let expected = json!({"partialSuccess": {"rejectedLogRecords": "3", "errorMessage": message}});
    assert_eq!(post(&node, &records).await.json(), expected);
    assert_eq!(node.sink.spans().len(), 1);
}

#[tokio::test]
async fn truncated_request_is_rejected() {
    let node = TestReceiverNode::start().await;
    let whole = protobuf_logs_request();
    for length in (1..whole.len()).step_by(7) {
        let reply = send(node.http, "POST", "/v1/logs", &[PROTOBUF], &whole[..length]).await;
        assert_eq!(reply.status, 400, "{length}");
    }
    assert!(node.sink.batches().is_empty());
}
