//! Queries that use rollups return what a scan returns, both right after the data has changed and after the rollups
//! are rebuilt. Erased names leave the rollup files.

mod comparison;
mod workload;

use super::{node_join, under_load};
use common_model::date::Date;
use comparison::{RandomComparison, ReadMethod, TestQuery, count_spans};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tests::cluster::Cluster;
use tests::process::{Client, Server, ServerOptions, TEST_TIMEOUT};
use tests::short_or_long;
use tests::vtctl::vtctl_json;
use workload::{LeakedName, Workload};

const FLAGS: [&str; 3] = ["--rollups.minSpans=1", "--rollups.delay=1s", "--retentionPeriod=30d"];

const RETENTION_RULES: &str = r#"
keep = [{ name = "errors", traceql = "{ status = error }" }]
rest = { full = "2d", one_in = 2 }
"#;

fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let started = Instant::now();
        if condition() {
            return;
        }
        assert!(Instant::now() < deadline, "timed out waiting until {description}");
        tests::load::throttle(started.elapsed(), Duration::from_millis(50));
    }
}

/// The running nodes of a cluster, or `vtsingle` in all roles.
struct RollupNodes<'s> {
    insert: &'s Server,
    select: &'s Server,
    storage: &'s [Server],
}

impl<'s> RollupNodes<'s> {
    fn single(server: &'s Server) -> Self {
        Self {
            insert: server,
            select: server,
            storage: std::slice::from_ref(server),
        }
    }

    fn cluster(cluster: &'s Cluster) -> Self {
        Self {
            insert: &cluster.insert[0],
            select: &cluster.select[0],
            storage: &cluster.storage,
        }
    }

    fn flush(&self) {
        for node in self.storage {
            assert_eq!(node.post("/internal/force_flush", "text/plain", b"").0, 200);
        }
    }

    /// Waits until queries take most rows from rollups, and no block waits for one. Blocks with only a few late spans
    /// are too sparse for rollups, so some rows may still be scanned.
    fn wait_for_rollups(&self) {
        let spans = count_spans(self.select);
        let is_idle = |node: &Server| node.metric("vt_rollup_pending_blocks") == Some(0.0);
        wait_until("the rollups are built", || {
            self.flush();
            // Until a round has seen the change, the gauge has its earlier value. So it is read again at the end.
            self.storage.iter().all(is_idle)
                && uses_rollups(self.select, spans * 2 / 3)
                && self.storage.iter().all(is_idle)
        });
    }

    /// Compares with the rollups from before a change, and then with the rebuilt ones.
    fn compare_before_and_after_rebuild(&self, comparison: &mut RandomComparison) {
        comparison.run(self.select);
        self.wait_for_rollups();
        comparison.run(self.select);
    }

    /// Sends traces, and once they are in rollups, their late and repeated spans.
    fn ingest(&self, workload: &mut Workload, comparison: &mut RandomComparison) {
        for _ in 0..short_or_long(1, 3) {
            let batch = workload.next_batch();
            workload::send(self.insert, &batch.on_time);
            self.wait_for_rollups();
            comparison.run(self.select);
            let rows_of_scan = TestQuery::by_operation().rows_from_rollups(self.select, ReadMethod::Scan);
            assert_eq!(rows_of_scan, 0);

            // Late spans are detected differently in memory and in blocks.
            workload::send(self.insert, &batch.late);
            TestQuery::ServiceGraph.assert_equals_scan_for_all_time(self.select);
            self.flush();
            self.compare_before_and_after_rebuild(comparison);

            workload::send(self.insert, &batch.repeated);
            self.compare_before_and_after_rebuild(comparison);
        }
    }

