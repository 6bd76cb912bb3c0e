//! The replication factor is raised and lowered under load. Replicas are created and dropped, and no query result is
//! wrong meanwhile.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use tests::process::{Server, TEST_TIMEOUT};

#[test]
fn replicas_are_created_and_dropped() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().replication_factor(1).start();
    let load = under_load::load(42);
    under_load::preload(&cluster, &load, 200);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        for factor in [2, 3, 2] {
            cluster.admin_request("/cluster/settings", &json!({ "replication_factor": factor }));
            cluster.wait("new spans are written with the new replication factor", || {
                let slots = cluster.status("/cluster/slots");
                let mut slots = slots["slots"].as_array().into_iter().flatten();
                slots.all(|slot| slot["replicas"].as_array().map(Vec::len) == Some(factor))
            });
            cluster.wait_until_rebalanced();
        }
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
    let stored_spans: u64 = cluster.span_counts().iter().sum();
    assert_eq!(stored_spans, 2 * load.stored_spans() as u64);
}

/// The command that changes the replication factor carries all settings.
#[test]
fn a_lagging_node_does_not_revert_other_settings() {
    let _turn = under_load::acquire_cluster_permit();
    let cluster = fast_rebalancing_layout().start();
    cluster.wait_in_sync();
    let leader_index = cluster.wait_for_leader();
    let leader = &cluster.storage[leader_index];
    let lagging = &cluster.storage[(leader_index + 1) % 3];
    let signal = |name: &str| {
        let sent = Command::new("kill").args([name, &lagging.pid().to_string()]).status();
        assert!(sent.expect("run kill").success(), "kill {name}");
    };
    signal("-STOP");
    change_settings(leader, &json!({ "retention": "30d" }));
    // The request waits in the socket buffer until the node resumes.
    let mut stream = TcpStream::connect(lagging.http_addr()).expect("a connection");
    stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("a timeout");
    let body = json!({ "replication_factor": 3 }).to_string();
    let head = format!(
        "POST /cluster/settings HTTP/1.1\r\nHost: node\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Authorization: {}\r\nConnection: close\r\n\r\n",
        body.len(),
        lagging.admin_authorization().expect("a token")
    );
    stream.write_all((head + &body).as_bytes()).expect("a sent request");
    signal("-CONT");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    let settings = || leader.get_json("/cluster/settings");
    cluster.wait("the new replication factor is applied", || {
        settings()["replication_factor"] == 3
    });
    assert_eq!(settings()["retention_seconds"], 30 * 86_400);
}

fn change_settings(node: &Server, settings: &Value) {
    let (status, response) =
        node.admin_request("/cluster/settings", "application/json", settings.to_string().as_bytes());
    assert_eq!(status, 200, "{settings}: {response}");
}
