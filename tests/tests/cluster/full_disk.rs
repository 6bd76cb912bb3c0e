//! An unrelated file completely fills the disk of one of three storage nodes. Exports continue, and when the file is
//! removed the node catches up and gets its share of the slots back.

mod long;

use super::under_load;
use common_testing::small_disk::SmallDisk;
use std::time::{Duration, Instant};
use tests::cluster::{Cluster, ClusterLayout};
use tests::load::Workload;

/// Returns the number of slots of the first storage node.
pub fn first_node_slot_count(cluster: &Cluster) -> u64 {
    let addr = cluster.storage[0].http_addr().to_string();
    let members = cluster.status("/cluster/members");
    let members = members["members"].as_array().expect("members").iter();
    let mut matching = members.filter(|member| member["addr"] == addr.as_str());
    matching.next().expect("the first node")["slots"]
        .as_u64()
        .expect("slots")
}

/// Measures how long the next `requests` requests take.
fn time_requests(load: &Workload, requests: usize) -> Duration {
    let started = Instant::now();
    load.wait_for_more(requests);
    started.elapsed()
}

/// Creates a disk for each storage node, so that the free space of the other nodes does not depend on the machine.
pub fn create_small_disks() -> Option<[SmallDisk; 3]> {
    Some([SmallDisk::new(600)?, SmallDisk::new(600)?, SmallDisk::new(600)?])
}

fn check_exports_continue(replication_factor: u8, tag: u16) {
    let _turn = under_load::acquire_cluster_permit();
    let Some(disks) = create_small_disks() else { return };
    let disk = &disks[0];
    let layout = ClusterLayout {
        data_dirs: disks.iter().map(|disk| disk.path().join("data")).collect(),
        replication_factor,
        ..ClusterLayout::default()
    };
    let mut cluster = layout.start();
    let load = under_load::load(tag);
    under_load::run(&mut cluster, &load, |cluster| {
        let before = time_requests(&load, 200);
        disk.fill();
        let first = time_requests(&load, 10);
        println!("many requests in {before:?}; once the disk is full, a twentieth of them in {first:?}");
        cluster.wait("the node's slots have moved to other nodes", || {
            first_node_slot_count(cluster) == 0
        });
        let after = time_requests(&load, 200);
        println!("then as many as at first in {after:?}");
        assert!(
            after < before * 3 + Duration::from_secs(3),
            "{before:?}, then {after:?}"
        );
    });
    load.check(&cluster.select[0]);
    // Restart the node, as a supervisor would. RocksDB fails permanently if a sync is in progress when a write runs out
    // of space.
    if cluster.storage[0].has_exited() {
        println!("the node has exited");
        cluster.storage[0].wait();
        cluster.storage[0].start_again();
    }
    disk.free_space();
    cluster.wait("the node receives its share of writes again", || {
        first_node_slot_count(&cluster) > 0
    });
    cluster.wait_in_sync();
    load.check(&cluster.select[0]);
}

#[test]
fn exports_continue_without_the_full_node() {
    check_exports_continue(2, 30);
}

#[test]
fn exports_continue_with_replication_factor_one() {
    check_exports_continue(1, 31);
}
