//! Tests of computing, queuing and sending remote write intervals.

mod graph;
mod histograms;
mod late_spans;
mod lease;
mod long_spans;

use super::message::{PromWriteRequest, encode_requests};
use super::queue::RemoteWriteQueue;
use super::rules::RemoteWriteRules;
use super::sender::RemoteWriteSender;
use super::totals::CounterTotals;
use super::writer::RemoteWriteProducer;
use super::*;
use crate::SelectConfig;
use crate::http_client::PostOutcome;
use crate::prometheus::metric::{SPAN_METRICS, SpanMetricFamily};
use axum::Router;
use axum::body::Bytes;
use axum::extract::Path as PathParam;
use axum::http::StatusCode;
use axum::routing::post;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::{group_by_origin, protobuf};
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_plan::contract::{BatchWrite, SpanSink as _};
use common_plan::schedule::QueryThreadPool;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use vtselect_runner::query::QueryRunner;

/// A Unix time in milliseconds, on the minute.
const START: i64 = 1_755_849_600_000;

async fn api(minutes: u8) -> Arc<PrometheusApi> {
    api_since(START, minutes).await
}

/// Returns an API over one span per minute, starting at `first` (in milliseconds).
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
    api_with_spans(&spans, &SelectConfig::default()).await
}

async fn store_with_spans(spans: &[Span]) -> MemoryStore {
    let store = MemoryStore::new();
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(1),
        otlp: protobuf(group_by_origin(spans)).into(),
    };
    store.write(batch).await.unwrap();
    store
}

