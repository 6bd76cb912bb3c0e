//! An operator sets a retention that is too short. The expired partitions go to the trash, and can be restored as long
//! as the trash period and disk space allow.

use super::node_join::fast_rebalancing_layout;
use super::under_load;
use serde_json::{Value, json};
use tests::cluster::{Cluster, ClusterLayout};
use tests::load::{self, Workload};
use tests::process::{Client, ServerOptions};
use tests::vtctl::{vtctl, vtctl_json};

const RETENTION: &str = "--retentionPeriod=30d";

/// Spans that a one-day retention keeps (`new`) and spans that it does not (`old`), even if the test runs past
/// midnight.
struct NewAndOldLoads {
    new: Workload,
    old: Workload,
}

impl NewAndOldLoads {
    fn send_to(url: &str) -> Self {
        let (new, old) = (
            Workload::new(load::now(), 81, &[0]),
            Workload::new(load::now(), 82, &[4, 12, 28]),
        );
        new.run(0, url, 20);
        old.run(0, url, 60);
        Self { new, old }
    }

    /// True if queries find neither the old spans nor their service.
    fn old_spans_are_hidden(&self, server: &Client) -> bool {
        let services = server.try_get("/select/jaeger/api/services");
        services.is_some_and(|(status, services)| status == 200 && !services.contains(&self.old.service()))
            && self.old.check_complete_or_dropped(server)
    }
}

fn start_cluster_with_spans(flags: &[&str]) -> (ClusterLayout, Cluster, NewAndOldLoads) {
    let mut layout = fast_rebalancing_layout();
    let flags = flags.iter().chain([&RETENTION]);
    layout.storage_flags.extend(flags.map(|flag| (*flag).to_owned()));
    let cluster = layout.clone().start();
    // The cluster has a date once its nodes have established that all of them support the trash.
    cluster.wait("the cluster has agreed on the day", || {
        !cluster.status("/cluster/settings")["today"].is_null()
    });
    let loads = NewAndOldLoads::send_to(&cluster.insert[0].url(""));
    (layout, cluster, loads)
}

/// Sets the retention, and waits until all storage nodes apply it.
fn set_retention(cluster: &Cluster, days: u64) {
    cluster.admin_request("/cluster/settings", &json!({ "retention": format!("{days}d") }));
    for node in &cluster.storage {
        cluster.wait("all nodes have applied the retention", || {
            let has_trash = node.metric("vt_bin_spans").is_some_and(|spans| spans > 0.0);
            let is_set = node.get_json("/cluster/settings")["retention_seconds"] == days * 86_400;
            is_set && (days == 1 || !has_trash)
        });
    }
}

fn flush(cluster: &Cluster) {
    for node in &cluster.storage {
        assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
    }
}

/// Returns the response lines of several APIs for queries over all spans.
fn response_lines(server: &Client, now: u64) -> Vec<String> {
    let paths = [
        "/select/logsql/query?query=*%20%7C%20stats%20by%20(_time:1d)%20count(),sum(duration)%20%7C%20sort%20by%20(_time)",
        "/select/logsql/query?query=*%20%7C%20sort%20by%20(trace_id,span_id)",
        "/select/jaeger/api/services",
    ];
    let bodies = paths.map(|path| server.try_get_complete(path).expect("a response"));
    let start = now - 31 * 86_400;
    let end = now + 86_400;
    let names = server.get_json(&format!(
        "/select/tempo/api/v2/search/tag/name/values?start={start}&end={end}"
    ));
    let lines = bodies.iter().flat_map(|body| body.lines().map(str::to_owned));
    // Keep only the values. The response also reports how many blocks were read, which rebalancing changes.
    lines.chain([names["tagValues"].to_string()]).collect()
}

