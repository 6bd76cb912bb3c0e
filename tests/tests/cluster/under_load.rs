//! Helpers that keep a cluster under load while a test injects faults.

use std::thread;
use std::time::{Duration, Instant};
use tests::cluster::Cluster;
pub use tests::cluster::acquire_cluster_permit;
use tests::load::{self, Workload, throttle};
use tests::process::Client;

/// Number of concurrent exporters.
const LANES: u8 = 3;
/// Minimum pause after each export.
pub const EXPORT_PAUSE: Duration = Duration::from_millis(40);

/// Returns a light load of today's spans.
pub fn load(tag: u16) -> Workload {
    heavy_load(tag).light()
}

/// Returns a load for tests that need many spans.
pub fn heavy_load(tag: u16) -> Workload {
    let seed = std::env::var("VT_CLUSTER_SEED").map_or_else(|_| load::now(), |text| text.parse().expect("a number"));
    println!("VT_CLUSTER_SEED={seed}");
    Workload::new(seed, tag, &[0])
}

/// Stores `requests` requests before the test injects a fault, as fast as the cluster accepts them, because there is no
/// other work to delay yet.
pub fn preload(cluster: &Cluster, load: &Workload, requests: u16) {
    // The lower lanes are used by `run`.
    load.run(LANES, &cluster.insert[0].url(""), requests);
}

/// Runs `action` while exporters send to the insert nodes and a reader counts spans continuously. A client that gets no
/// response at all fails over to the next node. Some requests are acknowledged before `action` begins, and some after
/// it ends.
pub fn run(cluster: &mut Cluster, load: &Workload, action: impl FnOnce(&mut Cluster)) {
    let urls = cluster.insert_urls();
    let selects: Vec<Client> = cluster.select.iter().map(|node| (**node).clone()).collect();
    thread::scope(|scope| {
        for lane in 0..LANES {
            let urls = &urls;
            scope.spawn(move || load.run_on_cluster(lane, urls, EXPORT_PAUSE));
        }
        scope.spawn(|| {
            while load.is_running() {
                let started = Instant::now();
                let responded = selects.iter().any(|select| load.check_count(select));
                assert!(responded, "no select node responds");
                throttle(started.elapsed(), EXPORT_PAUSE * 3);
            }
        });
        let _stop = load.stop_on_drop();
        load.wait_for_more(20);
        action(cluster);
        load.wait_for_more(50);
    });
}
