//! Data directories written by earlier releases. The current binaries must open them and return the same responses.
//! `tests/released` holds them and explains how to record another one.

mod backups;
mod derived;
mod exports;
pub(crate) mod federation;
mod joined_traces;
mod lease;
mod lifecycle;
mod moved_spans;
mod partial_erasure;
mod raft_log;
pub(crate) mod releases;
mod rollups;
pub(crate) mod startup;

pub(crate) use releases::test_releases_since;

use super::under_load;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tests::cluster::{Cluster, ClusterLayout, PRODUCTION_SLOTS};
use tests::process::{Client, Server, ServerOptions};
use tests::release;

/// The recorded spans get older every year.
const LONG_RETENTION: &str = "--retentionPeriod=100y";
/// Noon on 2025-01-05 and on the following day, in nanoseconds.
const DAYS: [u64; 2] = [1_736_078_400_000_000_000, 1_736_164_800_000_000_000];
/// Account and project id of each tenant.
const TENANTS: [[&str; 2]; 2] = [["0", "0"], ["7", "9"]];
const NODES: usize = 3;

/// A request to the release, and its response.
#[derive(Serialize, Deserialize)]
struct RecordedResponse {
    tenant: usize,
    path: String,
    #[serde(rename = "answer")]
    lines: Vec<Value>,
}

pub(crate) fn released_dir() -> PathBuf {
    // Prefer the variable that Cargo sets at run time, because the tests may have been built elsewhere.
    let root = std::env::var("CARGO_MANIFEST_DIR").unwrap_or_else(|_| env!("CARGO_MANIFEST_DIR").into());
    PathBuf::from(root).join("released")
}

fn as_tenant(server: &Client, tenant: usize) -> Client {
    let [account, project] = TENANTS[tenant];
    server.with_headers(&[("AccountID", account), ("ProjectID", project)])
}

/// Sends a request for each tenant and day, with one span that uses every field and several plain ones. `part` makes
/// the requests distinct.
fn send(server: &Client, part: u64) {
    for (tenant, day) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        as_tenant(server, tenant).send_otlp_json(&request(part * 10 + tenant as u64, DAYS[day] + part * 1_000_000_000));
    }
}

fn request(number: u64, start: u64) -> Value {
    let attributes = json!([
        {"key": "text", "value": {"stringValue": "größe"}},
        {"key": "int", "value": {"intValue": "-9007199254740993"}},
        {"key": "double", "value": {"doubleValue": 0.5}},
        {"key": "bool", "value": {"boolValue": true}},
        {"key": "bytes", "value": {"bytesValue": "AP8="}},
        {"key": "list", "value": {"arrayValue": {"values": [{"intValue": "1"}, {"stringValue": "1"}]}}},
        {"key": "map", "value": {"kvlistValue": {"values": [{"key": "inner", "value": {"boolValue": false}}]}}},
        {"key": "empty", "value": {}},
    ]);
    let trace = |n: u64| format!("{:016x}{n:016x}", start / 1_000_000_000);
    let full = json!({
        "traceId": trace(number),
        "spanId": format!("{:016x}", 1),
        "parentSpanId": format!("{:016x}", 99),
        "traceState": "a=b",
        "flags": 1,
        "name": "full",
        "kind": 3,
        "startTimeUnixNano": start.to_string(),
        "endTimeUnixNano": (start + 5_000_000).to_string(),
        "attributes": attributes,
        "droppedAttributesCount": 1,
        "events": [{"timeUnixNano": (start + 9).to_string(), "name": "event", "attributes": attributes}],
        "droppedEventsCount": 2,
        "links": [{"traceId": trace(1), "spanId": format!("{:016x}", 7), "traceState": "c=d", "attributes": attributes}],
        "droppedLinksCount": 3,
        "status": {"code": 2, "message": "broken"},
    });
    let plain = |n: u64| {
        json!({
            "traceId": trace(number + n % 5),
            "spanId": format!("{:016x}", n),
            "parentSpanId": format!("{:016x}", n / 2),
            "name": format!("operation {}", n % 3),
            "kind": 1 + n % 5,
            "startTimeUnixNano": (start + n * 1_000).to_string(),
            "endTimeUnixNano": (start + n * 3_000).to_string(),
            "attributes": [{"key": "n", "value": {"intValue": n.to_string()}}],
        })
    };
    let spans: Vec<Value> = std::iter::once(full).chain((2..30).map(plain)).collect();
    let service = json!({"key": "service.name", "value": {"stringValue": format!("service {}", number % 2)}});
    json!({"resourceSpans": [{
        "resource": {"attributes": [service, {"key": "host", "value": {"stringValue": "h"}}]},
        "schemaUrl": "resource's",
        "scopeSpans": [{
            "scope": {"name": "scope", "version": "1", "attributes": [{"key": "s", "value": {"intValue": "5"}}]},
            "schemaUrl": "scope's",
            "spans": spans,
        }],
    }]})
}

