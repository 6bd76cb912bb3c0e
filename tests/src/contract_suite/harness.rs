//! The test harness: a store in one flush mode, with helpers for writes and queries.

use super::store::StoreUnderTest;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use bytes::Bytes;
use common_model::ids::{RequestId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::{Span, Trace};
use common_model::time::TimeRange;
use common_model::value::Attribute;
use common_plan::contract::{BatchWrite, QueryContext, QueryError, WriteError, collect};
use common_plan::query::{CatalogQuery, QueryPlan, QueryResult, QueryShape, SpanFilter, TraceOrder};
use common_plan::schedule::QueryThreadPool;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tower::ServiceExt as _;
use vtselect::{SelectConfig, http_router};

/// When written spans are flushed from heads to blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FlushMode {
    /// Never: queries read the spans from the head.
    Head,
    /// After each write.
    BlockPerWrite,
    /// After all writes, before the first query.
    OneBlock,
    /// After every second write, so that some spans are in blocks and some in the head.
    Mixed,
    /// Several times within each write, so that most blocks have a single span.
    TinyBlocks,
}

/// Limits the time that [`FlushMode::TinyBlocks`] spends on flushes.
const MAX_BLOCKS_PER_WRITE: usize = 6;

impl FlushMode {
    /// The modes for every kind of store. Only the engine is also tested with [`Self::TinyBlocks`].
    pub const ALL: [Self; 4] = [Self::Head, Self::BlockPerWrite, Self::OneBlock, Self::Mixed];
}

/// Encodes the spans as one OTLP request.
pub fn encode(spans: &[Span]) -> Bytes {
    protobuf(spans).into()
}

/// The tenant for cases that need only one.
pub const TENANT: TenantId = TenantId(7 << 32 | 3);

/// A store under test in one flush mode.
pub struct StoreHarness {
    pub store: StoreUnderTest,
    mode: FlushMode,
    writes: AtomicUsize,
    has_unflushed_writes: AtomicBool,
}

impl StoreHarness {
    pub fn new(store: StoreUnderTest, mode: FlushMode) -> Self {
        Self {
            store,
            mode,
            writes: AtomicUsize::new(0),
            has_unflushed_writes: AtomicBool::new(false),
        }
    }

    /// Writes one request with these spans.
    pub async fn write(&self, spans: &[Span]) {
        self.write_as(TENANT, spans).await;
    }

    pub async fn write_as(&self, tenant: TenantId, spans: &[Span]) {
        let requests = match self.mode {
            FlushMode::TinyBlocks if !spans.is_empty() => {
                spans.chunks(spans.len().div_ceil(MAX_BLOCKS_PER_WRITE)).collect()
            }
            _ => vec![spans],
        };
        for request in requests {
            self.send(tenant, encode(request))
                .await
                .expect("the store accepts valid spans");
        }
    }

    /// Writes raw OTLP bytes, with the request id that a receiver would assign.
    pub async fn send(&self, tenant: TenantId, otlp: Bytes) -> Result<(), WriteError> {
        let request_id = RequestId::from_body(tenant, &otlp);
        self.store
            .sink
            .write(BatchWrite {
                tenant,
                request_id,
                otlp,
            })
            .await?;
        self.has_unflushed_writes.store(true, Ordering::Relaxed);
        let number = self.writes.fetch_add(1, Ordering::Relaxed);
        match self.mode {
            FlushMode::BlockPerWrite | FlushMode::TinyBlocks => self.store.flush().await,
            FlushMode::Mixed if number.is_multiple_of(2) => self.store.flush().await,
            _ => {}
        }
        Ok(())
    }

    /// Performs the flush that `FlushMode::OneBlock` requires before a query.
    async fn flush_if_due(&self) {
        if self.mode == FlushMode::OneBlock && self.has_unflushed_writes.swap(false, Ordering::Relaxed) {
            self.store.flush().await;
        }
    }

