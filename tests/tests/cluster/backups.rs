//! Backups taken while nodes catch up or the cluster rebalances. A backup restores every span that was acknowledged
//! before it began.

use super::under_load;
use serde_json::Value;
use std::collections::BTreeSet;
use tests::backup::copy_snapshots;
use tests::cluster::{Cluster, ClusterLayout};
use tests::load::Workload;
use tests::process::Server;
use tests::vtctl::vtctl_json;

fn snapshot_call(node: &Server, action: &str, name: &str) -> Value {
    let path = format!("/internal/snapshot/{action}?name={name}&backup_id=1");
    let (status, body) = node.admin_request(&path, "text/plain", b"");
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).expect("JSON")
}

fn prepare_all(cluster: &Cluster, name: &str) {
    for node in &cluster.storage {
        snapshot_call(node, "prepare", name);
    }
}

/// Creates a snapshot and returns the version of the cluster state in it.
fn create_snapshot(node: &Server, name: &str) -> u64 {
    let response = snapshot_call(node, "create", name);
    response["snapshot"]["version"].as_u64().expect("a version")
}

fn wait_for_same_state_version(cluster: &Cluster) {
    cluster.wait("all nodes have the same state", || {
        let version = |node: &Server| {
            let (_, body) = node.try_get("/cluster/status")?;
            serde_json::from_str::<Value>(&body).ok()?["version"].as_u64()
        };
        let versions: BTreeSet<Option<u64>> = cluster.storage.iter().map(version).collect();
        versions.len() == 1 && !versions.contains(&None)
    });
}

/// Restores a backup of `old`, and checks that all replicas have all spans.
fn check_restore(old: &Cluster, name: &str, replication_factor: u8, load: &Workload) {
    let folder = tempfile::tempdir().expect("a folder");
    let layout = ClusterLayout {
        storage: old.storage.len(),
        insert: 0,
        replication_factor,
        restore_from: copy_snapshots(old, name, folder.path()),
        ..super::node_join::fast_rebalancing_layout()
    };
    let restored = layout.start();
    restored.wait_until_rebalanced();
    restored.wait_for_equal_digests();
    load.check(&restored.select[0]);
}

/// Makes a node miss writes, then restarts it. Another backup is being prepared meanwhile, so hints are delivered once
/// but not deleted.
fn miss_writes(cluster: &mut Cluster, node: usize, load: &Workload, lane: u8) {
    prepare_all(cluster, "other");
    cluster.storage[node].kill();
    load.run(lane, &cluster.insert[0].url(""), 60);
    cluster.storage[node].start_again();
}

/// Takes a backup when the `stale` nodes have received only some of their hints, and checks that it restores all spans.
fn check_backup_during_hint_delivery(replication_factor: u8, stale: &[usize], tag: u16) {
    let _turn = under_load::acquire_cluster_permit();
    // A node shows spans before it acknowledges them. If it is killed in between, the first hints are sent again
    // together with the later ones, and none is left for the backup.
    let had_undelivered_hints = (0..3).any(|_| back_up_and_restore(replication_factor, stale, tag));
    assert!(had_undelivered_hints, "some spans are only in hints");
}

/// Checks the restored spans, and returns true if the backup was taken while some of them were only in hints.
fn back_up_and_restore(replication_factor: u8, stale: &[usize], tag: u16) -> bool {
    let mut cluster = ClusterLayout::default().replication_factor(replication_factor).start();
    let load = under_load::load(tag);
    for (lane, node) in (0..).step_by(2).zip(stale.iter().copied()) {
        let before = cluster.span_counts()[node];
        miss_writes(&mut cluster, node, &load, lane);
        cluster.wait("hints are delivered", || cluster.span_counts()[node] > before);
        // The node that holds the hints cannot delete them, and delivers no more until it can.
        miss_writes(&mut cluster, node, &load, lane + 1);
    }
    wait_for_same_state_version(&cluster);
    let backup = vtctl_json(&[
        "snapshot",
        "create",
        "night",
        "--addr",
        &cluster.storage[0].http_addr().to_string(),
    ]);
    assert!(backup["backup_id"].is_string(), "{backup}");
    let fully_replicated_count = load.stored_spans() as u64 * u64::from(replication_factor);
    let has_undelivered_hints = cluster.span_counts().iter().sum::<u64>() < fully_replicated_count;
    check_restore(&cluster, "night", replication_factor, &load);
    has_undelivered_hints
}

