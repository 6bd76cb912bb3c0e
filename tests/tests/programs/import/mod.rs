//! `vtctl import`, from files and from running backends.

mod downloads;
mod files;
mod jaeger_downloads;
mod long;
mod sources;
mod tempo_stand_in;
mod tenants;

use common_model::otlp::decode;
use common_model::span::{Resource, Span};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use serde_json::{Value, json};
use std::sync::Arc;
use tests::contract_suite::{self, encode};
use tests::process::{Client, ProcessOutput, Server};
use tests::vtctl::vtctl;

const SECOND: u64 = 1_000_000_000;

fn run_import(server: &Server, arguments: &[&str]) -> ProcessOutput {
    let addr = server.http_addr().to_string();
    vtctl(&[&["import", "--json", "--addr", &addr], arguments].concat(), &[])
}

/// Asserts the printed numbers of accepted spans, rejected spans and errors, and the exit status that they imply.
#[track_caller]
fn assert_counts(output: &ProcessOutput, [accepted, rejected, errors]: [usize; 3]) {
    let counts: Value = serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let found = json!([counts["accepted"], counts["rejected"], counts["errors"]]);
    assert_eq!(found, json!([accepted, rejected, errors]), "{output:?}");
    assert_eq!(output.status.success(), rejected + errors == 0, "{output:?}");
}

#[track_caller]
fn assert_fails_with(output: &ProcessOutput, message: &str) {
    assert!(
        !output.status.success() && output.stderr.contains(message),
        "{output:?}"
    );
}

/// Asserts that the spans are equal in all fields, in any order.
fn assert_same_spans(found: &[Span], expected: &[Span]) {
    let [found, expected] = [found, expected].map(|spans| {
        let mut sorted = spans.to_vec();
        sorted.sort_by(|a, b| a.identity().cmp(&b.identity()));
        sorted
    });
    contract_suite::assert_same_spans(&found, &expected);
}

fn send(client: &Client, spans: &[Span]) {
    assert_eq!(client.post_protobuf("/v1/traces", &encode(spans)), (200, String::new()));
}

/// Returns all spans of the default tenant, without merging duplicates.
fn stored_spans(server: &Server) -> Vec<Span> {
    stored_in_account(server, "0")
}

fn stored_in_account(server: &Server, account: &str) -> Vec<Span> {
    let url = server.url("/select/export?start=2000-01-01T00:00:00Z&end=2200-01-01T00:00:00Z");
    let request = tests::http::client().get(url).header("AccountID", account);
    let response = request.send().unwrap().error_for_status().unwrap();
    decode::spans(&response.bytes().unwrap()).unwrap()
}

/// Returns the first moment of the day before yesterday.
fn history_start() -> UnixNanos {
    (UnixNanos::now().day() - 2).start()
}

/// Returns traces with a span in `shop` and a child in `cart`. They begin after `start` and are spread over a day and
/// a half, except that the first `burst` traces start at the same moment.
fn history(start: UnixNanos, traces: u64, burst: u64) -> Vec<Span> {
    let span = |trace: u64, number: u64, service: &str| {
        let offset = if trace < burst { 1 } else { trace * 36 * 3_600 / traces };
        let start = start.0 + offset * SECOND + number * 1_000;
        Span {
            trace_id: format!("{:x}", trace + 1).parse().unwrap(),
            span_id: number.to_string().parse().unwrap(),
            parent_span_id: "1".parse().ok().filter(|_| number > 1),
            name: format!("step {number}").into(),
            start: UnixNanos(start),
            end: UnixNanos(start + 5_000),
            attributes: vec![Attribute::new("order", format!("o{trace}"))],
            resource: Arc::new(Resource {
                attributes: vec![Attribute::new("service.name", service)],
                ..Resource::default()
            }),
            ..Span::default()
        }
    };
    let trace = |trace| [span(trace, 1, "shop"), span(trace, 2, "cart")];
    (0..traces).flat_map(trace).collect()
}
