//! A storage node is killed, restarts and catches up. Then the same happens to another one.

use super::under_load;
use tests::cluster::ClusterLayout;

#[test]
fn nothing_is_lost_and_reads_stay_complete() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = ClusterLayout::default().start();
    let mut loads = Vec::new();
    for node in 0..2 {
        let load_while_down = under_load::load(10 + node);
        let load_after_restart = under_load::load(20 + node);
        let node = usize::from(node);
        under_load::run(&mut cluster, &load_while_down, |cluster| {
            cluster.storage[node].kill();
            load_while_down.wait_for_more(200);
        });
        under_load::run(&mut cluster, &load_after_restart, |cluster| {
            cluster.storage[node].start_again();
            cluster.wait_in_sync();
        });
        loads.extend([load_while_down, load_after_restart]);
        loads.iter().for_each(|load| load.check(&cluster.select[0]));
        cluster.wait_for_equal_digests();
    }
}

#[test]
fn without_replicas_its_slots_are_reported_as_unavailable() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = ClusterLayout::default().replication_factor(1).start();
    let load = under_load::load(2);
    under_load::run(&mut cluster, &load, |_| {});
    load.check(&cluster.select[0]);
    cluster.storage[0].kill();
    cluster.wait("the status explains why no other node may be stopped", || {
        let reasons = cluster.status("/cluster/status")["reasons"].to_string();
        reasons.contains("is unreachable") && reasons.contains("loses its quorum")
    });
    let service = load.service();
    cluster.wait("searches are marked as partial", || {
        cluster.select[0].is_partial(&format!("/select/jaeger/api/traces?service={service}&limit=10"))
    });
    let (status, body) = cluster.select[0].get(&load.count_path("stats_query"));
    assert_eq!(status, 502, "an aggregate must not be partial: {body}");
    cluster.storage[0].start_again();
    cluster.wait("the node's slots are readable again", || {
        cluster.select[0].get(&load.count_path("stats_query")).0 == 200
    });
    load.check(&cluster.select[0]);
}
