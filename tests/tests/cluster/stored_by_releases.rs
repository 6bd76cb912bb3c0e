//! Data directories as an earlier release has left them: today's programs open them, and answer as it did. `tests/released` has
//! them, and says how another one is made.

pub(crate) mod deployment;
mod lifecycle;

use super::under_load;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tests::cluster::{Cluster, Layout};
use tests::process::{Client, Options, Server};
use tests::release;

/// They are older each year.
const FOR_EVER: &str = "--retentionPeriod=100y";
/// 2025-01-05 and the day after it, at noon, in nanoseconds.
const DAYS: [u64; 2] = [1_736_078_400_000_000_000, 1_736_164_800_000_000_000];
/// Account and project.
const TENANTS: [[&str; 2]; 2] = [["0", "0"], ["7", "9"]];
const NODES: usize = 3;

/// A question to the release, and its answer.
#[derive(Serialize, Deserialize)]
struct Answered {
    tenant: usize,
    path: String,
    answer: Vec<Value>,
}

pub(crate) fn released() -> PathBuf {
    // Cargo says it to tests, too: they may have been built elsewhere.
    let root = std::env::var("CARGO_MANIFEST_DIR").unwrap_or_else(|_| env!("CARGO_MANIFEST_DIR").into());
    PathBuf::from(root).join("released")
}

fn as_tenant(server: &Client, tenant: usize) -> Client {
    let [account, project] = TENANTS[tenant];
    server.with_headers(&[("AccountID", account), ("ProjectID", project)])
}

/// Spans with everything that a span may have, and some more, of each tenant on each day. `part` tells requests apart.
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

/// `first` and `last` are the times of the oldest and the newest request, in nanoseconds.
fn questions(first: u64, last: u64) -> Vec<String> {
    let start = first / 1_000 - 1;
    let end = last / 1_000 + 1_000_000_000;
    let [jaeger, logsql] = ["/select/jaeger/api", "/select/logsql/query?query="];
    let mut questions = vec![
        format!("{jaeger}/services"),
        format!("{jaeger}/operations?service=service%200"),
        format!("{logsql}*"),
        format!("{logsql}*%20%7C%20stats%20by%20(name)%20count()%20n,%20quantile(0.9,%20duration)%20q"),
    ];
    let services =
        ["0", "1"].map(|n| format!("{jaeger}/traces?service=service%20{n}&start={start}&end={end}&limit=1000"));
    questions.extend(services);
    questions
}

/// The answer's lines: LogsQL gives one for each row.
fn ask(server: &Client, tenant: usize, path: &str) -> Vec<Value> {
    let body = as_tenant(server, tenant).try_complete(path).expect("an answer");
    let lines = body.lines().map(|line| serde_json::from_str(line).expect("JSON"));
    lines.collect()
}

/// Whether all that the release said is there. Lists may have another order, and objects more fields.
fn says(found: &Value, released: &Value) -> bool {
    match (found, released) {
        (Value::Array(found), Value::Array(released)) => say(found, released),
        (Value::Object(found), Value::Object(released)) => {
            let mut fields = released.iter();
            fields.all(|(name, released)| found.get(name).is_some_and(|found| says(found, released)))
        }
        _ => found == released,
    }
}

fn say(found: &[Value], released: &[Value]) -> bool {
    let has = |released| found.iter().any(|found| says(found, released));
    found.len() == released.len() && released.iter().all(has)
}

fn check(server: &Client, answers: &Path) {
    let answers: Vec<Answered> = serde_json::from_slice(&unpacked(answers)).expect("answers");
    assert!(answers.len() >= 12);
    for Answered { tenant, path, answer } in answers {
        let found = ask(server, tenant, &path);
        assert!(
            say(&found, &answer),
            "{path} of tenant {tenant} is answered otherwise than by the release that stored it.\n\
             released: {}\nnow:      {}",
            Value::from(answer),
            Value::from(found)
        );
    }
}

/// Their blocks were written before there was usage. All of them count, however they are divided.
fn check_usage(server: &Client) {
    let total = |by: &str| ask(server, 1, &format!("/select/usage?by={by}"))[0]["total"].clone();
    let (tenant, spans) = (total("tenant"), ask(server, 1, "/select/logsql/query?query=*").len());
    let bytes = tenant["bytes"].as_u64().expect("bytes");
    assert!(bytes > 0 && tenant["spans"] == spans, "{tenant}");
    for by in ["service", "key", "text"] {
        let found = total(by)["bytes"].as_u64().expect("bytes");
        assert!(found.abs_diff(bytes) * 50 <= bytes, "by {by}: {found}, not {bytes}");
    }
}

fn layout(data: &Path) -> Layout {
    Layout {
        storage: NODES,
        storage_flags: vec![FOR_EVER.to_owned()],
        data: (1..=NODES).map(|node| data.join(node.to_string())).collect(),
        ..Layout::default()
    }
}

/// Runs `tar` with what is to come in or out of it.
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

fn unpacked(file: &Path) -> Vec<u8> {
    let packed = std::fs::read(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    zstd::decode_all(packed.as_slice()).expect("a zstd frame")
}

fn unpack(archive: &Path) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary directory");
    tar(&["-x"], folder.path(), &unpacked(archive));
    folder
}

