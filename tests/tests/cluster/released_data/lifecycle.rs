//! The lifecycle state that a release has stored: tiered storage, downsampling, an erasure, a per-tenant retention and
//! the trash.
//!
//! The tests pass on any later date, because a store counts ages from its persisted current date. That date follows the
//! clock immediately only when it advances by one day, and no partition below is within a day of a limit.

use super::startup::{
    RestoreSource, SNAPSHOT, StartOptions, bucket_dir, open_release, restart_with_bucket, start_empty,
};
use super::{
    RecordedRelease, RecordedResponse, as_tenant, flush, list_matches, query_lines, query_paths, read_record,
    record_responses, request, test_releases_since, write_archives,
};
use crate::under_load;
use common_model::date::Date;
use common_model::time::UnixNanos;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use tests::deployment::{Deployment, Topology};
use tests::wait::{ensure, eventually};

// The partitions, by their age in days when they were written.
/// In the bucket, and moved to the trash by the global retention.
const IN_TRASH: u32 = 20;
pub(super) const FULL_IN_BUCKET: u32 = 14;
const DOWNSAMPLED_IN_BUCKET: u32 = 13;
/// Downsampled, but the full copy still exists.
const UNDOABLE_IN_BUCKET: u32 = 12;
const DOWNSAMPLED_ON_DISK: u32 = 5;
const UNDOABLE_ON_DISK: u32 = 4;
pub(super) const WRITABLE: u32 = 0;

const IN_BUCKET: [u32; 4] = [IN_TRASH, FULL_IN_BUCKET, DOWNSAMPLED_IN_BUCKET, UNDOABLE_IN_BUCKET];
const ON_DISK: [u32; 3] = [DOWNSAMPLED_ON_DISK, UNDOABLE_ON_DISK, WRITABLE];

/// Number of spans per tenant in a full partition: those of one [`request`].
const SPANS_PER_PARTITION: usize = 29;
const RULES: &str = r#"
keep = [{ name = "errors", traceql = "{ status = error }" }]
rest = { full = "2d", one_in = 3 }
"#;

/// The day on which the state was written.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct RecordingDay(Date);

impl RecordingDay {
    pub(super) fn now() -> Self {
        Self(UnixNanos::now().day())
    }

    pub(super) fn date(self, age: u32) -> String {
        (self.0 - age).to_string()
    }

    /// Returns the start time of the spans of a partition, in nanoseconds.
    pub(super) fn start(self, age: u32) -> u64 {
        (self.0 - age).start().0
    }

    /// Returns the id that [`request`] gives to a trace of the first tenant.
    pub(super) fn trace_id(self, age: u32, number: u64) -> String {
        format!("{:016x}{number:016x}", self.start(age) / 1_000_000_000)
    }

    fn erased_traces(self) -> [String; 2] {
        [WRITABLE, FULL_IN_BUCKET].map(|age| self.trace_id(age, 1))
    }

    fn stored_spans(self, deployment: &Deployment, tenant: usize, age: u32) -> Result<usize, String> {
        let start = self.start(age) / 1_000_000_000;
        let path = format!("/select/logsql/query?query=*&start={start}&end={}", start + 3_600);
        Ok(try_query(deployment, tenant, &path)?.len())
    }
}

/// The responses of the release, and the details of the state that the tests need.
#[derive(Serialize, Deserialize)]
pub(super) struct LifecycleRecord {
    pub(super) today: RecordingDay,
    /// The store's folder in the bucket.
    pub(super) folder: String,
    #[serde(rename = "answers")]
    responses: Vec<RecordedResponse>,
    /// The responses before the retentions were shortened.
    #[serde(rename = "answers_with_trash")]
    responses_before_trash: Vec<RecordedResponse>,
}

impl LifecycleRecord {
    pub(super) fn read(release: &Path, topology: Topology) -> Self {
        read_record(release, &format!("{}-lifecycle", topology.name()))
    }
}

