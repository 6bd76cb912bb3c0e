//! Intervals that are computed, kept, sent and taken.

mod graph;
mod turns;

use super::message::{WriteRequest, bodies};
use super::queue::Queue;
use super::rules::Rules;
use super::sender::{Outcome, Sender};
use super::totals::Totals;
use super::writer::Writer;
use super::*;
use crate::SelectConfig;
use crate::prometheus::metric::{Family, METRICS};
use crate::query::QueryRunner;
use axum::Router;
use axum::body::Bytes;
use axum::extract::Path as Part;
use axum::http::StatusCode;
use axum::routing::post;
use common::contract::{BatchWrite, SpanSink as _};
use common::ids::{RequestId, SpanId, TenantId, TraceId};
use common::memory::MemoryStore;
use common::otlp::encode::{by_origin, protobuf};
use common::schedule::WorkPool;
use common::span::Span;
use common::time::UnixNanos;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A full minute, in milliseconds.
const START: i64 = 1_755_849_600_000;

async fn api(minutes: u8) -> Arc<PrometheusApi> {
    api_since(START, minutes).await
}

/// A span in each minute from `first` on, in milliseconds.
async fn api_since(first: i64, minutes: u8) -> Arc<PrometheusApi> {
    let span = |minute: u8| {
        let start = UnixNanos::from_millis(first.cast_unsigned() + u64::from(minute) * 60_000 + 10);
        Span {
            trace_id: TraceId([minute + 1; 16]),
            span_id: SpanId([1; 8]),
            name: "GET".into(),
            start,
            end: UnixNanos(start.0 + 5_000_000),
            ..Span::default()
        }
    };
    let spans: Vec<Span> = (0..minutes).map(span).collect();
    api_of(&spans, &SelectConfig::default()).await
}

async fn api_of(spans: &[Span], config: &SelectConfig) -> Arc<PrometheusApi> {
    let store = MemoryStore::new();
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(1),
        otlp: protobuf(by_origin(spans)).into(),
    };
    store.write(batch).await.unwrap();
    let pool = Arc::new(WorkPool::new("test", 1).unwrap());
    let runner = QueryRunner::new(config, Arc::new(store), pool);
    Arc::new(PrometheusApi::new(config, runner.into()))
}

const RULES: &str = r#"
labels = {cluster = "eu"}
headers = {X-Scope-OrgID = "shop"}

[[series]]
name = "calls_total"
query = "sum by (span_name) (increase(traces_spanmetrics_calls_total[$interval]))"
counter = true

[[series]]
name = "p90"
query = "histogram_quantile(0.9, sum by (span_name, le) (rate(traces_spanmetrics_latency_bucket[$interval])))"
"#;

async fn writer(directory: &Path) -> (Writer, Arc<Queue>) {
    writer_of(directory, RULES.parse().unwrap()).await
}

async fn writer_of(directory: &Path, rules: Rules) -> (Writer, Arc<Queue>) {
    let queue = Arc::new(Queue::open(directory, 1 << 20).unwrap());
    let config = RemoteWriteConfig::default();
    let writer = Writer::new(&config, rules, api(3).await, queue.clone()).unwrap();
    (writer, queue)
}

/// Names, values and times of the samples that a request has.
fn samples(request: &[u8]) -> Vec<(String, f64, i64)> {
    let bytes = snap::raw::Decoder::new().decompress_vec(request).unwrap();
    let request = WriteRequest::decode(bytes.as_slice()).unwrap();
    let mut found = Vec::new();
    for series in request.series {
        let labels = series
            .labels
            .iter()
            .map(|label| format!("{}={}", label.name, label.value));
        let labels: Vec<String> = labels.collect();
        assert!(labels.is_sorted(), "{labels:?}");
        let samples = series.samples.iter();
        found.extend(samples.map(|sample| (labels.join(" "), sample.value, sample.timestamp)));
    }
    found
}

