//! Somebody else's file brings the disk of one storage node above the limit that has days deleted: the others take its slots, and
//! no day goes.

use super::full_disk::{disks, slots_of_first};
use super::under_load;
use std::time::{Duration, Instant};
use tests::cluster::Layout;
use tests::load::{Load, now};

/// Storage nodes look this often whether days have to make room.
const RETENTION: Duration = Duration::from_secs(30);

#[test]
fn no_day_is_deleted_on_all_nodes_for_a_file_on_one() {
    let _turn = under_load::turn();
    let Some(disks) = disks() else { return };
    let flags = ["--retention.maxDiskUsagePercent=90", "--storage.flushInterval=1s"];
    let layout = Layout {
        data: disks.iter().map(|disk| disk.path().join("data")).collect(),
        storage_flags: flags.map(str::to_owned).to_vec(),
        ..Layout::default()
    };
    let cluster = layout.start();
    let load = Load::new(now(), 32, &[0, 2, 3, 4]);
    under_load::store(&cluster, &load, 600);
    for node in &cluster.storage {
        assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
    }
    // Without the spans the disk would be just below the limit.
    disks[0].fill_to(0.902);
    cluster.wait("the others have its slots", || slots_of_first(&cluster) == 0);
    let end = Instant::now() + RETENTION * 2;
    while Instant::now() < end {
        assert!(load.check_count(&cluster.select[0]), "a complete answer");
        std::thread::sleep(Duration::from_secs(2));
    }
    load.check(&cluster.select[0]);
}