#[test]
fn a_hint_that_is_the_only_copy_is_restored() {
    check_backup_during_hint_delivery(1, &[2], 140);
}

mod long {
    use super::*;
    use crate::killed_in_transfer::{slow_transfer_layout, wait_for_transfer};
    use std::net::{SocketAddr, TcpListener};
    use std::path::{Path, PathBuf};
    use tests::cluster::unique_loopback_ip;
    use tests::process::{ServerBinary, ServerOptions};
    use tests::vtctl::vtctl;

    #[test]
    fn a_replica_that_is_catching_up_is_fully_restored() {
        check_backup_during_hint_delivery(2, &[2], 141);
    }

    #[test]
    fn a_slot_whose_replicas_are_all_stale_is_fully_restored() {
        check_backup_during_hint_delivery(2, &[1, 2], 142);
    }

    /// Returns a cluster that is rebalancing spans to a newly joined fourth node.
    fn start_rebalancing_cluster(load: &Workload) -> Cluster {
        let layout = slow_transfer_layout();
        let mut cluster = layout.clone().start();
        under_load::preload(&cluster, load, 100);
        cluster.join(&layout);
        wait_for_transfer(&cluster);
        cluster
    }

    /// Waits for the last change of the cluster state after a join, because all snapshots must share its version.
    /// `vtctl` would retry instead.
    fn wait_for_final_state(cluster: &Cluster) {
        cluster.wait_until_rebalanced();
        cluster.wait("the new replicas are verified", || {
            let verification = &cluster.status("/cluster/status")["verification"];
            verification["round"].as_u64() > Some(0) && verification["progress"].is_null()
        });
        wait_for_same_state_version(cluster);
    }

    #[test]
    fn a_backup_during_rebalancing_is_fully_restored() {
        let _turn = under_load::acquire_cluster_permit();
        let load = under_load::load(143);
        let cluster = start_rebalancing_cluster(&load);
        // No transfer completes from now on, so the snapshot catches the running ones half done.
        let addr = cluster.storage[0].http_addr().to_string();
        let run = |arguments: &[&str], addr: &str| {
            let finished = vtctl(&[arguments, &["--addr", addr]].concat(), &[]);
            assert!(finished.status.success(), "{finished:?}");
        };
        run(&["transfers", "pause", "--yes"], &addr);
        run(&["snapshot", "create", "during"], &addr);
        run(&["transfers", "resume"], &addr);

        // The source nodes have dropped the transferred spans, so the restore needs the target's snapshot.
        wait_for_final_state(&cluster);
        prepare_all(&cluster, "after");
        let version = create_snapshot(&cluster.storage[3], "after");
        for node in &cluster.storage[..3] {
            assert_eq!(create_snapshot(node, "after"), version);
        }
        check_restore(&cluster, "after", 2, &load);

        let folder = tempfile::tempdir().expect("a folder");
        let nodes = storage_node_options(4);
        let restored = start_restored(nodes, &copy_snapshots(&cluster, "during", folder.path()));
        restored.wait_in_sync();
        let select = restored.start_extra_select(&ClusterLayout::default().select_flags);
        load.check(&select);
        run(&["transfers", "resume"], &restored.storage[0].http_addr().to_string());
        restored.wait_until_rebalanced();
        restored.wait_for_equal_digests();
        load.check(&select);
    }

