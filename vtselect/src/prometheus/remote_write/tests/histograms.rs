//! Tests that the series of a histogram count the same spans.

use super::*;
use common_macros::boxed_async;
use common_model::span::{Resource, SERVICE_NAME, SpanKind};
use common_model::value::Attribute;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::QueryPlan;
use std::sync::atomic::AtomicU64;

/// Receives another call of one second before each plan.
#[derive(Default)]
struct GrowingStore(AtomicU64);

#[boxed_async]
impl SpanSource for GrowingStore {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let count = self.0.fetch_add(1, Ordering::Relaxed) + 1;
        let spans: Vec<Span> = (1..=count).map(call).collect();
        let store = store_with_spans(&spans).await;
        store.query(plan, context).await
    }
}

fn call(id: u64) -> Span {
    Span {
        trace_id: TraceId(u128::from(id).to_be_bytes()),
        span_id: SpanId([1; 8]),
        kind: SpanKind::SERVER,
        start: UnixNanos::from_millis(START.cast_unsigned() + 10),
        end: UnixNanos::from_millis(START.cast_unsigned() + 1_010),
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new(SERVICE_NAME, "shop")],
            ..Resource::default()
        }),
        ..Span::default()
    }
}

#[tokio::test]
async fn buckets_sum_and_count_agree_while_spans_arrive() {
    for is_counter in [true, false] {
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        let select_config = SelectConfig::default();
        let runner = QueryRunner::new(select_config.runner_options(), Arc::new(GrowingStore::default()), pool);
        let api = Arc::new(PrometheusApi::new(&select_config, runner.into()));
        let mut rules = RemoteWriteRules::default();
        for rule in &mut rules.rules {
            rule.counter = is_counter;
        }
        let directory = tempfile::tempdir().unwrap();
        let queue = Arc::new(RemoteWriteQueue::open(directory.path(), 1 << 20).unwrap());
        let checkpoints = CheckpointStore::in_directory(directory.path());
        let config = RemoteWriteConfig::default();
        let mut writer = RemoteWriteProducer::new(&config, rules, api, queue.clone(), checkpoints).unwrap();
        let end = START + 60_000;
        writer.write(end).await.unwrap();

        let samples = decode_samples(&queue.peek_oldest().await.unwrap().1);
        for histogram in [
            "traces_spanmetrics_latency",
            "traces_service_graph_request_server_seconds",
            "traces_service_graph_request_client_seconds",
        ] {
            let value = |suffix: &str, label: &str| {
                let name = format!("__name__={histogram}_{suffix} ");
                let found = samples
                    .iter()
                    .find(|(series, _, time)| series.starts_with(&name) && series.contains(label) && *time == end);
                found.unwrap().1
            };
            let count = value("count", "");
            assert!(count > 0.0, "{histogram}");
            assert_eq!(
                [value("bucket", "le=+Inf"), value("sum", "")],
                [count; 2],
                "{histogram}"
            );
        }
    }
}