async fn api_with_spans(spans: &[Span], config: &SelectConfig) -> Arc<PrometheusApi> {
    let store = store_with_spans(spans).await;
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    let runner = QueryRunner::new(config.runner_options(), Arc::new(store), pool);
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

async fn writer(directory: &Path) -> (RemoteWriteProducer, Arc<RemoteWriteQueue>) {
    writer_with_rules(directory, RULES.parse().unwrap()).await
}

async fn writer_with_rules(directory: &Path, rules: RemoteWriteRules) -> (RemoteWriteProducer, Arc<RemoteWriteQueue>) {
    let queue = Arc::new(RemoteWriteQueue::open(directory, 1 << 20).unwrap());
    let config = RemoteWriteConfig::default();
    let checkpoints = CheckpointStore::in_directory(directory);
    let writer = RemoteWriteProducer::new(&config, rules, api(3).await, queue.clone(), checkpoints).unwrap();
    (writer, queue)
}

/// Decodes a request into the labels, value and timestamp of each sample.
fn decode_samples(request: &[u8]) -> Vec<(String, f64, i64)> {
    let bytes = snap::raw::Decoder::new().decompress_vec(request).unwrap();
    let request = PromWriteRequest::decode(bytes.as_slice()).unwrap();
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
async fn counters_survive_a_restart_and_the_queue_is_sent_in_order() {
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

    let (requests, mut received) = tokio::sync::mpsc::channel(16);
    // The first request fails and must be retried.
    let fails = Arc::new(AtomicBool::new(true));
    let receive = move |headers: axum::http::HeaderMap, body: Bytes| async move {
        if fails.swap(false, Ordering::Relaxed) {
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        let has_expected_headers = headers["x-scope-orgid"] == "shop" && headers["content-encoding"] == "snappy";
        requests.try_send((has_expected_headers, body.to_vec())).unwrap();
        StatusCode::NO_CONTENT
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/api/v1/write", listener.local_addr().unwrap());
    let served = axum::serve(listener, Router::new().route("/api/v1/write", post(receive)));
    let server = tokio::spawn(served.into_future());
    let sender = RemoteWriteSender::new(&url, RULES.parse::<RemoteWriteRules>().unwrap(), queue).unwrap();
    let sending = tokio::spawn(sender.run());
    let mut found = Vec::new();
    for _ in 0..2 {
        let (has_expected_headers, request) = received.recv().await.unwrap();
        assert!(has_expected_headers);
        found.push(decode_samples(&request));
    }
    sending.abort();
    server.abort();
    let calls = "__name__=calls_total cluster=eu span_name=GET".to_owned();
    let p90 = "__name__=p90 cluster=eu span_name=GET".to_owned();
    let sample = |name: &String, value, number| (name.clone(), value, minute(number));
    let before = (calls.clone(), 0.0, START + 1);
    assert_eq!(found[0], [before, sample(&calls, 1.0, 1), sample(&p90, 0.005, 1)]);
    assert_eq!(found[1], [sample(&calls, 2.0, 2), sample(&p90, 0.005, 2)]);
}

#[tokio::test]
async fn samples_wait_until_their_checkpoint_is_stored() {
    let directory = tempfile::tempdir().unwrap();
    let data_directory = directory.path().join("missing");
    let queue = Arc::new(RemoteWriteQueue::open(directory.path(), 1 << 20).unwrap());
    let rules: RemoteWriteRules = RULES.parse().unwrap();
    let checkpoints = CheckpointStore::in_directory(&data_directory);
    let config = RemoteWriteConfig::default();
    let mut writer = RemoteWriteProducer::new(&config, rules, api(1).await, queue, checkpoints).unwrap();
    let end = START + 60_000;
    let request = directory.path().join(format!("{end:016}-000000.request"));
    let error = writer.write(end).await.unwrap_err().to_string();
    assert!(error.contains("checkpoint") && !request.exists(), "{error}");

    std::fs::create_dir(&data_directory).unwrap();
    writer.write(end).await.unwrap();
    let calls = ("__name__=calls_total cluster=eu span_name=GET".to_owned(), 1.0, end);
    assert!(decode_samples(&std::fs::read(request).unwrap()).contains(&calls));
}

#[test]
fn default_rules_write_all_tempo_metrics() {
    let rules = RemoteWriteRules::default().rules;
    let written: BTreeSet<&str> = rules.iter().map(|rule| rule.name.as_str()).collect();
    let tempo_metrics = SPAN_METRICS
        .iter()
        .filter(|metric| matches!(metric.family, SpanMetricFamily::Spans | SpanMetricFamily::Calls));
    assert_eq!(written, tempo_metrics.map(|metric| metric.name).collect());
}

#[tokio::test]
async fn histograms_are_written_with_empty_buckets() {
    let directory = tempfile::tempdir().unwrap();
    let (mut writer, queue) = writer_with_rules(directory.path(), RemoteWriteRules::default()).await;
    let bound = START + 60_000;
    writer.write(bound).await.unwrap();
    let (_, request) = queue.peek_oldest().await.unwrap();
    let buckets = decode_samples(&request).into_iter().filter(|(name, _, timestamp)| {
        let is_span_latency = name.starts_with("__name__=traces_spanmetrics_latency_bucket");
        is_span_latency && *timestamp == bound
    });
    let buckets: Vec<(String, f64, i64)> = buckets.collect();
    assert_eq!(buckets.len(), 15, "{buckets:?}");
    for (name, value, _) in buckets {
        // The span took 5 ms.
        let is_hit = !["le=0.002 ", "le=0.004 "].iter().any(|bound| name.contains(bound));
        assert_eq!(value, f64::from(u8::from(is_hit)), "{name}");
    }
}

#[tokio::test]
async fn retry_after_header_sets_the_delay() {
    let busy = |PathParam(retry_after): PathParam<String>| async {
        (StatusCode::SERVICE_UNAVAILABLE, [("retry-after", retry_after)])
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, Router::new().route("/{said}", post(busy))).into_future());
    let directory = tempfile::tempdir().unwrap();
    let queue = Arc::new(RemoteWriteQueue::open(directory.path(), 1).unwrap());
    let now = jiff::Timestamp::now();
    let date = |seconds: i64| {
        let time = now + jiff::SignedDuration::from_secs(seconds);
        time.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string()
    };
    for (retry_after, min_secs, max_secs) in [
        ("25".to_owned(), 25, 25),
        ("600".to_owned(), 600, 600),
        (date(1_000), 900, 1_000),
        (date(-1_000), 0, 0),
        ("soon".to_owned(), 0, 0),
        // An implausibly long delay is capped.
        ("99999999999".to_owned(), 3_600, 3_600),
    ] {
        let url = format!("http://{address}/{}", retry_after.replace(' ', "%20"));
        let sender = RemoteWriteSender::new(&url, RemoteWriteRules::default(), queue.clone()).unwrap();
        let outcome = sender.send(Bytes::new()).await;
        let PostOutcome::Retry(_, delay) = outcome else {
            panic!("{retry_after}: {outcome:?}")
        };
        assert!(
            (min_secs..=max_secs).contains(&delay.as_secs()),
            "{retry_after}: {delay:?}"
        );
    }
}

#[tokio::test]
async fn samples_stay_queued_unless_their_content_is_rejected() {
    use axum::response::Html;

    let redirect =
        async |PathParam(status): PathParam<u16>| (StatusCode::from_u16(status).unwrap(), [("location", "/ok")]);
    let router = Router::new()
        .route("/{status}", post(redirect))
        .route("/page", post(async || Html("\n<p>Sign in</p>".repeat(1_000))))
        .route("/ok", axum::routing::any(async || Html("OK")));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, router).into_future());
    let directory = tempfile::tempdir().unwrap();
    let queue = Arc::new(RemoteWriteQueue::open(directory.path(), 1).unwrap());
    let send = async |path: &str| {
        let url = format!("http://{address}/{path}");
        let sender = RemoteWriteSender::new(&url, RemoteWriteRules::default(), queue.clone()).unwrap();
        sender.send(Bytes::new()).await
    };
    let refusals = ["401", "403", "404", "405", "407", "408", "421"];
    for path in ["301", "302", "303", "307", "308", "page"].into_iter().chain(refusals) {
        let outcome = send(path).await;
        let is_explained = matches!(&outcome, PostOutcome::Retry(error, _) if error.contains("--remoteWrite.url"));
        assert!(is_explained, "{path}: {outcome:?}");
    }
    assert!(matches!(send("400").await, PostOutcome::Rejected(_)));
    assert_eq!(send("ok").await, PostOutcome::Accepted);
}

#[tokio::test]
async fn url_password_is_percent_decoded() {
    let check_auth = |headers: axum::http::HeaderMap| async move {
        match headers.get("authorization").and_then(|value| value.to_str().ok()) {
            // user:p@ss
            Some("Basic dXNlcjpwQHNz") => StatusCode::NO_CONTENT,
            _ => StatusCode::UNAUTHORIZED,
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://user:p%40ss@{}/write", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().route("/write", post(check_auth))).into_future());
    let directory = tempfile::tempdir().unwrap();
    let queue = Arc::new(RemoteWriteQueue::open(directory.path(), 1).unwrap());
    let sender = RemoteWriteSender::new(&url, RemoteWriteRules::default(), queue).unwrap();
    let outcome = sender.send(Bytes::new()).await;
    assert_eq!(outcome, PostOutcome::Accepted);
}

#[tokio::test]
async fn ended_series_get_one_staleness_marker() {
    let directory = tempfile::tempdir().unwrap();
    let written = async |minute: i64| {
        // Use a new writer each time, like a process that did not see the previous interval.
        let (mut writer, queue) = writer(directory.path()).await;
        writer.write(START + minute * 60_000).await.unwrap();
        let (name, request) = queue.peek_oldest().await.unwrap();
        queue.remove(&name).unwrap();
        let quantiles = decode_samples(&request)
            .into_iter()
            .filter(|(name, ..)| name.contains("p90"));
        let quantiles = quantiles.map(|(_, value, timestamp)| (value.to_bits(), (timestamp - START) / 60_000));
        quantiles.collect::<Vec<_>>()
    };
    // The last span is in the third minute.
    assert_eq!(written(3).await, [(0.005f64.to_bits(), 3)]);
    assert_eq!(written(4).await, [(0x7ff0_0000_0000_0002, 4)]);
    assert_eq!(written(5).await, []);
}

#[tokio::test]
async fn full_queue_drops_its_oldest_requests() {
    let directory = tempfile::tempdir().unwrap();
    let queue = RemoteWriteQueue::open(directory.path(), 10).unwrap();
    for end in 1..4 {
        queue.add(end, &[vec![end as u8; 5]]).unwrap();
    }
    let (name, request) = queue.peek_oldest().await.unwrap();
    assert_eq!(request, [2; 5]);
    queue.remove(&name).unwrap();
    let queue = RemoteWriteQueue::open(directory.path(), 10).unwrap();
    assert_eq!(queue.peek_oldest().await.unwrap().1, [3; 5]);
}

#[test]
fn counters_reset_daily_and_are_not_written_while_idle() {
    let mut totals = CounterTotals::default();
    let labels: crate::prometheus::label::SeriesLabels = [("a".into(), "b".to_owned())].into();
    let mut add = |end: i64, value: Option<f64>| {
        let increases = value.map(|value| (labels.clone(), value)).into_iter().collect();
        totals.add([("x".to_owned(), increases)].into(), (end, 60_000));
        let samples = totals.samples("x", (end, 60_000)).into_iter();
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
    // An empty bucket does not increase, but is still written as part of its histogram.
    assert_eq!(add(3_000_000, Some(0.0)), [(6.0, 2_940_001), (6.0, 3_000_000)]);
    let day = 86_400_000;
    assert_eq!(add(day, Some(1.0)), [(6.0, day - 59_999), (7.0, day)]);
    assert_eq!(add(day + 60_000, Some(2.0)), [(0.0, day + 1), (2.0, day + 60_000)]);
}

#[test]
fn invalid_rules_files_are_rejected() {
    for (text, part) in [
        ("", "series"),
        ("series = [{name = \"a\", query = \"sum(\"}]", "a:"),
        ("series = [{name = \"a\", query = \"1\", kind = 1}]", "kind"),
        (
            "series = [{name = \"a\", query = \"mad_over_time(traces_spanmetrics_calls_total[5m])\"}]",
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
        let error = text.parse::<RemoteWriteRules>().unwrap_err().to_string();
        assert!(error.contains(part) && !error.contains("hunter2"), "{text}: {error}");
    }
    assert!(encode_requests(&[]).unwrap().is_empty());
    let queue = Arc::new(RemoteWriteQueue::open(tempfile::tempdir().unwrap().path(), 1).unwrap());
    assert!(RemoteWriteSender::new("ftp://x", RemoteWriteRules::default(), queue.clone()).is_err());
}

#[tokio::test]
async fn invalid_rules_fail_startup_and_valid_rules_are_reloaded() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("series.toml");
    let config = RemoteWriteConfig {
        remote_write_url: Some("http://127.0.0.1:9/write".to_owned()),
        remote_write_config: Some(path.clone()),
        remote_write_queue_path: directory.path().join("queue"),
        ..RemoteWriteConfig::default()
    };
    let api = api(1).await;
    let checkpoints = CheckpointStore::in_directory(directory.path());
    for (text, reason) in [
        (None, "series.toml"),
        (Some(""), "series"),
        (Some("[[serie]]"), "serie"),
    ] {
        if let Some(text) = text {
            std::fs::write(&path, text).unwrap();
        }
        let error = start(&config, &api, checkpoints.clone()).unwrap_err().to_string();
        assert!(
            error.contains("--remoteWrite.config") && error.contains(reason),
            "{error}"
        );
    }
    let invalid_config = RemoteWriteConfig {
        remote_write_url: Some("prometheus:9090".to_owned()),
        ..config.clone()
    };
    let error = start(&invalid_config, &api, checkpoints).unwrap_err().to_string();
    assert!(error.contains("--remoteWrite.url"), "{error}");

    std::fs::write(&path, RULES).unwrap();
    let rules = watch_rules(&config).unwrap();
    let has_rule = |name: &'static str| rules.load().rules.iter().any(|rule| rule.name == name);
    assert!(has_rule("p90"));
    std::fs::write(&path, RULES.replace("p90", "p91")).unwrap();
    while !has_rule("p91") {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn changed_rules_apply_from_the_next_interval() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("series.toml");
    std::fs::write(&path, RULES).unwrap();
    let config = RemoteWriteConfig {
        remote_write_config: Some(path.clone()),
        ..RemoteWriteConfig::default()
    };
    let rules = watch_rules(&config).unwrap();
    let queue = Arc::new(RemoteWriteQueue::open(&directory.path().join("queue"), 1 << 20).unwrap());
    let checkpoints = CheckpointStore::in_directory(directory.path());
    let mut writer =
        RemoteWriteProducer::new(&config, rules.clone(), api(3).await, queue.clone(), checkpoints).unwrap();
    let written = async |writer: &mut RemoteWriteProducer, minute: i64| {
        writer.write(START + minute * 60_000).await.unwrap();
        let (name, request) = queue.peek_oldest().await.unwrap();
        queue.remove(&name).unwrap();
        decode_samples(&request)
    };
    written(&mut writer, 1).await;
    std::fs::write(&path, RULES.replace("calls_total\"\n", "requests_total\"\n")).unwrap();
    while rules.load().rules.iter().any(|rule| rule.name == "calls_total") {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let found = written(&mut writer, 2).await;
    let last_value = |name: &str| {
        found
            .iter()
            .filter(|(series, ..)| series.contains(name))
            .map(|(_, value, _)| *value)
            .next_back()
    };
    // The new counter includes the spans of the whole day, as after a restart.
    assert_eq!(
        (last_value("=requests_total "), last_value("=calls_total ")),
        (Some(2.0), None),
        "{found:?}"
    );
}

/// Captures log output.
#[derive(Clone, Default)]
struct CapturedLogOutput(Arc<Mutex<Vec<u8>>>);

impl CapturedLogOutput {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock()).into_owned()
    }
}

impl Write for CapturedLogOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn url_password_is_not_logged() {
    let log = CapturedLogOutput::default();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer({
        let log = log.clone();
        move || log.clone()
    });
    // The subscriber must be global: if another thread hits a log statement first without a subscriber, that statement
    // stays disabled.
    tracing::subscriber::set_global_default(subscriber.finish()).unwrap();
    let directory = tempfile::tempdir().unwrap();
    // Bind without listening, so that connections are refused and no other process can take the port.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let free = socket.local_addr().unwrap();
    let config = RemoteWriteConfig {
        remote_write_url: Some(format!("http://ann:hunter2@{free}/write")),
        remote_write_queue_path: directory.path().join("queue"),
        ..RemoteWriteConfig::default()
    };
    RemoteWriteQueue::open(&config.remote_write_queue_path, 1 << 20)
        .unwrap()
        .add(1, &[vec![1]])
        .unwrap();
    start(&config, &api(1).await, CheckpointStore::in_directory(directory.path())).unwrap();
    let redacted_url = format!("http://secret@{free}/write");
    let is_logged = |text: &str| {
        text.lines()
            .any(|line| line.contains("they stay in the queue") && line.contains(&redacted_url))
    };
    let deadline = Instant::now() + Duration::from_secs(30);
    while !is_logged(&log.text()) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let text = log.text();
    assert!(is_logged(&text), "{text}");
    assert!(!text.contains("hunter2"), "{text}");
}