    /// Returns the options for `count` storage nodes on free ports that list each other as peers.
    fn storage_node_options(count: usize) -> Vec<ServerOptions> {
        let bind = |_| TcpListener::bind((unique_loopback_ip(), 0)).expect("a free port");
        let listeners: Vec<TcpListener> = (0..count).map(bind).collect();
        let addrs: Vec<SocketAddr> = listeners.into_iter().map(|port| port.local_addr().unwrap()).collect();
        let peers: Vec<String> = addrs.iter().map(ToString::to_string).collect();
        let options = |addr: &SocketAddr| {
            let options = ServerOptions::for_binary(ServerBinary::Storage)
                .addr(*addr)
                .flag(format!("--cluster.peers={}", peers.join(",")))
                .flag(format!("--cluster.advertiseAddr={addr}"));
            crate::node_join::fast_rebalancing_layout()
                .storage_flags
                .iter()
                .fold(options, ServerOptions::flag)
        };
        addrs.iter().map(options).collect()
    }

    fn with_restore_from(node: ServerOptions, snapshot: &Path) -> ServerOptions {
        node.flag(format!("--storage.restoreFrom={}", snapshot.display()))
    }

    fn start_restored(nodes: Vec<ServerOptions>, snapshots: &[PathBuf]) -> Cluster {
        let storage = std::thread::scope(|scope| {
            let nodes = nodes.into_iter().zip(snapshots);
            let start = nodes.map(|(node, snapshot)| scope.spawn(move || with_restore_from(node, snapshot).start()));
            let starting: Vec<_> = start.collect();
            starting
                .into_iter()
                .map(|node| node.join().expect("a server"))
                .collect()
        });
        Cluster {
            storage,
            insert: Vec::new(),
            select: Vec::new(),
        }
    }

    /// Transfers complete between the first snapshot and the others, so the first lacks spans that the later cluster
    /// state assigns to its node.
    #[test]
    fn a_snapshot_from_before_a_transfer_is_rejected_and_an_empty_node_replaces_it() {
        let _turn = under_load::acquire_cluster_permit();
        let load = under_load::load(144);
        let cluster = start_rebalancing_cluster(&load);
        prepare_all(&cluster, "night");
        create_snapshot(&cluster.storage[3], "night");
        wait_for_final_state(&cluster);
        for node in &cluster.storage[..3] {
            create_snapshot(node, "night");
        }
        let folder = tempfile::tempdir().expect("a folder");
        let snapshots = copy_snapshots(&cluster, "night", folder.path());
        drop(cluster);
        let mut nodes = storage_node_options(4);
        let fourth = nodes.remove(3);
        let mut restored = start_restored(nodes, &snapshots[..3]);
        let failed_start = with_restore_from(fourth.clone(), &snapshots[3]).run();
        assert!(!failed_start.status.success(), "{failed_start:?}");
        assert!(
            failed_start
                .stderr
                .contains("the snapshots belong to different backups"),
            "{failed_start:?}"
        );

        restored.storage.push(fourth.start());
        let addr = restored.storage[1].http_addr().to_string();
        let mut rejected = String::new();
        restored.wait("the empty node has joined", || {
            let status = restored.storage[1].get_json("/cluster/members");
            let members = status["members"].as_array().cloned().unwrap_or_default();
            let down: Vec<&Value> = members.iter().filter(|member| member["live"] == false).collect();
            rejected = down
                .first()
                .and_then(|member| member["id"].as_str())
                .unwrap_or_default()
                .to_owned();
            members.len() == 5 && down.len() == 1
        });
        let succeeds = |action| {
            vtctl(&[action, &rejected, "--yes", "--addr", &addr], &[])
                .status
                .success()
        };
        restored.wait("the rejected node is replaced", || succeeds("repair"));
        restored.wait_until_rebalanced();
        restored.wait("the rejected node is removed", || succeeds("remove"));
        restored.wait_in_sync();
        restored.wait_for_equal_digests();
        load.check(&restored.start_extra_select(&ClusterLayout::default().select_flags));
    }
}
