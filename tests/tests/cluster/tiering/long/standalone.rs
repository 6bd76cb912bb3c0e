//! Tiering in `vtsingle`.

use crate::node_join;
use crate::tiering::*;
use tests::cluster::ClusterLayout;
use tests::process::ServerOptions;
use vtstorage_engine::store::Failpoint;

/// A server that starts with all partitions on disk and no bucket configured.
struct StandaloneHarness {
    server: Server,
    fixture: TieringFixture,
    baseline: ApiResponses,
    data: TempDir,
}

fn options(data: &Path) -> ServerOptions {
    ServerOptions::default().data_dir(data).flag("--retentionPeriod=30d")
}

fn second_tenant_client(server: &Server) -> Client {
    server.with_headers(&[("AccountID", "2")])
}

impl StandaloneHarness {
    fn with_spans() -> Self {
        let fixture = TieringFixture::new();
        let data = tempfile::tempdir().unwrap();
        let server = options(data.path()).start();
        fixture.send(&server, &AGES);
        let baseline = fixture.baseline_responses(&server);
        Self {
            server,
            fixture,
            baseline,
            data,
        }
    }

    fn with_bucket(&self, data: &Path) -> ServerOptions {
        self.fixture
            .bucket_flags()
            .into_iter()
            .fold(options(data), ServerOptions::flag)
    }

    fn restart(&mut self, options: ServerOptions) {
        self.server.kill();
        self.server.start_again_with(options);
    }

    fn tier_partitions(&mut self) {
        self.restart(self.with_bucket(self.data.path()));
        eventually(|| self.fixture.check_tiered(&[&self.server]));
        eventually(|| self.fixture.check_garbage_collected(&self.server));
    }

    /// Runs the server until it crashes on the first hit of a failpoint.
    fn crash_at(&self, point: Failpoint) {
        let failpoint_flag = format!("--debug.failpoint={}:1", point.name());
        let finished = self.with_bucket(self.data.path()).flag(failpoint_flag).run();
        assert_eq!(finished.status.code(), None, "{finished:?}");
    }

    fn check(&self) {
        self.fixture.check(&self.server, &self.baseline).unwrap();
    }
}

#[test]
fn survives_a_crash_at_each_step_of_tiering_and_erasure() {
    let mut store = StandaloneHarness::with_spans();
    store.server.kill();
    let tiering_failpoints = Failpoint::TIERING
        .iter()
        .filter(|point| **point != Failpoint::TieringRewritten);
    tiering_failpoints.for_each(|point| store.crash_at(*point));
    store.server.start_again_with(store.with_bucket(store.data.path()));
    eventually(|| {
        store.check();
        store.fixture.check_tiered(&[&store.server])
    });
    eventually(|| store.fixture.check_garbage_collected(&store.server));
    store.check();
    assert!(!store.fixture.secret.files_in(store.fixture.bucket.path()).is_empty());
    eventually(|| {
        let cold_tenants = store.server.get_json("/select/tenant_ids?end=4d");
        ensure(cold_tenants[0]["account_id"] == 0, cold_tenants)
    });

    let spans = count_spans(&store.server).unwrap();
    let dry_run = format!(
        "erase traces --logsql trace_id:={:032x} --addr {}",
        LEAKY_TRACE + 1,
        store.server.http_addr()
    );
    let output = tests::vtctl::vtctl(&dry_run.split(' ').collect::<Vec<_>>(), &[]);
    assert!(format!("{output:?}").contains("versioning"), "{output:?}");
    let failpoint_flag = format!("--debug.failpoint={}:1", Failpoint::TieringRewritten.name());
    store.restart(store.with_bucket(store.data.path()).flag(failpoint_flag));
    // The server crashes while vtctl waits for the erasure to finish.
    let command = format!("{} --yes --addr {}", erase_command(), store.server.http_addr());
    tests::vtctl::vtctl(&command.split(' ').collect::<Vec<_>>(), &[]);
    store.server.wait();
    store.server.start_again_without_flag("--debug.failpoint");
    eventually(|| check_erasure_done(&store.server));
    assert_eq!(count_spans(&store.server), Ok(spans - 3));
    for folder in [store.fixture.bucket.path(), store.data.path()] {
        assert_eq!(store.fixture.secret.files_in(folder), [] as [PathBuf; 0]);
    }
    eventually(|| store.fixture.check_garbage_collected(&store.server));
}

