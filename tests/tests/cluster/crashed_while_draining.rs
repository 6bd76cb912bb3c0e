//! One of three storage nodes is drained, which takes hours with many spans, and another one crashes meanwhile. One node has
//! failed, and so writes and queries go on.

use super::under_load;
use serde_json::{Value, json};
use tests::cluster::{Cluster, Layout};

#[test]
fn writes_go_on_and_the_drain_comes_to_its_end() {
    let _turn = under_load::turn();
    let mut cluster = Layout::default().start();
    let load = under_load::load(60);
    under_load::run(&mut cluster, &load, |cluster| {
        // So few spans would be moved before anything can crash.
        cluster.order("/cluster/transfers/pause", &Value::Null);
        let leaves = cluster.storage[2].http_addr().to_string();
        cluster.order("/cluster/drain", &json!({ "node": leaves }));
        cluster.wait("others own its slots", || owns_nothing(cluster, &leaves));

        let order = json!({ "node": cluster.storage[1].http_addr().to_string() }).to_string();
        let (status, refused) = cluster.storage[0].order("/cluster/drain", "application/json", order.as_bytes());
        assert_eq!(status, 409, "nobody would take its spans: {refused}");
        assert!(refused.contains("replication_factor=1"), "{refused}");

        let crashed = voter_beside(cluster, &leaves);
        cluster.storage[crashed].kill();
        load.wait_for_more(100);
        cluster.storage[crashed].start_again();
        cluster.wait_in_sync();
        cluster.order("/cluster/transfers/resume", &Value::Null);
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

fn owns_nothing(cluster: &Cluster, addr: &str) -> bool {
    let member = members(cluster).into_iter().find(|member| member["addr"] == addr);
    let id = member.expect("a member")["id"].clone();
    let placement = cluster.status("/cluster/slots");
    let slots = placement["slots"].as_array().expect("slots");
    let owns = |slot: &Value| slot["replicas"].as_array().is_some_and(|owners| owners.contains(&id));
    !slots.iter().any(owns)
}

/// The place of a storage node that votes and stays.
fn voter_beside(cluster: &Cluster, leaves: &str) -> usize {
    let members = members(cluster);
    let voter = members
        .iter()
        .find(|member| member["voter"] == true && member["addr"] != leaves);
    let addr = voter.expect("a voter")["addr"].as_str().expect("an address").to_owned();
    let is_it = |node: &tests::process::Server| node.http_addr().to_string() == addr;
    cluster.storage.iter().position(is_it).expect("a storage node")
}
