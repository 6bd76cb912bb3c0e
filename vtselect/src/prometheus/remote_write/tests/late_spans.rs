//! Tests that counters reach the true total and never decrease, whatever happens to the spans of written intervals.

use super::*;
use common_macros::boxed_async;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;

const MINUTE: i64 = 60_000;
const DAY: i64 = 86_400_000;
/// The midnight after `START`.
const MIDNIGHT: i64 = START + 16 * 60 * MINUTE;

const HISTOGRAM_RULES: &str = r#"
[[series]]
name = "seconds_bucket"
query = 'sum by (span_name, le) (increase(traces_spanmetrics_latency_bucket{le=~"0.5|\\+Inf"}[$interval]))'
counter = true

[[series]]
name = "seconds_count"
query = "sum by (span_name) (increase(traces_spanmetrics_latency_count[$interval]))"
counter = true
"#;

/// A store whose spans can be replaced. It is down while it has `None`.
#[derive(Default)]
struct ReplaceableStore(Mutex<Option<Arc<MemoryStore>>>);

#[boxed_async]
impl SpanSource for ReplaceableStore {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let store = self.0.lock().clone();
        store.ok_or(QueryError::Cancelled)?.query(plan, context).await
    }
}

/// A writer with its store, and what a server has received from it.
struct Installation {
    queue_directory: tempfile::TempDir,
    data_directory: tempfile::TempDir,
    store: Arc<ReplaceableStore>,
    api: Arc<PrometheusApi>,
    writer: Option<RemoteWriteProducer>,
    /// The day and the value of the last sample of each series.
    latest: BTreeMap<String, (i64, f64)>,
    /// The sum of the differences between the samples of each series.
    increases: BTreeMap<String, f64>,
}

impl Installation {
    fn new() -> Self {
        let config = SelectConfig::default();
        let store = Arc::new(ReplaceableStore::default());
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        let runner = QueryRunner::new(config.runner_options(), store.clone(), pool);
        Self {
            queue_directory: tempfile::tempdir().unwrap(),
            data_directory: tempfile::tempdir().unwrap(),
            store,
            api: Arc::new(PrometheusApi::new(&config, runner.into())),
            writer: None,
            latest: BTreeMap::new(),
            increases: BTreeMap::new(),
        }
    }

    /// Writes the interval that ends at `end`, while exactly `spans` are stored.
    async fn write(&mut self, end: i64, spans: &[Span]) {
        let store = Arc::new(store_with_spans(spans).await);
        *self.store.0.lock() = Some(store);
        let path = self.queue_directory.path();
        let checkpoints = CheckpointStore::in_directory(self.data_directory.path());
        let writer = self.writer.get_or_insert_with(|| {
            let queue = Arc::new(RemoteWriteQueue::open(path, 1 << 20).unwrap());
            let rules: RemoteWriteRules = HISTOGRAM_RULES.parse().unwrap();
            RemoteWriteProducer::new(
                &RemoteWriteConfig::default(),
                rules,
                self.api.clone(),
                queue,
                checkpoints,
            )
            .unwrap()
        });
        writer.write(end).await.unwrap();
        let request = std::fs::read(path.join(format!("{end:016}-000000.request"))).ok();
        for (series, value, time) in request.iter().flat_map(|request| decode_samples(request)) {
            let day = (time - 1) / DAY;
            match self.latest.insert(series.clone(), (day, value)) {
                Some((last_day, last)) if last_day == day => {
                    assert!(value >= last, "{series} fell from {last} to {value}");
                    *self.increases.entry(series).or_default() += value - last;
                }
                _ => assert_eq!(value, 0.0, "{series} must start its day at 0"),
            }
        }
    }

    /// Returns the increases of the finite bucket, the infinite bucket and the count.
    fn histogram(&self, name: &str) -> [f64; 3] {
        ["bucket le=0.5", "bucket le=+Inf", "count"].map(|series| {
            let series = format!("__name__=seconds_{series} span_name={name}");
            self.increases.get(&series).copied().unwrap_or_default()
        })
    }
}

fn span(id: u8, name: &str, start: i64, millis: i64) -> Span {
    Span {
        trace_id: TraceId([id; 16]),
        span_id: SpanId([id; 8]),
        name: name.into(),
        start: UnixNanos::from_millis(start.cast_unsigned()),
        end: UnixNanos::from_millis((start + millis).cast_unsigned()),
        ..Span::default()
    }
}

