//! Backup and restore: a snapshot is copied elsewhere, all data is lost, and nodes that start from the copy hold the
//! same data as the snapshot.

use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tests::backup::{copy_dir, copy_snapshots};
use tests::cluster::{Cluster, ClusterLayout};
use tests::documents::{ManualPage, OperatorShell};
use tests::load::{self, Workload};
use tests::process::{Client, Server, ServerOptions};
use tests::vtctl::{vtctl, vtctl_json};

/// Creates a snapshot and returns its description.
fn create_snapshot(node: &Server, name: &str) -> Value {
    let (status, body) = node.admin_request(&format!("/internal/snapshot/create?name={name}"), "text/plain", b"");
    assert_eq!(status, 200, "{body}");
    let response: Value = serde_json::from_str(&body).expect("JSON");
    response["snapshot"].clone()
}

/// Returns the commands under a heading of the backup manual, which create, list and delete a snapshot.
fn documented_commands(heading: &str) -> [String; 3] {
    let commands = ManualPage::open("operate/snapshots.md").commands(heading).concat();
    let lines: Vec<String> = commands.lines().map(str::to_owned).collect();
    lines.try_into().expect("three commands")
}

/// Returns the flag that the manual uses to restore a single node, pointed at the backup in `path`.
fn documented_restore_flag(path: &Path) -> String {
    let commands = ManualPage::open("operate/snapshots.md").commands("Restore").concat();
    let flag = commands.split_whitespace().find(|word| word.contains("restoreFrom="));
    let flag = flag.expect("a flag with a backup");
    assert!(flag.ends_with("=/backup/monday"), "{flag}");
    flag.replace("/backup/monday", &path.display().to_string())
}

fn count(load: &Workload, node: &Client) -> usize {
    let (status, body) = node.get(&load.count_path("query"));
    assert_eq!(status, 200, "{body}");
    let response: Value = serde_json::from_str(&body).expect("JSON");
    response["n"].as_str().expect("a count").parse().expect("a number")
}

#[test]
fn a_single_node_backup_has_all_spans_acknowledged_before_it() {
    let node = Server::new();
    let load = Workload::new(load::now(), 1, &[0]);
    let (min_spans, backup) = std::thread::scope(|scope| {
        let url = node.url("");
        let sending = &load;
        scope.spawn(move || sending.run_on_cluster(0, &[url], Duration::ZERO));
        let _stop = load.stop_on_drop();
        load.wait_for_acknowledged(100);
        let min_spans = load.stored_spans();
        let operator = OperatorShell::for_node(node.http_addr());
        let [create, list, delete] = documented_commands("Back up a single node");
        operator.run(&create);
        load.wait_for_more(100);
        let backup = tempfile::tempdir().expect("a directory");
        copy_dir(&node.data_dir().join("snapshots/monday"), backup.path());
        assert!(operator.run(&list).contains("monday"));
        operator.run(&delete);
        assert!(!operator.run(&list).contains("monday"));
        (min_spans, backup)
    });
    let flag = documented_restore_flag(backup.path());
    let max_traces_flag = format!("--search.maxTraces={}", load::MAX_TRACES);
    let mut restored = ServerOptions::default().flag(flag).flag(max_traces_flag).start();
    let found = count(&load, &restored);
    assert!(
        (min_spans..load.stored_spans()).contains(&found),
        "{found}, at least {min_spans}"
    );
    // The restored node accepts new spans, and a restart does not restore over its data.
    let more = Workload::new(load::now(), 2, &[0]);
    more.run(0, &restored.url(""), 20);
    restored.stop();
    restored.start_again();
    assert!(restored.log().contains("skipping the restore"), "{}", restored.log());
    assert_eq!(count(&load, &restored), found);
    more.check(&restored);
}

#[test]
fn snapshots_are_listed_and_deleted_and_invalid_names_are_rejected() {
    let node = Server::new();
    let post = |path: &str| node.admin_request(&format!("/internal/snapshot/{path}"), "text/plain", b"");
    let names = || -> Vec<String> {
        let response: Value = serde_json::from_str(&post("list").1).expect("JSON");
        let snapshots = response["snapshots"].as_array().expect("snapshots").iter();
        snapshots
            .map(|entry| entry["name"].as_str().expect("a name").to_owned())
            .collect()
    };
    assert!(names().is_empty());
    create_snapshot(&node, "b");
    create_snapshot(&node, "a");
    let (status, body) = post("create");
    assert_eq!(status, 200, "{body}");
    assert!(
        names().starts_with(&["a".into()]) && names().len() == 3,
        "{:?}",
        names()
    );
    assert_eq!(post("create?name=a").0, 409);
    assert_eq!(post("delete?name=b").0, 200);
    assert_eq!(post("delete?name=b").0, 404);
    assert_eq!(names().len(), 2);
    for bad in [
        "create?name=..%2Fx",
        "delete?name=..",
        "delete?name=",
        "delete",
        "create?nam=x",
    ] {
        assert_eq!(post(bad).0, 400, "{bad}");
    }
    assert_eq!(node.get("/internal/snapshot/list").0, 405);
    let kept = fs::read_dir(node.data_dir().join("snapshots"))
        .expect("a directory")
        .count();
    assert_eq!(kept, 2, "no partial result may remain");
}

