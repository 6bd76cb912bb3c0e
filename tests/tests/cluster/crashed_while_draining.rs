//! One of three storage nodes is being drained, which takes hours with many spans, and another one crashes meanwhile.
//! Only one node has failed, so writes and queries continue.

use super::under_load;
use serde_json::{Value, json};
use tests::cluster::{Cluster, ClusterLayout};

#[test]
fn writes_continue_and_the_drain_completes() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = ClusterLayout::default().start();
    let load = under_load::load(60);
    under_load::run(&mut cluster, &load, |cluster| {
        // Pause transfers: with so few spans, the drain would otherwise finish before the crash.
        cluster.admin_request("/cluster/transfers/pause", &Value::Null);
        let draining_addr = cluster.storage[2].http_addr().to_string();
        cluster.admin_request("/cluster/drain", &json!({ "node": draining_addr }));
        cluster.wait("other nodes own the draining node's slots", || {
            owns_no_slots(cluster, &draining_addr)
        });

        let request = json!({ "node": cluster.storage[1].http_addr().to_string() }).to_string();
        let (status, body) = cluster.storage[0].admin_request("/cluster/drain", "application/json", request.as_bytes());
        assert_eq!(status, 409, "no node could take over the spans: {body}");
        assert!(body.contains("replication_factor=1"), "{body}");

        let crashed = find_other_voter(cluster, &draining_addr);
        cluster.storage[crashed].kill();
        load.wait_for_more(100);
        cluster.storage[crashed].start_again();
        cluster.wait_in_sync();
        cluster.admin_request("/cluster/transfers/resume", &Value::Null);
        cluster.wait("the drained node has left", || members(cluster).len() == 2);
        cluster.storage.remove(2).kill();
    });
    cluster.wait_in_sync();
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

fn members(cluster: &Cluster) -> Vec<Value> {
    let members = cluster.status("/cluster/members");
    members["members"].as_array().expect("members").clone()
}

fn owns_no_slots(cluster: &Cluster, addr: &str) -> bool {
    let member = members(cluster).into_iter().find(|member| member["addr"] == addr);
    let id = member.expect("a member")["id"].clone();
    let placement = cluster.status("/cluster/slots");
    let slots = placement["slots"].as_array().expect("slots");
    let owns = |slot: &Value| slot["replicas"].as_array().is_some_and(|owners| owners.contains(&id));
    !slots.iter().any(owns)
}

/// Returns the index of a voter other than the draining node.
fn find_other_voter(cluster: &Cluster, draining_addr: &str) -> usize {
    let members = members(cluster);
    let voter = members
        .iter()
        .find(|member| member["voter"] == true && member["addr"] != draining_addr);
    let addr = voter.expect("a voter")["addr"].as_str().expect("an address").to_owned();
    let has_addr = |node: &tests::process::Server| node.http_addr().to_string() == addr;
    cluster.storage.iter().position(has_addr).expect("a storage node")
}
