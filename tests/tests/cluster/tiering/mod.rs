//! Tiering of old partitions to a bucket, which here is a local directory or a server backed by one. Every complete
//! response is the same before, during and after the move, regardless of crashes and failures.

mod long;
mod mock_s3;
mod seaweedfs;
#[allow(dead_code, reason = "the tests of vtstorage use the rest")]
#[path = "../../../../vtstorage/object-storage/src/tests/server.rs"]
mod server;
mod unreadable;

use super::secret::PlantedSecret;
use common_model::date::Date;
use common_model::time::UnixNanos;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Otlp;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tests::cluster::Cluster;
use tests::load::{attribute, request_for_service};
use tests::process::{Client, Server, TEST_TIMEOUT};
use tests::vtctl::vtctl_json;

/// Ages, in days, of the partitions in which traces begin. With `--bucket.after=2d`, age 3 is the newest partition in
/// the bucket, and age 4 is the newest that is evicted from disk.
const AGES: [u32; 6] = [9, 5, 4, 3, 2, 0];
const TRACES_PER_DAY: u32 = 20;
/// The trace that contains the secret. It is in the oldest partition.
const LEAKY_TRACE: u32 = 9 * TRACES_PER_DAY + 1;
const NO_PARTIAL_RESPONSE: &str = "allow_partial_response=0";