/// Returns the request paths to record. `first` and `last` are the times of the oldest and the newest request, in
/// nanoseconds.
fn query_paths(first: u64, last: u64) -> Vec<String> {
    let start = first / 1_000 - 1;
    let end = last / 1_000 + 1_000_000_000;
    let [jaeger, logsql] = ["/select/jaeger/api", "/select/logsql/query?query="];
    let mut paths = vec![
        format!("{jaeger}/services"),
        format!("{jaeger}/operations?service=service%200"),
        format!("{logsql}*"),
        format!("{logsql}*%20%7C%20stats%20by%20(name)%20count()%20n,%20quantile(0.9,%20duration)%20q"),
    ];
    let services =
        ["0", "1"].map(|n| format!("{jaeger}/traces?service=service%20{n}&start={start}&end={end}&limit=1000"));
    paths.extend(services);
    paths
}

/// Runs a query and returns the lines of the response. LogsQL returns one line per row.
fn query_lines(server: &Client, tenant: usize, path: &str) -> Vec<Value> {
    let body = as_tenant(server, tenant).try_get_complete(path).expect("an answer");
    let lines = body.lines().map(|line| serde_json::from_str(line).expect("JSON"));
    lines.collect()
}

/// True if `found` contains everything that the release returned. Arrays may be in a different order, and objects may
/// have more fields.
fn value_matches(found: &Value, released: &Value) -> bool {
    match (found, released) {
        (Value::Array(found), Value::Array(released)) => list_matches(found, released),
        (Value::Object(found), Value::Object(released)) => {
            let mut fields = released.iter();
            fields.all(|(name, released)| found.get(name).is_some_and(|found| value_matches(found, released)))
        }
        _ => found == released,
    }
}

fn list_matches(found: &[Value], released: &[Value]) -> bool {
    let has = |released| found.iter().any(|found| value_matches(found, released));
    found.len() == released.len() && released.iter().all(has)
}

fn check_responses(server: &Client, responses_file: &Path) {
    let responses: Vec<RecordedResponse> = serde_json::from_slice(&read_zstd(responses_file)).expect("answers");
    assert!(responses.len() >= 12);
    for RecordedResponse { tenant, path, lines } in responses {
        let found = query_lines(server, tenant, &path);
        assert!(
            list_matches(&found, &lines),
            "{path} of tenant {tenant} is answered otherwise than by the release that stored it.\n\
             released: {}\nnow:      {}",
            Value::from(lines),
            Value::from(found)
        );
    }
}

/// The recorded blocks predate usage records. All of them must be counted, under any grouping.
fn check_usage(server: &Client) {
    let total = |by: &str| query_lines(server, 1, &format!("/select/usage?by={by}"))[0]["total"].clone();
    let tenant = total("tenant");
    let spans = query_lines(server, 1, "/select/logsql/query?query=*").len();
    let bytes = tenant["bytes"].as_u64().expect("bytes");
    assert!(bytes > 0 && tenant["spans"] == spans, "{tenant}");
    for by in ["service", "key", "text"] {
        let found = total(by)["bytes"].as_u64().expect("bytes");
        assert!(found.abs_diff(bytes) * 50 <= bytes, "by {by}: {found}, not {bytes}");
    }
}

fn layout(data: &Path) -> ClusterLayout {
    ClusterLayout {
        storage: NODES,
        slots: PRODUCTION_SLOTS,
        storage_flags: vec![LONG_RETENTION.to_owned()],
        data_dirs: (1..=NODES).map(|node| data.join(node.to_string())).collect(),
        ..ClusterLayout::default()
    }
}

/// Runs `tar` with `input` on its standard input, and returns its standard output.
fn tar(arguments: &[&str], folder: &Path, input: &[u8]) -> Vec<u8> {
    use std::io::Write as _;
    let mut tar = Command::new("tar")
        .args(arguments)
        .current_dir(folder)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("run tar");
    tar.stdin.take().expect("piped").write_all(input).expect("tar reads");
    let output = tar.wait_with_output().expect("tar ends");
    assert!(output.status.success(), "tar {arguments:?}");
    output.stdout
}

fn read_zstd(file: &Path) -> Vec<u8> {
    let packed = std::fs::read(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    zstd::decode_all(packed.as_slice()).expect("a zstd frame")
}

fn unpack(archive: &Path) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary directory");
    tar(&["-x"], folder.path(), &read_zstd(archive));
    folder
}

/// The commit that `VT_RELEASE` names, for the tests that record a release.
pub(crate) struct RecordedRelease {
    pub(crate) commit: String,
    pub(crate) bin_dir: PathBuf,
    /// The release's folder in `tests/released`.
    pub(crate) folder: PathBuf,
}

impl RecordedRelease {
    pub(crate) fn from_environment() -> Self {
        let commit = std::env::var("VT_RELEASE").expect("VT_RELEASE, a commit");
        let bin_dir = release::binary_dir(&commit).expect("the programs of the release");
        let folder = released_dir().join(&commit);
        std::fs::create_dir_all(&folder).expect("a folder");
        Self {
            commit,
            bin_dir,
            folder,
        }
    }
}

