//! A standalone node grows into a cluster with two replicas of each span, just by other nodes joining it.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use tests::cluster::ClusterLayout;
use tests::process::{ServerBinary, ServerOptions};

#[test]
fn a_standalone_node_becomes_a_cluster() {
    let _turn = under_load::acquire_cluster_permit();
    let dir = tempfile::tempdir().expect("a temporary directory");
    let old = under_load::load(43);
    let mut single = ServerOptions::for_binary(ServerBinary::Single)
        .data_dir(dir.path())
        .start();
    old.run(0, &single.url(""), 200);
    assert!(single.stop().success(), "{}", single.log());
    let one_node_layout = ClusterLayout {
        storage: 1,
        data_dirs: vec![dir.path().to_owned()],
        ..fast_rebalancing_layout()
    };
    let mut cluster = one_node_layout.clone().start();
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
}
