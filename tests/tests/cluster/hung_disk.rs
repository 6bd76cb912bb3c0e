//! The disk of a storage node hangs: no error, writes only never return. The others go on, everybody says what is the matter, the
//! node ends when it is told to, and it catches up when the disk answers again.

use super::under_load;
use serde_json::Value;
use std::net::TcpStream;
use tests::cluster::{Cluster, Layout};
use tests::hanging_disk::HangingDisk;

/// A path of a node that answers with JSON.
fn told(cluster: &Cluster, node: usize, path: &str) -> Value {
    let (_, body) = cluster.storage[node].get(path);
    serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {error}: {body}"))
}

/// Has the first storage node lead: the others then learn last what is the matter with it.
fn lead_by_first(cluster: &mut Cluster) {
    loop {
        let leader = cluster.wait_for_leader();
        if leader == 0 {
            return;
        }
        assert!(cluster.storage[leader].stop().success());
        cluster.storage[leader].start_again();
        cluster.wait_in_sync();
    }
}

#[test]
fn everybody_says_so_and_the_node_ends_when_it_is_told_to() {
    let _turn = under_load::turn();
    let Some(disk) = HangingDisk::new() else { return };
    let layout = Layout {
        data: vec![disk.path().join("vt")],
        ..Layout::default()
    };
    let mut cluster = layout.start();
    lead_by_first(&mut cluster);
    let load = under_load::load(61);
    under_load::run(&mut cluster, &load, |cluster| {
        let hang = disk.hang();
        let addr = cluster.storage[0].http_addr().to_string();
        let not_ready = |cluster: &Cluster| cluster.storage[0].get("/-/ready");
        cluster.wait("the node is not ready, and says why", || {
            let (status, why) = not_ready(cluster);
            status == 503 && why.contains("has not responded for")
        });
        let path = disk.path().join("vt");
        let path = path.display().to_string();
        assert!(not_ready(cluster).1.contains(&path), "it names the disk");
        assert_eq!(
            cluster.storage[0].get("/health").0,
            200,
            "to start it again would not help"
        );
        let line = cluster.storage[0].wait_for_log("the disk is not responding");
        assert!(line.contains("ERROR") && line.contains(&path), "{line}");
        let (_, metrics) = cluster.storage[0].get("/metrics");
        let wait = metrics
            .lines()
            .find_map(|line| line.strip_prefix("vt_disk_wait_seconds "));
        assert!(
            wait.is_some_and(|wait| wait.parse::<f64>().is_ok_and(|wait| wait > 9.0)),
            "{wait:?}"
        );
        let note = told(cluster, 0, "/cluster/status")["note"].to_string();
        assert!(note.contains("has not responded for"), "{note}");
        cluster.wait("the others say which disk it is", || {
            let reasons = told(cluster, 1, "/cluster/status")["reasons"].to_string();
            reasons.contains(&format!("the disk of {addr} is not responding"))
        });
        load.wait_for_more(200);

        cluster.storage[0].terminate();
        cluster.wait("the process ends", || cluster.storage[0].has_exited());
        assert!(TcpStream::connect(&addr).is_err(), "it takes no more connections");
        drop(hang);
        cluster.storage[0].wait();
        cluster.storage[0].start_again();
        cluster.wait_in_sync();
        cluster.wait("it is ready again", || not_ready(cluster).0 == 200);
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}
