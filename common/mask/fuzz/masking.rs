//! Invariants of masking that must hold for arbitrary input. Shared by the fuzz targets and by the test that runs their
//! corpora. In both, `crate` has the items of `common_mask`.

use crate::{MaskHashKey, MaskRules};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData};
use prost::Message;
use std::path::Path;

/// An attribute key that no rule treats specially.
const KEY: &str = "a";
const EMAIL_ADDRESS: &str = "ann@example.com";

pub(crate) struct MaskChecker {
    rule_sets: [MaskRules; 2],
}

impl MaskChecker {
    pub(crate) fn new(fuzz_folder: &Path) -> Self {
        let folder = fuzz_folder.join("rules");
        let key = MaskHashKey::read(&folder.join("hash_key.txt")).expect("the hash key is valid");
        let read = |file: &str| MaskRules::read(&folder.join(file), Some(key.clone())).expect("the rules are valid");
        Self {
            rule_sets: ["builtin.toml", "custom.toml"].map(read),
        }
    }

    /// Checks arbitrary bytes as OTLP protobuf. A valid request must remain valid and keep its spans.
    pub(crate) fn check_request(&self, data: &[u8]) {
        for rules in &self.rule_sets {
            let masked = mask(rules, data);
            assert_eq!(mask(rules, data), masked, "a cache hit changes the result");
            if let Ok(sent) = TracesData::decode(data) {
                let stored = TracesData::decode(masked.as_slice()).expect("a masked request is valid");
                assert_eq!(
                    spans_without_maskable_fields(stored),
                    spans_without_maskable_fields(sent)
                );
            }
        }
    }

    /// Checks arbitrary bytes as the value of an attribute. JSON must remain valid, and no text may hide a secret that
    /// follows it.
    pub(crate) fn check_text(&self, data: &[u8]) {
        let text = String::from_utf8_lossy(data);
        let with_secret = format!("{text} to {EMAIL_ADDRESS}");
        for rules in &self.rule_sets {
            let masked = rules.mask_attribute(KEY, &text);
            let in_request = mask_in_request(rules, &text);
            if !has_keyword_in_irregular_case(data) {
                assert_eq!(in_request, masked, "the prefilter changes the result");
            }
            if let Some(masked) = masked {
                assert!(!is_json(&text) || is_json(&masked), "no longer JSON: {masked}");
            }
            for key in ["url.full", "db.connection_string", "http.request.headers"] {
                rules.mask_attribute(key, &text);
            }
            let stored = mask_in_request(rules, &with_secret).unwrap_or_default();
            assert!(!stored.ends_with(EMAIL_ADDRESS), "the secret remains: {stored}");
        }
    }
}

fn mask(rules: &MaskRules, request: &[u8]) -> Vec<u8> {
    let masked = rules.mask_request(request, usize::MAX).expect("growth is unlimited");
    let masked = masked.otlp.unwrap_or_else(|| request.to_vec());
    let credentials = rules.mask_credentials(&masked, usize::MAX);
    credentials.expect("growth is unlimited").otlp.unwrap_or(masked)
}

/// Masks `text` as the only attribute of a request. Returns `None` if the attribute is dropped.
fn mask_in_request(rules: &MaskRules, text: &str) -> Option<String> {
    let attribute = KeyValue {
        key: KEY.to_owned(),
        value: Some(AnyValue {
            value: Some(Value::StringValue(text.to_owned())),
        }),
        ..KeyValue::default()
    };
    let span = Span {
        attributes: vec![attribute],
        ..Span::default()
    };
    let request = TracesData {
        resource_spans: vec![ResourceSpans {
            scope_spans: vec![ScopeSpans {
                spans: vec![span],
                ..ScopeSpans::default()
            }],
            ..ResourceSpans::default()
        }],
    };
    let masked = mask(rules, &request.encode_to_vec());
    let mut stored = TracesData::decode(masked.as_slice()).expect("a masked request is valid");
    let attribute = stored.resource_spans[0].scope_spans[0].spans[0].attributes.pop()?;
    match attribute.value.and_then(|value| value.value) {
        Some(Value::StringValue(text)) => Some(text),
        other => panic!("a string became {other:?}"),
    }
}

fn spans_without_maskable_fields(request: TracesData) -> Vec<Span> {
    let scopes = request.resource_spans.into_iter().flat_map(|group| group.scope_spans);
    let mut spans: Vec<Span> = scopes.flat_map(|scope| scope.spans).collect();
    for span in &mut spans {
        span.name.clear();
        span.trace_state.clear();
        span.attributes.clear();
        if let Some(status) = &mut span.status {
            status.message.clear();
        }
        for event in &mut span.events {
            event.name.clear();
            event.attributes.clear();
        }
        for link in &mut span.links {
            link.trace_state.clear();
            link.attributes.clear();
        }
    }
    spans
}

/// True if a keyword mixes cases, as in `BeareR` or `pAssword`. The prefilter is known to miss those.
fn has_keyword_in_irregular_case(text: &[u8]) -> bool {
    let is_lowercase = |part: &[u8]| !part.iter().any(u8::is_ascii_uppercase);
    let is_uppercase = |part: &[u8]| !part.iter().any(u8::is_ascii_lowercase);
    let has = |words: &str, is_regular: &dyn Fn(&[u8]) -> bool| {
        words.split(' ').any(|word| {
            let mut parts = text.windows(word.len());
            parts.any(|part| part.eq_ignore_ascii_case(word.as_bytes()) && !is_regular(part))
        })
    };
    let starts = "pass pwd secr toke key cred jses phps sig sign auth cook";
    has("rer fied", &|part| is_lowercase(part) || is_uppercase(part))
        || has(starts, &|part| is_lowercase(&part[1..]) || is_uppercase(part))
}

/// True for a JSON object, array or string. A bare number is masked as plain text.
fn is_json(text: &str) -> bool {
    let parsed = serde_json::from_str::<serde_json::Value>(text);
    parsed.is_ok_and(|value| value.is_object() || value.is_array() || value.is_string())
}