#[tokio::test]
async fn counters_go_on_after_a_restart_and_what_waits_is_sent_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let minute = |number: i64| START + number * 60_000;
    let (mut first, _) = writer(directory.path()).await;
    assert_eq!(
        first.next_end(UnixNanos::from_millis(minute(7).cast_unsigned() + 5)),
        minute(7)
    );
    first.write(minute(1)).await.unwrap();
    drop(first);
    let (mut second, queue) = writer(directory.path()).await;
    assert_eq!(
        second.next_end(UnixNanos::from_millis(minute(7).cast_unsigned())),
        minute(2)
    );
    second.write(minute(2)).await.unwrap();

    let (requests, mut taken) = tokio::sync::mpsc::channel(16);
    // The first request fails, and has to come again.
    let fails = Arc::new(AtomicBool::new(true));
    let receive = move |headers: axum::http::HeaderMap, body: Bytes| async move {
        if fails.swap(false, Ordering::Relaxed) {
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        let is_right = headers["x-scope-orgid"] == "shop" && headers["content-encoding"] == "snappy";
        requests.try_send((is_right, body.to_vec())).unwrap();
        StatusCode::NO_CONTENT
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/api/v1/write", listener.local_addr().unwrap());
    let served = axum::serve(listener, Router::new().route("/api/v1/write", post(receive)));
    let server = tokio::spawn(served.into_future());
    let sender = Sender::new(&url, RULES.parse::<Rules>().unwrap(), queue).unwrap();
    let sending = tokio::spawn(sender.run());
    let mut found = Vec::new();
    for _ in 0..2 {
        let (is_right, request) = taken.recv().await.unwrap();
        assert!(is_right);
        found.push(samples(&request));
    }
    sending.abort();
    server.abort();
    let calls = "__name__=calls_total cluster=eu span_name=GET".to_owned();
    let p90 = "__name__=p90 cluster=eu span_name=GET".to_owned();
    let of = |name: &String, value, number| (name.clone(), value, minute(number));
    let before = (calls.clone(), 0.0, START + 1);
    assert_eq!(found[0], [before, of(&calls, 1.0, 1), of(&p90, 0.005, 1)]);
    assert_eq!(found[1], [of(&calls, 2.0, 2), of(&p90, 0.005, 2)]);
}

#[test]
fn all_metrics_that_tempo_names_are_written_by_default() {
    let rules = Rules::default().rules;
    let written: BTreeSet<&str> = rules.iter().map(|rule| rule.name.as_str()).collect();
    let of_tempo = METRICS
        .iter()
        .filter(|metric| matches!(metric.of, Family::Spans | Family::Calls));
    assert_eq!(written, of_tempo.map(|metric| metric.name).collect());
}

#[tokio::test]
async fn histograms_are_written_with_their_buckets_without_a_hit() {
    let directory = tempfile::tempdir().unwrap();
    let (mut writer, queue) = writer_of(directory.path(), Rules::default()).await;
    let end = START + 60_000;
    writer.write(end).await.unwrap();
    let (_, request) = queue.first().await.unwrap();
    let buckets = samples(&request).into_iter().filter(|(name, _, at)| {
        let is_of_spans = name.starts_with("__name__=traces_spanmetrics_latency_bucket");
        is_of_spans && *at == end
    });
    let buckets: Vec<(String, f64, i64)> = buckets.collect();
    assert_eq!(buckets.len(), 15, "{buckets:?}");
    for (name, value, _) in buckets {
        // The span took 5 ms.
        let is_hit = !["le=0.002 ", "le=0.004 "].iter().any(|end| name.contains(end));
        assert_eq!(value, f64::from(u8::from(is_hit)), "{name}");
    }
}

#[tokio::test]
async fn a_server_says_when_it_is_asked_again() {
    let busy = |Part(said): Part<String>| async { (StatusCode::SERVICE_UNAVAILABLE, [("retry-after", said)]) };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, Router::new().route("/{said}", post(busy))).into_future());
    let directory = tempfile::tempdir().unwrap();
    let queue = Arc::new(Queue::open(directory.path(), 1).unwrap());
    let now = jiff::Timestamp::now();
    let date = |seconds: i64| {
        let time = now + jiff::SignedDuration::from_secs(seconds);
        time.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string()
    };
    for (said, least, most) in [
        ("25".to_owned(), 25, 25),
        ("600".to_owned(), 600, 600),
        (date(1_000), 900, 1_000),
        (date(-1_000), 0, 0),
        ("soon".to_owned(), 0, 0),
        // Nobody means that.
        ("99999999999".to_owned(), 3_600, 3_600),
    ] {
        let url = format!("http://{address}/{}", said.replace(' ', "%20"));
        let sender = Sender::new(&url, Rules::default(), queue.clone()).unwrap();
        let outcome = tokio::task::spawn_blocking(move || sender.send(&[])).await.unwrap();
        let Outcome::Again(_, delay) = outcome else {
            panic!("{said}: {outcome:?}")
        };
        assert!((least..=most).contains(&delay.as_secs()), "{said}: {delay:?}");
    }
}

