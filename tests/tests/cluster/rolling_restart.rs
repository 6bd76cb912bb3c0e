//! Storage nodes are restarted one by one, each when all are in sync, as a rolling upgrade does.

use super::killed_in_transfer::{slow, wait_for_transfer};
use super::under_load;
use tests::cluster::Layout;

#[test]
fn no_export_fails_and_reads_stay_complete() {
    let _turn = under_load::turn();
    let mut cluster = Layout::default().start();
    let load = under_load::load(5);
    under_load::run(&mut cluster, &load, |cluster| {
        for node in 0..cluster.storage.len() {
            let led = cluster.leader() == Some(node);
            assert!(
                cluster.storage[node].stop().success(),
                "{}",
                cluster.storage[node].log()
            );
            // A leader is gone only when another one leads, to which it has left the lead.
            let log = cluster.storage[node].log();
            assert!(!led || log.contains("transferred leadership"), "{log}");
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
fn spans_that_are_being_moved_arrive_all_the_same() {
    let _turn = under_load::turn();
    let layout = slow();
    let mut cluster = layout.clone().start();
    let load = under_load::load(48);
    under_load::store(&cluster, &load, 200);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_moves();
        cluster.join(&layout);
        wait_for_transfer(cluster);
        for node in 0..cluster.storage.len() {
            assert!(cluster.storage[node].stop().success());
            cluster.storage[node].start_again();
            // The gate waits for the moves, too: readiness is what lets an upgrade go on meanwhile.
            cluster.wait("the node is ready", || cluster.storage[node].get("/-/ready").0 == 200);
        }
        cluster.wait("everything is where it belongs", || {
            cluster.storage[0].get("/cluster/in_sync").0 == 200
        });
        cluster.wait_until_moved();
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}
