//! Tests that a span counts exactly once, although it arrives long after the interval in which it started.

use super::*;
use crate::prometheus::remote_write::position::WritePosition;
use common_model::span::{Resource, SERVICE_NAME, SpanKind, SpanLink};
use common_model::value::Attribute;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

const MINUTE: i64 = 60_000;
/// The midnight after `START`, in minutes.
const MIDNIGHT: i64 = 16 * 60;

/// The same spans, counted as such, as calls, by an attribute, and as calls of a model.
const LONG_SPAN_RULES: &str = r#"
series = [
  {name = "spans", query = "sum(increase(traces_spanmetrics_calls_total[$interval]))", counter = true},
  {name = "calls", query = "sum(increase(traces_service_graph_request_total[$interval]))", counter = true},
  {name = "jobs", query = "sum(increase(traces_spanmetrics_calls_total{queue='night'}[$interval]))", counter = true},
  {name = "models", query = "sum(increase(traces_genai_unpriced_calls_total[$interval]))", counter = true},
]
"#;

/// Returns a span with times in seconds since `START`.
fn job(id: u8, start: i64, end: i64) -> Span {
    let time = |seconds: i64| UnixNanos::from_millis((START + seconds * 1_000).cast_unsigned());
    Span {
        trace_id: TraceId([id; 16]),
        span_id: SpanId([id; 8]),
        // A root consumer span is a call from outside. Unlike a server span, it can also be a call of a model.
        kind: SpanKind::CONSUMER,
        start: time(start),
        end: time(end),
        attributes: vec![
            Attribute::new("queue", "night"),
            Attribute::new("gen_ai.operation.name", "chat"),
            Attribute::new("gen_ai.usage.input_tokens", 1i64),
        ],
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new(SERVICE_NAME, "jobs")],
            ..Resource::default()
        }),
        ..Span::default()
    }
}

/// Starts a writer that writes the intervals that end at `minutes`, and returns the values of each series.
async fn write_minutes(directory: &Path, spans: &[Span], minutes: RangeInclusive<i64>) -> BTreeMap<String, Vec<f64>> {
    let api = api_with_spans(spans, &SelectConfig::default()).await;
    let queue = Arc::new(RemoteWriteQueue::open(directory, 1 << 20).unwrap());
    let rules: RemoteWriteRules = LONG_SPAN_RULES.parse().unwrap();
    let config = RemoteWriteConfig::default();
    let checkpoints = CheckpointStore::in_directory(directory);
    let mut writer = RemoteWriteProducer::new(&config, rules, api, queue.clone(), checkpoints).unwrap();
    for minute in minutes {
        writer.write(START + minute * MINUTE).await.unwrap();
    }
    let mut values: BTreeMap<String, Vec<f64>> = BTreeMap::new();
    let files = std::fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
    let requests = files.filter(|path| path.extension().is_some_and(|extension| extension == "request"));
    for _ in 0..requests.count() {
        let (name, request) = queue.peek_oldest().await.unwrap();
        queue.remove(&name).unwrap();
        for (series, value, _) in decode_samples(&request) {
            values.entry(series.replace("__name__=", "")).or_default().push(value);
        }
    }
    values
}

fn in_all_series(values: &[f64]) -> BTreeMap<String, Vec<f64>> {
    let names = ["spans", "calls", "jobs", "models"];
    names.map(|name| (name.to_owned(), values.to_vec())).into()
}

