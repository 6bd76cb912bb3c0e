//! A disk with the only replica of its spans is lost. Queries report missing data until an operator accepts the loss.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use serde_json::{Value, json};
use tests::cluster::Cluster;
use tests::documents::OperatorShell;
use tests::load::Workload;

/// The request is refused during an election, and until the leader of a new cluster has heard from all nodes at once.
fn accept_loss(cluster: &Cluster) {
    let accept = json!({ "accept_loss": true }).to_string();
    cluster.wait("the acceptance is requested", || {
        let (status, _) = cluster.storage[0].admin_request("/cluster/repair", "application/json", accept.as_bytes());
        status == 200
    });
}

#[test]
fn lost_spans_are_reported_as_missing_until_the_loss_is_accepted() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().replication_factor(1).start();
    let lost = under_load::load(44);
    under_load::run(&mut cluster, &lost, |_| {});
    let spans_before = cluster.span_counts();
    cluster.storage[1].kill();
    cluster.storage[1].wipe_disk();
    cluster.storage[1].start_again();
    cluster.wait_in_sync();
    let service = lost.service();
    let search = format!("/select/jaeger/api/traces?service={service}&limit=10");
    cluster.wait("searches are marked as partial", || {
        cluster.select[0].is_partial(&search)
    });
    let (status, body) = cluster.select[0].get(&lost.count_path("stats_query"));
    assert_eq!(status, 502, "an aggregate must not be partial: {body}");

    let response = cluster.admin_request("/cluster/repair", &json!({ "accept_loss": true }));
    assert_eq!(response["changed"], true);
    cluster.wait("queries treat the remaining spans as complete", || {
        !cluster.select[0].is_partial(&search) && cluster.select[0].get(&lost.count_path("stats_query")).0 == 200
    });
    let after = under_load::load(45);
    under_load::run(&mut cluster, &after, |_| {});
    after.check(&cluster.select[0]);
    cluster.wait_until_rebalanced();
    let remaining: u64 = cluster.span_counts().iter().sum();
    assert!(
        remaining >= spans_before[0] + spans_before[2],
        "{remaining} spans, and before the loss {spans_before:?}"
    );
    let again = cluster.admin_request("/cluster/repair", &json!({ "accept_loss": true }));
    assert_eq!(again["changed"], false, "nothing is missing any more");
}

#[test]
fn spans_written_after_the_only_replica_was_lost_are_kept() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().replication_factor(1).start();
    cluster.wait_in_sync();
    cluster.storage[1].kill();
    cluster.storage[1].wipe_disk();
    let load = under_load::load(46);
    load.run(0, &cluster.insert_urls()[0], 100);
    cluster.wait("other nodes store hints for the stopped node", || has_hints(&cluster));
    cluster.storage[1].start_again();
    wait_for_loss(&cluster);
    accept_loss(&cluster);
    wait_for_counts(&cluster, &load);
    load.check(&cluster.select[0]);
}

#[test]
fn copies_on_former_owners_are_saved_before_they_are_reclaimed() {
    let _turn = under_load::acquire_cluster_permit();
    let layout = fast_rebalancing_layout().replication_factor(1);
    let mut cluster = layout.clone().start();
    let load = under_load::load(47);
    under_load::preload(&cluster, &load, 100);
    for node in &cluster.storage {
        assert_eq!(node.post("/internal/force_flush", "text/plain", b"").0, 200);
    }
    cluster.join(&layout);
    cluster.wait("the new node has its share", || {
        cluster.storage[3].get("/cluster/in_sync").0 == 200
    });
    cluster.storage[3].kill();
    cluster.storage[3].wipe_disk();
    cluster.storage[3].start_again();
    wait_for_loss(&cluster);

    // Both requests outlive the process of a former owner, which is down when the second one arrives.
    cluster.admin_request("/cluster/transfers/reclaim", &Value::Null);
    cluster.admin_request("/cluster/transfers/pause", &Value::Null);
    cluster.storage[1].kill();
    accept_loss(&cluster);
    cluster.storage[1].start_again();
    let reclaimable_bytes = || cluster.storage[1].metric("vt_storage_reclaimable_bytes");
    cluster.wait("the copies are still there", || reclaimable_bytes() > Some(0.0));
    cluster.admin_request("/cluster/transfers/resume", &Value::Null);

    wait_for_counts(&cluster, &load);
    cluster.wait("the space is reclaimed", || reclaimable_bytes() == Some(0.0));
    load.check(&cluster.select[0]);
}

