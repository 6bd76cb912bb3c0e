//! The machine of a storage node is set back to a snapshot under load: what came to it since is missing on its disk, and nothing there
//! says so.

use super::joined::layout;
use super::under_load;
use std::process::Command;
use tests::backup::copy;
use tests::cluster::Cluster;

fn signal(cluster: &Cluster, node: usize, name: &str) {
    let pid = cluster.storage[node].pid().to_string();
    let sent = Command::new("kill").args([name, &pid]).status();
    assert!(sent.expect("run kill").success(), "kill {name} {pid}");
}

/// Waits until any node may be taken away.
fn wait_for_copies(cluster: &Cluster) {
    cluster.wait("every span has all its copies", || {
        let answer = cluster.storage[0].try_get("/cluster/in_sync?wait=1s");
        answer.is_some_and(|(status, _)| status == 200)
    });
}

#[test]
fn neither_a_follower_nor_the_leader_lacks_anything_afterwards() {
    let _turn = under_load::turn();
    let mut cluster = layout().start();
    let load = under_load::load(70);
    under_load::run(&mut cluster, &load, |cluster| {
        // Machines are slow for a moment when they are copied, and all spans are moved anew.
        load.expect_moves();
        for is_leader in [false, true] {
            let leader = cluster.wait_for_leader();
            let node = if is_leader { leader } else { (leader + 1) % 3 };
            let snapshot = tempfile::tempdir().expect("a folder");
            signal(cluster, node, "-STOP");
            copy(cluster.storage[node].data_dir(), snapshot.path());
            signal(cluster, node, "-CONT");
            load.wait_for_more(100);
            wait_for_copies(cluster);
            load.wait_for_more(100);

            cluster.storage[node].kill();
            cluster.storage[node].lose_disk();
            copy(snapshot.path(), cluster.storage[node].data_dir());
            cluster.storage[node].start_again();
            load.wait_for_more(50);
            wait_for_copies(cluster);
            let log = cluster.storage[node].log();
            assert!(log.contains("put back to an earlier state"), "its log says so:\n{log}");
        }
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
    load.check(&cluster.select[0]);
}
