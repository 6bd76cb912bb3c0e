//! Storage nodes are restarted one by one, each once the cluster is in sync, as in a rolling upgrade.

use super::killed_in_transfer::{slow_transfer_layout, wait_for_transfer};
use super::under_load;
use tests::cluster::ClusterLayout;

#[test]
fn no_export_fails_and_reads_stay_complete() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = ClusterLayout::default().start();
    let load = under_load::load(5);
    under_load::run(&mut cluster, &load, |cluster| {
        for node in 0..cluster.storage.len() {
            let was_leader = cluster.leader() == Some(node);
            assert!(
                cluster.storage[node].stop().success(),
                "{}",
                cluster.storage[node].log()
            );
            // A leader exits only after it has transferred leadership to another node.
            let log = cluster.storage[node].log();
            assert!(!was_leader || log.contains("transferred leadership"), "{log}");
            cluster.wait_for_leader();
            load.wait_for_more(50);
            cluster.storage[node].start_again();
            cluster.wait_in_sync();
        }
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

#[test]
fn rebalancing_completes_despite_restarts() {
    let _turn = under_load::acquire_cluster_permit();
    let layout = slow_transfer_layout();
    let mut cluster = layout.clone().start();
    let load = under_load::load(48);
    under_load::preload(&cluster, &load, 200);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        cluster.join(&layout);
        wait_for_transfer(cluster);
        for node in 0..cluster.storage.len() {
            assert!(cluster.storage[node].stop().success());
            cluster.storage[node].start_again();
            cluster.wait("the node is ready", || cluster.storage[node].get("/-/ready").0 == 200);
            cluster.wait("the next node may be stopped", || {
                cluster.storage[node].get("/cluster/in_sync?allow_rebalancing=true").0 == 200
            });
        }
        cluster.wait("the cluster is rebalanced and in sync", || {
            cluster.storage[0].get("/cluster/in_sync").0 == 200
        });
        cluster.wait_until_rebalanced();
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}