    /// Erases the spans with a name that is in rollups, and asserts that no file has it once the erasure is done.
    fn erase(&self, leak: &LeakedName, erasure_number: u32) {
        let is_in_rollups = |node: &Server| !leak.secret.files_in(&rollup_directory(node)).is_empty();
        assert!(self.storage.iter().any(is_in_rollups));
        let filter = format!("name:=\"{}\"", leak.secret.to_base64());
        let count = leak.spans.to_string();
        run_admin_command(self.select, &["erase", "spans", "--logsql", &filter, "--count", &count]);
        wait_until("the erasure is done", || {
            self.select.get_json(&format!("/select/erase/{erasure_number}"))["state"] == "done"
        });
        for node in self.storage {
            assert_eq!(leak.secret.files_in(node.data_dir()), Vec::<PathBuf>::new());
        }
    }
}

/// True if queries take this many spans from rollups, and a corresponding number of calls.
fn uses_rollups(select: &Client, spans: u64) -> bool {
    let graph_rows = |method| TestQuery::ServiceGraph.rows_from_rollups(select, method);
    // A trace has four spans and three calls. A scan of calls reads rollups too, but only to confirm sampling weights.
    TestQuery::by_operation().rows_from_rollups(select, ReadMethod::Rollups) >= spans
        && graph_rows(ReadMethod::Rollups) >= graph_rows(ReadMethod::Scan) + spans * 3 / 4
}

fn run_admin_command(select: &Server, arguments: &[&str]) {
    let addr = select.http_addr().to_string();
    vtctl_json(&[arguments, &["--yes", "--addr", &addr]].concat());
}

fn rollup_directory(node: &Server) -> PathBuf {
    node.data_dir().join("data/rollups")
}

/// Deletes the largest rollup file, and truncates the second largest.
fn damage_rollups(node: &Server) {
    let entries = std::fs::read_dir(rollup_directory(node)).unwrap().flatten();
    let mut files: Vec<(u64, PathBuf)> = entries
        .map(|entry| (entry.metadata().unwrap().len(), entry.path()))
        .collect();
    files.sort();
    let (_, deleted) = files.pop().unwrap();
    std::fs::remove_file(deleted).unwrap();
    let (bytes, truncated) = files.pop().unwrap();
    let file = std::fs::File::options().write(true).open(truncated).unwrap();
    file.set_len(bytes / 2).unwrap();
}

/// Waits until these partitions meet a condition in the report at `path`.
fn wait_for_partitions(server: &Server, path: &str, days: [Date; 2], condition: impl Fn(&Value) -> bool) {
    wait_until(&format!("the old partitions have changed in {path}"), || {
        let report = server.get_json(path);
        let rows = report["days"].as_array().cloned().unwrap_or_default();
        (days.iter()).all(|day| rows.iter().any(|row| row["day"] == day.to_string() && condition(row)))
    });
}

fn downsample(server: &Server, days: [Date; 2]) {
    let rules = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&rules, RETENTION_RULES).unwrap();
    run_admin_command(
        server,
        &["downsampling", "set", rules.path().to_str().unwrap(), "--force"],
    );
    wait_for_partitions(server, "/select/retention", days, |row| row["undo_until"].is_u64());
}

fn move_to_bucket(server: &mut Server, bucket: &Path, days: [Date; 2]) {
    assert!(server.stop().success());
    server.start_again_with_flags(&[
        format!("--bucket.url=file://{}", bucket.display()),
        "--bucket.after=2d".to_owned(),
        "--bucket.localCopyPeriod=0s".to_owned(),
    ]);
    wait_for_partitions(server, "/cluster/bucket", days, |row| row["on_disks"] == false);
}

fn reads_bucket(server: &Server, query: &TestQuery, method: ReadMethod) -> bool {
    // The headers of a streamed response may be sent before the first request to the bucket.
    let path = query
        .path_for_all_time(method)
        .replace("logsql/query", "logsql/stats_query");
    let response = tests::http::get_ok(&server.url(&path)).unwrap();
    response.headers().contains_key("x-bucket-requests")
}