#[test]
fn trash_is_restored_after_a_leader_change_a_join_a_drain_and_restarts() {
    let _turn = under_load::acquire_cluster_permit();
    let (layout, mut cluster, loads) = start_cluster_with_spans(&[]);
    // One node has the spans in blocks, the others in heads.
    assert_eq!(cluster.storage[0].post("/internal/force_flush", "", b"").0, 200);
    // A node that is down while the partitions go to the trash receives its share of them as hints afterwards.
    let down_node = (cluster.wait_for_leader() + 1) % 3;
    cluster.storage[down_node].kill();
    loads.old.run(1, &cluster.insert[0].url(""), 20);
    let now = load::now() / 1_000_000_000;
    let before = response_lines(&cluster.select[0], now);
    let response = cluster.storage[(down_node + 1) % 3].admin_request(
        "/cluster/settings",
        "application/json",
        br#"{"retention":"1d"}"#,
    );
    assert_eq!(response.0, 200, "{}", response.1);
    cluster.storage[down_node].start_again();
    cluster.wait_in_sync();
    cluster.wait("the old partitions are hidden from queries", || {
        loads.old_spans_are_hidden(&cluster.select[0])
    });

    let leader = cluster.wait_for_leader();
    cluster.storage[leader].kill();
    cluster.wait_for_leader();
    cluster.storage[leader].start_again();
    cluster.join(&layout);
    cluster.wait_in_sync();
    cluster.admin_request(
        "/cluster/drain",
        &json!({ "node": cluster.storage[1].http_addr().to_string() }),
    );
    cluster.wait("the node has left", || {
        cluster.status("/cluster/members")["members"]
            .as_array()
            .is_some_and(|members| members.len() == 3)
    });
    cluster.storage.remove(1).kill();
    cluster.wait_until_rebalanced();
    cluster.storage.iter_mut().for_each(tests::process::Server::kill);
    std::thread::scope(|scope| {
        for node in &mut cluster.storage {
            scope.spawn(|| node.start_again());
        }
    });
    cluster.wait_in_sync();
    cluster.wait("the old partitions are still hidden", || {
        loads.old_spans_are_hidden(&cluster.select[0])
    });
    let spans_in_trash = || {
        cluster
            .storage
            .iter()
            .filter_map(|node| node.metric("vt_bin_spans"))
            .sum::<f64>()
    };
    cluster.wait("the trash has two replicas of each span", || {
        spans_in_trash() as usize == 2 * loads.old.stored_spans()
    });

    set_retention(&cluster, 30);
    let after = response_lines(&cluster.select[0], now);
    assert_eq!(before.iter().zip(&after).find(|(before, after)| before != after), None);
    assert!(before.len() == after.len() && after.len() > loads.old.stored_spans() + loads.new.stored_spans());
    loads.old.check(&cluster.select[0]);
    loads.new.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

/// Waits until no node has the old partitions, and checks that restoring the former retention brings none back.
fn assert_deleted(cluster: &Cluster, loads: &NewAndOldLoads) {
    for node in &cluster.storage {
        cluster.wait("the partitions are deleted", || {
            node.metric("vt_partitions_dropped_total") >= Some(3.0)
        });
    }
    set_retention(cluster, 30);
    assert_eq!(cluster.status("/cluster/settings")["bin"], json!([]));
    cluster.wait("the old partitions do not reappear", || {
        loads.old_spans_are_hidden(&cluster.select[0])
    });
    loads.new.check(&cluster.select[0]);
}

#[test]
fn partitions_are_deleted_when_the_trash_period_ends() {
    let _turn = under_load::acquire_cluster_permit();
    let (_, cluster, loads) = start_cluster_with_spans(&["--retention.trashPeriod=2s"]);
    flush(&cluster);
    set_retention(&cluster, 1);
    assert_deleted(&cluster, &loads);
}

#[test]
fn a_full_disk_makes_all_nodes_empty_the_trash() {
    let _turn = under_load::acquire_cluster_permit();
    let (_, mut cluster, loads) = start_cluster_with_spans(&[]);
    flush(&cluster);
    set_retention(&cluster, 1);
    cluster.storage[2].kill();
    cluster.storage[2].start_again_with_flag("--storage.minFreeDiskSpaceBytes=900000GB");
    assert_deleted(&cluster, &loads);
}

#[test]
fn vtctl_shows_the_trash_of_a_single_node_and_the_command_that_restores_it() {
    let mut server = ServerOptions::default()
        .flag(RETENTION)
        .flag(format!("--search.maxTraces={}", load::MAX_TRACES))
        .start();
    let loads = NewAndOldLoads::send_to(&server.url(""));
    let addr = server.http_addr().to_string();
    let preview = vtctl(&["settings", "retention=1d", "--addr", &addr], &[]);
    assert!(preview.stderr.contains("stay in the trash for 12h"), "{preview:?}");
    vtctl_json(&["settings", "retention=1d", "--yes", "--addr", &addr]);
    assert!(loads.old_spans_are_hidden(&server));
    server.kill();
    server.start_again();
    assert!(loads.old_spans_are_hidden(&server));
    assert_eq!(server.metric("vt_bin_spans"), Some(loads.old.stored_spans() as f64));
    let settings = vtctl_json(&["settings", "--addr", &server.http_addr().to_string()]);
    let Value::String(undo) = &settings["bin"][0]["undo"] else {
        panic!("{settings}")
    };
    // Midnight may have passed in the meantime.
    let undo = undo.replace("=28d", "=29d");
    let arguments: Vec<&str> = undo.split(' ').skip(1).collect();
    assert_eq!(vtctl_json(&arguments)["bin"], json!([]));
    loads.old.check(&server);
}