#[tokio::test]
async fn the_password_of_a_url_may_have_any_character() {
    let greet = |headers: axum::http::HeaderMap| async move {
        match headers.get("authorization").and_then(|told| told.to_str().ok()) {
            // user:p@ss
            Some("Basic dXNlcjpwQHNz") => StatusCode::NO_CONTENT,
            _ => StatusCode::UNAUTHORIZED,
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://user:p%40ss@{}/write", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().route("/write", post(greet))).into_future());
    let directory = tempfile::tempdir().unwrap();
    let queue = Arc::new(Queue::open(directory.path(), 1).unwrap());
    let sender = Sender::new(&url, Rules::default(), queue).unwrap();
    let outcome = tokio::task::spawn_blocking(move || sender.send(&[])).await.unwrap();
    assert_eq!(outcome, Outcome::Taken);
}

#[tokio::test]
async fn series_that_end_are_marked_once() {
    let directory = tempfile::tempdir().unwrap();
    let written = async |minute: i64| {
        // Each time another process, which did not see the interval before.
        let (mut writer, queue) = writer(directory.path()).await;
        writer.write(START + minute * 60_000).await.unwrap();
        let (name, request) = queue.first().await.unwrap();
        queue.remove(&name).unwrap();
        let quantiles = samples(&request).into_iter().filter(|(name, ..)| name.contains("p90"));
        let quantiles = quantiles.map(|(_, value, at)| (value.to_bits(), (at - START) / 60_000));
        quantiles.collect::<Vec<_>>()
    };
    // The last span is in the third minute.
    assert_eq!(written(3).await, [(0.005f64.to_bits(), 3)]);
    assert_eq!(written(4).await, [(0x7ff0_0000_0000_0002, 4)]);
    assert_eq!(written(5).await, []);
}

#[tokio::test]
async fn a_full_queue_loses_its_oldest_requests() {
    let directory = tempfile::tempdir().unwrap();
    let queue = Queue::open(directory.path(), 10).unwrap();
    for end in 1..4 {
        queue.add(end, &[vec![end as u8; 5]]).unwrap();
    }
    let (name, request) = queue.first().await.unwrap();
    assert_eq!(request, [2; 5]);
    queue.remove(&name).unwrap();
    let queue = Queue::open(directory.path(), 10).unwrap();
    assert_eq!(queue.first().await.unwrap().1, [3; 5]);
}

#[test]
fn counters_begin_with_the_day_and_are_not_written_while_they_are_idle() {
    let mut totals = Totals::default();
    let labels: super::super::label::Labels = [("a".into(), "b".to_owned())].into();
    let mut add = |end: i64, value: Option<f64>| {
        let increases = value.map(|value| (labels.clone(), value)).into_iter().collect();
        let samples = totals.add("x", increases, (end, 60_000)).into_iter();
        samples
            .flat_map(|(_, samples)| samples)
            .map(|sample| (sample.value, sample.timestamp))
            .collect::<Vec<_>>()
    };
    assert_eq!(add(60_000, Some(2.0)), [(0.0, 1), (2.0, 60_000)]);
    assert_eq!(add(120_000, None), [(2.0, 120_000)]);
    assert_eq!(add(180_000, Some(3.0)), [(5.0, 180_000)]);
    assert_eq!(add(2_040_000, None), []);
    assert_eq!(add(2_100_000, Some(1.0)), [(5.0, 2_040_001), (6.0, 2_100_000)]);
    // Nothing is added to a bucket without a hit, but its histogram goes on.
    assert_eq!(add(3_000_000, Some(0.0)), [(6.0, 2_940_001), (6.0, 3_000_000)]);
    let day = 86_400_000;
    assert_eq!(add(day, Some(1.0)), [(6.0, day - 59_999), (7.0, day)]);
    assert_eq!(add(day + 60_000, Some(2.0)), [(0.0, day + 1), (2.0, day + 60_000)]);
}

#[test]
fn files_are_checked() {
    for (text, part) in [
        ("", "series"),
        ("series = [{name = \"a\", query = \"sum(\"}]", "a:"),
        ("series = [{name = \"a\", query = \"1\", kind = 1}]", "kind"),
        (
            "series = [{name = \"a\", query = \"deriv(traces_spanmetrics_calls_total[5m])\"}]",
            "not supported",
        ),
        (
            "[[series]]\nname = \"a\"\nquery = \"traces_spanmetrics_calls_total\"\n\
             [[series]]\nname = \"a\"\nquery = \"traces_spanmetrics_latency_sum\"",
            "a: duplicate name",
        ),
        ("tenant = \"x\"\nseries = []", "tenant"),
        ("series = []", "nothing would be written"),
        (
            "series = [{name = \"a\", query = \"1\"}]",
            "instant vector, not a scalar",
        ),
        ("series = [{name = \"\", query = \"1\"}]", "empty name"),
        ("series = []\nheaders = {\"X Org\" = \"hunter2\"}", "\"X Org\""),
        ("series = []\nheaders = \"hunter2\"", "line 2: expected a map"),
        ("headers = {A = \"hunter2\", A = 1}", "line 1"),
    ] {
        let error = text.parse::<Rules>().unwrap_err();
        assert!(error.contains(part) && !error.contains("hunter2"), "{text}: {error}");
    }
    assert!(bodies(&[]).unwrap().is_empty());
    let queue = Arc::new(Queue::open(tempfile::tempdir().unwrap().path(), 1).unwrap());
    assert!(Sender::new("ftp://x", Rules::default(), queue.clone()).is_err());
}

#[tokio::test]
async fn a_wrong_file_stops_the_start_and_a_right_one_is_read_again() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("series.toml");
    let config = RemoteWriteConfig {
        remote_write_url: Some("http://127.0.0.1:9/write".to_owned()),
        remote_write_config: Some(path.clone()),
        remote_write_queue_path: directory.path().join("queue"),
        ..RemoteWriteConfig::default()
    };
    let api = api(1).await;
    for (text, reason) in [
        (None, "series.toml"),
        (Some(""), "series"),
        (Some("[[serie]]"), "serie"),
    ] {
        if let Some(text) = text {
            std::fs::write(&path, text).unwrap();
        }
        let error = start(&config, &api, None).unwrap_err().to_string();
        assert!(
            error.contains("--remoteWrite.config") && error.contains(reason),
            "{error}"
        );
    }
    let wrong = RemoteWriteConfig {
        remote_write_url: Some("prometheus:9090".to_owned()),
        ..config.clone()
    };
    let error = start(&wrong, &api, None).unwrap_err().to_string();
    assert!(error.contains("--remoteWrite.url"), "{error}");

    std::fs::write(&path, RULES).unwrap();
    let rules = watched_rules(&config).unwrap();
    let named = |name: &'static str| rules.load().rules.iter().any(|rule| rule.name == name);
    assert!(named("p90"));
    std::fs::write(&path, RULES.replace("p90", "p91")).unwrap();
    while !named("p91") {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn rules_that_changed_are_written_from_the_next_interval_on() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("series.toml");
    std::fs::write(&path, RULES).unwrap();
    let config = RemoteWriteConfig {
        remote_write_config: Some(path.clone()),
        ..RemoteWriteConfig::default()
    };
    let rules = watched_rules(&config).unwrap();
    let queue = Arc::new(Queue::open(&directory.path().join("queue"), 1 << 20).unwrap());
    let mut writer = Writer::new(&config, rules.clone(), api(3).await, queue.clone()).unwrap();
    let written = async |writer: &mut Writer, minute: i64| {
        writer.write(START + minute * 60_000).await.unwrap();
        let (name, request) = queue.first().await.unwrap();
        queue.remove(&name).unwrap();
        samples(&request)
    };
    written(&mut writer, 1).await;
    std::fs::write(&path, RULES.replace("calls_total\"\n", "requests_total\"\n")).unwrap();
    while rules.load().rules.iter().any(|rule| rule.name == "calls_total") {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let found = written(&mut writer, 2).await;
    let of = |name: &str| {
        found
            .iter()
            .filter(|(series, ..)| series.contains(name))
            .map(|(_, value, _)| *value)
            .next_back()
    };
    // It has the spans of the whole day, as after a restart.
    assert_eq!(
        (of("=requests_total "), of("=calls_total ")),
        (Some(2.0), None),
        "{found:?}"
    );
}

/// What was logged.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock()).into_owned()
    }
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn logs_have_no_password_of_the_url() {
    let log = Log::default();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer({
        let log = log.clone();
        move || log.clone()
    });
    // For all threads: what another one logs first without a subscriber, nobody hears of later.
    tracing::subscriber::set_global_default(subscriber.finish()).unwrap();
    let directory = tempfile::tempdir().unwrap();
    // Nobody listens there, and nobody else can.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let free = socket.local_addr().unwrap();
    let config = RemoteWriteConfig {
        remote_write_url: Some(format!("http://ann:hunter2@{free}/write")),
        remote_write_queue_path: directory.path().join("queue"),
        ..RemoteWriteConfig::default()
    };
    Queue::open(&config.remote_write_queue_path, 1 << 20)
        .unwrap()
        .add(1, &[vec![1]])
        .unwrap();
    start(&config, &api(1).await, None).unwrap();
    let shown = format!("http://secret@{free}/write");
    let is_told = |text: &str| {
        text.lines()
            .any(|line| line.contains("they stay in the queue") && line.contains(&shown))
    };
    let deadline = Instant::now() + Duration::from_secs(30);
    while !is_told(&log.text()) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let text = log.text();
    assert!(is_told(&text), "{text}");
    assert!(!text.contains("hunter2"), "{text}");
}