/// The releases whose directories are stored.
fn releases() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(released()).expect("tests/released");
    let folders: Vec<PathBuf> = entries
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.is_dir())
        .collect();
    assert!(!folders.is_empty());
    folders
}

/// The releases that have this file. Earlier ones lack the features that it is about.
pub(crate) fn releases_with(file: &str) -> Vec<PathBuf> {
    let mut folders = releases();
    folders.retain(|folder| folder.join(file).exists());
    assert!(!folders.is_empty(), "no release has {file}");
    folders
}

/// The commit that `VT_RELEASE` names, for the tests that record a release.
pub(crate) struct RecordedRelease {
    pub(crate) commit: String,
    pub(crate) programs: PathBuf,
    /// Its folder in `tests/released`
    pub(crate) folder: PathBuf,
}

impl RecordedRelease {
    pub(crate) fn from_environment() -> Self {
        let commit = std::env::var("VT_RELEASE").expect("VT_RELEASE, a commit");
        let programs = release::programs(&commit).expect("the programs of the release");
        let folder = released().join(&commit);
        std::fs::create_dir_all(&folder).expect("a folder");
        Self {
            commit,
            programs,
            folder,
        }
    }
}

#[test]
fn a_single_node_opens_them() {
    for release in releases() {
        let data = unpack(&release.join("single.tar.zst"));
        let server = Options::default().data_dir(data.path()).flag(FOR_EVER).start();
        check(&server, &release.join("single.json.zst"));
        check_usage(&server);
        let (status, body) = server.post("/internal/force_merge", "text/plain", b"");
        assert_eq!(status, 200, "{body}");
        check(&server, &release.join("single.json.zst"));
    }
}

/// As a backup often is.
#[test]
fn what_is_older_than_the_retention_can_be_read() {
    for release in releases() {
        let data = unpack(&release.join("single.tar.zst"));
        let options = Options::default().data_dir(data.path());
        let server = options.flag("--retentionPeriod=7d").start();
        // Some of it is in the log still.
        flush(&server);
        check(&server, &release.join("single.json.zst"));
    }
}

/// Their nodes have other addresses than they had. One of them was away at the end: what it missed is kept for it on the others.
#[test]
fn a_cluster_opens_them() {
    let _turn = under_load::turn();
    for release in releases() {
        let data = unpack(&release.join("cluster.tar.zst"));
        let cluster = layout(data.path()).start();
        // Nodes that were killed on another machine take that for a power cut, and ask each other for what their logs may have lost.
        // Until then answers say that they are partial.
        cluster.wait_in_sync();
        let lacks_nothing = |node: &Server| node.get("/internal/digest").0 == 200;
        cluster.wait("no node lacks spans", || cluster.storage.iter().all(lacks_nothing));
        let is_whole = || !cluster.select[0].is_partial("/select/jaeger/api/services");
        cluster.wait("the select node reaches all spans", is_whole);
        check(&cluster.select[0], &release.join("cluster.json.zst"));
        cluster.wait_for_equal_digests();
    }
}

fn write(release: &Path, name: &str, data: &Path, answers: &impl Serialize) {
    let packed = tar(&["-c", "--exclude=LOG*", "--sort=name", "."], data, b"");
    let answers = serde_json::to_vec(answers).expect("JSON");
    for (kind, bytes) in [("tar", packed), ("json", answers)] {
        let packed = zstd::encode_all(bytes.as_slice(), 19).expect("a zstd frame");
        std::fs::write(release.join(format!("{name}.{kind}.zst")), packed).expect("a file");
    }
}

fn answers(server: &Client, questions: &[String]) -> Vec<Answered> {
    let tenants = [0, 1].into_iter();
    let asked = tenants.flat_map(|tenant| questions.iter().map(move |path| (tenant, path.clone())));
    let answered = asked.map(|(tenant, path)| Answered {
        answer: ask(server, tenant, &path),
        tenant,
        path,
    });
    answered.collect()
}

fn flush(server: &Server) {
    let (status, body) = server.post("/internal/force_flush", "text/plain", b"");
    assert_eq!(status, 200, "{body}");
}

#[test]
#[ignore = "makes the directories of the release that VT_RELEASE names: see tests/released/README.md"]
fn store_what_a_release_leaves() {
    let RecordedRelease { programs, folder, .. } = RecordedRelease::from_environment();
    let questions = questions(DAYS[0], DAYS[1]);

    let data = tempfile::tempdir().expect("a temporary directory");
    let options = Options::default().from_folder(&programs).data_dir(data.path());
    let mut server = options.flag(FOR_EVER).start();
    send(&server, 1);
    flush(&server);
    // These stay in the log.
    send(&server, 2);
    let answered = answers(&server, &questions);
    server.kill();
    write(&folder, "single", data.path(), &answered);

    let data = tempfile::tempdir().expect("a temporary directory");
    let layout = Layout {
        programs: Some(programs),
        ..layout(data.path())
    };
    let mut cluster: Cluster = layout.start();
    send(&cluster.insert[0], 1);
    cluster.storage.iter().for_each(flush);
    send(&cluster.insert[0], 2);
    cluster.storage[2].kill();
    send(&cluster.insert[0], 3);
    let answered = answers(&cluster.select[0], &questions);
    cluster.storage.iter_mut().for_each(Server::kill);
    write(&folder, "cluster", data.path(), &answered);
}
