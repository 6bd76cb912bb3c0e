//! The rules from their file to the bytes of a request.

mod builtin;
mod file;
mod request;

use super::{HashKey, Rules};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData};
use prost::Message;

const ALL: &str = "builtin = \"all\"\n";

fn rules(file: &str) -> Rules {
    Rules::parse(file, HashKey::of("a key for the tests")).unwrap()
}

fn pair(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

fn text(key: &str, text: &str) -> KeyValue {
    pair(key, Value::StringValue(text.to_owned()))
}

/// `None` if the request stays as it is.
fn masked(rules: &Rules, request: &[u8]) -> Option<Vec<u8>> {
    rules.request(request, usize::MAX).unwrap().otlp
}

/// The attributes of a span as they are stored.
fn stored(rules: &Rules, attributes: Vec<KeyValue>) -> Vec<KeyValue> {
    let spans = vec![Span {
        attributes,
        ..Span::default()
    }];
    let request = TracesData {
        resource_spans: vec![ResourceSpans {
            scope_spans: vec![ScopeSpans {
                spans,
                ..ScopeSpans::default()
            }],
            ..ResourceSpans::default()
        }],
    };
    let sent = request.encode_to_vec();
    let once = masked(rules, &sent).unwrap_or(sent);
    assert_eq!(masked(rules, &once), None, "masking twice changes no more");
    let mut request = TracesData::decode(once.as_slice()).unwrap();
    request.resource_spans[0].scope_spans[0].spans.remove(0).attributes
}

/// The same of one text.
fn stored_text(rules: &Rules, sent: &str) -> String {
    let value = stored(rules, vec![text("a", sent)]).remove(0).value;
    match value.and_then(|value| value.value) {
        Some(Value::StringValue(text)) => text,
        other => panic!("{other:?}"),
    }
}
