//! Old days move to a bucket, which is a folder here, or a server over that. Every complete answer is the same before, during and after
//! that, whatever stops or fails meanwhile.

mod long;
mod on_s3;
mod on_seaweedfs;
#[allow(dead_code, reason = "the tests of vtstorage use the rest")]
#[path = "../../../../vtstorage/src/bucket/tests/server.rs"]
mod server;
mod unreadable;

use super::secret::Secret;
use common::date::Date;
use common::time::{NANOS_PER_DAY, UnixNanos};
use opentelemetry_proto::tonic::common::v1::any_value::Value as Otlp;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tests::cluster::Cluster;
use tests::load::{attribute, request_of};
use tests::process::{Client, PATIENCE, Server};
use tests::vtctl::vtctl_json;

/// The days on which traces begin, by their age. With `--bucket.after=2d`, the third is the newest in the bucket, and the fourth the
/// newest that leaves the disks.
const AGES: [u32; 6] = [9, 5, 4, 3, 2, 0];
const TRACES_A_DAY: u32 = 20;
/// Of the oldest day.
const LEAKY_TRACE: u32 = 9 * TRACES_A_DAY + 1;
const WHOLE: &str = "allow_partial_response=0";

/// Until `look` finds nothing wrong.
fn wait<T>(mut look: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match look() {
            Ok(found) => return found,
            Err(wrong) => assert!(Instant::now() < deadline, "{wrong}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn ensure(holds: bool, otherwise: impl std::fmt::Debug) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| format!("{otherwise:?}"))
}

/// Traces of a client and two spans of its server. In each fifth one, midnight comes between them.
struct Days {
    today: u32,
    /// So long that no codec finds anything to gain in what it shares a page with
    secret: Secret,
    bucket: TempDir,
}

/// What all APIs answer about all days, each in a form that does not depend on the order of parts.
type Answers = Vec<(String, Vec<String>)>;

impl Days {
    fn new() -> Self {
        Self {
            today: UnixNanos::now().day(),
            secret: Secret((0..16).flat_map(|seed| Secret::new(seed).0).collect()),
            bucket: tempfile::tempdir().unwrap(),
        }
    }

    fn flags(&self) -> [String; 3] {
        let url = format!("--bucket.url=file://{}", self.bucket.path().display());
        [url, "--bucket.after=2d".into(), "--bucket.localCopyPeriod=0s".into()]
    }

    fn span(&self, trace: u32, number: u32) -> Span {
        let age = trace / TRACES_A_DAY;
        let day = self.today - age + u32::from(number > 0 && age > 0 && trace.is_multiple_of(5));
        let start = u64::from(day) * NANOS_PER_DAY + u64::from(trace * 1_000 + number * 100);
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
        let traces = || ages.iter().flat_map(|age| age * TRACES_A_DAY..(age + 1) * TRACES_A_DAY);
        let of = |service, number| request_of(service, traces().map(|trace| self.span(trace, number)).collect());
        let body = [of("front", 0), of("back", 1), of("back", 2)].map(|request| request.encode_to_vec());
        wait(|| {
            let status = insert.try_post("/v1/traces", "application/x-protobuf", &body.concat());
            ensure(status == Some(200), status)
        });
    }

    /// In seconds: from the beginning of a day of this age on.
    fn since(&self, age: u32) -> (u64, u64) {
        let seconds = |day: u32| u64::from(day) * 86_400;
        (seconds(self.today - age), seconds(self.today + 1))
    }

    fn questions(&self, age: u32) -> Vec<String> {
        let (start, end) = self.since(age);
        let (range, parent) = (
            format!("start={start}&end={end}"),
            "%7Bkind=client%7D%3E%7Bkind=server%7D",
        );
        let lookback = format!("endTs={end}000&lookback={}000", end - start);
        let by_id = AGES.into_iter().filter(|of| *of <= age);
        let by_id = by_id.map(|age| format!("jaeger/api/traces/{:032x}?", age * TRACES_A_DAY + 1));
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
            .map(|path| format!("/select/{path}&{WHOLE}"))
            .collect()
    }

    /// Of the days up to an age; an error where one is not complete.
    fn answers(&self, select: &Client, age: u32) -> Result<Answers, String> {
        let answer = |path: String| match select.try_get(&path) {
            Some((200, body)) => Ok((
                path,
                body.lines().map(in_order).collect::<BTreeSet<_>>(),
                body.lines().count(),
            )),
            answer => Err(format!("{path}: {answer:?}")),
        };
        let counted = |(path, lines, count)| {
            (
                path,
                Vec::from_iter(lines).into_iter().chain([format!("{count}")]).collect(),
            )
        };
        self.questions(age)
            .into_iter()
            .map(|path| answer(path).map(counted))
            .collect()
    }

    /// As they are while all days are on the disks.
    fn first_answers(&self, select: &Client) -> Answers {
        let all = u64::from(TRACES_A_DAY) * 3 * AGES.len() as u64;
        wait(|| ensure(count(select) == Ok(all), count(select)));
        wait(|| self.answers(select, 10))
    }

    /// Whether there are complete answers now. They are the expected ones then.
    fn check(&self, select: &Client, expected: &Answers) -> Result<(), String> {
        for (found, expected) in self.answers(select, 10)?.iter().zip(expected) {
            assert_eq!(found, expected);
        }
        Ok(())
    }

    /// Whether the days that are to be in the bucket alone are there, and on none of these nodes.
    fn are_moved(&self, nodes: &[&Server]) -> Result<(), String> {
        nodes.iter().try_for_each(|node| {
            let (_, report) = node.try_get("/cluster/bucket").ok_or("no answer")?;
            let report: Value = serde_json::from_str(&report).unwrap();
            let days = report["days"].as_array().cloned().unwrap_or_default();
            let date = Date(self.today - 4).to_string();
            let has_left = days.iter().any(|of| of["day"] == *date && of["on_disks"] == false);
            ensure(has_left && report["days_waiting"] == 0, &report)?;
            // Those of the three newest days of spans, and those that went on from the day before, at most.
            let (rows, most) = (node.metric("vt_storage_rows"), f64::from(10 * TRACES_A_DAY));
            ensure(rows.is_some_and(|rows| rows < most), rows)
        })
    }

    /// Whatever is complete meanwhile is right.
    fn wait_until_moved(&self, cluster: &Cluster, answers: &Answers) {
        wait(|| {
            let is_answered = self.check(&cluster.select[0], answers);
            self.are_moved(&Vec::from_iter(&cluster.storage)).and(is_answered)
        });
        wait(|| self.is_swept(&cluster.storage[0]));
    }

    /// The objects in a store's folder, by the day's folder.
    fn objects(&self, node: &Server) -> Vec<(String, Vec<PathBuf>)> {
        let folder = self.bucket.path().join(folder_of(node));
        let name = |day: &PathBuf| day.file_name().unwrap().to_string_lossy().into_owned();
        let days = entries(&folder).into_iter().map(|day| (name(&day), entries(&day)));
        days.filter(|(_, objects)| !objects.is_empty()).collect()
    }

    /// Whether the bucket has just the days that the store knows, each with one record, and no more objects than their size says.
    fn is_swept(&self, node: &Server) -> Result<(), String> {
        let report = node.get_json("/cluster/bucket");
        let (days, objects) = (report["days"].as_array().unwrap(), self.objects(node));
        ensure(days.len() == objects.len(), (&report, &objects))?;
        days.iter().zip(&objects).try_for_each(|(day, (date, objects))| {
            let of_kind = |kind: &'static str| objects.iter().filter(move |path| path.extension().unwrap() == kind);
            let bytes: u64 = of_kind("spans")
                .filter_map(|path| Some(path.metadata().ok()?.len()))
                .sum();
            let (runs, records) = (of_kind("manifest").count(), of_kind("day").count());
            let is_exact = day["bytes"] == bytes && records == 1 && objects.len() == 2 * runs + 1;
            ensure(day["day"] == **date && is_exact, (day, objects))
        })
    }

    /// Has the bucket seem empty for as long as the result is held.
    fn take_away(&self) -> Away<'_> {
        let elsewhere = tempfile::tempdir().unwrap();
        move_all(self.bucket.path(), elsewhere.path());
        Away(self.bucket.path(), elsewhere)
    }
}

struct Away<'a>(&'a Path, TempDir);