#[test]
fn an_unavailable_or_mistyped_bucket_affects_no_recent_partition_and_loses_nothing() {
    let mut store = StandaloneHarness::with_spans();
    let recent = store.fixture.query_all(&store.server, 2).unwrap();
    store.tier_partitions();
    let other = tempfile::tempdir().unwrap();
    let mistyped = options(store.data.path()).flag(format!("--bucket.url=file://{}", other.path().display()));
    // Partition records are rewritten after a restart, so they are left out of the comparison.
    let run_objects = |store: &StandaloneHarness| {
        let objects = store
            .fixture
            .objects(&store.server)
            .into_iter()
            .flat_map(|(_, objects)| objects);
        Vec::from_iter(objects.filter(|path| path.extension().unwrap() != "day"))
    };
    let before = run_objects(&store);
    // For partitions this small, counts can be served from the indexes on disk, so this query reads an attribute.
    let all = "/select/logsql/query?query=%22span_attr:password%22:*";
    let start = store.fixture.range_since(2).0;
    let assert_query_fails = |server: &Server| {
        let (status, body) = server.get(&format!("{all}&{NO_PARTIAL_RESPONSE}"));
        assert!(status >= 500 && body.contains("bucket"), "{status}: {body}");
    };
    for (options, expected_error) in [
        (mistyped, "correct the flag"),
        (options(store.data.path()), "no --bucket.url"),
    ] {
        store.restart(options);
        eventually(|| {
            let report = store.server.get_json("/cluster/bucket");
            ensure(
                report["trouble"]
                    .as_str()
                    .is_some_and(|error| error.contains(expected_error)),
                &report,
            )
        });
        assert_query_fails(&store.server);
        assert!(store.server.is_partial(&format!("{all}&allow_partial_response=1")));
        assert!(store.server.try_get_complete(&format!("{all}&start={start}")).is_some());
    }
    assert_eq!(entries(other.path()), [] as [PathBuf; 0]);

    store.server.kill();
    let hidden_bucket = store.fixture.hide_bucket();
    let flags = store.with_bucket(store.data.path());
    store.server.start_again_with(flags);
    assert_eq!(store.fixture.query_all(&store.server, 2), Ok(recent));
    assert_query_fails(&store.server);
    eventually(|| ensure(store.server.metric("vt_bucket_failing") == Some(1.0), "not failing"));
    drop(hidden_bucket);
    store.check();
    assert_eq!(run_objects(&store), before);
}