/// Polls `check` until it succeeds. Panics with its last error on timeout.
fn eventually<T>(mut check: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        match check() {
            Ok(found) => return found,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn ensure(condition: bool, context: impl std::fmt::Debug) -> Result<(), String> {
    condition.then_some(()).ok_or_else(|| format!("{context:?}"))
}

/// Test traces and a bucket directory. Each trace has a client span and two server spans. In every fifth trace,
/// midnight falls between the client span and the server spans.
struct TieringFixture {
    today: Date,
    /// Long enough that no codec gains anything by compressing the page that contains it.
    secret: PlantedSecret,
    bucket: TempDir,
}

/// Request paths and their responses from all query APIs, normalized so that the order of items does not matter.
type ApiResponses = Vec<(String, Vec<String>)>;

impl TieringFixture {
    fn new() -> Self {
        Self {
            today: UnixNanos::now().day(),
            secret: PlantedSecret((0..16).flat_map(|seed| PlantedSecret::new(seed).0).collect()),
            bucket: tempfile::tempdir().unwrap(),
        }
    }

    fn bucket_flags(&self) -> [String; 3] {
        let url = format!("--bucket.url=file://{}", self.bucket.path().display());
        [url, "--bucket.after=2d".into(), "--bucket.localCopyPeriod=0s".into()]
    }

    fn span(&self, trace: u32, number: u32) -> Span {
        let age = trace / TRACES_PER_DAY;
        let day = self.today - age + u32::from(number > 0 && age > 0 && trace.is_multiple_of(5));
        let start = day.start().0 + u64::from(trace * 1_000 + number * 100);
        let secret = ((trace, number) == (LEAKY_TRACE, 1))
            .then(|| attribute("password", Otlp::BytesValue(self.secret.0.clone())));
        Span {
            trace_id: u128::from(trace + 1).to_be_bytes().into(),
            span_id: u64::from(number + 1).to_be_bytes().into(),
            parent_span_id: Vec::from_iter((number > 0).then(|| u64::from(number).to_be_bytes())).concat(),
            name: format!("step{number}of{age}"),
            kind: if number == 0 { 3 } else { 2 },
            start_time_unix_nano: start,
            end_time_unix_nano: start + u64::from(trace + 1) * 1_000,
            attributes: secret.into_iter().collect(),
            ..Span::default()
        }
    }

    fn send(&self, insert: &Client, ages: &[u32]) {
        let traces = || {
            ages.iter()
                .flat_map(|age| age * TRACES_PER_DAY..(age + 1) * TRACES_PER_DAY)
        };
        let service_request =
            |service, number| request_for_service(service, traces().map(|trace| self.span(trace, number)).collect());
        let body = [
            service_request("front", 0),
            service_request("back", 1),
            service_request("back", 2),
        ]
        .map(|request| request.encode_to_vec());
        eventually(|| {
            let status = insert.try_post("/v1/traces", "application/x-protobuf", &body.concat());
            ensure(status == Some(200), status)
        });
    }

    /// Returns the time range, in seconds, from the start of the day of this age to the end of today.
    fn range_since(&self, age: u32) -> (u64, u64) {
        let seconds = |day: Date| day.start().0 / 1_000_000_000;
        (seconds(self.today - age), seconds(self.today + 1))
    }

    fn query_paths(&self, age: u32) -> Vec<String> {
        let (start, end) = self.range_since(age);
        let range = format!("start={start}&end={end}");
        let parent = "%7Bkind=client%7D%3E%7Bkind=server%7D";
        let lookback = format!("endTs={end}000&lookback={}000", end - start);
        let by_id = AGES.into_iter().filter(|trace_age| *trace_age <= age);
        let by_id = by_id.map(|age| format!("jaeger/api/traces/{:032x}?", age * TRACES_PER_DAY + 1));
        let others = [
            format!("logsql/query?query=*&{range}"),
            format!("logsql/query?query=*%7Cstats%20by(name)count(),sum(duration)&{range}"),
            format!("logsql/field_names?query=*&{range}"),
            format!("tempo/api/search?q={parent}&limit=500&{range}"),
            format!("tempo/api/metrics/query?q=%7B%7D%7Ccount_over_time()by(name)&{range}"),
            format!("jaeger/api/traces?service=back&limit=500&start={start}000000&end={end}000000"),
            format!("jaeger/api/dependencies?{lookback}"),
            "jaeger/api/services/back/operations?".to_owned(),
        ];
        by_id
            .chain(others)
            .map(|path| format!("/select/{path}&{NO_PARTIAL_RESPONSE}"))
            .collect()
    }

    /// Queries the partitions up to `age` days old. Fails if a response is incomplete.
    fn query_all(&self, select: &Client, age: u32) -> Result<ApiResponses, String> {
        let query = |path: String| match select.try_get(&path) {
            Some((200, body)) => Ok((
                path,
                body.lines().map(normalize_json).collect::<BTreeSet<_>>(),
                body.lines().count(),
            )),
            response => Err(format!("{path}: {response:?}")),
        };
        let append_line_count = |(path, lines, count)| {
            (
                path,
                Vec::from_iter(lines).into_iter().chain([format!("{count}")]).collect(),
            )
        };
        self.query_paths(age)
            .into_iter()
            .map(|path| query(path).map(append_line_count))
            .collect()
    }

    /// Returns the reference responses, taken while all partitions are still on disk.
    fn baseline_responses(&self, select: &Client) -> ApiResponses {
        let all = u64::from(TRACES_PER_DAY) * 3 * AGES.len() as u64;
        eventually(|| ensure(count_spans(select) == Ok(all), count_spans(select)));
        eventually(|| self.query_all(select, 10))
    }

    /// Fails if no complete responses are available now. Panics if they differ from `expected`.
    fn check(&self, select: &Client, expected: &ApiResponses) -> Result<(), String> {
        for (found, expected) in self.query_all(select, 10)?.iter().zip(expected) {
            // Right after a restore, a response says that it may be incomplete.
            let (path, lines) = found;
            let awaits_adoption = lines.iter().any(|line| line.contains("not yet adopted"));
            ensure(!awaits_adoption, format!("{path} awaits an adoption"))?;
            assert_eq!(found, expected);
        }
        Ok(())
    }

    /// Succeeds if the partitions due for eviction are in the bucket and on none of these nodes.
    fn check_tiered(&self, nodes: &[&Server]) -> Result<(), String> {
        nodes.iter().try_for_each(|node| {
            let (_, report) = node.try_get("/cluster/bucket").ok_or("no response")?;
            let report: Value = serde_json::from_str(&report).unwrap();
            let days = report["days"].as_array().cloned().unwrap_or_default();
            let date = (self.today - 4).to_string();
            let is_evicted = days.iter().any(|day| day["day"] == *date && day["on_disks"] == false);
            ensure(is_evicted && report["days_waiting"] == 0, &report)?;
            // At most the rows of the three newest partitions with spans, plus those of traces that began the day
            // before.
            let rows = node.metric("vt_storage_rows");
            let max_rows = f64::from(10 * TRACES_PER_DAY);
            ensure(rows.is_some_and(|rows| rows < max_rows), rows)
        })
    }

    /// Waits for tiering and garbage collection to finish. Every complete response in the meantime must be correct.
    fn wait_until_tiered(&self, cluster: &Cluster, expected: &ApiResponses) {
        eventually(|| {
            let query_result = self.check(&cluster.select[0], expected);
            self.check_tiered(&Vec::from_iter(&cluster.storage)).and(query_result)
        });
        eventually(|| self.check_garbage_collected(&cluster.storage[0]));
    }

    /// Returns the objects in a store's folder, grouped by partition folder.
    fn objects(&self, node: &Server) -> Vec<(String, Vec<PathBuf>)> {
        let folder = self.bucket.path().join(bucket_folder(node));
        let name = |day: &PathBuf| day.file_name().unwrap().to_string_lossy().into_owned();
        let days = entries(&folder).into_iter().map(|day| (name(&day), entries(&day)));
        days.filter(|(_, objects)| !objects.is_empty()).collect()
    }

    /// Succeeds if the bucket has exactly the partitions that the store knows, each with one partition record and no
    /// objects beyond its reported size.
    fn check_garbage_collected(&self, node: &Server) -> Result<(), String> {
        let report = node.get_json("/cluster/bucket");
        let days = report["days"].as_array().unwrap();
        let objects = self.objects(node);
        ensure(days.len() == objects.len(), (&report, &objects))?;
        days.iter().zip(&objects).try_for_each(|(day, (date, objects))| {
            let with_extension =
                |kind: &'static str| objects.iter().filter(move |path| path.extension().unwrap() == kind);
            let bytes: u64 = with_extension("spans")
                .filter_map(|path| Some(path.metadata().ok()?.len()))
                .sum();
            let runs = with_extension("manifest").count();
            let records = with_extension("day").count();
            let is_exact = day["bytes"] == bytes && records == 1 && objects.len() == 2 * runs + 1;
            ensure(day["day"] == **date && is_exact, (day, objects))
        })
    }

    /// Makes the bucket appear empty until the returned guard is dropped.
    fn hide_bucket(&self) -> HiddenBucketGuard<'_> {
        let elsewhere = tempfile::tempdir().unwrap();
        move_all(self.bucket.path(), elsewhere.path());
        HiddenBucketGuard(self.bucket.path(), elsewhere)
    }
}

/// The bucket directory and the temporary directory that holds its contents. Moves the contents back on drop.
struct HiddenBucketGuard<'a>(&'a Path, TempDir);

