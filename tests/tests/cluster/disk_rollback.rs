//! The machine of a storage node is rolled back to a snapshot under load. Everything written since is missing from its
//! disk, and nothing on the disk shows that.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use std::process::Command;
use tests::backup::{copy_dir, copy_snapshots};
use tests::cluster::{Cluster, ClusterLayout};
use tests::vtctl::vtctl;

fn signal(cluster: &Cluster, node: usize, name: &str) {
    let pid = cluster.storage[node].pid().to_string();
    let sent = Command::new("kill").args([name, &pid]).status();
    assert!(sent.expect("run kill").success(), "kill {name} {pid}");
}

/// Waits until every span is fully replicated, so that any node may be stopped. It asks each node, because a node only
/// confirms this once it has the reports of the others, which also contain the positions that reveal a rollback.
fn wait_until_fully_replicated(cluster: &Cluster) {
    for node in &cluster.storage {
        cluster.wait("every span is fully replicated", || {
            let response = node.try_get("/cluster/in_sync?wait=1s");
            response.is_some_and(|(status, _)| status == 200)
        });
    }
}

#[test]
fn a_rolled_back_follower_or_leader_recovers_all_spans() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().start();
    let load = under_load::load(70);
    under_load::run(&mut cluster, &load, |cluster| {
        // A machine stalls briefly while it is copied, and all its spans are transferred again.
        load.expect_rebalancing();
        for is_leader in [false, true] {
            let leader = cluster.wait_for_leader();
            let node = if is_leader { leader } else { (leader + 1) % 3 };
            let snapshot = tempfile::tempdir().expect("a folder");
            signal(cluster, node, "-STOP");
            copy_dir(cluster.storage[node].data_dir(), snapshot.path());
            signal(cluster, node, "-CONT");
            load.wait_for_more(100);
            wait_until_fully_replicated(cluster);
            load.wait_for_more(100);

            cluster.storage[node].kill();
            cluster.storage[node].wipe_disk();
            copy_dir(snapshot.path(), cluster.storage[node].data_dir());
            cluster.storage[node].start_again();
            load.wait_for_more(50);
            wait_until_fully_replicated(cluster);
            let log = cluster.storage[node].log();
            assert!(
                log.contains("disk rollback detected"),
                "the rollback must be logged:\n{log}"
            );
        }
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
    load.check(&cluster.select[0]);
}

/// `--storage.restoreFrom` may stay in place after a restore, so a node with a replaced disk restores its snapshot
/// again.
#[test]
fn a_node_that_restores_its_snapshot_again_notices_the_rollback_before_it_votes() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().expect("a folder");
    let original = fast_rebalancing_layout().start();
    let addr = original.storage[0].http_addr().to_string();
    // A new cluster still changes its state and its admin token, either of which can fail a backup.
    let mut attempt = 0;
    original.wait("a backup succeeds", || {
        attempt += 1;
        let name = format!("backup{attempt}");
        vtctl(&["snapshot", "create", &name, "--addr", &addr], &[])
            .status
            .success()
    });
    let restore_from = copy_snapshots(&original, &format!("backup{attempt}"), folder.path());
    drop(original);

    let mut cluster = ClusterLayout {
        restore_from,
        ..fast_rebalancing_layout()
    }
    .start();
    let load = under_load::load(71);
    under_load::preload(&cluster, &load, 20);
    wait_until_fully_replicated(&cluster);
    let leader = cluster.wait_for_leader();
    cluster.storage[leader].kill();
    cluster.storage[leader].wipe_disk();
    cluster.storage[leader].start_again();
    let log = cluster.storage[leader].log();
    let before_serving = log.split("ready to serve").next().expect("a WAL file");
    assert!(
        before_serving.contains("disk rollback detected: this node fetches"),
        "{log}"
    );
    wait_until_fully_replicated(&cluster);
    cluster.wait_for_equal_digests();
    load.check(&cluster.select[0]);
}