#[test]
fn retention_deletes_cold_partitions_via_the_trash_and_a_disk_limit_does_not() {
    let mut store = StandaloneHarness::with_spans();
    store.fixture.send(&second_tenant_client(&store.server), &AGES[..1]);
    store.tier_partitions();
    let limit = "--retention.maxDiskSpaceUsageBytes=1KB";
    store.restart(store.with_bucket(store.data.path()).flag(limit));
    let server = &store.server;
    let fixture = &store.fixture;
    assert_eq!(server.post("/internal/force_flush", "text/plain", b"").0, 200);
    // Every retention change triggers a check of the disk limits.
    run_admin_command(server, "settings retention=29d");
    server.wait_for_log("needs confirmation and deletes nothing yet");
    run_admin_command(server, "settings max_disk_space_usage_bytes=1KB");
    run_admin_command(server, "settings retention=28d");
    server.wait_for_log("the limit deletes no partitions");
    let spans_in_bucket = || {
        let report = server.get_json("/cluster/bucket");
        let partitions = report["days"].as_array().unwrap().iter();
        let old = partitions.filter(|day| day["day"].as_str().unwrap() < &*(store.fixture.today - 6).to_string());
        old.map(|day| day["spans"].as_u64().unwrap()).sum::<u64>()
    };
    let all = count_spans(server).unwrap();
    let oldest_partition_spans = u64::from(3 * TRACES_PER_DAY);
    // The oldest traces end eight days ago. In the first hour of a day, a retention of 7d would still include that day.
    run_admin_command(server, "settings retention=6d");
    eventually(|| {
        ensure(
            count_spans(server) == Ok(all - oldest_partition_spans),
            count_spans(server),
        )
    });
    assert_eq!(spans_in_bucket(), 2 * oldest_partition_spans);
    run_admin_command(server, "settings retention=30d");
    eventually(|| ensure(count_spans(server) == Ok(all), count_spans(server)));
    store.check();

    run_admin_command(server, "tenants 2 retention=6d");
    run_admin_command(server, "discard-trash");
    eventually(|| ensure(spans_in_bucket() == oldest_partition_spans, spans_in_bucket()));
    assert_eq!(count_spans(&second_tenant_client(server)), Ok(0));
    store.check();
    run_admin_command(server, "settings retention=6d");
    run_admin_command(server, "discard-trash");
    eventually(|| ensure(spans_in_bucket() == 0, spans_in_bucket()));
    eventually(|| fixture.check_garbage_collected(server));
}

#[test]
fn another_server_adopts_cold_partitions_without_changing_them() {
    let mut store = StandaloneHarness::with_spans();
    store.tier_partitions();
    let start = store.fixture.range_since(10).0;
    let end = store.fixture.range_since(2).0 - 1;
    let old = format!("/select/logsql/query?query=*%7Ccount()n&start={start}&end={end}&{NO_PARTIAL_RESPONSE}");
    let expected = store.server.get(&old);
    let folder = bucket_folder(&store.server);
    store.server.kill();
    let files = |fixture: &TieringFixture| {
        entries(&fixture.bucket.path().join(&folder))
            .iter()
            .map(|day| entries(day))
            .collect::<Vec<_>>()
    };
    let before = files(&store.fixture);
    let data = tempfile::tempdir().unwrap();
    let server = store
        .with_bucket(data.path())
        .flag(format!("--bucket.adopt={folder}"))
        .start();
    eventually(|| ensure(server.get(&old) == expected, server.get(&old)));

    let spans = count_spans(&server).unwrap();
    let command = format!("{} --yes --addr {}", erase_command(), server.http_addr());
    let output = tests::vtctl::vtctl(&command.split(' ').collect::<Vec<_>>(), &[]);
    assert!(
        output.stderr.contains(&folder),
        "the output must say where the spans remain: {output:?}"
    );
    assert!(check_erasure_done(&server).is_err() && output.stderr.contains("vtctl bucket take-over"));
    assert_eq!(count_spans(&server), Ok(spans - 3));
    run_admin_command(&server, "settings retention=1d");
    run_admin_command(&server, "discard-trash");
    eventually(|| {
        ensure(
            server.get_json("/cluster/bucket")["days"] == serde_json::json!([]),
            "some partitions remain",
        )
    });
    eventually(|| store.fixture.check_garbage_collected(&server));
    assert_eq!(files(&store.fixture), before);
}

#[test]
fn becomes_the_first_node_of_a_cluster_and_keeps_its_cold_partitions() {
    let _turn = crate::under_load::acquire_cluster_permit();
    let mut store = StandaloneHarness::with_spans();
    store.tier_partitions();
    let folder = bucket_folder(&store.server);
    assert!(store.server.stop().success());
    let mut layout = ClusterLayout {
        storage: 1,
        data_dirs: vec![store.data.path().to_owned()],
        ..node_join::fast_rebalancing_layout().replication_factor(1)
    };
    layout.storage_flags.extend(store.fixture.bucket_flags());
    let cluster = layout.start();
    eventually(|| store.fixture.check(&cluster.select[0], &store.baseline));
    assert_eq!(bucket_folder(&cluster.storage[0]), folder);
}
