//! The table of senders shows rejected spans by service and message, whichever insert node rejected them, and only to
//! their tenant.

use serde_json::{Value, json};
use std::fs;
use tests::cluster::{ClusterLayout, acquire_cluster_permit};
use tests::process::{Server, ServerOptions};
use tests::sample;

const PATH: &str = "/select/ui/senders";
const IN_1970: &str = "start time is in 1970: timestamps must be Unix nanoseconds, not seconds or milliseconds";
const TOO_OLD: &str = "start time is older than --retentionPeriod";

/// Returns the `ResourceSpans` of a service with one span, which starts now unless `start` is given.
fn resource_spans(service: &str, start: Option<&str>) -> Value {
    let mut group = sample::trace(&format!("{:032x}", 1), service, 1)["resourceSpans"][0].clone();
    if let Some(start) = start {
        group["scopeSpans"][0]["spans"][0]["startTimeUnixNano"] = json!(start);
    }
    group
}

fn send(server: &Server, groups: &[Value]) {
    let request = json!({"resourceSpans": groups}).to_string();
    let (status, body) = server.post("/v1/traces", "application/json", request.as_bytes());
    assert!(status == 200 && body.contains("rejectedSpans"), "{status} {body}");
}

/// Sends a Collector's batch, in which two services make different mistakes with the same reason code.
fn send_batch(server: &Server) {
    let groups = [
        resource_spans("healthy", None),
        resource_spans("millis", Some("1700000000000")),
        resource_spans("replay", Some("1000000000000000000")),
    ];
    send(server, &groups);
}

/// Returns the service, span count and message of each rejection.
fn rejections(table: &Value) -> Value {
    let mut found = Vec::new();
    for row in table["senders"].as_array().unwrap() {
        for rejection in row["rejections"].as_array().unwrap() {
            found.push(json!([row["service"], rejection["spans"], rejection["message"]]));
        }
    }
    Value::from(found)
}

fn assert_hidden_from_other_tenant(reader: &Server) {
    let table = reader.with_headers(&[("AccountID", "7")]).get_json(PATH);
    assert_eq!(table["senders"], json!([]), "{table}");
    assert_eq!(table["rejected_requests"], json!([]), "{table}");
}

#[test]
fn a_single_node_lists_rejections_under_masked_service_names() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("mask.toml");
    fs::write(&rules, "builtin = \"all\"\n").unwrap();
    let node = ServerOptions::default()
        .flag(format!("--mask.config={}", rules.display()))
        .start();
    send_batch(&node);
    let expected = json!([["millis", 1, IN_1970], ["replay", 1, TOO_OLD]]);
    assert_eq!(rejections(&node.get_json(PATH)), expected);
    assert_hidden_from_other_tenant(&node);

    send(&node, &[resource_spans("job of ann.lee@example.com", Some("1"))]);
    let table = node.get_json(PATH).to_string();
    assert!(table.contains("job of") && !table.contains("ann.lee"), "{table}");
}

#[test]
fn a_select_node_adds_up_the_rejections_of_all_insert_nodes() {
    let _turn = acquire_cluster_permit();
    let cluster = ClusterLayout::default().stateless_nodes(2).start();
    cluster.wait_in_sync();
    for node in &cluster.insert {
        send_batch(node);
    }
    for node in &cluster.insert {
        assert_eq!(node.post("/v1/traces", "application/json", b"{").0, 400);
    }
    let select = &cluster.select[0];
    cluster.wait("the rejected requests of both insert nodes are reported", || {
        let table = select.get_json(PATH);
        let rows = table["rejected_requests"].as_array().unwrap().iter();
        let malformed = rows.filter(|row| row["status"] == 400 && row["tenant"] == "0:0");
        malformed.filter_map(|row| row["requests"].as_u64()).sum::<u64>() == 2
    });
    let expected = json!([["millis", 2, IN_1970], ["replay", 2, TOO_OLD]]);
    cluster.wait("both insert nodes have reported", || {
        rejections(&select.get_json(PATH)) == expected
    });
    assert_eq!(select.get_json(PATH)["rejections"]["reporting_nodes"], 2);
    assert_hidden_from_other_tenant(select);
}
