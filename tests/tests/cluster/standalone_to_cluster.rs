//! A standalone node grows into a cluster with two replicas of each span, just by other nodes joining it. Its
//! erasures stay in force.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use serde_json::{Value, json};
use tests::cluster::ClusterLayout;
use tests::process::{Client, ServerBinary, ServerOptions};
use tests::vtctl::vtctl_json;

const ERASED_TRACE: &str = "000000000000000000000000000000e1";
const CONTROL_TRACE: &str = "000000000000000000000000000000c1";

/// Sends one span of each trace.
fn send_spans(client: &Client, name: &str, traces: &[&str]) {
    let start = tests::load::now().to_string();
    let span = |trace: &&str| {
        json!({
            "traceId": trace,
            "spanId": "00000000000000ff",
            "name": name,
            "startTimeUnixNano": start,
            "endTimeUnixNano": start,
        })
    };
    let spans: Vec<Value> = traces.iter().map(span).collect();
    client.send_otlp_json(&json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]}));
}

#[test]
fn a_standalone_node_becomes_a_cluster() {
    let _turn = under_load::acquire_cluster_permit();
    let dir = tempfile::tempdir().expect("a temporary directory");
    let old = under_load::load(43);
    let mut single = ServerOptions::for_binary(ServerBinary::Single)
        .data_dir(dir.path())
        .start();
    old.run(0, &single.url(""), 200);
    send_spans(&single, "before", &[ERASED_TRACE]);
    let erase = format!(
        "erase traces --trace {ERASED_TRACE} --count 1 --yes --addr {}",
        single.http_addr()
    );
    vtctl_json(&erase.split(' ').collect::<Vec<_>>());
    assert!(single.stop().success(), "{}", single.log());
    let one_node_layout = ClusterLayout {
        storage: 1,
        data_dirs: vec![dir.path().to_owned()],
        ..fast_rebalancing_layout()
    };
    let mut cluster = one_node_layout.clone().start();
    // This cluster has no secret, so select nodes cannot list erasures.
    cluster.wait("the erasure is imported", || {
        cluster.storage[0].metric("vt_erasures_in_force") == Some(1.0)
    });
    old.check(&cluster.select[0]);
    let load = under_load::load(44);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        for _ in 0..2 {
            cluster.join(&one_node_layout);
            cluster.wait_in_sync();
        }
        cluster.wait_until_rebalanced();
    });
    for load in [&old, &load] {
        load.check(&cluster.select[0]);
    }
    cluster.wait_for_equal_digests();
    let stored_spans: u64 = cluster.span_counts().iter().sum();
    assert_eq!(stored_spans, 2 * (old.stored_spans() + load.stored_spans()) as u64);

    // The control trace shows that the request was stored. One of the two replicas is a node that joined later.
    send_spans(&cluster.insert[0], "after", &[ERASED_TRACE, CONTROL_TRACE]);
    let (status, rows) = cluster.select[0].get("/select/logsql/query?query=name:=after");
    assert_eq!(status, 200, "{rows}");
    assert!(rows.contains(CONTROL_TRACE) && !rows.contains(ERASED_TRACE), "{rows}");
    assert_eq!(cluster.span_counts().iter().sum::<u64>(), stored_spans + 2);
}
