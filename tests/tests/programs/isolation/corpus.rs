//! Test spans for two tenants. They share ids, times and the front service, so anything keyed by one of these without
//! the tenant mixes them up. All other strings contain a marker of their tenant.

use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339;
use serde_json::{Value, json};
use std::ops::Range;
use std::sync::LazyLock;

const SECOND: u64 = 1_000_000_000;
/// Number of traces. One starts every twenty seconds.
pub(super) const TRACES: u64 = 150;
/// From this trace on, a new service version is slow and fails, so that anomaly detection has something to find.
pub(super) const INCIDENT: u64 = 120;

/// The end of the data, in seconds. It is a full minute in the past, because TraceQL metrics end 30 seconds ago.
static END: LazyLock<u64> = LazyLock::new(|| (UnixNanos::now().0 / SECOND / 60 - 1) * 60);

/// The values that distinguish the spans of one tenant.
pub(super) struct TenantProfile {
    /// A marker in names, keys and values. No probe contains it.
    pub(super) marker: &'static str,
    /// A service that no other tenant has, for probes whose responses contain only numbers or ids.
    pub(super) service: &'static str,
    /// The normal duration of the tenant's calls, in milliseconds.
    pub(super) millis: u64,
}

/// Returns a trace id that begins with the bytes of `trace-no`, so that it can be found in protobuf responses.
pub(super) fn trace_id(number: u64) -> String {
    format!("{:016x}{number:016x}", u64::from_be_bytes(*b"trace-no"))
}

/// Replaces `$TRACE` and similar placeholders with ids and times.
pub(super) fn expand_placeholders(text: &str) -> String {
    let time = |seconds: u64| format_rfc3339((seconds * SECOND).cast_signed());
    let values = [
        ("$TRACE", trace_id(TRACES - 1)),
        ("$FIRST", trace_id(0)),
        ("$SPARE", trace_id(1)),
        ("$START", (*END - 3_600).to_string()),
        ("$END", END.to_string()),
        ("$FROM", time(*END - 3_600)),
        ("$UNTIL", time(*END)),
    ];
    let replace = |text: String, (name, value): &(&str, String)| text.replace(name, value);
    values.iter().fold(text.to_owned(), replace)
}

fn attributes(pairs: &[(&str, &str)]) -> Vec<Value> {
    let attribute = |(key, value): &(&str, &str)| match value.parse::<u64>() {
        Ok(_) => json!({ "key": key, "value": { "intValue": value } }),
        Err(_) => json!({ "key": key, "value": { "stringValue": value } }),
    };
    pairs.iter().map(attribute).collect()
}

/// Returns an OTLP/JSON request with these traces.
pub(super) fn traces(profile: &TenantProfile, numbers: Range<u64>) -> Value {
    json!({ "resourceSpans": numbers.flat_map(|number| trace(profile, number)).collect::<Vec<_>>() })
}

/// Returns a trace in which `shop` calls the tenant's own service, which calls an LLM.
fn trace(
    &TenantProfile {
        marker,
        service,
        millis,
    }: &TenantProfile,
    number: u64,
) -> [Value; 2] {
    let is_bad = number >= INCIDENT;
    let state = format!("{marker}-{}", if is_bad { "bad" } else { "good" });
    let start = (*END - (TRACES - number) * 20) * SECOND;
    let duration = if is_bad { 2 * SECOND } else { millis * 1_000_000 } + number * 1_000;
    let span = |id: u64, kind: u8, name: &str, more: &[(&str, &str)]| {
        let key = format!("{marker}.key");
        let all = [
            &[(key.as_str(), state.as_str()), ("state", &state), ("a/b", &state)],
            more,
        ]
        .concat();
        json!({
            "traceId": trace_id(number),
            "spanId": format!("{id:016x}"),
            "parentSpanId": if id == 1 { String::new() } else { format!("{:016x}", id - 1) },
            "name": name,
            "kind": kind,
            "startTimeUnixNano": (start + id * 1_000).to_string(),
            "endTimeUnixNano": (start + duration - id * 1_000).to_string(),
            "attributes": attributes(&all),
            "status": if is_bad { json!({ "code": 2, "message": format!("{marker} failure") }) } else { json!({}) },
        })
    };
    let resource_spans = |name: &str, spans: [Value; 2]| {
        let resource = attributes(&[("service.name", name), ("service.version", &state)]);
        json!({ "resource": { "attributes": resource }, "scopeSpans": [{ "spans": spans }] })
    };
    let model = format!("{marker}-model");
    let conversation = format!("talk-{}", number / 5);
    let messages = json!([{ "role": "user", "parts": [{ "type": "text", "content": format!("{marker} question") }] }]);
    let messages = messages.to_string();
    let model_attributes = [
        ("gen_ai.operation.name", "chat"),
        ("gen_ai.request.model", &model),
        ("gen_ai.conversation.id", &conversation),
        ("gen_ai.usage.input_tokens", "7"),
        ("gen_ai.input.messages", &messages),
    ];
    let front = [
        span(1, 2, "GET /cart", &[]),
        span(2, 3, &format!("{marker}-call"), &[("peer.service", service)]),
    ];
    let back = [
        span(3, 2, "work", &[]),
        span(4, 3, &format!("chat {model}"), &model_attributes),
    ];
    [resource_spans("shop", front), resource_spans(service, back)]
}
