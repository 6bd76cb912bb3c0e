//! A cluster is upgraded node by node from an earlier release, as the documents say: the storage nodes first, then insert and
//! select nodes.

use super::under_load;
use tests::cluster::Layout;
use tests::process::Server;
use tests::release;

#[test]
fn nodes_of_two_releases_serve_together() {
    upgrade_from("3e252c0");
}

#[test]
fn nodes_of_the_last_release_serve_with_those_of_today() {
    upgrade_from("f98425a6");
}

/// Nodes of this release and of today are members side by side while a cluster is upgraded.
fn upgrade_from(commit: &str) {
    let Some(programs) = release::programs(commit) else {
        return;
    };
    let _turn = under_load::turn();
    let layout = Layout {
        programs: Some(programs),
        ..Layout::default().front_nodes(2)
    };
    let mut cluster = layout.clone().start();
    // Against the documented order, so that it meets storage nodes of the release.
    let early = cluster.another_select(&layout.select_flags);
    let load = under_load::load(49);
    under_load::run(&mut cluster, &load, |cluster| {
        let check = |select: &Server| {
            assert!(load.check_count(select), "a select node does not answer");
            load.check_one(select);
        };
        check(&early);
        for node in 0..cluster.storage.len() {
            assert!(cluster.storage[node].stop().success());
            cluster.storage[node].start_upgraded();
            cluster.wait_in_sync();
            check(&early);
            check(&cluster.select[0]);
        }
        for node in cluster.insert.iter_mut().chain(&mut cluster.select) {
            assert!(node.stop().success());
            node.start_upgraded();
            // A client that has found this node stopped tries the next one before that is stopped, too.
            load.wait_for_more(100);
        }
        check(&cluster.select[0]);
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}
