//! Checks that results do not depend on how traces arrive. One store gets all spans in one request. Another gets the
//! same spans as SDKs send them, so that its traces are split across blocks, partitions and the head. Every query shape
//! must give the same result on both.

use crate::open_engine;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use common_base::config::Period;
use common_macros::boxed_async;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{
    BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink as _, SpanSource, collect,
};
use common_plan::query::{
    AggregateQuery, Column, DifferencesQuery, GroupKey, GroupKeyValue, QueryPlan, QueryResult, QueryShape, ScanStats,
    SpanFilter, TraceOrder, TrackedFieldValues,
};
use common_plan::schedule::QueryThreadPool;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use parking_lot::Mutex;
use prost::Message as _;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tests::contract_suite::encode;
use tests::vtgen::{Schedule, Traffic, TrafficOptions};
use tower::ServiceExt as _;
use url::form_urlencoded::Serializer;
use vtselect::{SelectConfig, http_router};
use vtstorage_engine::store::Engine;

const SECOND: u64 = 1_000_000_000;
const DAY: u64 = 86_400;

/// The split store is flushed this many times. The last part of the traffic stays in its head.
const FLUSHES: usize = 4;

const TRACEQL_SEARCHES: &[&str] = &[
    r#"{resource.service.name="cart" && duration>10ms}"#,
    r#"{resource.service.name="gateway"} >> {resource.service.name="price"}"#,
    r#"{kind=client} > {resource.service.name="catalogue"}"#,
    "{kind=client} !> {kind=server}",
    "{kind=server} | count() > 3",
    r#"{resource.service.name="cart"} && {resource.service.name="checkout"}"#,
    r#"{rootName="POST /orders" && kind=client}"#,
    r#"{traceDuration>100ms && resource.service.name="price"}"#,
];

const TRACEQL_METRICS: &[&str] = &[
    "{} | quantile_over_time(duration, 0.95) by (resource.service.name)",
    "{} | rate() by (rootName)",
    "{traceDuration>100ms} | count_over_time() by (resource.service.name)",
    r#"{resource.service.name="checkout"} >> {kind=client} | max_over_time(duration) by (name)"#,
    "{} | compare({duration>100ms}, 3)",
];

const PROMQL: &[&str] = &[
    "sum by (service, http_request_method) (increase(traces_spanmetrics_calls_total[5s]))",
    "sum by (client, server, connection_type) (increase(traces_service_graph_request_total[5s]))",
    "histogram_quantile(0.5, sum by (le, client, server) (rate(traces_service_graph_request_client_seconds_bucket[5s])))",
];

const LOGSQL: &[&str] = &[
    "kind:=5 | fields _time, trace_id, span_id, parent_span_id, name",
    "* | sort by (duration desc, span_id) limit 20 | fields span_id, duration",
    "* | stats count_uniq(trace_id) traces",
    "* | stats by (name) count() spans, count_uniq(trace_id) traces, sum(duration) time",
];

/// The names of all shapes that the test must run. `Usage` is missing, because it reports bytes on disk, which do
/// differ.
const SHAPES: [&str; 13] = [
    "Aggregate",
    "Catalogue",
    "Columns",
    "Differences",
    "DifferencesOf",
    "DifferencesOverTime",
    "Ranking",
    "Rows",
    "Search",
    "ServiceGraph",
    "SpanGroups",
    "Summaries",
    "TracesById",
];

/// An engine that records the shapes of its plans.
struct RecordingSource {
    engine: Arc<Engine>,
    shapes: Mutex<BTreeSet<&'static str>>,
}

#[boxed_async]
impl SpanSource for RecordingSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        // No wildcard: a new shape needs a line here, one in `SHAPES`, and a query.
        let name = match plan.shape {
            QueryShape::Aggregate(_) => "Aggregate",
            QueryShape::Reserved(reserved) => match reserved {},
            QueryShape::Catalog(_) => "Catalogue",
            QueryShape::Columns => "Columns",
            QueryShape::Differences(_) => "Differences",
            QueryShape::DifferencesOf(..) => "DifferencesOf",
            QueryShape::DifferencesOverTime(..) => "DifferencesOverTime",
            QueryShape::Ranking { .. } => "Ranking",
            QueryShape::Rows(_) => "Rows",
            QueryShape::Search { .. } => "Search",
            QueryShape::ServiceGraph(_) => "ServiceGraph",
            QueryShape::SpanGroups(_) => "SpanGroups",
            QueryShape::Summaries(_) => "Summaries",
            QueryShape::TracesById(_) => "TracesById",
            QueryShape::Usage(_) => "Usage",
            QueryShape::Part(_) | QueryShape::Restricted(_) => unreachable!("only clusters use these shapes"),
        };
        self.shapes.lock().insert(name);
        self.engine.query(plan, context).await
    }
}

