//! An operator types a retention that is too short: the days lie in the bin, and come back as long as their time and the disks allow.

use super::joined::layout;
use super::under_load;
use serde_json::{Value, json};
use tests::cluster::{Cluster, Layout};
use tests::load::{self, Load};
use tests::process::{Client, Options};
use tests::vtctl::{vtctl, vtctl_json};

const RETENTION: &str = "--retentionPeriod=30d";

/// Spans that a retention of a day keeps, and spans that it does not, also where the test runs over midnight.
struct Loads {
    new: Load,
    old: Load,
}

impl Loads {
    fn sent_to(url: &str) -> Self {
        let (new, old) = (
            Load::new(load::now(), 81, &[0]),
            Load::new(load::now(), 82, &[4, 12, 28]),
        );
        new.run(0, url, 20);
        old.run(0, url, 60);
        Self { new, old }
    }

    /// Whether no span of the old ones is found, nor their service.
    fn are_hidden(&self, server: &Client) -> bool {
        let services = server.try_get("/select/jaeger/api/services");
        services.is_some_and(|(status, services)| status == 200 && !services.contains(&self.old.service()))
            && self.old.check_whole_or_dropped(server)
    }
}

fn started(flags: &[&str]) -> (Layout, Cluster, Loads) {
    let mut layout = layout();
    let flags = flags.iter().chain([&RETENTION]);
    layout.storage_flags.extend(flags.map(|flag| (*flag).to_owned()));
    let cluster = layout.clone().start();
    // Once its nodes have found that all of them know the bin.
    cluster.wait("the cluster has a day", || {
        !cluster.status("/cluster/settings")["today"].is_null()
    });
    let loads = Loads::sent_to(&cluster.insert[0].url(""));
    (layout, cluster, loads)
}

/// Sets the retention, and waits until all storage nodes go by it.
fn keep_for(cluster: &Cluster, days: u64) {
    cluster.order("/cluster/settings", &json!({ "retention": format!("{days}d") }));
    for node in &cluster.storage {
        cluster.wait("all nodes know it", || {
            let binned = node.metric("vt_bin_spans").is_some_and(|spans| spans > 0.0);
            let is_set = node.get_json("/cluster/settings")["retention_seconds"] == days * 86_400;
            is_set && (days == 1 || !binned)
        });
    }
}

fn flush(cluster: &Cluster) {
    for node in &cluster.storage {
        assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
    }
}

/// What several APIs say of all spans, line by line.
fn answers(server: &Client, now: u64) -> Vec<String> {
    let paths = [
        "/select/logsql/query?query=*%20%7C%20stats%20by%20(_time:1d)%20count(),sum(duration)%20%7C%20sort%20by%20(_time)",
        "/select/logsql/query?query=*%20%7C%20sort%20by%20(trace_id,span_id)",
        "/select/jaeger/api/services",
    ];
    let bodies = paths.map(|path| server.try_complete(path).expect("an answer"));
    let (start, end) = (now - 31 * 86_400, now + 86_400);
    let names = server.get_json(&format!(
        "/select/tempo/api/v2/search/tag/name/values?start={start}&end={end}"
    ));
    let lines = bodies.iter().flat_map(|body| body.lines().map(str::to_owned));
    // Beside the values it says how many blocks were read, which moves change.
    lines.chain([names["tagValues"].to_string()]).collect()
}

