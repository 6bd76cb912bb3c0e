//! Runs the procedures of the operator manual verbatim, under load. No export may fail and no span may be lost.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use std::thread;
use std::time::Duration;
use tests::cluster::{Cluster, ClusterLayout};
use tests::documents::{ManualPage, OperatorShell};
use tests::load::Workload;

/// Returns an operator shell in which `NODE` is the address of the storage node with this index.
fn operator(cluster: &Cluster, node: usize) -> OperatorShell {
    OperatorShell::for_node(cluster.storage[node].http_addr())
}

fn addrs(cluster: &Cluster) -> Vec<String> {
    let members = cluster.status("/cluster/members");
    let members = members["members"].as_array().expect("members").iter();
    members
        .map(|member| member["addr"].as_str().expect("an address").to_owned())
        .collect()
}

/// Checks that every acknowledged span is stored exactly once and has all its replicas.
fn check(cluster: &Cluster, load: &Workload) {
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

#[test]
fn disks_that_are_replaced_one_after_the_other_lose_nothing() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().start();
    let load = under_load::load(60);
    let manual = ManualPage::open("operate/disaster-recovery.md");
    let before = manual.commands("Before you stop a node");
    let replaced = manual.commands("Replace a disk");
    under_load::preload(&cluster, &load, 200);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        for node in 0..cluster.storage.len() {
            let operator = operator(cluster, (node + 1) % 3);
            before.iter().for_each(|commands| _ = operator.run(commands));
            cluster.storage[node].kill();
            cluster.storage[node].wipe_disk();
            cluster.storage[node].start_again();
            replaced.iter().for_each(|commands| _ = operator.run(commands));
        }
    });
    check(&cluster, &load);
}

#[test]
fn the_remaining_nodes_replace_a_dead_node() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().start();
    let load = under_load::load(61);
    let manual = ManualPage::open("operate/disaster-recovery.md");
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        load.wait_for_acknowledged(100);
        let dead = cluster.storage[2].http_addr();
        cluster.storage.remove(2).kill();
        cluster.wait("the node is reported as down", || {
            let members = cluster.status("/cluster/members");
            let members = members["members"].as_array().cloned().unwrap_or_default();
            members.iter().any(|member| member["live"] == false)
        });
        let commands = manual.commands("Replace a dead node").concat();
        operator(cluster, 0).run(&format!("DEAD={dead}\n{commands}"));
        assert_eq!(addrs(cluster).len(), 2);
    });
    check(&cluster, &load);
}

#[test]
fn the_disk_of_the_only_voter_is_replaced() {
    let _turn = under_load::acquire_cluster_permit();
    let two = ClusterLayout {
        storage: 2,
        ..fast_rebalancing_layout()
    };
    let mut cluster = two.start();
    let load = under_load::load(63);
    let manual = ManualPage::open("operate/disaster-recovery.md");
    let commands = manual.commands("Recover from a lost quorum");
    let insert = cluster.insert_urls();
    // Spans cannot be counted while the cluster has no quorum, so this test runs no background load.
    load.run(0, &insert[0], 100);
    cluster.wait_in_sync();
    let voter = cluster.wait_for_leader();
    let survivor = 1 - voter;
    cluster.storage[voter].kill();
    cluster.storage[voter].wipe_disk();
    let operator = operator(&cluster, survivor);
    operator.run(&commands[0]);
    // Restart the node, as its supervisor would.
    cluster.storage[survivor].wait();
    cluster.storage[survivor].start_again();
    cluster.storage[voter].start_again();
    operator.run(&commands[1]);
    load.run(1, &insert[0], 100);
    check(&cluster, &load);
}

#[test]
fn spans_written_after_losing_two_of_three_disks_are_kept() {
    let _turn = under_load::acquire_cluster_permit();
    let mut cluster = fast_rebalancing_layout().start();
    let manual = ManualPage::open("operate/disaster-recovery.md");
    let commands = manual.commands("Recover from a lost quorum");
    let insert = cluster.insert_urls();
    under_load::load(64).run(0, &insert[0], 50);
    cluster.wait_in_sync();
    for lost in [1, 2] {
        cluster.storage[lost].kill();
        cluster.storage[lost].wipe_disk();
    }
    let operator = operator(&cluster, 0);
    operator.run(&commands[0]);
    cluster.storage[0].wait();
    cluster.storage[0].start_again();
    let load = under_load::load(65);
    thread::scope(|scope| {
        scope.spawn(|| load.run_on_cluster(0, &insert, Duration::from_millis(20)));
        let _stop = load.stop_on_drop();
        load.wait_for_acknowledged(100);
    });
    for lost in [1, 2] {
        cluster.storage[lost].start_again();
    }
    cluster.wait("all nodes are members", || addrs(&cluster).len() == 3);
    // Half of the older spans had no other replica.
    operator.run(&manual.commands("Accept lost spans").concat());
    operator.run(&commands[1]);
    check(&cluster, &load);
}

#[test]
fn a_cluster_grows_and_shrinks_and_is_restarted() {
    let _turn = under_load::acquire_cluster_permit();
    let layout: ClusterLayout = fast_rebalancing_layout();
    let mut cluster = layout.clone().start();
    let load = under_load::load(62);
    let manual = ManualPage::open("operate/scaling.md");
    under_load::preload(&cluster, &load, 200);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        cluster.join(&layout);
        operator(cluster, 0).run(&manual.commands("Add a storage node").concat());
        let leaving = cluster.storage[1].http_addr();
        let remove = manual.commands("Remove a storage node").concat();
        operator(cluster, 0).run(&format!("LEAVING={leaving}\n{remove}"));
        operator(cluster, 0).run(&manual.commands("Rebalancing").concat());
        let remaining = addrs(cluster);
        assert_eq!(remaining.len(), 3, "one node must have left: {remaining:?}");
        let drained = cluster
            .storage
            .iter()
            .position(|node| !remaining.contains(&node.http_addr().to_string()));
        cluster.storage.remove(drained.expect("a node that has left")).kill();
        let upgrading = ManualPage::open("operate/upgrading.md");
        let restart = upgrading.commands("Rolling restart").concat();
        for node in 0..cluster.storage.len() {
            operator(cluster, node).run_on_server_host(&mut cluster.storage[node], &restart);
        }
        let installation = ManualPage::open("operate/cluster.md");
        operator(cluster, 0).run(&installation.commands("Cluster-wide settings").concat());
        let monitoring = ManualPage::open("operate/monitoring.md");
        operator(cluster, 0).run(&monitoring.commands("Check the cluster").concat());
    });
    check(&cluster, &load);
}