struct TestStore {
    source: Arc<RecordingSource>,
    router: Router,
    _directory: tempfile::TempDir,
}

impl TestStore {
    fn open() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let source = Arc::new(RecordingSource {
            engine: open_engine(directory.path(), &["--retentionPeriod=30d"]),
            shapes: Mutex::default(),
        });
        let pool = Arc::new(QueryThreadPool::new("split", 1).unwrap());
        Self {
            router: http_router(&SelectConfig::default(), source.clone(), pool, None),
            source,
            _directory: directory,
        }
    }

    async fn write(&self, tenant: TenantId, otlp: bytes::Bytes) {
        let batch = BatchWrite {
            tenant,
            request_id: RequestId::from_body(tenant, &otlp),
            otlp,
        };
        self.source.engine.write(batch).await.unwrap();
    }

    async fn flush(&self) {
        self.source.engine.force_flush().await.unwrap();
    }

    /// The engine merges a new block with the most recent ones if they share traces. Flushing blocks of another tenant
    /// in other partitions displaces those recent blocks, so the traces stay split however fast the merge thread runs.
    async fn flush_unrelated_blocks(&self, midnight: u64, round: u8) {
        let span = |days_ago: u8| {
            let start = UnixNanos((midnight - u64::from(days_ago) * DAY) * SECOND);
            Span {
                trace_id: TraceId([round * 8 + days_ago; 16]),
                span_id: SpanId([1; 8]),
                start,
                end: start,
                ..Span::default()
            }
        };
        let spans: Vec<Span> = (2..6).map(span).collect();
        self.write(TenantId(1), encode(&spans)).await;
        self.flush().await;
    }

    /// Returns the JSON values of a response: a single value, or one per line.
    async fn get(&self, url: &str) -> Value {
        let request = Request::get(url).body(Body::empty()).unwrap();
        let response = self.router.clone().oneshot(request).await.unwrap();
        let status = response.status();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        assert_eq!(status, 200, "{url}: {body:?}");
        let values = serde_json::Deserializer::from_slice(&body).into_iter::<Value>();
        let mut values = Value::Array(values.map(Result::unwrap).collect());
        normalize(&mut values);
        values
    }

    /// Returns the number of blocks with spans of the default tenant.
    async fn blocks(&self) -> u64 {
        let service = GroupKey {
            column: Column::service(),
            bucket: None,
        };
        let plan = QueryPlan {
            tenant: TenantId::default(),
            range: TimeRange::ALL,
            filter: SpanFilter::All,
            shape: QueryShape::Aggregate(AggregateQuery {
                by: vec![service],
                functions: Vec::new(),
            }),
        };
        self.run(&plan).await.1.blocks_scanned
    }

    /// Returns the result of a plan, and its scan statistics separately.
    async fn run(&self, plan: &QueryPlan) -> (QueryResult, ScanStats) {
        let mut result = collect(&*self.source, plan.clone(), QueryContext::unlimited())
            .await
            .unwrap();
        let stats = match &mut result {
            QueryResult::Traces { stats, .. } | QueryResult::Groups { stats, .. } => std::mem::take(stats),
            other => panic!("{other:?}"),
        };
        (result, stats)
    }
}

/// Removes what may differ: scan statistics, the choice of exemplars, and the order of attributes and series.
fn normalize(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.remove("metrics");
            fields.remove("exemplars");
            fields.values_mut().for_each(normalize);
        }
        Value::Array(items) => {
            items.iter_mut().for_each(normalize);
            if items.iter().all(Value::is_object) {
                items.sort_by_cached_key(Value::to_string);
            }
        }
        _ => {}
    }
}

/// Returns requests to the query APIs for a time range in seconds.
fn urls(range: &Range<u64>) -> Vec<String> {
    let url = |path: &str, params: &[(&str, &str)]| {
        let params = Serializer::new(String::new()).extend_pairs(params).finish();
        format!("/select/{path}?start={}&end={}&{params}", range.start, range.end)
    };
    let mut urls = vec![
        url("logsql/field_names", &[("query", "kind:=2")]),
        url(
            "logsql/differences",
            &[("query", "*"), ("selection", "duration:>100ms")],
        ),
        format!(
            "/select/jaeger/api/traces?service=checkout&limit=5&start={}000000&end={}000000",
            range.start, range.end
        ),
    ];
    let search = |query: &&str| url("tempo/api/search", &[("q", query), ("limit", "20")]);
    let metrics = |query: &&str| url("tempo/api/metrics/query_range", &[("q", query), ("step", "5s")]);
    let promql = |query: &&str| url("prometheus/api/v1/query_range", &[("query", query), ("step", "5s")]);
    let logsql = |query: &&str| url("logsql/query", &[("query", query)]);
    urls.extend(TRACEQL_SEARCHES.iter().map(search));
    urls.extend(TRACEQL_METRICS.iter().map(metrics));
    urls.extend(PROMQL.iter().map(promql));
    urls.extend(LOGSQL.iter().map(logsql));
    urls
}

