//! End-to-end tests of masking, from the rules file to the bytes of a request.

mod builtin;
mod credential;
mod file;
mod fuzz_corpus;
mod named_secret;
mod notations;
mod request;
mod shapes;

use super::{MaskHashKey, MaskRules};
use opentelemetry_proto::tonic::common::v1::{AnyValue, ArrayValue, KeyValue, KeyValueList, any_value::Value};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData};
use prost::Message;

const ALL_BUILTIN_RULES: &str = "builtin = \"all\"\n";

fn rules(file: &str) -> MaskRules {
    MaskRules::parse(file, MaskHashKey::parse("a key for the tests")).unwrap()
}

fn key_value(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

fn text(key: &str, text: &str) -> KeyValue {
    key_value(key, Value::StringValue(text.to_owned()))
}

fn map(key: &str, values: Vec<KeyValue>) -> KeyValue {
    key_value(key, Value::KvlistValue(KeyValueList { values }))
}

fn array(key: &str, texts: &[&str]) -> KeyValue {
    let values: Vec<AnyValue> = texts.iter().filter_map(|it| text("", it).value).collect();
    key_value(key, Value::ArrayValue(ArrayValue { values }))
}

/// Returns the masked request, or `None` if it is unchanged.
fn masked(rules: &MaskRules, request: &[u8]) -> Option<Vec<u8>> {
    let masked = rules.mask_request(request, usize::MAX).unwrap().otlp;
    let credentials = rules.mask_credentials(masked.as_deref().unwrap_or(request), usize::MAX);
    credentials.unwrap().otlp.or(masked)
}

/// Returns the attributes of a span after masking, and checks that masking is idempotent.
fn stored(rules: &MaskRules, attributes: Vec<KeyValue>) -> Vec<KeyValue> {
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
    assert_eq!(masked(rules, &once), None, "masking is idempotent");
    let mut request = TracesData::decode(once.as_slice()).unwrap();
    request.resource_spans[0].scope_spans[0].spans.remove(0).attributes
}

/// Like `stored`, for a single string value.
fn stored_text(rules: &MaskRules, sent: &str) -> String {
    let value = stored(rules, vec![text("a", sent)]).remove(0).value;
    match value.and_then(|value| value.value) {
        Some(Value::StringValue(text)) => text,
        other => panic!("{other:?}"),
    }
}