fn a_single_node_opens_released_data(release: &Path) {
    let data = unpack(&release.join("single.tar.zst"));
    let server = ServerOptions::default()
        .data_dir(data.path())
        .flag(LONG_RETENTION)
        .start();
    check_responses(&server, &release.join("single.json.zst"));
    check_usage(&server);
    let (status, body) = server.post("/internal/force_merge", "text/plain", b"");
    assert_eq!(status, 200, "{body}");
    check_responses(&server, &release.join("single.json.zst"));
}
test_releases_since!(v0_1_0, a_single_node_opens_released_data);

/// This is often the case for a backup.
fn data_older_than_the_retention_can_be_read(release: &Path) {
    let data = unpack(&release.join("single.tar.zst"));
    let options = ServerOptions::default().data_dir(data.path());
    let server = options.flag("--retentionPeriod=7d").start();
    // Some of the data is still in the WAL.
    flush(&server);
    check_responses(&server, &release.join("single.json.zst"));
}
test_releases_since!(v0_1_0, data_older_than_the_retention_can_be_read);

/// The nodes now have different addresses. One of them was down at the end of the recording, so the others hold hints
/// for it.
fn a_cluster_opens_released_data(release: &Path) {
    let _turn = under_load::acquire_cluster_permit();
    let data = unpack(&release.join("cluster.tar.zst"));
    let cluster = open_cluster(data.path());
    check_responses(&cluster.select[0], &release.join("cluster.json.zst"));
    cluster.wait_for_equal_digests();
}
test_releases_since!(v0_1_0, a_cluster_opens_released_data);

/// Starts a cluster on unpacked data directories, and waits until its responses are complete.
fn open_cluster(data: &Path) -> Cluster {
    let cluster = layout(data).start();
    // Nodes that were killed on another machine assume a power loss, and fetch from each other whatever their WALs
    // may have lost. Until then, responses are marked as partial.
    cluster.wait_in_sync();
    let lacks_nothing = |node: &Server| node.get("/internal/digest").0 == 200;
    cluster.wait("no node lacks spans", || cluster.storage.iter().all(lacks_nothing));
    let is_complete = || !cluster.select[0].is_partial("/select/jaeger/api/services");
    cluster.wait("the select node reaches all spans", is_complete);
    cluster
}

/// Reads the JSON file that [`write_archives`] has written.
fn read_record<T: DeserializeOwned>(release: &Path, name: &str) -> T {
    let file = release.join(format!("{name}.json.zst"));
    serde_json::from_slice(&read_zstd(&file)).expect("a record")
}

fn write_archives(release: &Path, name: &str, data: &Path, responses: &impl Serialize) {
    let packed = tar(&["-c", "--exclude=LOG*", "--sort=name", "."], data, b"");
    let responses = serde_json::to_vec(responses).expect("JSON");
    for (kind, bytes) in [("tar", packed), ("json", responses)] {
        let packed = zstd::encode_all(bytes.as_slice(), 19).expect("a zstd frame");
        std::fs::write(release.join(format!("{name}.{kind}.zst")), packed).expect("a file");
    }
}

fn record_responses(server: &Client, paths: &[String]) -> Vec<RecordedResponse> {
    let tenants = [0, 1].into_iter();
    let requests = tenants.flat_map(|tenant| paths.iter().map(move |path| (tenant, path.clone())));
    let responses = requests.map(|(tenant, path)| RecordedResponse {
        lines: query_lines(server, tenant, &path),
        tenant,
        path,
    });
    responses.collect()
}

fn flush(server: &Server) {
    let (status, body) = server.post("/internal/force_flush", "text/plain", b"");
    assert_eq!(status, 200, "{body}");
}

#[test]
#[ignore = "makes the directories of the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_data() {
    let RecordedRelease { bin_dir, folder, .. } = RecordedRelease::from_environment();
    let paths = query_paths(DAYS[0], DAYS[1]);

    let data = tempfile::tempdir().expect("a temporary directory");
    let options = ServerOptions::default().binary_dir(&bin_dir).data_dir(data.path());
    let mut server = options.flag(LONG_RETENTION).start();
    send(&server, 1);
    flush(&server);
    // These stay in the WAL.
    send(&server, 2);
    let responses = record_responses(&server, &paths);
    server.kill();
    write_archives(&folder, "single", data.path(), &responses);

    let data = tempfile::tempdir().expect("a temporary directory");
    let layout = ClusterLayout {
        binary_dir: Some(bin_dir),
        ..layout(data.path())
    };
    let mut cluster: Cluster = layout.start();
    send(&cluster.insert[0], 1);
    cluster.storage.iter().for_each(flush);
    send(&cluster.insert[0], 2);
    cluster.storage[2].kill();
    send(&cluster.insert[0], 3);
    let responses = record_responses(&cluster.select[0], &paths);
    cluster.storage.iter_mut().for_each(Server::kill);
    write_archives(&folder, "cluster", data.path(), &responses);
}