/// Returns the lines of a response, or an error if it is not complete.
pub(super) fn try_query(deployment: &Deployment, tenant: usize, path: &str) -> Result<Vec<Value>, String> {
    let separator = if path.contains('?') { '&' } else { '?' };
    let path = format!("{path}{separator}allow_partial_response=0");
    match as_tenant(deployment.select(), tenant).try_get(&path) {
        Some((200, body)) => Ok(body.lines().map(|line| serde_json::from_str(line).unwrap()).collect()),
        response => Err(format!("{path}: {response:?}")),
    }
}

/// Waits for complete responses, and compares them with those of the release.
pub(super) fn compare(deployment: &Deployment, released: &[RecordedResponse]) -> Result<(), String> {
    assert!(!released.is_empty());
    for RecordedResponse { tenant, path, lines } in released {
        let found = eventually(|| try_query(deployment, *tenant, path));
        if !list_matches(&found, lines) {
            return Err(format!(
                "{path} of tenant {tenant} differs.\nreleased: {}\nnow:      {}",
                json!(lines),
                json!(found)
            ));
        }
    }
    Ok(())
}

/// Returns the row of a partition from the `days` list of a report, or `null` if there is none.
fn partition(report: &Value, date: &str) -> Value {
    let mut days = report["days"].as_array().into_iter().flatten();
    days.find(|day| day["day"] == date).cloned().unwrap_or_default()
}

/// Returns the span objects in a store's folder in the bucket.
fn span_objects(folder: &Path) -> BTreeSet<PathBuf> {
    let entries = |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().flatten();
    let objects = entries(folder).flat_map(|day| entries(&day.path()));
    let paths = objects.map(|object| object.path());
    paths
        .filter(|path| path.extension() == Some("spans".as_ref()))
        .collect()
}

fn wait_for_partition_states(deployment: &Deployment, today: RecordingDay) {
    let expected = [
        (FULL_IN_BUCKET, "bucket", false),
        (DOWNSAMPLED_IN_BUCKET, "thinned_in_bucket", false),
        (UNDOABLE_IN_BUCKET, "thinned_in_bucket", true),
        (DOWNSAMPLED_ON_DISK, "thinned", false),
        (UNDOABLE_ON_DISK, "thinned", true),
        (WRITABLE, "whole", false),
    ];
    eventually(|| {
        let report = deployment.select().get_json("/select/retention");
        ensure(report["rules"]["text"] == RULES, &report)?;
        expected.iter().try_for_each(|(age, kept, is_undoable)| {
            let row = partition(&report, &today.date(*age));
            let is_expected = row["kept"] == *kept && row["undo_until"].is_u64() == *is_undoable;
            ensure(is_expected, format!("the partition of age {age}: {report}"))
        })
    });
}

fn check_tenant_retention(deployment: &Deployment, today: RecordingDay) {
    let listing = deployment.run_admin_command("tenants");
    let tenant = &listing["tenants"][0];
    assert!(
        tenant["tenant_id"] == "7:9" && tenant["retention_days"] == 9,
        "{listing}"
    );
    let spans = |tenant| eventually(|| today.stored_spans(deployment, tenant, FULL_IN_BUCKET));
    assert!(spans(0) > 0);
    assert_eq!(spans(1), 0);
}

fn check_trash_is_restored(deployment: &Deployment, record: &LifecycleRecord) {
    deployment.run_admin_command("settings retention=30d");
    deployment.run_admin_command("tenants 7:9 retention=default");
    eventually(|| compare(deployment, &record.responses_before_trash));
}

fn check_erased_trace_is_rejected(deployment: &Deployment, today: RecordingDay) {
    let erasure = deployment.select().get_json("/select/erase/1");
    assert_eq!(erasure["doors"], "closed", "{erasure}");
    let [erased, _] = today.erased_traces();
    // A control trace, whose arrival shows that the request was stored.
    let control = today.trace_id(WRITABLE, 999);
    let start = today.start(WRITABLE).to_string();
    let spans = [&erased, &control].map(|trace| {
        json!({
            "traceId": trace,
            "spanId": "00000000000000ff",
            "name": "late",
            "startTimeUnixNano": start,
            "endTimeUnixNano": start,
        })
    });
    let late = json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]});
    deployment.insert().send_otlp_json(&late);
    let found = eventually(|| try_query(deployment, 0, "/select/logsql/query?query=name:=late"));
    let traces: Vec<&Value> = found.iter().map(|span| &span["trace_id"]).collect();
    assert_eq!(traces, [&json!(control)]);
}