/// Returns plans for the shapes that the requests above are not guaranteed to use.
fn plans(range: &Range<u64>) -> [QueryPlan; 2] {
    let field = TrackedFieldValues {
        column: Column::service(),
        values: vec![GroupKeyValue::Text("cart").to_bytes()],
    };
    let shapes = [
        QueryShape::DifferencesOf(DifferencesQuery::new(SpanFilter::without_parent()), vec![field]),
        QueryShape::Ranking {
            limit: 20,
            order: TraceOrder::Slowest,
        },
    ];
    shapes.map(|shape| QueryPlan {
        tenant: TenantId::default(),
        range: TimeRange::new(UnixNanos(range.start * SECOND), UnixNanos(range.end * SECOND)),
        filter: SpanFilter::All,
        shape,
    })
}

/// Returns 30 seconds of traffic around midnight.
fn traffic(midnight: u64) -> Vec<ExportTraceServiceRequest> {
    let options = TrafficOptions {
        batch: 500,
        flush_delay: Period::from_secs(5),
        attribute_keys: 0,
        seed: Some(1),
    };
    let schedule = Schedule::History {
        spans: 2_000,
        length: Duration::from_secs(30),
        end: (midnight + 15) * SECOND,
    };
    Traffic::new(&options, schedule).map(|export| export.request).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_query_shape_gives_the_same_result_on_split_and_whole_traces() {
    let midnight = (tests::load::now() / SECOND / DAY - 1) * DAY;
    let requests = traffic(midnight);

    let whole = TestStore::open();
    // Concatenated protobuf messages are one message with all of their resources.
    let all: Vec<u8> = requests.iter().flat_map(|request| request.encode_to_vec()).collect();
    whole.write(TenantId::default(), all.into()).await;
    whole.flush().await;

    let split = TestStore::open();
    for (round, requests) in (0..).zip(requests.chunks(requests.len().div_ceil(FLUSHES + 1))) {
        for request in requests {
            split.write(TenantId::default(), request.encode_to_vec().into()).await;
        }
        if usize::from(round) < FLUSHES {
            split.flush().await;
            split.flush_unrelated_blocks(midnight, round).await;
        }
    }

    // The second range cuts through blocks, so parts of its traces are in blocks outside the range.
    let ranges = [midnight - 20..midnight + 20, midnight - 5..midnight + 5];
    let trace = &requests[requests.len() / 2].resource_spans[0].scope_spans[0].spans[0].trace_id;
    let trace = TraceId(trace.as_slice().try_into().unwrap());
    let mut all_urls: Vec<String> = ranges.iter().flat_map(urls).collect();
    all_urls.push(format!("/select/jaeger/api/traces/{trace}"));
    all_urls.push("/select/jaeger/api/services".to_owned());
    // Suggestions need not be exact at the edges of a range, so they are compared over all spans only.
    let Range { start, end } = ranges[0];
    for path in ["tags", "tag/span.http.route/values"] {
        all_urls.push(format!("/select/tempo/api/v2/search/{path}?start={start}&end={end}"));
    }
    let all_plans: Vec<QueryPlan> = ranges.iter().flat_map(plans).collect();

    let mut responses = Vec::new();
    for url in &all_urls {
        let response = whole.get(url).await;
        let is_empty = response == json!([]) || response[0]["traces"] == json!([]);
        assert!(!is_empty, "{url} must find something");
        responses.push(response);
    }
    let compare = async |layout: &str| {
        for (url, expected) in all_urls.iter().zip(&responses) {
            assert_eq!(&split.get(url).await, expected, "{layout}: {url}");
        }
        for plan in &all_plans {
            assert_eq!(split.run(plan).await.0, whole.run(plan).await.0, "{layout}: {plan:?}");
        }
    };

    compare("split").await;
    assert_eq!(*split.source.shapes.lock(), SHAPES.into());
    let blocks = split.blocks().await;
    assert!(
        blocks >= FLUSHES as u64,
        "the traces are no longer split: {blocks} blocks"
    );

    // Results cached in the first round must not outlive the blocks that they were computed from.
    split.flush().await;
    split.source.engine.force_merge().await.unwrap();
    compare("merged").await;
}