impl Drop for Away<'_> {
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

fn folder_of(node: &Server) -> String {
    node.get_json("/cluster/bucket")["folder"].as_str().unwrap().to_owned()
}

/// A line of JSON with all its lists sorted, and without what says how much was read.
fn in_order(line: &str) -> String {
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

/// All spans of the client's tenant.
fn count(select: &Client) -> Result<u64, String> {
    match select.try_get(&format!("/select/logsql/query?query=*%7Ccount()n&{WHOLE}")) {
        Some((200, body)) => Ok(serde_json::from_str::<Value>(&body).unwrap()["n"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()),
        answer => Err(format!("{answer:?}")),
    }
}

fn order(node: &Server, words: &str) -> Value {
    let words = format!("{words} --yes --addr {}", node.http_addr());
    vtctl_json(&words.split(' ').collect::<Vec<_>>())
}

/// The order of `vtctl` that erases the trace with the secret.
fn erasure() -> String {
    format!("erase traces --logsql trace_id:={:032x} --count 1", LEAKY_TRACE + 1)
}

fn is_erased(select: &Server) -> Result<(), String> {
    let (_, record) = select.try_get("/select/erase/1").ok_or("no answer")?;
    ensure(
        serde_json::from_str::<Value>(&record).unwrap()["state"] == "done",
        &record,
    )
}