#[test]
fn dead_node_with_the_only_replica_is_removed_by_following_the_status() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().replication_factor(1).start();
    under_load::preload(&cluster, &under_load::load(48), 20);
    cluster.storage.remove(2).kill();
    // Until the node is replaced, its share of these exists only as hints.
    let load = under_load::load(49);
    load.run(0, &cluster.insert_urls()[0], 20);

    let operator = OperatorShell::for_node(cluster.storage[0].http_addr());
    let mut followed: Vec<String> = Vec::new();
    cluster.wait("the cluster is in sync", || {
        let status = cluster.status("/cluster/status");
        let reasons = status["reasons"].to_string();
        let advice = reasons.split('`').find(|part| part.starts_with("vtctl "));
        if let Some(command) = advice.filter(|command| !followed.iter().any(|earlier| earlier == command)) {
            operator.run(&format!("{command} --yes --addr \"$NODE\""));
            followed.push(command.to_owned());
        }
        status["in_sync"] == true
    });
    let subcommands: Vec<_> = followed.iter().filter_map(|line| line.split(' ').nth(1)).collect();
    assert_eq!(subcommands, ["repair", "remove", "discard-lost-spans"]);
    cluster.wait_in_sync();
    wait_for_counts(&cluster, &load);
    load.check(&cluster.select[0]);
}

#[test]
fn removed_node_returns_with_the_hints_that_are_the_only_copy() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().replication_factor(1).start();
    cluster.wait_in_sync();
    cluster.storage[1].kill();
    let load = under_load::load(50);
    load.run(0, &cluster.insert_urls()[0], 50);
    cluster.wait("other nodes store hints for the stopped node", || has_hints(&cluster));
    // Admin requests go to the first node, so the holder takes the last place.
    if !holds_hints(&cluster, 2) {
        cluster.storage.swap(0, 2);
    }
    let holder = json!({ "node": cluster.storage[2].http_addr().to_string() }).to_string();
    cluster.storage[2].kill();
    cluster.storage[1].start_again();

    let member_count = |cluster: &Cluster| cluster.status("/cluster/members")["members"].as_array().map(Vec::len);
    let request = |path| cluster.storage[0].admin_request(path, "application/json", holder.as_bytes());
    cluster.wait("the holder is replaced", || request("/cluster/repair").0 == 200);
    cluster.wait("the holder is removed", || {
        request("/cluster/remove");
        member_count(&cluster) == Some(2)
    });
    wait_for_loss(&cluster);

    cluster.storage[2].start_again();
    cluster.wait("the holder has rejoined", || member_count(&cluster) == Some(3));
    accept_loss(&cluster);
    wait_for_counts(&cluster, &load);
    load.check(&cluster.select[0]);
}

fn wait_for_loss(cluster: &Cluster) {
    cluster.wait("the loss is detected", || {
        cluster.status("/cluster/status")["lost_slots"].as_u64() > Some(0)
    });
}

fn wait_for_counts(cluster: &Cluster, load: &Workload) {
    cluster.wait("queries treat the remaining spans as complete", || {
        cluster.select[0].get(&load.count_path("stats_query")).0 == 200
    });
}

fn holds_hints(cluster: &Cluster, node: usize) -> bool {
    let (_, metrics) = cluster.storage[node].get("/metrics");
    let mut hints = metrics.lines().filter(|line| line.starts_with("vt_hints{"));
    hints.any(|line| !line.ends_with(" 0"))
}

/// True if the first or the third node holds hints for another node.
fn has_hints(cluster: &Cluster) -> bool {
    holds_hints(cluster, 0) || holds_hints(cluster, 2)
}
