//! `vtsingle` and its bucket.

use crate::bucket::*;
use crate::joined;
use tests::cluster::Layout;
use tests::process::Options;
use vtstorage::engine::store::Failpoint;

/// A server with all days on its disk, and no bucket yet.
struct Store {
    server: Server,
    days: Days,
    answers: Answers,
    data: TempDir,
}

fn options(data: &Path) -> Options {
    Options::default().data_dir(data).flag("--retentionPeriod=30d")
}

fn of_second_tenant(server: &Server) -> Client {
    server.with_headers(&[("AccountID", "2")])
}

impl Store {
    fn filled() -> Self {
        let (days, data) = (Days::new(), tempfile::tempdir().unwrap());
        let server = options(data.path()).start();
        days.send(&server, &AGES);
        let answers = days.first_answers(&server);
        Self {
            server,
            days,
            answers,
            data,
        }
    }

    fn with_bucket(&self, data: &Path) -> Options {
        self.days.flags().into_iter().fold(options(data), Options::flag)
    }

    fn restart(&mut self, options: Options) {
        self.server.kill();
        self.server.start_again_with(options);
    }

    fn move_days(&mut self) {
        self.restart(self.with_bucket(self.data.path()));
        wait(|| self.days.are_moved(&[&self.server]));
        wait(|| self.days.is_swept(&self.server));
    }

    /// Has it run until it comes to a step for the first time.
    fn stop_at(&self, point: Failpoint) {
        let armed = format!("--debug.failpoint={}:1", point.name());
        let ended = self.with_bucket(self.data.path()).flag(armed).run();
        assert_eq!(ended.status.code(), None, "{ended:?}");
    }

    fn check(&self) {
        self.days.check(&self.server, &self.answers).unwrap();
    }
}

#[test]
fn it_stops_at_each_step_of_a_move_and_of_an_erasure() {
    let mut store = Store::filled();
    store.server.kill();
    let of_moves = Failpoint::BUCKET
        .iter()
        .filter(|point| **point != Failpoint::BucketRewritten);
    of_moves.for_each(|point| store.stop_at(*point));
    store.server.start_again_with(store.with_bucket(store.data.path()));
    wait(|| {
        store.check();
        store.days.are_moved(&[&store.server])
    });
    wait(|| store.days.is_swept(&store.server));
    store.check();
    assert!(!store.days.secret.files_in(store.days.bucket.path()).is_empty());

    let spans = count(&store.server).unwrap();
    let dry_run = format!(
        "erase traces --logsql trace_id:={:032x} --addr {}",
        LEAKY_TRACE + 1,
        store.server.http_addr()
    );
    let said = tests::vtctl::vtctl(&dry_run.split(' ').collect::<Vec<_>>(), &[]);
    assert!(format!("{said:?}").contains("versioning"), "{said:?}");
    let armed = format!("--debug.failpoint={}:1", Failpoint::BucketRewritten.name());
    store.restart(store.with_bucket(store.data.path()).flag(armed));
    // It is stopped while vtctl waits for the end.
    let words = format!("{} --yes --addr {}", erasure(), store.server.http_addr());
    tests::vtctl::vtctl(&words.split(' ').collect::<Vec<_>>(), &[]);
    store.server.wait();
    store.server.start_again_without_flag("--debug.failpoint");
    wait(|| is_erased(&store.server));
    assert_eq!(count(&store.server), Ok(spans - 3));
    for folder in [store.days.bucket.path(), store.data.path()] {
        assert_eq!(store.days.secret.files_in(folder), [] as [PathBuf; 0]);
    }
    wait(|| store.days.is_swept(&store.server));
}

#[test]
fn a_bucket_that_is_away_or_mistyped_costs_no_recent_day_and_loses_nothing() {
    let mut store = Store::filled();
    let recent = store.days.answers(&store.server, 2).unwrap();
    store.move_days();
    let other = tempfile::tempdir().unwrap();
    let mistyped = options(store.data.path()).flag(format!("--bucket.url=file://{}", other.path().display()));
    // The records of days are written anew after a start.
    let runs = |store: &Store| {
        let objects = store.days.objects(&store.server).into_iter().flat_map(|(_, of)| of);
        Vec::from_iter(objects.filter(|path| path.extension().unwrap() != "day"))
    };
    let before = runs(&store);
    // For numbers of such small days, the indexes on the disk are enough.
    let all = "/select/logsql/query?query=%22span_attr:password%22:*";
    let start = store.days.since(2).0;
    let assert_refused = |server: &Server| {
        let (status, why) = server.get(&format!("{all}&{WHOLE}"));
        assert!(status >= 500 && why.contains("bucket"), "{status}: {why}");
    };
    for (options, said) in [
        (mistyped, "correct the flag"),
        (options(store.data.path()), "no --bucket.url"),
    ] {
        store.restart(options);
        wait(|| {
            let report = store.server.get_json("/cluster/bucket");
            ensure(report["trouble"].as_str().is_some_and(|of| of.contains(said)), &report)
        });
        assert_refused(&store.server);
        assert!(store.server.is_partial(&format!("{all}&allow_partial_response=1")));
        assert!(store.server.try_complete(&format!("{all}&start={start}")).is_some());
    }
    assert_eq!(entries(other.path()), [] as [PathBuf; 0]);

    store.server.kill();
    let away = store.days.take_away();
    let flags = store.with_bucket(store.data.path());
    store.server.start_again_with(flags);
    assert_eq!(store.days.answers(&store.server, 2), Ok(recent));
    assert_refused(&store.server);
    wait(|| ensure(store.server.metric("vt_bucket_failing") == Some(1.0), "not failing"));
    drop(away);
    store.check();
    assert_eq!(runs(&store), before);
}

