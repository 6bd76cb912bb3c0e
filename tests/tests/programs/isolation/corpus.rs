//! The spans of two tenants. They have the same ids, times and front service, so that whatever is kept by one of these without the
//! tenant mixes them up; all other texts have a word of their tenant in them.

use common::query::scalar::format_rfc3339;
use common::time::UnixNanos;
use serde_json::{Value, json};
use std::ops::Range;
use std::sync::LazyLock;

const SECOND: u64 = 1_000_000_000;
/// One every twenty seconds.
pub(super) const TRACES: u64 = 150;
/// From this trace on a new version is slow and fails, so that there is something to find.
pub(super) const INCIDENT: u64 = 120;

/// In seconds, at a full minute that is over: TraceQL's numbers end 30 seconds ago.
static END: LazyLock<u64> = LazyLock::new(|| (UnixNanos::now().0 / SECOND / 60 - 1) * 60);

/// What a tenant's spans are known by.
pub(super) struct Words {
    /// In names, keys and values. No question has it
    pub(super) mark: &'static str,
    /// A service that no other tenant has, for questions that are answered with numbers or ids
    pub(super) service: &'static str,
    /// How long its calls usually take
    pub(super) millis: u64,
}

/// It begins with the letters of `trace-no`, by which it is found in protobuf.
pub(super) fn trace_id(number: u64) -> String {
    format!("{:016x}{number:016x}", u64::from_be_bytes(*b"trace-no"))
}

/// A text with ids and times in place of `$TRACE` and the like.
pub(super) fn filled_in(text: &str) -> String {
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

/// A request of OTLP/JSON with these traces.
pub(super) fn traces(words: &Words, numbers: Range<u64>) -> Value {
    json!({ "resourceSpans": numbers.flat_map(|number| trace(words, number)).collect::<Vec<_>>() })
}

/// A call of `shop`, which calls the tenant's own service, which asks a model.
fn trace(&Words { mark, service, millis }: &Words, number: u64) -> [Value; 2] {
    let is_bad = number >= INCIDENT;
    let state = format!("{mark}-{}", if is_bad { "bad" } else { "good" });
    let start = (*END - (TRACES - number) * 20) * SECOND;
    let duration = if is_bad { 2 * SECOND } else { millis * 1_000_000 } + number * 1_000;
    let span = |id: u64, kind: u8, name: &str, more: &[(&str, &str)]| {
        let key = format!("{mark}.key");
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
            "status": if is_bad { json!({ "code": 2, "message": format!("{mark} failure") }) } else { json!({}) },
        })
    };
    let of_service = |name: &str, spans: [Value; 2]| {
        let resource = attributes(&[("service.name", name), ("service.version", &state)]);
        json!({ "resource": { "attributes": resource }, "scopeSpans": [{ "spans": spans }] })
    };
    let (model, conversation) = (format!("{mark}-model"), format!("talk-{}", number / 5));
    let messages = json!([{ "role": "user", "parts": [{ "type": "text", "content": format!("{mark} question") }] }]);
    let messages = messages.to_string();
    let of_model = [
        ("gen_ai.operation.name", "chat"),
        ("gen_ai.request.model", &model),
        ("gen_ai.conversation.id", &conversation),
        ("gen_ai.usage.input_tokens", "7"),
        ("gen_ai.input.messages", &messages),
    ];
    let front = [
        span(1, 2, "GET /cart", &[]),
        span(2, 3, &format!("{mark}-call"), &[("peer.service", service)]),
    ];
    let back = [span(3, 2, "work", &[]), span(4, 3, &format!("chat {model}"), &of_model)];
    [of_service("shop", front), of_service(service, back)]
}
