//! The Raft leader is killed. Another node is soon elected, and ingestion continues meanwhile.

use super::under_load;
use tests::cluster::ClusterLayout;

#[test]
fn a_new_leader_is_elected_and_ingestion_continues() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = ClusterLayout::default().start();
    let load = under_load::load(3);
    under_load::run(&mut cluster, &load, |cluster| {
        let first = cluster.wait_for_leader();
        cluster.storage[first].kill();
        cluster.wait("a new leader is elected", || {
            cluster.leader().is_some_and(|leader| leader != first)
        });
        load.wait_for_more(100);
        cluster.storage[first].start_again();
        cluster.wait_in_sync();
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}
