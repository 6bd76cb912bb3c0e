//! A disk with the only replica of its spans is lost. Queries report missing data until an operator accepts the loss.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use serde_json::json;
use tests::cluster::Cluster;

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
    cluster.wait("the hints are delivered", || !has_hints(&cluster));
    cluster.admin_request("/cluster/repair", &json!({ "accept_loss": true }));
    cluster.wait("queries treat the remaining spans as complete", || {
        cluster.select[0].get(&load.count_path("stats_query")).0 == 200
    });
    load.check(&cluster.select[0]);
}

/// True if the first or the third node holds hints for another node.
fn has_hints(cluster: &Cluster) -> bool {
    [0, 2].iter().any(|node| {
        let (_, metrics) = cluster.storage[*node].get("/metrics");
        let mut hints = metrics.lines().filter(|line| line.starts_with("vt_hints{"));
        hints.any(|line| !line.ends_with(" 0"))
    })
}
