//! The lifecycle state that a release has stored: tiered storage, downsampling, an erasure, a tenant's own retention and the trash.
//!
//! The tests pass on any later date, because a store counts ages from the day that it remembers. It follows the clock at once only to
//! the next day, and no partition below is within a day of a limit.

use super::deployment::{Deployment, SNAPSHOT, StartOptions, Topology, eventually};
use super::{
    Answered, RecordedRelease, answers, as_tenant, ask, flush, questions, releases_with, request, say, unpacked, write,
};
use crate::under_load;
use common::date::Date;
use common::time::{NANOS_PER_DAY, UnixNanos};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

// The partitions, by their age in days when they were written.
/// In the bucket, and in the trash by the general retention.
const IN_TRASH: u32 = 20;
const FULL_IN_BUCKET: u32 = 14;
const DOWNSAMPLED_IN_BUCKET: u32 = 13;
/// Downsampled, and the full copy is still there.
const UNDOABLE_IN_BUCKET: u32 = 12;
const DOWNSAMPLED_ON_DISK: u32 = 5;
const UNDOABLE_ON_DISK: u32 = 4;
const WRITABLE: u32 = 0;

const IN_BUCKET: [u32; 4] = [IN_TRASH, FULL_IN_BUCKET, DOWNSAMPLED_IN_BUCKET, UNDOABLE_IN_BUCKET];
const ON_DISK: [u32; 3] = [DOWNSAMPLED_ON_DISK, UNDOABLE_ON_DISK, WRITABLE];

/// Of each tenant in a full partition: one [`request`].
const SPANS_PER_PARTITION: usize = 29;
const RULES: &str = r#"
keep = [{ name = "errors", traceql = "{ status = error }" }]
rest = { full = "2d", one_in = 3 }
"#;

/// The day on which the state was written.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Today(u32);

impl Today {
    fn date(self, age: u32) -> String {
        Date(self.0 - age).to_string()
    }

    /// When the spans of a partition start, in nanoseconds.
    fn start(self, age: u32) -> u64 {
        u64::from(self.0 - age) * NANOS_PER_DAY
    }

    /// The id that [`request`] gives to a trace of the first tenant.
    fn trace_id(self, age: u32, number: u64) -> String {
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

/// What the release said about the state.
#[derive(Serialize, Deserialize)]
struct LifecycleRecord {
    today: Today,
    /// The store's folder in the bucket
    folder: String,
    answers: Vec<Answered>,
    /// Before the retentions were shortened
    answers_with_trash: Vec<Answered>,
}

impl LifecycleRecord {
    fn read(release: &Path, topology: Topology) -> Self {
        let file = release.join(format!("{}-lifecycle.json.zst", topology.name()));
        serde_json::from_slice(&unpacked(&file)).expect("a record")
    }
}

fn ensure(holds: bool, otherwise: impl std::fmt::Display) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.to_string()) }
}

/// The lines of a complete response.
fn try_query(deployment: &Deployment, tenant: usize, path: &str) -> Result<Vec<Value>, String> {
    let separator = if path.contains('?') { '&' } else { '?' };
    let path = format!("{path}{separator}allow_partial_response=0");
    match as_tenant(deployment.select(), tenant).try_get(&path) {
        Some((200, body)) => Ok(body.lines().map(|line| serde_json::from_str(line).unwrap()).collect()),
        response => Err(format!("{path}: {response:?}")),
    }
}

/// Waits for complete responses, and compares them with those of the release.
fn compare(deployment: &Deployment, released: &[Answered]) -> Result<(), String> {
    assert!(!released.is_empty());
    for Answered { tenant, path, answer } in released {
        let found = eventually(|| try_query(deployment, *tenant, path));
        if !say(&found, answer) {
            return Err(format!(
                "{path} of tenant {tenant} differs.\nreleased: {}\nnow:      {}",
                json!(answer),
                json!(found)
            ));
        }
    }
    Ok(())
}

/// The row of a partition in a list of `days`; `null` if there is none.
fn partition(report: &Value, date: &str) -> Value {
    let mut days = report["days"].as_array().into_iter().flatten();
    days.find(|day| day["day"] == date).cloned().unwrap_or_default()
}

