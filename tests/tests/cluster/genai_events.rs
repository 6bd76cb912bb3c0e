//! What was said to a model comes as log records, before or after its span, by another insert node, and while a node is away. It is
//! then an event of its span on all replicas, masked, and no span of its own.

use serde_json::{Value, json};
use std::fs;
use tests::cluster::{Layout, turn};
use tests::process::{Options, Server};
use tests::sample;

const TRACES: u8 = 12;

fn call(trace: u8) -> Value {
    let mut call = sample::trace(&format!("{trace:032x}"), "agent", 1);
    call["resourceSpans"][0]["scopeSpans"][0]["spans"][0]["attributes"] = json!([
        {"key": "gen_ai.operation.name", "value": {"stringValue": "invoke_agent"}},
        {"key": "gen_ai.conversation.id", "value": {"stringValue": "parcel"}},
    ]);
    call
}

fn say(to: &Server, trace: u8, content: &str) -> (u16, String) {
    let call = call(trace);
    let span = &call["resourceSpans"][0]["scopeSpans"][0]["spans"][0];
    let record = json!({
        "traceId": span["traceId"], "spanId": span["spanId"], "observedTimeUnixNano": span["endTimeUnixNano"],
        "eventName": "gen_ai.user.message",
        "body": {"kvlistValue": {"values": [{"key": "content", "value": {"stringValue": content}}]}},
    });
    let resource = json!({"attributes": [{"key": "service.name", "value": {"stringValue": "logger"}}]});
    let request = json!({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": [record]}]}]});
    to.post("/v1/logs", "application/json", request.to_string().as_bytes())
}

/// Of every other trace the span, of the rest the event.
fn send_halves(to: &Server, parity: u8, content: &str) {
    for trace in 1..=TRACES {
        match trace % 2 == parity {
            true => to.send_otlp_json(&call(trace)),
            false => assert_eq!(say(to, trace, content), (200, "{}".to_owned())),
        }
    }
}

fn count(reader: &Server, filter: &str) -> u8 {
    let query = format!("{filter} | stats count() n");
    let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
    let answer = reader.get_json(&format!("/select/logsql/query?query={query}"));
    answer["n"].as_str().unwrap().parse().unwrap()
}

fn assert_joined(reader: &Server) {
    assert_eq!(count(reader, "*"), TRACES);
    assert_eq!(reader.get_json("/select/jaeger/api/services")["data"], json!(["agent"]));
    for trace in 1..=TRACES {
        let found = reader.get_json(&format!("/select/jaeger/api/traces/{trace:x}"));
        let spans = found["data"][0]["spans"].as_array().unwrap();
        let events = spans[0]["logs"].as_array().unwrap();
        assert_eq!((spans.len(), events.len()), (1, 1), "{found}");
        assert!(events[0].to_string().contains("my parcel"), "{found}");
    }
    let conversation = reader.get_json("/select/ui/conversation?id=parcel");
    let entries = conversation["entries"].as_array().unwrap().iter();
    let said = entries.filter(|entry| entry["said"].to_string().contains("my parcel"));
    assert_eq!(said.count(), usize::from(TRACES), "{conversation}");
}

#[test]
fn on_a_single_node_that_masks_and_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    fs::write(&rules, "builtin = \"all\"\n").unwrap();
    let mut node = Options::default()
        .flag(format!("--mask.config={}", rules.display()))
        .start();
    send_halves(&node, 0, "my parcel, ann.lee@example.com");
    assert_eq!(count(&node, "*"), TRACES / 2);
    node.kill();
    node.start_again();
    send_halves(&node, 1, "my parcel, ann.lee@example.com");
    assert_joined(&node);
    assert!(!node.get("/select/logsql/query?query=*").1.contains("ann.lee"));
}

#[test]
fn on_a_cluster_also_for_a_node_that_was_away() {
    let _turn = turn();
    let mut cluster = Layout::default().front_nodes(2).start();
    cluster.wait_in_sync();
    for node in &cluster.insert {
        // For a span that never comes.
        cluster.wait("all nodes are known to be of this release", || {
            say(node, u8::MAX, "hello").0 == 200
        });
    }
    send_halves(&cluster.insert[0], 0, "my parcel");
    assert_eq!(count(&cluster.select[0], "*"), TRACES / 2);
    cluster.storage[0].stop();
    cluster.wait_for_leader();
    send_halves(&cluster.insert[1], 1, "my parcel");
    cluster.storage[0].start_again();
    cluster.wait_in_sync();
    cluster.wait_for_equal_digests();
    cluster.storage[1].stop();
    cluster.wait("the others answer", || {
        cluster.select[0].try_complete("/select/logsql/query?query=*").is_some()
    });
    assert_joined(&cluster.select[0]);
}
