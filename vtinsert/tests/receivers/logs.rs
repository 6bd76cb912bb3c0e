//! `gen_ai.*` events that come as log records, and other logs.

use crate::support::client::{JSON, PROTOBUF, Reply, send};
use crate::support::{Node, attribute, now};
use common::span::carried::CARRIER;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, KeyValueList};
use prost::Message;
use serde_json::{Value, json};
use vtinsert::InsertConfig;

/// The fields of OTLP's `LogRecord` that a Python SDK fills.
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

/// A request with one `gen_ai.choice`.
pub(crate) fn in_protobuf() -> Vec<u8> {
    let [own, in_body] = attributes();
    let record = LogRecord {
        severity_number: 9,
        body: Some(AnyValue {
            value: Some(Any::KvlistValue(KeyValueList { values: vec![in_body] })),
        }),
        attributes: vec![own],
        flags: 1,
        trace_id: vec![1; 16],
        span_id: vec![2; 8],
        observed_time_unix_nano: now(),
        event_name: "gen_ai.choice".into(),
    };
    let within = |message: Vec<u8>, field| {
        let mut outer = Vec::new();
        prost::encoding::bytes::encode(field, &message, &mut outer);
        outer
    };
    [2, 2, 1].into_iter().fold(record.encode_to_vec(), within)
}

fn record(more: &Value) -> Value {
    let mut record = json!({"traceId": "01".repeat(16), "spanId": "02".repeat(8), "severityNumber": 9, "flags": 1});
    let fields = record.as_object_mut().unwrap();
    fields.extend(more.as_object().unwrap().clone());
    record
}

async fn post(node: &Node, records: &[Value]) -> Reply {
    let records: Vec<_> = records.iter().map(record).collect();
    let request = json!({"resourceLogs": [{"scopeLogs": [{"scope": {"name": "openai"}, "logRecords": records}]}]});
    send(node.http, "POST", "/v1/logs", &[JSON], request.to_string().as_bytes()).await
}

#[tokio::test]
async fn a_record_becomes_an_event_with_its_attributes_and_those_of_its_body() {
    let node = Node::start().await;
    for path in ["/v1/logs", "/insert/opentelemetry/v1/logs"] {
        let reply = send(node.http, "POST", path, &[PROTOBUF], &in_protobuf()).await;
        assert_eq!((reply.status, reply.body.len()), (200, 0));
    }
    let text = |key, text| json!({"key": key, "value": {"stringValue": text}});
    let of_an_older_sdk = json!({
        "timeUnixNano": now().to_string(),
        "attributes": [text("gen_ai.system", "openai"), text("event.name", "gen_ai.choice")],
        "body": {"kvlistValue": {"values": [{"key": "index", "value": {"intValue": "0"}}]}},
    });
    let plain = json!({"eventName": "gen_ai.user.message", "body": {"stringValue": "hello"}});
    assert_eq!(post(&node, &[of_an_older_sdk, plain]).await.text(), "{}");

    let mut carriers = node.sink.spans();
    let plain = carriers.pop().unwrap().events.remove(0);
    assert_eq!(plain.attributes, [attribute("body", Any::StringValue("hello".into()))]);
    assert_eq!(carriers.len(), 3);
    for carrier in carriers {
        assert_eq!(
            (carrier.trace_id, carrier.span_id, carrier.kind),
            (vec![1; 16], vec![2; 8], CARRIER.0)
        );
        let event = &carrier.events[0];
        assert_eq!(
            (&*event.name, event.time_unix_nano),
            ("gen_ai.choice", carrier.start_time_unix_nano)
        );
        assert_eq!(event.attributes, attributes());
    }
}

#[tokio::test]
async fn what_is_not_taken_is_counted_in_the_answer() {
    let node = Node::with(InsertConfig {
        insert_max_attributes: 1,
        ..InsertConfig::default()
    })
    .await;
    let other = json!({"eventName": "browser.click", "body": {"stringValue": "gen_ai."}});
    let refused = post(&node, std::slice::from_ref(&other)).await;
    assert!(
        refused.status == 404 && refused.text().contains("OTEL_LOGS_EXPORTER=none"),
        "{refused:?}"
    );

    let records = [
        other,
        json!({"eventName": "gen_ai.choice"}),
        json!({"eventName": "gen_ai.choice", "traceId": ""}),
        json!({"eventName": "gen_ai.choice", "attributes": {"a": 1, "b": 2}}),
    ];
    let told = "1 gen_ai.* event: trace id must be 16 bytes, not zero; \
                1 gen_ai.* event: more attributes than --insert.maxAttributesPerSpan; \
                1 of the log records: only gen_ai.* events are accepted";
    let expected = json!({"partialSuccess": {"rejectedLogRecords": "3", "errorMessage": told}});
    assert_eq!(post(&node, &records).await.json(), expected);
    assert_eq!(node.sink.spans().len(), 1);
}

#[tokio::test]
async fn a_request_that_is_cut_short_is_refused() {
    let (node, whole) = (Node::start().await, in_protobuf());
    for length in (1..whole.len()).step_by(7) {
        let reply = send(node.http, "POST", "/v1/logs", &[PROTOBUF], &whole[..length]).await;
        assert_eq!(reply.status, 400, "{length}");
    }
    assert!(node.sink.batches().is_empty());
}
