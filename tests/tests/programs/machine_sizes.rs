//! Each kind of query, export and erasure gives the same answer with any number of CPUs and any amount of memory.

use super::bad_input::{PROTOBUF, span};
use opentelemetry_proto::tonic::common::v1::any_value::Value as AttributeValue;
use opentelemetry_proto::tonic::trace::v1::span::{Event, SpanKind};
use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};
use prost::Message;
use serde_json::{Value, json};
use tests::http::{get_ok, with_query};
use tests::load::{attribute, now, request_for_service};
use tests::process::{Server, ServerOptions};
use tests::short_or_long;
use tests::vtctl::vtctl;

const PROMPT_BYTES: usize = 5_000;
const TRACES_PER_REQUEST: u64 = 100;

fn text(text: impl Into<String>) -> AttributeValue {
    AttributeValue::StringValue(text.into())
}

/// Returns a prompt that starts with `word` and hardly compresses.
fn prompt(word: &str, seed: u64) -> String {
    let mut prompt = format!("{word} common").into_bytes();
    let mut state = seed;
    while prompt.len() < PROMPT_BYTES {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        prompt.extend(format!(" {:012x}", state >> 16).bytes());
    }
    prompt.truncate(PROMPT_BYTES);
    String::from_utf8(prompt).expect("ASCII")
}

/// Returns the client span and the server span of a trace.
fn call(trace: u64) -> (Span, Span) {
    let mut client = span(trace);
    client.kind = SpanKind::Client.into();
    client.attributes = vec![attribute("prompt", text(prompt(&format!("ask{trace}"), 2 * trace)))];
    let mut server = span(trace);
    server.kind = SpanKind::Server.into();
    server.parent_span_id = std::mem::replace(&mut server.span_id, u64::MAX.to_be_bytes().into());
    server.attributes = vec![attribute("prompt", text(prompt("answer", 2 * trace + 1)))];
    (client, server)
}

fn flush(server: &Server) {
    assert_eq!(server.post("/internal/force_flush", "", b"").0, 200);
}

fn store_calls(server: &Server, traces: u64) {
    // A short run has several small blocks in place of full ones.
    let requests_per_flush = short_or_long(3, u64::MAX);
    for number in 0..traces / TRACES_PER_REQUEST {
        let first = number * TRACES_PER_REQUEST + 1;
        let (clients, servers) = (first..first + TRACES_PER_REQUEST).map(call).unzip();
        let mut request = request_for_service("agent", clients);
        request
            .resource_spans
            .extend(request_for_service("model", servers).resource_spans);
        let body = request.encode_to_vec();
        // A full head asks the sender to retry.
        let status = std::iter::repeat_with(|| server.post("/v1/traces", PROTOBUF, &body).0)
            .take(100)
            .find(|status| !matches!(status, 429 | 503));
        assert_eq!(status, Some(200));
        if (number + 1).is_multiple_of(requests_per_flush) {
            flush(server);
        }
    }
    flush(server);
}

/// Returns the URL of a query over the hours around now.
fn url(server: &Server, path: &str, parameter: (&str, &str)) -> String {
    let seconds = now() / 1_000_000_000;
    let (start, end) = ((seconds - 7_200).to_string(), (seconds + 60).to_string());
    let parameters = [parameter, ("start", start.as_str()), ("end", end.as_str())];
    with_query(&server.url(path), parameters).into()
}

fn get(server: &Server, path: &str, parameter: (&str, &str)) -> String {
    let url = url(server, path, parameter);
    let (status, body) = server.get(url.strip_prefix(&server.url("")).expect("a path"));
    assert_eq!(status, 200, "{path} {parameter:?}: {body}");
    body
}

fn logsql(server: &Server, query: &str) -> Vec<Value> {
    let body = get(server, "/select/logsql/query", ("query", query));
    body.lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect()
}