#[tokio::test]
async fn a_long_span_counts_once_when_it_ends() {
    let spans = [
        // It is short, so it counts when it starts.
        job(1, 59, 61),
        job(2, 10, 130),
        job(3, -3 * 86_400, 140),
        job(4, -7_200, 180),
        // These have no plausible end.
        job(5, 70, 0),
        job(6, 80, 365 * 86_400),
    ];
    let directory = tempfile::tempdir().unwrap();
    let written = write_minutes(directory.path(), &spans, 1..=5).await;
    assert_eq!(written, in_all_series(&[0.0, 1.0, 3.0, 5.0, 6.0, 6.0]));

    // A restart after any interval changes nothing.
    let directory = tempfile::tempdir().unwrap();
    write_minutes(directory.path(), &spans, 1..=1).await;
    for (minute, total) in [(2, 3.0), (3, 5.0), (4, 6.0), (5, 6.0)] {
        let written = write_minutes(directory.path(), &spans, minute..=minute).await;
        assert_eq!(written, in_all_series(&[total]), "minute {minute}");
    }
}

#[tokio::test]
async fn a_span_across_midnight_counts_on_the_day_that_it_ends() {
    let midnight = MIDNIGHT * 60;
    let spans = [
        job(1, midnight - 600, midnight - 30),
        job(2, midnight - 600, midnight + 30),
    ];
    let directory = tempfile::tempdir().unwrap();
    let written = write_minutes(directory.path(), &spans, MIDNIGHT..=MIDNIGHT + 1).await;
    assert_eq!(written, in_all_series(&[0.0, 1.0, 0.0, 1.0]));
    let restarted = write_minutes(directory.path(), &spans, MIDNIGHT + 2..=MIDNIGHT + 2).await;
    assert_eq!(restarted, in_all_series(&[1.0]));
}

#[tokio::test]
async fn counters_do_not_decrease_after_an_upgrade() {
    // The earlier release wrote 1 at minute 1, because it counted the first span when it started.
    let spans = [job(1, 30, 130), job(2, 190, 191)];
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("until"), (START + MINUTE).to_string()).unwrap();
    let written = write_minutes(directory.path(), &spans, 2..=4).await;
    assert_eq!(written, in_all_series(&[1.0, 1.0, 2.0]));
}

#[test]
fn a_stored_position_tells_how_long_spans_were_counted() {
    let stored = WritePosition::encode(START);
    assert_eq!(stored - stored % 1_000, START);
    let position = |is_by_start| WritePosition {
        until: START,
        is_by_start,
    };
    assert_eq!(WritePosition::decode(stored), position(false));
    assert_eq!(WritePosition::decode(START), position(true));
}

#[tokio::test]
async fn a_message_counts_once_if_its_processing_outlasts_the_interval() {
    let producer = Span {
        kind: SpanKind::PRODUCER,
        ..job(1, 1, 2)
    };
    let consumer = |id, start, end| Span {
        trace_id: TraceId([9; 16]),
        kind: SpanKind::CONSUMER,
        links: vec![SpanLink {
            trace_id: TraceId([1; 16]),
            span_id: SpanId([1; 8]),
            ..SpanLink::default()
        }],
        ..job(id, start, end)
    };
    let spans = [producer, consumer(2, 40, 41), consumer(3, 42, 90)];
    let directory = tempfile::tempdir().unwrap();
    let written = write_minutes(directory.path(), &spans, 1..=3).await;
    assert_eq!(written["calls"], [0.0, 1.0, 1.0]);
}

#[test]
fn subqueries_are_refused_because_they_would_miss_long_spans() {
    let parse = |query: &str| format!("[[series]]\nname = 'a'\nquery = '{query}'").parse::<RemoteWriteRules>();
    for query in [
        "max_over_time(sum(rate(traces_spanmetrics_calls_total[1m]))[1h:1m])",
        "sum_over_time(sum(increase(traces_service_graph_request_total[1m]))[$interval:1m])",
        "deriv(traces_spanmetrics_calls_total[5m])",
    ] {
        let error = parse(query).unwrap_err().to_string();
        assert!(error.starts_with("a: remote write supports no subquery"), "{error}");
    }
    parse("sum(rate(traces_spanmetrics_calls_total[1h] offset 1d))").unwrap();
    parse("max_over_time(sum(rate(traces_usage_bytes_total[1h]))[1d:1h])").unwrap();
}