/// Returns the slot digests of each storage node, by node id.
fn digests(cluster: &Cluster) -> BTreeMap<String, Value> {
    let node_digests = |node: &Server| {
        let response = node.get_json("/internal/digest");
        (
            response["node"].as_str().expect("an id").to_owned(),
            response["slots"].clone(),
        )
    };
    cluster.storage.iter().map(node_digests).collect()
}

fn peers(cluster: &Cluster) -> String {
    let addrs: Vec<String> = cluster
        .storage
        .iter()
        .map(|node| node.http_addr().to_string())
        .collect();
    addrs.join(",")
}

/// Checks listing and deletion of the snapshot `monday`, which exists on all nodes. It is deleted from one node, and
/// then from the rest.
fn check_snapshots_of_all_members(cluster: &Cluster) {
    let addr = peers(cluster);
    let complete = || {
        let listed = vtctl_json(&["snapshot", "list", "--addr", &addr]);
        let snapshots = listed["snapshots"].as_array().expect("snapshots").iter();
        snapshots.map(|entry| entry["complete"] == true).collect::<Vec<_>>()
    };
    assert_eq!(complete(), [true]);
    let again = vtctl(&["snapshot", "create", "monday", "--addr", &addr], &[]);
    assert_eq!(again.status.code(), Some(1), "{again:?}");
    assert!(
        again.stderr.contains("not created on 3 of 3") && again.stdout.contains("already"),
        "{again:?}"
    );
    cluster.storage[0].admin_request("/internal/snapshot/delete?name=monday", "text/plain", b"");
    assert_eq!(complete(), [false]);
    let delete = || vtctl(&["snapshot", "delete", "monday", "--yes", "--addr", &addr], &[]);
    let rest = delete();
    assert!(rest.status.success(), "{rest:?}");
    assert!(complete().is_empty());
    let unknown = delete();
    assert_eq!(unknown.status.code(), Some(1), "{unknown:?}");
    assert!(unknown.stderr.contains("not deleted on 3 of 3"), "{unknown:?}");
}

#[test]
fn a_backup_is_restored_at_other_addresses_beside_the_running_cluster() {
    let old = ClusterLayout::default().start();
    let load = Workload::new(load::now(), 3, &[0, 1]);
    load.run(0, &old.insert[0].url(""), 60);
    old.wait_for_equal_digests();
    let before = digests(&old);
    let backup = tempfile::tempdir().expect("a directory");
    let operator = OperatorShell::for_node(old.storage[0].http_addr());
    let [create, list, delete] = documented_commands("Back up a cluster");
    // First create and delete an earlier snapshot.
    operator.run(&create);
    assert!(operator.run(&list).contains("monday"));
    operator.run(&delete);
    let addr = peers(&old);
    let created = vtctl_json(&["snapshot", "create", "monday", "--addr", &addr]);
    let members = created["members"].as_array().expect("members");
    let is_created = |entry: &Value| entry["done"] == true && entry["version"] == members[0]["version"];
    assert!(members.len() == 3 && members.iter().all(is_created), "{members:?}");
    let restore_from = copy_snapshots(&old, "monday", backup.path());
    check_snapshots_of_all_members(&old);
    // Later spans exist only in the old cluster.
    let later = Workload::new(load::now(), 4, &[0]);
    later.run(0, &old.insert[0].url(""), 20);

    let layout = ClusterLayout {
        restore_from,
        ..ClusterLayout::default()
    };
    let mut restored = layout.start();
    let id = |cluster: &Cluster| cluster.status("/cluster/status")["cluster"].clone();
    assert_ne!(id(&restored), id(&old), "the restored cluster must have a new id");
    assert_eq!(digests(&restored), before);
    load.check(&restored.select[0]);
    // The restored cluster accepts writes and new members.
    let more = Workload::new(load::now(), 5, &[0]);
    more.run(0, &restored.insert[0].url(""), 20);
    more.check(&restored.select[0]);
    restored.join(&ClusterLayout::default());
    restored.wait_in_sync();

    old.wait_in_sync();
    later.check(&old.select[0]);
    for node in old.storage.iter().chain(&restored.storage) {
        let log = node.log();
        let errors: Vec<&str> = log.lines().filter(|line| line.contains(" ERROR ")).collect();
        assert!(errors.is_empty(), "unexpected errors: {errors:?}");
    }
}