fn check_downsampling_is_undone(deployment: &Deployment, today: RecordingDay) {
    for age in [UNDOABLE_IN_BUCKET, UNDOABLE_ON_DISK] {
        deployment.run_admin_command(&format!("downsampling undo {}", today.date(age)));
        eventually(|| {
            let spans = today.stored_spans(deployment, 0, age)?;
            ensure(spans == SPANS_PER_PARTITION, format!("{spans} spans of age {age}"))
        });
    }
}

/// A store deletes objects only in a folder that it owns.
fn check_folder_is_owned(deployment: &Deployment, record: &LifecycleRecord) {
    let folder = bucket_dir(deployment.root()).join(&record.folder);
    assert!(!span_objects(&folder).is_empty());
    deployment.run_admin_command("settings retention=7d");
    eventually(|| {
        deployment.run_admin_command("discard-trash");
        let report = deployment.storage()[0].get_json("/cluster/bucket");
        assert_eq!(report["folder"], record.folder, "{report}");
        let remaining = span_objects(&folder);
        ensure(remaining.is_empty(), format!("not deleted: {remaining:?}: {report}"))
    });
}

/// Runs the checks that apply both to a data directory and to a restored snapshot.
pub(super) fn check_state(deployment: &Deployment, record: &LifecycleRecord) {
    // Until the partitions in the bucket are adopted, this fails, and traces have a warning.
    eventually(|| try_query(deployment, 0, "/select/logsql/stats_query?query=*%7Cstats+count()"));
    compare(deployment, &record.responses).unwrap_or_else(|error| panic!("{error}"));
    wait_for_partition_states(deployment, record.today);
    check_tenant_retention(deployment, record.today);
    check_trash_is_restored(deployment, record);
    check_erased_trace_is_rejected(deployment, record.today);
}

fn check_data_directories(release: &Path, topology: Topology) {
    let record = LifecycleRecord::read(release, topology);
    let deployment = open_release(release, topology, &StartOptions::default());
    check_state(&deployment, &record);
    check_downsampling_is_undone(&deployment, record.today);
    check_folder_is_owned(&deployment, &record);
}

fn check_snapshots(release: &Path, topology: Topology) {
    let options = StartOptions {
        restore: Some(RestoreSource::Snapshot),
        ..StartOptions::default()
    };
    let deployment = open_release(release, topology, &options);
    check_state(&deployment, &LifecycleRecord::read(release, topology));
}

fn a_single_node_keeps_the_state(release: &Path) {
    check_data_directories(release, Topology::Single);
}
test_releases_since!(v0_3_0, a_single_node_keeps_the_state);

fn a_cluster_keeps_the_state(release: &Path) {
    let _turn = under_load::acquire_cluster_permit();
    check_data_directories(release, Topology::Cluster);
}
test_releases_since!(v0_3_0, a_cluster_keeps_the_state);

fn the_snapshot_of_a_single_node_is_restored(release: &Path) {
    check_snapshots(release, Topology::Single);
}
test_releases_since!(v0_3_0, the_snapshot_of_a_single_node_is_restored);

fn the_snapshots_of_a_cluster_are_restored(release: &Path) {
    let _turn = under_load::acquire_cluster_permit();
    check_snapshots(release, Topology::Cluster);
}
test_releases_since!(v0_3_0, the_snapshots_of_a_cluster_are_restored);

