//! The disk of a storage node hangs: writes return no error, they just never complete. The other nodes keep working,
//! all nodes report the cause, the node exits on SIGTERM, and it catches up when the disk responds again.

use super::under_load;
use serde_json::Value;
use std::net::TcpStream;
use tests::cluster::{Cluster, ClusterLayout};
use tests::hanging_disk::HangingDisk;

/// Fetches a path from a storage node and parses the body as JSON, regardless of the status.
fn fetch_json(cluster: &Cluster, node: usize, path: &str) -> Value {
    let (_, body) = cluster.storage[node].get(path);
    serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {error}: {body}"))
}

/// Makes the first storage node the leader. In that case the other nodes take longest to learn about its disk.
fn make_first_node_leader(cluster: &mut Cluster) {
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
fn all_nodes_report_a_hung_disk_and_its_node_exits_on_sigterm() {
    let _turn = under_load::acquire_cluster_permit();
    let Some(disk) = HangingDisk::new() else { return };
    let layout = ClusterLayout {
        data_dirs: vec![disk.path().join("vt")],
        ..ClusterLayout::default()
    };
    let mut cluster = layout.start();
    make_first_node_leader(&mut cluster);
    let load = under_load::load(61);
    under_load::run(&mut cluster, &load, |cluster| {
        let hang = disk.hang();
        let addr = cluster.storage[0].http_addr().to_string();
        let readiness = |cluster: &Cluster| cluster.storage[0].get("/-/ready");
        cluster.wait("the node reports why it is not ready", || {
            let (status, body) = readiness(cluster);
            status == 503 && body.contains("has not responded for")
        });
        let path = disk.path().join("vt");
        let path = path.display().to_string();
        assert!(readiness(cluster).1.contains(&path), "the reason must name the disk");
        assert_eq!(cluster.storage[0].get("/health").0, 200, "a restart would not help");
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
        let note = fetch_json(cluster, 0, "/cluster/status")["note"].to_string();
        assert!(note.contains("has not responded for"), "{note}");
        cluster.wait("the other nodes report the hung disk", || {
            let reasons = fetch_json(cluster, 1, "/cluster/status")["reasons"].to_string();
            reasons.contains(&format!("the disk of {addr} is not responding"))
        });
        load.wait_for_more(200);

        cluster.storage[0].terminate();
        cluster.wait("the process exits", || cluster.storage[0].has_exited());
        assert!(TcpStream::connect(&addr).is_err(), "the node must refuse connections");
        drop(hang);
        cluster.storage[0].wait();
        cluster.storage[0].start_again();
        cluster.wait_in_sync();
        cluster.wait("the node is ready again", || readiness(cluster).0 == 200);
    });
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}