#[tokio::test]
async fn every_span_counts_once_for_any_delay_and_any_restarts() {
    for seed in 0..3 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut installation = Installation::new();
        let mut end = MIDNIGHT - 3 * MINUTE;
        let mut spans = vec![span(1, "GET", end - MINUTE, 5)];
        let mut fast = 1.0;
        installation.write(end, &spans).await;
        for id in 2..10 {
            end += MINUTE;
            if random.random_bool(0.4) {
                installation.writer = None;
            }
            let max_delay = [MINUTE, 5 * MINUTE, 300 * MINUTE, 5 * DAY][random.random_range(0..4usize)];
            let delay = random.random_range(1..max_delay);
            let millis = [5, 1_000, 90_000, DAY][random.random_range(0..4usize)];
            spans.push(span(id, "GET", end - delay - millis, millis));
            fast += f64::from(u8::from(millis == 5));
            installation.write(end, &spans).await;
        }
        assert_eq!(installation.histogram("GET"), [fast, 9.0, 9.0], "seed {seed}");
    }
}

#[tokio::test]
async fn removed_and_updated_spans_neither_lower_a_counter_nor_hide_new_spans() {
    let minute = |number: i64| START + number * MINUTE;
    let first = span(1, "GET", START, 5);
    let second = span(2, "GET", START, 5);
    let third = span(3, "GET", minute(1), 1_000);
    let mut installation = Installation::new();
    installation.write(minute(1), &[first.clone(), second.clone()]).await;
    installation.writer = None;
    installation.write(minute(2), std::slice::from_ref(&third)).await;
    assert_eq!(installation.histogram("GET"), [2.0, 3.0, 3.0]);

    // The removed spans return, as from the trash.
    installation
        .write(minute(3), &[first.clone(), second, third.clone()])
        .await;
    assert_eq!(installation.histogram("GET"), [2.0, 3.0, 3.0]);

    installation
        .write(minute(4), &[first, span(2, "PUT", START, 5), third])
        .await;
    assert_eq!(installation.histogram("GET"), [2.0, 3.0, 3.0]);
    assert_eq!(installation.histogram("PUT"), [1.0, 1.0, 1.0]);
}

#[tokio::test]
async fn spans_of_an_outage_count_although_its_intervals_are_skipped() {
    let spans = [0, 1, 2, 3].map(|day: u8| span(day + 1, "GET", START + i64::from(day) * DAY, 5));
    let mut installation = Installation::new();
    installation.write(START + MINUTE, &spans[..1]).await;
    *installation.store.0.lock() = None;
    let writer = installation.writer.as_mut().unwrap();
    assert!(writer.write(START + 2 * MINUTE).await.is_err());
    installation.write(START + 3 * DAY + MINUTE, &spans).await;
    assert_eq!(installation.histogram("GET"), [4.0, 4.0, 4.0]);
}

#[tokio::test]
async fn counters_continue_after_an_erasure_and_the_loss_of_the_queue_directory() {
    let erased = [span(1, "GET", START, 5), span(2, "GET", START, 5)];
    let mut installation = Installation::new();
    installation.write(START + MINUTE, &erased).await;

    installation.writer = None;
    installation.queue_directory = tempfile::tempdir().unwrap();
    let during_the_restart = [span(3, "GET", START + MINUTE, 5)];
    installation.write(START + 3 * MINUTE, &during_the_restart).await;
    assert_eq!(installation.histogram("GET"), [3.0, 3.0, 3.0]);
}

#[tokio::test]
async fn the_checkpoint_has_no_labels_and_a_restart_writes_only_those_of_stored_spans() {
    let minute = |number: i64| START + number * MINUTE;
    let spans = [span(1, "GET", START, 5), span(2, "ann@example.com", START, 5)];
    let mut installation = Installation::new();
    installation.write(minute(1), &spans).await;
    let directory = installation.queue_directory.path().to_owned();
    let file = std::fs::File::open(installation.data_directory.path().join("remote-write-checkpoint")).unwrap();
    let mut checkpoint = Vec::new();
    std::io::copy(&mut snap::read::FrameDecoder::new(file), &mut checkpoint).unwrap();
    assert!(!checkpoint.is_empty() && !String::from_utf8_lossy(&checkpoint).contains("ann@"));

    installation.writer = None;
    installation.write(minute(2), &spans[..1]).await;
    let request = std::fs::read(directory.join(format!("{:016}-000000.request", minute(2)))).unwrap();
    let samples = decode_samples(&request);
    assert_eq!(samples.len(), 3, "{samples:?}");
    assert!(samples.iter().all(|(series, ..)| series.ends_with("span_name=GET")));
}
