//! An unrelated file pushes the disk of one storage node above the usage limit that triggers partition deletion. The
//! other nodes take over its slots, and no partition is deleted.

use super::full_disk::{create_small_disks, first_node_slot_count};
use super::under_load;
use std::time::{Duration, Instant};
use tests::cluster::ClusterLayout;
use tests::load::{Workload, now};

/// Interval at which storage nodes check whether partitions must be deleted to free space.
const RETENTION_CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[test]
fn disk_pressure_on_one_node_deletes_no_partition() {
    let _turn = under_load::acquire_cluster_permit();
    let Some(disks) = create_small_disks() else { return };
    let interval_flag = format!("--debug.retentionInterval={}s", RETENTION_CHECK_INTERVAL.as_secs());
    let flags = [
        "--retention.maxDiskUsagePercent=90",
        "--storage.flushInterval=1s",
        interval_flag.as_str(),
    ];
    let layout = ClusterLayout {
        data_dirs: disks.iter().map(|disk| disk.path().join("data")).collect(),
        storage_flags: flags.map(str::to_owned).to_vec(),
        ..ClusterLayout::default()
    };
    let cluster = layout.start();
    let load = Workload::new(now(), 32, &[0, 2, 3, 4]);
    let (requests, usage) = tests::short_or_long((300, 0.901), (600, 0.902));
    under_load::preload(&cluster, &load, requests);
    for node in &cluster.storage {
        assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
    }
    // Without the spans the disk would be just below the limit.
    disks[0].fill_to(usage);
    cluster.wait("the node's slots have moved to other nodes", || {
        first_node_slot_count(&cluster) == 0
    });
    let end = Instant::now() + RETENTION_CHECK_INTERVAL * 5;
    while Instant::now() < end {
        assert!(load.check_count(&cluster.select[0]), "the response must be complete");
        std::thread::sleep(RETENTION_CHECK_INTERVAL);
    }
    load.check(&cluster.select[0]);
}