#[test]
fn all_comes_back_after_a_new_leader_a_join_a_drain_and_restarts() {
    let _turn = under_load::turn();
    let (layout, mut cluster, loads) = started(&[]);
    // One node has them in blocks, the others in heads.
    assert_eq!(cluster.storage[0].post("/internal/force_flush", "", b"").0, 200);
    // A node that is away while the days go into the bin gets its part of them as hints afterwards.
    let away = (cluster.wait_for_leader() + 1) % 3;
    cluster.storage[away].kill();
    loads.old.run(1, &cluster.insert[0].url(""), 20);
    let now = load::now() / 1_000_000_000;
    let before = answers(&cluster.select[0], now);
    let asked =
        cluster.storage[(away + 1) % 3].order("/cluster/settings", "application/json", br#"{"retention":"1d"}"#);
    assert_eq!(asked.0, 200, "{}", asked.1);
    cluster.storage[away].start_again();
    cluster.wait_in_sync();
    cluster.wait("the old days are out of sight", || loads.are_hidden(&cluster.select[0]));

    let leader = cluster.wait_for_leader();
    cluster.storage[leader].kill();
    cluster.wait_for_leader();
    cluster.storage[leader].start_again();
    cluster.join(&layout);
    cluster.wait_in_sync();
    cluster.order(
        "/cluster/drain",
        &json!({ "node": cluster.storage[1].http_addr().to_string() }),
    );
    cluster.wait("the node has left", || {
        cluster.status("/cluster/members")["members"]
            .as_array()
            .is_some_and(|members| members.len() == 3)
    });
    cluster.storage.remove(1).kill();
    cluster.wait_until_moved();
    cluster.storage.iter_mut().for_each(tests::process::Server::kill);
    std::thread::scope(|scope| {
        for node in &mut cluster.storage {
            scope.spawn(|| node.start_again());
        }
    });
    cluster.wait_in_sync();
    cluster.wait("they are still out of sight", || loads.are_hidden(&cluster.select[0]));
    let binned = || {
        cluster
            .storage
            .iter()
            .filter_map(|node| node.metric("vt_bin_spans"))
            .sum::<f64>()
    };
    cluster.wait("the bin has two copies of each span", || {
        binned() as usize == 2 * loads.old.stored_spans()
    });

    keep_for(&cluster, 30);
    let after = answers(&cluster.select[0], now);
    assert_eq!(before.iter().zip(&after).find(|(before, after)| before != after), None);
    assert!(before.len() == after.len() && after.len() > loads.old.stored_spans() + loads.new.stored_spans());
    loads.old.check(&cluster.select[0]);
    loads.new.check(&cluster.select[0]);
    cluster.wait_for_equal_digests();
}

/// Waits until no node has the old days any more, and sees that the former retention brings none back.
fn assert_deleted(cluster: &Cluster, loads: &Loads) {
    for node in &cluster.storage {
        cluster.wait("the days are deleted", || {
            node.metric("vt_partitions_dropped_total") >= Some(3.0)
        });
    }
    keep_for(cluster, 30);
    assert_eq!(cluster.status("/cluster/settings")["bin"], json!([]));
    cluster.wait("the old days stay away", || loads.are_hidden(&cluster.select[0]));
    loads.new.check(&cluster.select[0]);
}

#[test]
fn days_are_deleted_when_their_time_is_over() {
    let _turn = under_load::turn();
    let (_, cluster, loads) = started(&["--retention.binPeriod=2s"]);
    flush(&cluster);
    keep_for(&cluster, 1);
    assert_deleted(&cluster, &loads);
}

#[test]
fn a_full_disk_has_all_nodes_empty_the_bin() {
    let _turn = under_load::turn();
    let (_, mut cluster, loads) = started(&[]);
    flush(&cluster);
    keep_for(&cluster, 1);
    cluster.storage[2].kill();
    cluster.storage[2].start_again_with_flag("--storage.minFreeDiskSpaceBytes=900000GB");
    assert_deleted(&cluster, &loads);
}

#[test]
fn vtctl_shows_the_bin_of_a_single_node_and_the_command_that_brings_it_back() {
    let mut server = Options::default()
        .flag(RETENTION)
        .flag(format!("--search.maxTraces={}", load::MAX_TRACES))
        .start();
    let loads = Loads::sent_to(&server.url(""));
    let addr = server.http_addr().to_string();
    let asked = vtctl(&["settings", "retention=1d", "--addr", &addr], &[]);
    assert!(asked.stderr.contains("stay in the trash for 12h"), "{asked:?}");
    vtctl_json(&["settings", "retention=1d", "--yes", "--addr", &addr]);
    assert!(loads.are_hidden(&server));
    server.kill();
    server.start_again();
    assert!(loads.are_hidden(&server));
    assert_eq!(server.metric("vt_bin_spans"), Some(loads.old.stored_spans() as f64));
    let settings = vtctl_json(&["settings", "--addr", &server.http_addr().to_string()]);
    let Value::String(undo) = &settings["bin"][0]["undo"] else {
        panic!("{settings}")
    };
    // Midnight may have come since.
    let undo = undo.replace("=28d", "=29d");
    let words: Vec<&str> = undo.split(' ').skip(1).collect();
    assert_eq!(vtctl_json(&words)["bin"], json!([]));
    loads.old.check(&server);
}