impl Drop for HiddenBucketGuard<'_> {
    fn drop(&mut self) {
        move_all(self.1.path(), self.0);
    }
}

fn move_all(from: &Path, to: &Path) {
    for path in entries(from) {
        std::fs::rename(&path, to.join(path.file_name().unwrap())).unwrap();
    }
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect()
}

fn bucket_folder(node: &Server) -> String {
    node.get_json("/cluster/bucket")["folder"].as_str().unwrap().to_owned()
}

/// Normalizes a line of JSON: sorts all arrays and removes the `metrics` fields, which report how much was read.
fn normalize_json(line: &str) -> String {
    fn sort(value: &mut Value) {
        match value {
            Value::Array(items) => {
                items.iter_mut().for_each(sort);
                items.sort_by_cached_key(Value::to_string);
            }
            Value::Object(fields) => {
                fields.remove("metrics");
                fields.values_mut().for_each(sort);
            }
            _ => {}
        }
    }
    let mut value = serde_json::from_str(line).unwrap();
    sort(&mut value);
    value.to_string()
}

/// Counts all spans of the client's tenant.
fn count_spans(select: &Client) -> Result<u64, String> {
    match select.try_get(&format!(
        "/select/logsql/query?query=*%7Ccount()n&{NO_PARTIAL_RESPONSE}"
    )) {
        Some((200, body)) => Ok(serde_json::from_str::<Value>(&body).unwrap()["n"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()),
        response => Err(format!("{response:?}")),
    }
}

fn run_admin_command(node: &Server, command: &str) -> Value {
    let command = format!("{command} --yes --addr {}", node.http_addr());
    vtctl_json(&command.split(' ').collect::<Vec<_>>())
}

/// Returns the `vtctl` command that erases the trace with the secret.
fn erase_command() -> String {
    format!("erase traces --logsql trace_id:={:032x} --count 1", LEAKY_TRACE + 1)
}

fn check_erasure_done(select: &Server) -> Result<(), String> {
    let (_, record) = select.try_get("/select/erase/1").ok_or("no response")?;
    ensure(
        serde_json::from_str::<Value>(&record).unwrap()["state"] == "done",
        &record,
    )
}
