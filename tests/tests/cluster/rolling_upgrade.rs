//! A cluster is upgraded node by node from an earlier release, in the documented order: storage nodes first, then
//! insert and select nodes.

use super::under_load;
use tests::cluster::ClusterLayout;
use tests::process::Server;
use tests::release;

#[test]
fn nodes_of_two_releases_serve_together() {
    upgrade_from("3e252c0");
}

#[test]
fn nodes_of_release_0_3_0_serve_with_current_nodes() {
    upgrade_from("f98425a6");
}

#[test]
fn nodes_of_the_last_release_serve_with_current_nodes() {
    upgrade_from("5fe604ee");
}

/// Upgrades a cluster from `commit`, so that nodes of that release and of the current build are members side by side.
fn upgrade_from(commit: &str) {
    let Some(bin_dir) = release::binary_dir(commit) else {
        return;
    };
    let _turn = under_load::acquire_cluster_permit();
    let layout = ClusterLayout {
        binary_dir: Some(bin_dir),
        ..ClusterLayout::default().stateless_nodes(2)
    };
    let mut cluster = layout.clone().start();
    // Start a current select node first, against the documented order, so that it queries storage nodes of the old
    // release.
    let early_select = cluster.start_extra_select(&layout.select_flags);
    let load = under_load::load(49);
    under_load::run(&mut cluster, &load, |cluster| {
        let check = |select: &Server| {
            assert!(load.check_count(select), "a select node does not answer");
            load.check_one(select);
        };
        check(&early_select);
        for node in 0..cluster.storage.len() {
            assert!(cluster.storage[node].stop().success());
            cluster.storage[node].start_upgraded();
            cluster.wait_in_sync();
            check(&early_select);
            check(&cluster.select[0]);
        }
        for node in cluster.insert.iter_mut().chain(&mut cluster.select) {
            assert!(node.stop().success());
            node.start_upgraded();
            // Give a client that found this node stopped time to try the next one before that is stopped too.
            load.wait_for_more(100);
        }
        check(&cluster.select[0]);
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}