#[test]
fn rollups_equal_scans_throughout_the_life_of_a_partition() {
    let _turn = under_load::acquire_cluster_permit();
    let bucket = tempfile::tempdir().unwrap();
    let options = FLAGS.into_iter().fold(ServerOptions::default(), ServerOptions::flag);
    let mut server = options.start();
    let mut workload = Workload::new(1);
    let mut comparison = RandomComparison::new(2, workload.windows());
    let old_days = workload.old_days();

    let single = RollupNodes::single(&server);
    single.ingest(&mut workload, &mut comparison);
    single.erase(&workload.leak, 1);
    single.compare_before_and_after_rebuild(&mut comparison);

    for is_restarted in [false, true] {
        let rows_from_rollups = |server: &Server| {
            [TestQuery::by_operation(), TestQuery::ServiceGraph]
                .map(|query| query.rows_from_rollups(server, ReadMethod::Rollups))
        };
        let [spans, calls] = rows_from_rollups(&server);
        damage_rollups(&server);
        if is_restarted {
            server.kill();
            server.start_again();
        }
        comparison.run(&server);
        wait_until("the corrupt rollups are rebuilt", || {
            let [spans_now, calls_now] = rows_from_rollups(&server);
            spans_now >= spans && calls_now >= calls
        });
    }

    let by_route = TestQuery::stats_by(r#""span_attr:route", name"#, true);
    assert_eq!(by_route.rows_from_rollups(&server, ReadMethod::Rollups), 0);
    assert!(server.stop().success());
    server.start_again_with_flag("--rollups.dimensions=span.route");
    by_route.assert_equals_scan_for_all_time(&server);
    RollupNodes::single(&server).wait_for_rollups();
    assert!(by_route.rows_from_rollups(&server, ReadMethod::Rollups) >= count_spans(&server) * 2 / 3);
    by_route.assert_equals_scan_for_all_time(&server);

    downsample(&server, old_days);
    RollupNodes::single(&server).compare_before_and_after_rebuild(&mut comparison);
    for day in old_days {
        run_admin_command(&server, &["downsampling", "confirm", &day.to_string()]);
    }

    move_to_bucket(&mut server, bucket.path(), old_days);
    RollupNodes::single(&server).compare_before_and_after_rebuild(&mut comparison);
    // The restart empties the caches, which would hide requests to the bucket.
    assert!(server.stop().success());
    server.start_again();
    for query in [TestQuery::by_operation(), TestQuery::ServiceGraph] {
        assert!(!reads_bucket(&server, &query, ReadMethod::Rollups), "{query:?}");
    }
    assert!(reads_bucket(&server, &TestQuery::by_operation(), ReadMethod::Scan));

    let single = RollupNodes::single(&server);
    single.erase(&workload.old_leak, 2);
    assert_eq!(workload.old_leak.secret.files_in(bucket.path()), Vec::<PathBuf>::new());
    single.compare_before_and_after_rebuild(&mut comparison);
}

#[test]
fn rollups_equal_scans_while_nodes_join_and_fail() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().unwrap();
    let mut layout = node_join::fast_rebalancing_layout().with_secret(folder.path());
    layout.storage_flags.extend(FLAGS.map(str::to_owned));
    let mut cluster = layout.clone().start();
    let mut workload = Workload::new(3);
    let mut comparison = RandomComparison::new(4, workload.windows());

    let nodes = RollupNodes::cluster(&cluster);
    nodes.ingest(&mut workload, &mut comparison);
    nodes.erase(&workload.leak, 1);
    nodes.compare_before_and_after_rebuild(&mut comparison);

    cluster.join(&layout);
    cluster.wait_in_sync();
    comparison.run(&cluster.select[0]);
    cluster.wait_until_rebalanced();
    RollupNodes::cluster(&cluster).compare_before_and_after_rebuild(&mut comparison);

    let spans = count_spans(&cluster.select[0]);
    cluster.storage[1].kill();
    comparison.run(&cluster.select[0]);
    // The slots of the failed node are scanned. The other nodes still use their rollups for their own slots.
    cluster.wait("the failure is detected", || {
        let members = cluster.status("/cluster/members");
        (members["members"].as_array().unwrap().iter()).any(|member| member["live"] == false)
    });
    cluster.wait("the other nodes use their rollups", || {
        uses_rollups(&cluster.select[0], spans / 3)
    });
    comparison.run(&cluster.select[0]);
}