#[test]
fn retention_ends_days_in_the_bucket_after_the_bin_and_a_full_disk_does_not() {
    let mut store = Store::filled();
    store.days.send(&of_second_tenant(&store.server), &AGES[..1]);
    store.move_days();
    let limit = "--retention.maxDiskSpaceUsageBytes=1KB";
    store.restart(store.with_bucket(store.data.path()).flag(limit));
    let (server, days) = (&store.server, &store.days);
    assert_eq!(server.post("/internal/force_flush", "text/plain", b"").0, 200);
    // Each change of the days has limits looked at.
    order(server, "settings retention=29d");
    server.wait_for_log("needs confirmation and deletes nothing yet");
    order(server, "settings max_disk_space_usage_bytes=1KB");
    order(server, "settings retention=28d");
    server.wait_for_log("the limit deletes no partitions");
    let spans_in_bucket = || {
        let report = server.get_json("/cluster/bucket");
        let days = report["days"].as_array().unwrap().iter();
        let old = days.filter(|day| day["day"].as_str().unwrap() < &*Date(store.days.today - 6).to_string());
        old.map(|day| day["spans"].as_u64().unwrap()).sum::<u64>()
    };
    let (all, of_oldest) = (count(server).unwrap(), u64::from(3 * TRACES_A_DAY));
    order(server, "settings retention=7d");
    wait(|| ensure(count(server) == Ok(all - of_oldest), count(server)));
    assert_eq!(spans_in_bucket(), 2 * of_oldest);
    order(server, "settings retention=30d");
    wait(|| ensure(count(server) == Ok(all), count(server)));
    store.check();

    order(server, "tenants 2 retention=7d");
    order(server, "settings bin=empty");
    wait(|| ensure(spans_in_bucket() == of_oldest, spans_in_bucket()));
    assert_eq!(count(&of_second_tenant(server)), Ok(0));
    store.check();
    order(server, "settings retention=7d");
    order(server, "settings bin=empty");
    wait(|| ensure(spans_in_bucket() == 0, spans_in_bucket()));
    wait(|| days.is_swept(server));
}

#[test]
fn another_server_adopts_the_days_and_changes_none() {
    let mut store = Store::filled();
    store.move_days();
    let (start, end) = (store.days.since(10).0, store.days.since(2).0 - 1);
    let old = format!("/select/logsql/query?query=*%7Ccount()n&start={start}&end={end}&{WHOLE}");
    let (expected, folder) = (store.server.get(&old), folder_of(&store.server));
    store.server.kill();
    let files = |days: &Days| {
        entries(&days.bucket.path().join(&folder))
            .iter()
            .map(|day| entries(day))
            .collect::<Vec<_>>()
    };
    let (before, data) = (files(&store.days), tempfile::tempdir().unwrap());
    let server = store
        .with_bucket(data.path())
        .flag(format!("--bucket.adopt={folder}"))
        .start();
    wait(|| ensure(server.get(&old) == expected, server.get(&old)));

    let spans = count(&server).unwrap();
    let words = format!("{} --yes --addr {}", erasure(), server.http_addr());
    let said = tests::vtctl::vtctl(&words.split(' ').collect::<Vec<_>>(), &[]);
    assert!(
        said.stderr.contains(&folder),
        "it says where the spans still are: {said:?}"
    );
    assert!(is_erased(&server).is_err() && said.stderr.contains("vtctl bucket take-over"));
    assert_eq!(count(&server), Ok(spans - 3));
    order(&server, "settings retention=1d");
    order(&server, "settings bin=empty");
    wait(|| {
        ensure(
            server.get_json("/cluster/bucket")["days"] == serde_json::json!([]),
            "days are left",
        )
    });
    wait(|| store.days.is_swept(&server));
    assert_eq!(files(&store.days), before);
}

#[test]
fn it_becomes_the_first_node_of_a_cluster_with_its_days() {
    let (_turn, mut store) = (crate::under_load::turn(), Store::filled());
    store.move_days();
    let folder = folder_of(&store.server);
    assert!(store.server.stop().success());
    let mut layout = Layout {
        storage: 1,
        data: vec![store.data.path().to_owned()],
        ..joined::layout().replication_factor(1)
    };
    layout.storage_flags.extend(store.days.flags());
    let cluster = layout.start();
    wait(|| store.days.check(&cluster.select[0], &store.answers));
    assert_eq!(folder_of(&cluster.storage[0]), folder);
}
