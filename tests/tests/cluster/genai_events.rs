//! LLM messages arrive as log records: before or after their span, through another insert node, and while a node is
//! down. Each becomes a masked event of its span on all replicas, and never a span of its own.

use super::node_join::fast_rebalancing_layout;
use serde_json::{Value, json};
use std::fs;
use tests::cluster::{ClusterLayout, acquire_cluster_permit};
use tests::process::{Server, ServerOptions};
use tests::sample;

const TRACES: u8 = 12;

fn agent_span_request(trace: u8) -> Value {
    let mut request = sample::trace(&format!("{trace:032x}"), "agent", 1);
    request["resourceSpans"][0]["scopeSpans"][0]["spans"][0]["attributes"] = json!([
        {"key": "gen_ai.operation.name", "value": {"stringValue": "invoke_agent"}},
        {"key": "gen_ai.conversation.id", "value": {"stringValue": "parcel"}},
    ]);
    request
}

fn send_message(server: &Server, trace: u8, content: &str) -> (u16, String) {
    let span_request = agent_span_request(trace);
    let span = &span_request["resourceSpans"][0]["scopeSpans"][0]["spans"][0];
    let record = json!({
        "traceId": span["traceId"], "spanId": span["spanId"], "observedTimeUnixNano": span["endTimeUnixNano"],
        "eventName": "gen_ai.user.message",
        "body": {"kvlistValue": {"values": [{"key": "content", "value": {"stringValue": content}}]}},
    });
    let resource = json!({"attributes": [{"key": "service.name", "value": {"stringValue": "logger"}}]});
    let request = json!({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": [record]}]}]});
    server.post("/v1/logs", "application/json", request.to_string().as_bytes())
}

/// Sends the span of every trace with this parity, and the message of every other trace.
fn send_halves(server: &Server, parity: u8, content: &str) {
    for trace in 1..=TRACES {
        if trace % 2 == parity {
            server.send_otlp_json(&agent_span_request(trace))
        } else {
            assert_eq!(send_message(server, trace, content), (200, "{}".to_owned()))
        }
    }
}

fn count(reader: &Server, filter: &str) -> u8 {
    let query = format!("{filter} | stats count() n");
    let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
    let response = reader.get_json(&format!("/select/logsql/query?query={query}"));
    response["n"].as_str().unwrap().parse().unwrap()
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
    let messages = entries.filter(|entry| entry["said"].to_string().contains("my parcel"));
    assert_eq!(messages.count(), usize::from(TRACES), "{conversation}");
}

#[test]
fn events_are_masked_and_joined_across_a_crash_of_a_single_node() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    fs::write(&rules, "builtin = \"all\"\n").unwrap();
    let mut node = ServerOptions::default()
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
fn events_are_joined_on_all_replicas_including_one_that_was_down() {
    let _turn = acquire_cluster_permit();
    let mut cluster = ClusterLayout::default().stateless_nodes(2).start();
    cluster.wait_in_sync();
    for node in &cluster.insert {
        // This message belongs to a span that is never sent.
        assert_eq!(send_message(node, u8::MAX, "hello").0, 200);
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
    cluster.wait("the other nodes respond", || {
        cluster.select[0]
            .try_get_complete("/select/logsql/query?query=*")
            .is_some()
    });
    assert_joined(&cluster.select[0]);
}

#[test]
fn events_and_spans_are_joined_although_their_slots_move_in_between() {
    let _turn = acquire_cluster_permit();
    let layout = ClusterLayout {
        storage: 1,
        ..fast_rebalancing_layout().replication_factor(1)
    };
    let mut cluster = layout.clone().start();
    assert_eq!(send_message(&cluster.insert[0], u8::MAX, "hello").0, 200);
    send_halves(&cluster.insert[0], 0, "my parcel");
    cluster.wait("the metric shows the waiting events", || {
        cluster.storage[0].metric("vt_genai_events_waiting_bytes") > Some(0.0)
    });
    cluster.admin_request("/cluster/transfers/pause", &Value::Null);
    cluster.join(&layout);
    cluster.wait_in_sync();
    let former_owner = cluster.storage[0].http_addr().to_string();
    cluster.admin_request("/cluster/drain", &json!({ "node": former_owner }));
    cluster.wait("the former owner has handed over its events", || {
        cluster.storage[0].metric("vt_genai_events_waiting_bytes") == Some(0.0)
    });
    send_halves(&cluster.insert[0], 1, "my parcel");
    cluster.wait("events have reached the spans on the former owner", || {
        let trace = |trace| cluster.select[0].get(&format!("/select/jaeger/api/traces/{trace:x}")).1;
        (1..=TRACES).all(|number| trace(number).contains("my parcel"))
    });
    assert_joined(&cluster.select[0]);
    cluster.admin_request("/cluster/transfers/resume", &Value::Null);
    cluster.wait(
        "the new owner has all spans, and only the orphaned message waits",
        || {
            let new_owner = &cluster.storage[1];
            new_owner.metric("vt_genai_events_waiting_bytes") == Some(2_048.0)
        },
    );
    assert_joined(&cluster.select[0]);
}