    /// Sends a GET request to the query APIs over this store, as the default tenant, and returns the JSON response.
    pub async fn get(&self, path: &str) -> Value {
        self.flush_if_due().await;
        let pool = Arc::new(QueryThreadPool::new("bench", 1).unwrap());
        let router = http_router(&SelectConfig::default(), self.store.source.clone(), pool, None);
        let response = router.oneshot(Request::get(path).body(Body::empty()).unwrap()).await;
        let body = to_bytes(response.unwrap().into_body(), usize::MAX).await.unwrap();
        serde_json::from_slice(&body).unwrap_or_else(|_| panic!("{path}: {body:?}"))
    }

    pub async fn try_query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResult, QueryError> {
        self.flush_if_due().await;
        collect(&*self.store.source, plan, context).await
    }

    pub async fn query(&self, plan: QueryPlan) -> QueryResult {
        let description = format!("{plan:?}");
        let result = self.try_query(plan, QueryContext::unlimited()).await;
        result.unwrap_or_else(|e| panic!("{e}: {description}"))
    }

    /// Returns complete traces, in result order.
    pub async fn traces(&self, plan: QueryPlan) -> Vec<Trace> {
        match self.query(plan).await {
            QueryResult::Traces { found, .. } => found.into_iter().map(|found| found.trace).collect(),
            other => panic!("expected traces, got {other:?}"),
        }
    }

    pub async fn by_id(&self, ids: &[TraceId]) -> Vec<Trace> {
        self.traces(QueryPlan::traces_by_id(TENANT, ids.to_vec())).await
    }

    /// Returns the numbers of the matching traces, newest first.
    pub async fn find(&self, filter: SpanFilter) -> Vec<u128> {
        self.find_in(filter, TimeRange::ALL).await
    }

    pub async fn find_in(&self, filter: SpanFilter, range: TimeRange) -> Vec<u128> {
        trace_numbers(&self.traces(search(filter, range, 1_000, TraceOrder::Newest)).await)
    }

    pub async fn catalog(&self, query: CatalogQuery) -> QueryResult {
        self.query(QueryPlan::catalog(TENANT, query)).await
    }
}

/// Returns a search plan for `TENANT`.
pub fn search(filter: SpanFilter, range: TimeRange, limit: usize, order: TraceOrder) -> QueryPlan {
    QueryPlan {
        tenant: TENANT,
        range,
        filter,
        shape: QueryShape::Search { limit, order },
    }
}

/// Returns the numbers from which the trace ids were built.
pub fn trace_numbers(traces: &[Trace]) -> Vec<u128> {
    traces
        .iter()
        .map(|trace| u128::from_be_bytes(trace.trace_id.0))
        .collect()
}

/// Asserts that the spans are equal in all fields, treating NaN as equal to itself. A store may reorder the attributes
/// of one level, except for those with the same key.
pub fn assert_same_spans(got: &[Span], expected: &[Span]) {
    assert_eq!(got.len(), expected.len(), "number of spans");
    for (got, expected) in got.iter().zip(expected) {
        let got = normalized(got);
        let expected = normalized(expected);
        // The multi-line form is many times slower, so it is only used for the message.
        if format!("{got:?}") != format!("{expected:?}") {
            let got = format!("{got:#?}");
            let expected = format!("{expected:#?}");
            let differing = got.lines().zip(expected.lines()).find(|(a, b)| a != b);
            panic!("spans differ first at {differing:?}\ngot {got:.6000}\nexpected {expected:.6000}");
        }
    }
}

/// Sorts the attributes of a span by key.
fn normalized(span: &Span) -> Span {
    let mut span = span.clone();
    let sort = |attributes: &mut Vec<Attribute>| attributes.sort_by(|a, b| a.key.cmp(&b.key));
    sort(&mut span.attributes);
    sort(&mut Arc::make_mut(&mut span.resource).attributes);
    sort(&mut Arc::make_mut(&mut span.scope).attributes);
    span.events.iter_mut().for_each(|event| sort(&mut event.attributes));
    span.links.iter_mut().for_each(|link| sort(&mut link.attributes));
    span
}
