//! Mistakes that could delete old spans by accident: starting a node without its flags or with a wrong one, and running
//! the wrong binary on a node's data directory.

use super::under_load;
use serde_json::{Value, json};
use tests::cluster::{Cluster, ClusterLayout};
use tests::load::{self, Workload};
use tests::process::{ServerBinary, ServerOptions};

const RETENTION: &str = "--retentionPeriod=30d";

/// Starts three nodes with a retention of 30 days, and stores spans that are up to 20 days old.
fn start_cluster_with_old_spans() -> (Cluster, Workload) {
    let layout = ClusterLayout {
        storage_flags: vec![RETENTION.to_owned()],
        ..ClusterLayout::default()
    };
    let cluster = layout.replication_factor(3).start();
    let load = Workload::new(load::now(), 71, &[0, 3, 12, 20]).light();
    load.run(0, &cluster.insert[0].url(""), 200);
    load.check(&cluster.select[0]);
    (cluster, load)
}

/// Restarts the last node with `flags` as its only flags for cluster-wide settings, and waits until the cluster has
/// received them.
fn restart_last_node(cluster: &mut Cluster, flags: &[&str]) {
    let peers: Vec<String> = cluster
        .storage
        .iter()
        .map(|node| node.http_addr().to_string())
        .collect();
    let node = cluster.storage.last_mut().expect("a node");
    let addr = node.http_addr();
    let options = ServerOptions::for_binary(ServerBinary::Storage)
        .addr(addr)
        .flag(format!("--cluster.peers={}", peers.join(",")))
        .flag(format!("--cluster.advertiseAddr={addr}"));
    let options = flags.iter().fold(options, |options, flag| options.flag(*flag));
    assert!(node.stop().success(), "{}", node.log());
    node.start_again_with(options);
    node.wait_for_log("Flags {");
    cluster.wait_in_sync();
}

fn settings(cluster: &Cluster) -> Value {
    cluster.status("/cluster/settings")
}

/// Waits until this many flags need confirmation. The first node may learn of them a moment later than the restarted
/// one.
fn wait_for_pending_changes(cluster: &Cluster, count: usize) {
    cluster.wait("the expected number of changes is pending", || {
        settings(cluster)["waiting"].as_array().map(Vec::len) == Some(count)
    });
}

#[test]
fn a_node_without_its_flags_deletes_nothing() {
    let _turn = under_load::acquire_cluster_permit();
    let (mut cluster, load) = start_cluster_with_old_spans();
    restart_last_node(&mut cluster, &[]);
    load.check(&cluster.select[0]);
    let current = settings(&cluster);
    assert_eq!(
        (&current["retention_seconds"], &current["replication_factor"]),
        (&json!(30 * 86_400), &json!(3))
    );
    assert_eq!(current["waiting"], json!([]));
}

#[test]
fn a_shorter_retention_set_by_flag_needs_confirmation() {
    let _turn = under_load::acquire_cluster_permit();
    let (mut cluster, load) = start_cluster_with_old_spans();
    restart_last_node(&mut cluster, &["--retentionPeriod=5d", "--replicationFactor=1"]);
    load.check(&cluster.select[0]);
    cluster.storage[2].wait_for_log("run `vtctl settings retention=5d --yes` to confirm it");
    wait_for_pending_changes(&cluster, 2);
    let pending = settings(&cluster)["waiting"].clone();
    let confirm_command = |index: usize| pending[index]["accept"].as_str().unwrap_or_default().to_owned();
    assert_eq!(
        [confirm_command(0), confirm_command(1)],
        ["replication_factor=1", "retention=5d"].map(|setting| format!("vtctl settings {setting} --yes"))
    );
    assert_eq!(pending[0]["addrs"], json!([cluster.storage[2].http_addr().to_string()]));
    cluster.storage.iter().for_each(|node| {
        cluster.wait("the metric reports the pending changes", || {
            node.metric("vt_settings_waiting") == Some(2.0)
        });
    });
    // Correct one of the two mistyped flags.
    restart_last_node(&mut cluster, &["--retentionPeriod=5d", "--replicationFactor=3"]);
    wait_for_pending_changes(&cluster, 1);
    load.check(&cluster.select[0]);
    let updated = cluster.admin_request("/cluster/settings", &json!({ "retention": "5d" }));
    assert_eq!(
        (&updated["retention_seconds"], &updated["waiting"]),
        (&json!(5 * 86_400), &json!([]))
    );
    cluster.wait("old partitions are deleted", || {
        let count = "/select/logsql/query?query=*%20%7C%20stats%20count()%20n";
        let response = cluster.select[0].get_json(count);
        let remaining = response["n"].as_str().and_then(|n| n.parse::<usize>().ok());
        remaining.is_some_and(|remaining| remaining > 0 && remaining < load.stored_spans())
    });
}