fn fill(deployment: &Deployment, today: RecordingDay) {
    for age in IN_BUCKET.into_iter().chain(ON_DISK) {
        for tenant in [0, 1] {
            let request = request(tenant as u64 * 10, today.start(age));
            as_tenant(deployment.insert(), tenant).send_otlp_json(&request);
        }
    }
    deployment.storage().iter().for_each(flush);
}

pub(super) fn move_to_bucket(deployment: &mut Deployment, today: RecordingDay, ages: &[u32]) {
    restart_with_bucket(deployment);
    eventually(|| {
        let report = deployment.storage()[0].get_json("/cluster/bucket");
        let is_evicted = |age: &u32| partition(&report, &today.date(*age))["on_disks"] == false;
        ensure(ages.iter().all(is_evicted), &report)
    });
}

fn downsample(deployment: &Deployment, today: RecordingDay) {
    let rules = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&rules, RULES).expect("a file");
    deployment.run_admin_command(&format!("downsampling set {} --force", rules.path().display()));
    eventually(|| {
        let report = deployment.select().get_json("/select/retention");
        let mut due = IN_BUCKET.iter().chain(&[DOWNSAMPLED_ON_DISK, UNDOABLE_ON_DISK]);
        let is_done = due.all(|age| partition(&report, &today.date(*age))["undo_until"].is_u64());
        ensure(is_done, &report)
    });
    deployment.run_admin_command(&format!("downsampling undo {}", today.date(FULL_IN_BUCKET)));
    for age in [DOWNSAMPLED_IN_BUCKET, DOWNSAMPLED_ON_DISK] {
        deployment.run_admin_command(&format!("downsampling confirm {}", today.date(age)));
    }
    wait_for_partition_states(deployment, today);
    for age in [UNDOABLE_IN_BUCKET, UNDOABLE_ON_DISK] {
        let spans = eventually(|| today.stored_spans(deployment, 0, age));
        assert!(spans < SPANS_PER_PARTITION, "the sample of age {age} has all traces");
    }
}

fn erase(deployment: &Deployment, today: RecordingDay) {
    let traces = today.erased_traces().join(",");
    deployment.run_admin_command(&format!("erase traces --trace {traces} --count 2"));
    eventually(|| {
        let erasure = deployment.select().get_json("/select/erase/1");
        ensure(erasure["state"] == "done", erasure)
    });
}

fn fill_trash(deployment: &Deployment, today: RecordingDay) {
    deployment.run_admin_command("tenants 7:9 retention=9d");
    deployment.run_admin_command("settings retention=17d");
    for (tenant, age) in [(0, IN_TRASH), (1, UNDOABLE_IN_BUCKET)] {
        eventually(|| {
            let spans = today.stored_spans(deployment, tenant, age)?;
            ensure(spans == 0, format!("tenant {tenant} still sees age {age}"))
        });
    }
}

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_lifecycle_state() {
    let release = RecordedRelease::from_environment();
    let options = StartOptions::for_recording(&release);
    for topology in [Topology::Single, Topology::Cluster] {
        let today = RecordingDay::now();
        let paths = query_paths(today.start(IN_TRASH), today.start(WRITABLE));
        let mut deployment = start_empty(topology, &options);
        fill(&deployment, today);
        move_to_bucket(&mut deployment, today, &IN_BUCKET);
        downsample(&deployment, today);
        erase(&deployment, today);
        // These stay in the write-ahead log.
        deployment.insert().send_otlp_json(&request(20, today.start(WRITABLE)));
        let responses_before_trash = record_responses(deployment.select(), &paths);
        fill_trash(&deployment, today);
        deployment.run_admin_command(&format!("snapshot create {SNAPSHOT}"));
        let bucket = &query_lines(&deployment.storage()[0], 0, "/cluster/bucket")[0];
        let record = LifecycleRecord {
            today,
            folder: bucket["folder"].as_str().expect("a folder").to_owned(),
            responses: record_responses(deployment.select(), &paths),
            responses_before_trash,
        };
        deployment.kill_storage();
        let name = format!("{}-lifecycle", topology.name());
        write_archives(&release.folder, &name, deployment.root(), &record);
    }
}