/// The objects with spans in a store's folder of the bucket.
fn span_objects(folder: &Path) -> BTreeSet<PathBuf> {
    let entries = |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().flatten();
    let objects = entries(folder).flat_map(|day| entries(&day.path()));
    let paths = objects.map(|object| object.path());
    paths
        .filter(|path| path.extension() == Some("spans".as_ref()))
        .collect()
}

fn wait_for_partition_states(deployment: &Deployment, today: Today) {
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

fn check_tenant_retention(deployment: &Deployment, today: Today) {
    let listing = deployment.admin("tenants");
    let tenant = &listing["tenants"][0];
    assert!(
        tenant["tenant_id"] == "7:9" && tenant["retention_days"] == 9,
        "{listing}"
    );
    let spans = |tenant| eventually(|| today.stored_spans(deployment, tenant, FULL_IN_BUCKET));
    assert!(spans(0) > 0);
    assert_eq!(spans(1), 0);
}

fn check_trash_comes_back(deployment: &Deployment, record: &LifecycleRecord) {
    deployment.admin("settings retention=30d");
    deployment.admin("tenants 7:9 retention=default");
    eventually(|| compare(deployment, &record.answers_with_trash));
}

fn check_erased_trace_is_rejected(deployment: &Deployment, today: Today) {
    let erasure = deployment.select().get_json("/select/erase/1");
    assert_eq!(erasure["doors"], "closed", "{erasure}");
    let [erased, _] = today.erased_traces();
    // Its arrival shows that the request was stored.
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

fn check_downsampling_is_undone(deployment: &Deployment, today: Today) {
    for age in [UNDOABLE_IN_BUCKET, UNDOABLE_ON_DISK] {
        deployment.admin(&format!("retention undo {}", today.date(age)));
        eventually(|| {
            let spans = today.stored_spans(deployment, 0, age)?;
            ensure(spans == SPANS_PER_PARTITION, format!("{spans} spans of age {age}"))
        });
    }
}

/// A store deletes objects only in a folder that it owns.
fn check_folder_is_owned(deployment: &Deployment, record: &LifecycleRecord) {
    let folder = deployment.bucket().join(&record.folder);
    assert!(!span_objects(&folder).is_empty());
    deployment.admin("settings retention=7d");
    eventually(|| {
        deployment.admin("settings bin=empty");
        let report = deployment.storage()[0].get_json("/cluster/bucket");
        assert_eq!(report["folder"], record.folder, "{report}");
        let left = span_objects(&folder);
        ensure(left.is_empty(), format!("not deleted: {left:?}: {report}"))
    });
}

/// What holds both for a data directory and for a restored snapshot.
fn check_state(deployment: &Deployment, record: &LifecycleRecord) {
    compare(deployment, &record.answers).unwrap_or_else(|error| panic!("{error}"));
    wait_for_partition_states(deployment, record.today);
    check_tenant_retention(deployment, record.today);
    check_trash_comes_back(deployment, record);
    check_erased_trace_is_rejected(deployment, record.today);
}

fn check_data_directories(topology: Topology) {
    for release in releases_with(&topology.archive()) {
        let record = LifecycleRecord::read(&release, topology);
        let deployment = Deployment::open(&release, topology, &StartOptions::default());
        check_state(&deployment, &record);
        check_downsampling_is_undone(&deployment, record.today);
        check_folder_is_owned(&deployment, &record);
    }
}

fn check_snapshots(topology: Topology) {
    let options = StartOptions {
        restore: true,
        ..StartOptions::default()
    };
    for release in releases_with(&topology.archive()) {
        let deployment = Deployment::open(&release, topology, &options);
        check_state(&deployment, &LifecycleRecord::read(&release, topology));
    }
}

#[test]
fn a_single_node_keeps_the_state() {
    check_data_directories(Topology::Single);
}

#[test]
fn a_cluster_keeps_the_state() {
    let _turn = under_load::turn();
    check_data_directories(Topology::Cluster);
}

#[test]
fn the_snapshot_of_a_single_node_is_restored() {
    check_snapshots(Topology::Single);
}

#[test]
fn the_snapshots_of_a_cluster_are_restored() {
    let _turn = under_load::turn();
    check_snapshots(Topology::Cluster);
}

fn fill(deployment: &Deployment, today: Today) {
    eventually(|| {
        let settings = deployment.storage()[0].get_json("/cluster/settings");
        ensure(!settings["today"].is_null(), settings)
    });
    for age in IN_BUCKET.into_iter().chain(ON_DISK) {
        for tenant in [0, 1] {
            let request = request(tenant as u64 * 10, today.start(age));
            as_tenant(deployment.insert(), tenant).send_otlp_json(&request);
        }
    }
    deployment.storage().iter().for_each(flush);
}

fn move_to_bucket(deployment: &mut Deployment, today: Today) {
    deployment.restart_with_bucket();
    eventually(|| {
        let report = deployment.storage()[0].get_json("/cluster/bucket");
        let has_left_disks = |age: &u32| partition(&report, &today.date(*age))["on_disks"] == false;
        ensure(IN_BUCKET.iter().all(has_left_disks), &report)
    });
}

fn downsample(deployment: &Deployment, today: Today) {
    let rules = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&rules, RULES).expect("a file");
    deployment.admin(&format!("retention set {} --force", rules.path().display()));
    eventually(|| {
        let report = deployment.select().get_json("/select/retention");
        let mut due = IN_BUCKET.iter().chain(&[DOWNSAMPLED_ON_DISK, UNDOABLE_ON_DISK]);
        let is_done = due.all(|age| partition(&report, &today.date(*age))["undo_until"].is_u64());
        ensure(is_done, &report)
    });
    deployment.admin(&format!("retention undo {}", today.date(FULL_IN_BUCKET)));
    for age in [DOWNSAMPLED_IN_BUCKET, DOWNSAMPLED_ON_DISK] {
        deployment.admin(&format!("retention confirm {}", today.date(age)));
    }
    wait_for_partition_states(deployment, today);
    for age in [UNDOABLE_IN_BUCKET, UNDOABLE_ON_DISK] {
        let spans = eventually(|| today.stored_spans(deployment, 0, age));
        assert!(spans < SPANS_PER_PARTITION, "the sample of age {age} has all traces");
    }
}

fn erase(deployment: &Deployment, today: Today) {
    let traces = today.erased_traces().join(",");
    deployment.admin(&format!("erase traces --trace {traces} --count 2"));
    eventually(|| {
        let erasure = deployment.select().get_json("/select/erase/1");
        ensure(erasure["state"] == "done", erasure)
    });
}

fn fill_trash(deployment: &Deployment, today: Today) {
    deployment.admin("tenants 7:9 retention=9d");
    deployment.admin("settings retention=17d");
    for (tenant, age) in [(0, IN_TRASH), (1, UNDOABLE_IN_BUCKET)] {
        eventually(|| {
            let spans = today.stored_spans(deployment, tenant, age)?;
            ensure(spans == 0, format!("tenant {tenant} still sees age {age}"))
        });
    }
}

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn store_the_lifecycle_state_of_a_release() {
    let release = RecordedRelease::from_environment();
    let options = StartOptions {
        programs: Some(release.programs),
        ..StartOptions::default()
    };
    for topology in [Topology::Single, Topology::Cluster] {
        let today = Today(UnixNanos::now().day());
        let questions = questions(today.start(IN_TRASH), today.start(WRITABLE));
        let mut deployment = Deployment::empty(topology, &options);
        fill(&deployment, today);
        move_to_bucket(&mut deployment, today);
        downsample(&deployment, today);
        erase(&deployment, today);
        // These stay in the write-ahead log.
        deployment.insert().send_otlp_json(&request(20, today.start(WRITABLE)));
        let answers_with_trash = answers(deployment.select(), &questions);
        fill_trash(&deployment, today);
        deployment.admin(&format!("snapshot create {SNAPSHOT}"));
        let bucket = &ask(&deployment.storage()[0], 0, "/cluster/bucket")[0];
        let record = LifecycleRecord {
            today,
            folder: bucket["folder"].as_str().expect("a folder").to_owned(),
            answers: answers(deployment.select(), &questions),
            answers_with_trash,
        };
        deployment.kill_storage();
        let name = format!("{}-lifecycle", topology.name());
        write(&release.folder, &name, deployment.root(), &record);
    }
}