#[test]
fn a_dry_run_counts_each_span_of_the_cluster_once() {
    let _turn = under_load::acquire_cluster_permit();
    let layout = ClusterLayout {
        storage_flags: vec![RETENTION.to_owned()],
        ..ClusterLayout::default()
    };
    let mut cluster = layout.replication_factor(2).start();
    // These spans stay. They come first, to set the date from which the retention is counted.
    let recent = Workload::new(load::now(), 73, &[0]).light();
    recent.run(0, &cluster.insert[0].url(""), 20);
    let load = Workload::new(load::now(), 72, &[12, 20]).light();
    load.run(0, &cluster.insert[0].url(""), 200);
    load.check(&cluster.select[0]);
    let effect = |cluster: &Cluster| {
        let request = json!({ "retention": "5d", "dry_run": true });
        cluster.admin_request("/cluster/settings", &request)["effect"].to_string()
    };
    let total = format!(": {} in total.", load.stored_spans());
    cluster.wait("the dry run gives the exact total", || {
        effect(&cluster).contains(&total)
    });

    cluster.wait_in_sync();
    let follower = if cluster.wait_for_leader() == 1 { 2 } else { 1 };
    cluster.storage[follower].kill();
    let estimate = effect(&cluster);
    assert!(estimate.contains("is an estimate because"), "{estimate}");
    // Like other lists of names, the list of tenants works without the node.
    assert!(!cluster.select[0].is_partial("/select/tenant_ids"));
    assert_ne!(cluster.select[0].get_json("/select/tenant_ids"), json!([]));
}

#[test]
fn vtsingle_does_not_touch_the_directory_of_a_storage_node() {
    let _turn = under_load::acquire_cluster_permit();
    let (mut cluster, load) = start_cluster_with_old_spans();
    let node = cluster.storage.last_mut().expect("a node");
    assert!(node.stop().success(), "{}", node.log());
    let finished = ServerOptions::default().data_dir(node.data_dir()).run();
    assert!(!finished.status.success());
    assert!(finished.stderr.contains("start vtstorage on it"), "{}", finished.stderr);
    node.start_again();
    cluster.wait_in_sync();
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

#[test]
fn a_single_node_keeps_its_retention_without_the_flag_and_after_becoming_a_cluster() {
    let load = Workload::new(load::now(), 72, &[0, 12, 20]);
    let mut server = ServerOptions::default().flag(RETENTION).start();
    load.run(0, &server.url(""), 50);
    for options in [
        ServerOptions::default(),
        ServerOptions::default().flag("--retentionPeriod=5d"),
    ] {
        assert!(server.stop().success(), "{}", server.log());
        server.start_again_with(options.flag(format!("--search.maxTraces={}", load::MAX_TRACES)));
        load.check(&server);
        assert_eq!(server.get_json("/cluster/settings")["retention_seconds"], 30 * 86_400);
    }
    let confirm_hint = format!(
        "run `vtctl settings retention=5d --yes --addr {}` to confirm it",
        server.http_addr()
    );
    server.wait_for_log(&confirm_hint);
    assert!(server.stop().success(), "{}", server.log());
    server.start_again_with(ServerOptions::for_binary(ServerBinary::Storage));
    assert_eq!(server.get_json("/cluster/settings")["retention_seconds"], 30 * 86_400);
}
