//! A backup is made while nodes catch up or spans are moved. It restores every span that was acknowledged before it began.

use super::under_load;
use serde_json::Value;
use std::collections::BTreeSet;
use tests::backup::copy_snapshots;
use tests::cluster::{Cluster, Layout};
use tests::load::Load;
use tests::process::Server;
use tests::vtctl::vtctl_json;

fn snapshot_call(node: &Server, action: &str, name: &str) -> Value {
    let path = format!("/internal/snapshot/{action}?name={name}&backup_id=1");
    let (status, body) = node.order(&path, "text/plain", b"");
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).expect("JSON")
}

fn prepare_all(cluster: &Cluster, name: &str) {
    for node in &cluster.storage {
        snapshot_call(node, "prepare", name);
    }
}

/// Returns the version of the cluster state in the snapshot.
fn create(node: &Server, name: &str) -> u64 {
    let made = snapshot_call(node, "create", name);
    made["snapshot"]["version"].as_u64().expect("a version")
}

fn wait_for_one_version(cluster: &Cluster) {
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
fn check_restore(old: &Cluster, name: &str, replication_factor: u8, load: &Load) {
    let folder = tempfile::tempdir().expect("a folder");
    let layout = Layout {
        storage: old.storage.len(),
        insert: 0,
        replication_factor,
        restore_from: copy_snapshots(old, name, folder.path()),
        ..super::joined::layout()
    };
    let restored = layout.start();
    restored.wait_until_moved();
    restored.wait_for_equal_digests();
    load.check(&restored.select[0]);
}

/// A node misses writes and comes back. Another backup is being prepared meanwhile, so hints are delivered once but not deleted.
fn miss_writes(cluster: &mut Cluster, node: usize, load: &Load, lane: u8) {
    prepare_all(cluster, "other");
    cluster.storage[node].kill();
    load.run(lane, &cluster.insert[0].url(""), 60);
    cluster.storage[node].start_again();
}

/// The nodes `stale` have received a part of their hints when the backup is made.
fn during_hint_delivery(replication_factor: u8, stale: &[usize], tag: u16) {
    let _turn = under_load::turn();
    let mut cluster = Layout::default().replication_factor(replication_factor).start();
    let load = under_load::load(tag);
    for (lane, node) in (0..).step_by(2).zip(stale.iter().copied()) {
        let before = cluster.spans()[node];
        miss_writes(&mut cluster, node, &load, lane);
        cluster.wait("hints are delivered", || cluster.spans()[node] > before);
        // Their holder cannot delete them, and delivers no more until it can.
        miss_writes(&mut cluster, node, &load, lane + 1);
    }
    wait_for_one_version(&cluster);
    let made = vtctl_json(&[
        "snapshot",
        "create",
        "night",
        "--addr",
        &cluster.storage[0].http_addr().to_string(),
    ]);
    assert!(made["backup_id"].is_string(), "{made}");
    let all_copies = load.stored_spans() as u64 * u64::from(replication_factor);
    assert!(
        cluster.spans().iter().sum::<u64>() < all_copies,
        "some spans are only in hints"
    );
    check_restore(&cluster, "night", replication_factor, &load);
}

#[test]
fn a_hint_that_is_the_only_copy_is_restored() {
    during_hint_delivery(1, &[2], 140);
}

mod long {
    use super::*;
    use crate::killed_in_transfer::{slow, wait_for_transfer};
    use std::net::{SocketAddr, TcpListener};
    use std::path::{Path, PathBuf};
    use tests::cluster::own_host;
    use tests::process::{Options, Program};
    use tests::vtctl::vtctl;

    #[test]
    fn a_replica_that_is_catching_up_is_restored_whole() {
        during_hint_delivery(2, &[2], 141);
    }

    #[test]
    fn a_slot_whose_replicas_are_all_stale_is_restored_whole() {
        during_hint_delivery(2, &[1, 2], 142);
    }

    /// A fourth node has joined, and spans are being moved to it.
    fn rebalancing(load: &Load) -> Cluster {
        let layout = slow();
        let mut cluster = layout.clone().start();
        under_load::store(&cluster, load, 100);
        cluster.join(&layout);
        wait_for_transfer(&cluster);
        cluster
    }

    #[test]
    fn a_backup_during_rebalancing_is_restored_whole() {
        let _turn = under_load::turn();
        let load = under_load::load(143);
        let cluster = rebalancing(&load);
        // No transfer completes from now on, so those under way are caught half done.
        let addr = cluster.storage[0].http_addr().to_string();
        let run = |arguments: &[&str], addr: &str| {
            let finished = vtctl(&[arguments, &["--addr", addr]].concat(), &[]);
            assert!(finished.status.success(), "{finished:?}");
        };
        run(&["transfers", "pause", "--yes"], &addr);
        run(&["snapshot", "create", "during"], &addr);
        run(&["transfers", "resume"], &addr);

        // The sources drop what was moved between the target's snapshot and their own.
        cluster.wait("all transfers are complete", || {
            cluster.status("/cluster/transfers")["slots_left"] == 0
        });
        wait_for_one_version(&cluster);
        prepare_all(&cluster, "after");
        let version = create(&cluster.storage[3], "after");
        cluster.wait_until_moved();
        for node in &cluster.storage[..3] {
            assert_eq!(create(node, "after"), version);
        }
        check_restore(&cluster, "after", 2, &load);

        let folder = tempfile::tempdir().expect("a folder");
        let nodes = free_nodes(4);
        let restored = start_restored(nodes, &copy_snapshots(&cluster, "during", folder.path()));
        restored.wait_in_sync();
        let select = restored.another_select(&Layout::default().select_flags);
        load.check(&select);
        run(&["transfers", "resume"], &restored.storage[0].http_addr().to_string());
        restored.wait_until_moved();
        restored.wait_for_equal_digests();
        load.check(&select);
    }

    /// The options of storage nodes that name each other as peers.
    fn free_nodes(count: usize) -> Vec<Options> {
        let bind = |_| TcpListener::bind((own_host(), 0)).expect("a free port");
        let listeners: Vec<TcpListener> = (0..count).map(bind).collect();
        let addrs: Vec<SocketAddr> = listeners.into_iter().map(|port| port.local_addr().unwrap()).collect();
        let peers: Vec<String> = addrs.iter().map(ToString::to_string).collect();
        let options = |addr: &SocketAddr| {
            let options = Options::of(Program::Storage)
                .addr(*addr)
                .flag(format!("--cluster.peers={}", peers.join(",")))
                .flag(format!("--cluster.advertiseAddr={addr}"));
            crate::joined::layout()
                .storage_flags
                .iter()
                .fold(options, Options::flag)
        };
        addrs.iter().map(options).collect()
    }

    fn restoring(node: Options, snapshot: &Path) -> Options {
        node.flag(format!("--storage.restoreFrom={}", snapshot.display()))
    }

    fn start_restored(nodes: Vec<Options>, snapshots: &[PathBuf]) -> Cluster {
        let storage = std::thread::scope(|scope| {
            let nodes = nodes.into_iter().zip(snapshots);
            let start = nodes.map(|(node, snapshot)| scope.spawn(move || restoring(node, snapshot).start()));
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

    /// Transfers complete between the first snapshot and the others, so the first lacks spans that their state places on it.
    #[test]
    fn a_snapshot_from_before_a_transfer_is_rejected_and_an_empty_node_replaces_it() {
        let _turn = under_load::turn();
        let load = under_load::load(144);
        let cluster = rebalancing(&load);
        prepare_all(&cluster, "night");
        create(&cluster.storage[3], "night");
        cluster.wait_until_moved();
        wait_for_one_version(&cluster);
        for node in &cluster.storage[..3] {
            create(node, "night");
        }
        let folder = tempfile::tempdir().expect("a folder");
        let snapshots = copy_snapshots(&cluster, "night", folder.path());
        drop(cluster);
        let mut nodes = free_nodes(4);
        let fourth = nodes.remove(3);
        let mut restored = start_restored(nodes, &snapshots[..3]);
        let refused = restoring(fourth.clone(), &snapshots[3]).run();
        assert!(!refused.status.success(), "{refused:?}");
        assert!(
            refused.stderr.contains("the snapshots belong to different backups"),
            "{refused:?}"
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
        restored.wait_until_moved();
        restored.wait("the rejected node is removed", || succeeds("remove"));
        restored.wait_in_sync();
        restored.wait_for_equal_digests();
        load.check(&restored.another_select(&Layout::default().select_flags));
    }
}
