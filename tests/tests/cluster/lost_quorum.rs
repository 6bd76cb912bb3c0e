//! Both followers are killed, and one of them restarts while spans are sent continuously.

use super::under_load;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use tests::cluster::{Cluster, ClusterLayout};
use tests::process::Client;
use tests::sample;

#[test]
fn one_restarted_node_restores_service_and_rejected_requests_take_no_effect() {
    let _turn = under_load::acquire_cluster_permit();
    let layout = ClusterLayout {
        insert_flags: vec!["--write.timeout=5s".to_owned()],
        ..ClusterLayout::default()
    };
    let mut cluster = layout.start();
    let old = under_load::load(50);
    under_load::run(&mut cluster, &old, |_| {});
    let leader = cluster.wait_for_leader();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let down_addrs = followers.map(|node| cluster.storage[node].http_addr().to_string());
    followers.iter().for_each(|node| cluster.storage[*node].kill());

    let (status, body) = send(&cluster, 1);
    assert_eq!(status, 503, "{body}");
    assert!(
        down_addrs.iter().all(|addr| body.contains(addr)),
        "the error must name the unreachable nodes: {body}"
    );
    let request = json!({ "node": down_addrs[0] }).to_string();
    let (status, body) =
        cluster.storage[leader].admin_request("/cluster/drain", "application/json", request.as_bytes());
    assert_eq!(status, 503, "{body}");
    assert!(
        down_addrs.iter().all(|addr| body.contains(addr)),
        "the error must name the unreachable nodes: {body}"
    );
    let (status, body) = cluster.select[0].get(&old.count_path("stats_query"));
    assert_eq!(status, 502, "{body}");
    assert!(
        down_addrs.iter().any(|addr| body.contains(addr)),
        "the error must name the unreachable nodes: {body}"
    );
    let service = old.service();
    cluster.wait("the log names the query that failed", || {
        let log = cluster.select[0].log();
        log.lines()
            .any(|line| line.contains("query failed") && line.contains(&service))
    });
    let found = cluster.select[0].get_json(&format!("{}&allow_partial_response=1", old.count_path("query")));
    let found: usize = found["n"].as_str().expect("a count").parse().expect("a number");
    assert!(
        found > 0 && found < old.stored_spans(),
        "{found} of {}",
        old.stored_spans()
    );

    let should_stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let insert: Client = (*cluster.insert[0]).clone();
        let should_stop = &should_stop;
        scope.spawn(move || {
            for number in 2.. {
                // Whether or not the write is rejected, nodes that are down get marked stale.
                insert.post(
                    "/v1/traces",
                    "application/json",
                    trace_request(number).to_string().as_bytes(),
                );
                if should_stop.load(Ordering::Relaxed) {
                    return;
                }
                thread::sleep(Duration::from_millis(20));
            }
        });
        cluster.storage[followers[0]].start_again();
        cluster.wait("everything can be read", || {
            cluster.select[0].get(&old.count_path("stats_query")).0 == 200
        });
        old.check(&cluster.select[0]);
        should_stop.store(true, Ordering::Relaxed);
    });
    cluster.storage[followers[1]].start_again();
    cluster.wait_in_sync();
    let members = cluster.status("/cluster/members");
    let members = members["members"].as_array().expect("members");
    assert!(members.iter().all(|member| member["state"] == "active"), "{members:?}");
}

fn trace_request(number: u64) -> Value {
    sample::trace(&format!("{number:032x}"), "new", 1)
}

fn send(cluster: &Cluster, number: u64) -> (u16, String) {
    cluster.insert[0].post(
        "/v1/traces",
        "application/json",
        trace_request(number).to_string().as_bytes(),
    )
}