fn assert_logsql_answers(server: &Server, spans: u64) {
    for (query, expected) in [
        (r#""span_attr:prompt":~"nothing" | count() n"#, 0),
        (
            r#""span_attr:prompt":(~"no+ne" OR ~"ne+ver" OR ~"com+on") | count() n"#,
            spans,
        ),
        (r#"* | count_uniq("span_attr:prompt") n"#, spans),
        (
            r#"* | len("span_attr:prompt") as size | filter size:=5000 | count() n"#,
            spans,
        ),
        (
            r#"* | field_names | filter name:="span_attr:prompt" | sum(hits) n"#,
            spans,
        ),
        ("* | facets | filter field_name:=kind | sum(hits) n", spans),
        (
            r#""span_attr:prompt":common | sort by (_time desc) limit 7 | count() n"#,
            7,
        ),
    ] {
        assert_eq!(logsql(server, query), [json!({"n": expected.to_string()})], "{query}");
    }
}

fn assert_trace_answers(server: &Server, traces: u64) {
    for (query, expected) in [
        (r#"{ span.prompt =~ ".*nothing.*" }"#, 0),
        (r#"{ span.prompt =~ "ask100 .*" } > { span.prompt =~ "answer.*" }"#, 1),
        (r#"{ span.prompt =~ ".*common.*" } | count() > 2"#, 0),
    ] {
        let found: Value = serde_json::from_str(&get(server, "/select/tempo/api/search", ("q", query))).expect("JSON");
        assert_eq!(found["traces"].as_array().map_or(0, Vec::len), expected, "{query}");
    }
    let end_millis = now() / 1_000_000 + 60_000;
    let graph = server.get_json(&format!(
        "/select/jaeger/api/dependencies?endTs={end_millis}&lookback=7200000"
    ));
    assert_eq!(graph["data"][0]["callCount"], traces, "{graph}");

    let export = url(server, "/select/export", ("q", r#"{ span.prompt =~ "ask10[0-9] .*" }"#));
    let body = get_ok(&export)
        .and_then(reqwest::blocking::Response::bytes)
        .expect("an export");
    let export = TracesData::decode(body).expect("OTLP");
    let scopes = export.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
    assert_eq!(scopes.map(|scope| scope.spans.len()).sum::<usize>(), 10);
}

fn erase(server: &Server, trace: u64) {
    let query = format!(r#"{{ span.prompt =~ "ask{trace} .*" }}"#);
    let address = server.http_addr().to_string();
    let arguments = [
        "erase",
        "traces",
        "--traceql",
        &query,
        "--count",
        "1",
        "--yes",
        "--addr",
        &address,
    ];
    let output = vtctl(&arguments, &[]);
    assert!(output.status.success(), "{output:?}");
}

fn machine(cpus: usize, memory: &str) -> ServerOptions {
    ServerOptions::default()
        .flag(format!("--storage.queryThreads={cpus}"))
        .flag(format!("--memory.allowedBytes={memory}"))
        .flag("--search.maxQueryDuration=10m")
}

#[test]
fn long_prompts_are_searched_exported_and_erased_on_every_machine() {
    let mut traces = short_or_long(1_200, 50_000);
    let mut server = machine(2, "512MiB").start();
    store_calls(&server, traces);
    let mut machines = Vec::new();
    for memory in ["512MiB", "64GiB"] {
        machines.extend([1, 16, 64].map(|cpus| machine(cpus, memory)));
    }
    // The small blocks of a short run fill this limit as full ones fill that of 512 MiB.
    machines.extend(short_or_long(
        Some(machine(64, "512MiB").flag("--search.maxMemoryPerQuery=16MiB")),
        None,
    ));
    for (round, options) in (1..).zip(machines) {
        println!("machine {round}");
        server.stop();
        server.start_again_with(options);
        assert_logsql_answers(&server, 2 * traces);
        assert_trace_answers(&server, traces);
        erase(&server, round);
        traces -= 1;
    }
    assert_eq!(
        logsql(&server, "* | count() n"),
        [json!({"n": (2 * traces).to_string()})]
    );
}

#[test]
fn facets_of_spans_with_many_events_take_two_plans() {
    let server = ServerOptions::default().start();
    let spans = (1..=3).map(|id| {
        let event = Event {
            name: if id == 1 { "first" } else { "other" }.into(),
            ..Event::default()
        };
        Span {
            events: vec![event; 400],
            ..span(id)
        }
    });
    let request = request_for_service("chat", spans.collect());
    assert_eq!(server.post("/v1/traces", PROTOBUF, &request.encode_to_vec()).0, 200);
    flush(&server);
    let field = "event:event_name:399";
    assert_eq!(
        logsql(&server, &format!("* | facets | filter field_name:={field:?}")),
        [
            json!({"field_name": field, "field_value": "other", "hits": "2"}),
            json!({"field_name": field, "field_value": "first", "hits": "1"}),
        ]
    );
    let report = server.get_json("/select/logsql/query?query=*|facets&explain=1");
    assert_eq!(report["plans"].as_array().map(Vec::len), Some(2), "{report}");
}
