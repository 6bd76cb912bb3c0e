//! What deletes old spans by accident: a node that is started without its flags, or with a wrong one, and the wrong program on
//! a node's directory.

use super::under_load;
use serde_json::{Value, json};
use tests::cluster::{Cluster, Layout};
use tests::load::{self, Load};
use tests::process::{Options, Program};

const RETENTION: &str = "--retentionPeriod=30d";

/// Three nodes that keep spans for a month, and some of several weeks.
fn cluster() -> (Cluster, Load) {
    let layout = Layout {
        storage_flags: vec![RETENTION.to_owned()],
        ..Layout::default()
    };
    let cluster = layout.replication_factor(3).start();
    let load = Load::new(load::now(), 71, &[0, 3, 12, 20]).light();
    load.run(0, &cluster.insert[0].url(""), 200);
    load.check(&cluster.select[0]);
    (cluster, load)
}

/// Starts the last node again, with no other flags about the settings of all than these, and waits until the cluster has heard of
/// them.
fn restart(cluster: &mut Cluster, flags: &[&str]) {
    let peers: Vec<String> = cluster
        .storage
        .iter()
        .map(|node| node.http_addr().to_string())
        .collect();
    let node = cluster.storage.last_mut().expect("a node");
    let addr = node.http_addr();
    let options = Options::of(Program::Storage)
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

/// The first node may hear of it a moment later than the one that was started.
fn wait_for_waiting(cluster: &Cluster, flags: usize) {
    cluster.wait("so many flags wait", || {
        settings(cluster)["waiting"].as_array().map(Vec::len) == Some(flags)
    });
}

#[test]
fn a_node_without_its_flags_deletes_nothing() {
    let _turn = under_load::turn();
    let (mut cluster, load) = cluster();
    restart(&mut cluster, &[]);
    load.check(&cluster.select[0]);
    let kept = settings(&cluster);
    assert_eq!(
        (&kept["retention_seconds"], &kept["replication_factor"]),
        (&json!(30 * 86_400), &json!(3))
    );
    assert_eq!(kept["waiting"], json!([]));
}

#[test]
fn a_shorter_retention_by_flag_waits_for_an_operator() {
    let _turn = under_load::turn();
    let (mut cluster, load) = cluster();
    restart(&mut cluster, &["--retentionPeriod=5d", "--replicationFactor=1"]);
    load.check(&cluster.select[0]);
    cluster.storage[2].wait_for_log("run `vtctl settings retention=5d --yes` to confirm it");
    wait_for_waiting(&cluster, 2);
    let waiting = settings(&cluster)["waiting"].clone();
    let accept = |at: usize| waiting[at]["accept"].as_str().unwrap_or_default().to_owned();
    assert_eq!(
        [accept(0), accept(1)],
        ["replication_factor=1", "retention=5d"].map(|setting| format!("vtctl settings {setting} --yes"))
    );
    assert_eq!(waiting[0]["addrs"], json!([cluster.storage[2].http_addr().to_string()]));
    cluster.storage.iter().for_each(|node| {
        cluster.wait("the metric tells", || node.metric("vt_settings_waiting") == Some(2.0));
    });
    // The typo is corrected in one of the two.
    restart(&mut cluster, &["--retentionPeriod=5d", "--replicationFactor=3"]);
    wait_for_waiting(&cluster, 1);
    load.check(&cluster.select[0]);
    let now = cluster.order("/cluster/settings", &json!({ "retention": "5d" }));
    assert_eq!(
        (&now["retention_seconds"], &now["waiting"]),
        (&json!(5 * 86_400), &json!([]))
    );
    cluster.wait("old days are deleted", || {
        let count = "/select/logsql/query?query=*%20%7C%20stats%20count()%20n";
        let counted = cluster.select[0].get_json(count);
        let left = counted["n"].as_str().and_then(|n| n.parse::<usize>().ok());
        left.is_some_and(|left| left > 0 && left < load.stored_spans())
    });
}

#[test]
fn vtsingle_does_not_touch_the_directory_of_a_storage_node() {
    let _turn = under_load::turn();
    let (mut cluster, load) = cluster();
    let node = cluster.storage.last_mut().expect("a node");
    assert!(node.stop().success(), "{}", node.log());
    let ended = Options::default().data_dir(node.data_dir()).run();
    assert!(!ended.status.success());
    assert!(ended.stderr.contains("start vtstorage on it"), "{}", ended.stderr);
    node.start_again();
    cluster.wait_in_sync();
    load.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

#[test]
fn a_single_node_keeps_old_spans_without_its_flag_also_as_a_cluster() {
    let load = Load::new(load::now(), 72, &[0, 12, 20]);
    let mut server = Options::default().flag(RETENTION).start();
    load.run(0, &server.url(""), 50);
    for options in [Options::default(), Options::default().flag("--retentionPeriod=5d")] {
        assert!(server.stop().success(), "{}", server.log());
        server.start_again_with(options.flag(format!("--search.maxTraces={}", load::MAX_TRACES)));
        load.check(&server);
        assert_eq!(server.get_json("/cluster/settings")["retention_seconds"], 30 * 86_400);
    }
    let accept = format!(
        "run `vtctl settings retention=5d --yes --addr {}` to confirm it",
        server.http_addr()
    );
    server.wait_for_log(&accept);
    assert!(server.stop().success(), "{}", server.log());
    server.start_again_with(Options::of(Program::Storage));
    assert_eq!(server.get_json("/cluster/settings")["retention_seconds"], 30 * 86_400);
}
