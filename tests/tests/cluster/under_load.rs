//! Load on a cluster while something happens to it.

use std::thread;
use std::time::{Duration, Instant};
use tests::cluster::Cluster;
pub use tests::cluster::turn;
use tests::load::{self, Load, rest};
use tests::process::Client;

const LANES: u8 = 3;
/// At least so long after an export.
const PAUSE: Duration = Duration::from_millis(40);

/// A light load of today's spans.
pub fn load(tag: u16) -> Load {
    heavy_load(tag).light()
}

/// Where a test needs many spans.
pub fn heavy_load(tag: u16) -> Load {
    let seed = std::env::var("VT_CLUSTER_SEED").map_or_else(|_| load::now(), |text| text.parse().expect("a number"));
    println!("VT_CLUSTER_SEED={seed}");
    Load::new(seed, tag, &[0])
}

/// Has so many requests stored before anything happens, as fast as they are taken: there is nothing yet to be held up.
pub fn store(cluster: &Cluster, load: &Load, requests: u16) {
    // The lanes before this one are those of `run`.
    load.run(LANES, &cluster.insert[0].url(""), requests);
}

/// Runs `act` while exporters send to the insert nodes and a reader counts all the time; one that gets no answer at all
/// goes on with the next node. Requests are acknowledged before `act` begins, and after it has ended.
pub fn run(cluster: &mut Cluster, load: &Load, act: impl FnOnce(&mut Cluster)) {
    let urls = cluster.insert_urls();
    let selects: Vec<Client> = cluster.select.iter().map(|node| (**node).clone()).collect();
    thread::scope(|scope| {
        for lane in 0..LANES {
            let urls = &urls;
            scope.spawn(move || load.run_on(lane, urls, PAUSE));
        }
        scope.spawn(|| {
            while load.proceeds() {
                let begun = Instant::now();
                let answered = selects.iter().any(|select| load.check_count(select));
                assert!(answered, "no select node answers");
                rest(begun.elapsed(), PAUSE * 3);
            }
        });
        let _stop = load.stop_on_drop();
        load.wait_for_more(20);
        act(cluster);
        load.wait_for_more(50);
    });
}
