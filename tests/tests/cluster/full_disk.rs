//! Somebody else's file fills the disk of one storage node of three to the last byte: exports go on, and when the file is gone the
//! node catches up and gets its share again.

use super::small_disk::SmallDisk;
use super::under_load;
use std::time::{Duration, Instant};
use tests::cluster::{Cluster, Layout};
use tests::load::Load;

/// The slots of the first storage node.
pub fn slots_of_first(cluster: &Cluster) -> u64 {
    let addr = cluster.storage[0].http_addr().to_string();
    let members = cluster.status("/cluster/members");
    let members = members["members"].as_array().expect("members").iter();
    let mut own = members.filter(|member| member["addr"] == addr.as_str());
    own.next().expect("the first node")["slots"].as_u64().expect("slots")
}

/// How long so many further requests take.
fn time_of(load: &Load, requests: usize) -> Duration {
    let begun = Instant::now();
    load.wait_for_more(requests);
    begun.elapsed()
}

/// A disk for each storage node: whether the others have room must not depend on the machine.
pub fn disks() -> Option<[SmallDisk; 3]> {
    Some([SmallDisk::new(600)?, SmallDisk::new(600)?, SmallDisk::new(600)?])
}

fn exports_go_on(replication_factor: u8, tag: u16) {
    let _turn = under_load::turn();
    let Some(disks) = disks() else { return };
    let disk = &disks[0];
    let layout = Layout {
        data: disks.iter().map(|disk| disk.path().join("data")).collect(),
        replication_factor,
        ..Layout::default()
    };
    let mut cluster = layout.start();
    let load = under_load::load(tag);
    under_load::run(&mut cluster, &load, |cluster| {
        let before = time_of(&load, 200);
        disk.fill();
        let first = time_of(&load, 10);
        println!("many requests in {before:?}; once the disk is full, a twentieth of them in {first:?}");
        cluster.wait("the others have its slots", || slots_of_first(cluster) == 0);
        let after = time_of(&load, 200);
        println!("then as many as at first in {after:?}");
        assert!(
            after < before * 3 + Duration::from_secs(3),
            "{before:?}, then {after:?}"
        );
    });
    load.check(&cluster.select[0]);
    // As a supervisor does. A sync that is under way in the moment in which a write finds no room ends RocksDB.
    if cluster.storage[0].has_exited() {
        println!("the node has ended");
        cluster.storage[0].wait();
        cluster.storage[0].start_again();
    }
    disk.make_room();
    cluster.wait("it gets its share again", || slots_of_first(&cluster) > 0);
    cluster.wait_in_sync();
    load.check(&cluster.select[0]);
}

#[test]
fn exports_go_on_without_it() {
    exports_go_on(2, 30);
}

#[test]
fn exports_go_on_with_one_copy_of_each_span() {
    exports_go_on(1, 31);
}
