//! Members in this process, with optional latency and faults.

use common_macros::boxed_async;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::span::{Resource, SERVICE_NAME, Span, SpanKind};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink, SpanSource, collect};
use common_plan::query::{QueryPlan, QueryResult};
use common_server::running_queries::QueryCaller;
use common_server::tenancy::{MemberSelection, QueryScope};
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use tests::contract_suite::encode;
use tests::process::TEST_TIMEOUT;
use vtselect_runner::query::federation::{CrossingBudget, Federation, Member, MemberCall, MemberEndpoint, UnionSource};
use vtselect_runner::query::{QueryRequest, ResultKind};

/// The first tenant of a request.
pub const TENANT: TenantId = TenantId(1);
pub const SECOND: u64 = 1_000_000_000;

#[derive(Clone)]
pub struct MemberStore {
    pub sink: Arc<dyn SpanSink>,
    pub source: Arc<dyn SpanSource>,
}

impl MemberStore {
    pub fn new<S: SpanSink + SpanSource>(store: Arc<S>) -> Self {
        Self {
            sink: store.clone(),
            source: store,
        }
    }

    pub fn in_memory() -> Self {
        Self::new(Arc::new(MemoryStore::new()))
    }

    pub async fn with_spans(spans: &[Span]) -> Self {
        let store = Self::in_memory();
        store.write(TENANT, spans).await;
        store
    }

    pub async fn write(&self, tenant: TenantId, spans: &[Span]) {
        let otlp = encode(spans);
        let request_id = RequestId::from_body(tenant, &otlp);
        let batch = BatchWrite {
            tenant,
            request_id,
            otlp,
        };
        self.sink.write(batch).await.unwrap();
    }

    pub fn endpoint(&self) -> TestEndpoint {
        TestEndpoint {
            source: self.source.clone(),
            deployment_id: None,
            latency: Duration::ZERO,
            fault: Mutex::default(),
        }
    }

    pub fn member(&self, name: &str) -> Member {
        self.endpoint().into_member(name)
    }
}

#[derive(Clone, Copy, Debug)]
pub enum EndpointFault {
    /// The deployment is down, too old or rejects the credentials.
    Rejection,
    /// The response breaks off after at most this many parts.
    Truncation(usize),
}

pub struct TestEndpoint {
    pub source: Arc<dyn SpanSource>,
    pub deployment_id: Option<String>,
    pub latency: Duration,
    /// A fault, and the number of plans that succeed before it begins.
    pub fault: Mutex<Option<(EndpointFault, u64)>>,
}

impl TestEndpoint {
    pub fn into_member(self, name: &str) -> Member {
        Member::new(name, vec![Arc::new(self)])
    }

    fn next_fault(&self) -> Option<EndpointFault> {
        let mut scheduled = self.fault.lock();
        let (fault, successes) = scheduled.as_mut()?;
        if *successes == 0 {
            return Some(*fault);
        }
        *successes -= 1;
        None
    }
}

#[boxed_async]
impl MemberEndpoint for TestEndpoint {
    async fn query(
        &self,
        plan: QueryPlan,
        context: QueryContext,
        call: MemberCall,
    ) -> Result<QueryResultStream, QueryError> {
        if !self.latency.is_zero() {
            tokio::time::sleep(self.latency).await;
        }
        let error = QueryError::Unavailable("injected fault".to_owned());
        // Background checks have no user. Their timing must not decide which plan fails.
        let fault = call.user.and_then(|_| self.next_fault());
        match fault {
            None => self.source.query(plan, context).await,
            Some(EndpointFault::Rejection) => Err(error),
            Some(EndpointFault::Truncation(count)) => {
                let parts = self.source.query(plan, context).await?;
                Ok(parts.take(count).chain(stream::iter([Err(error)])).boxed())
            }
        }
    }

    fn deployment_id(&self) -> Option<String> {
        self.deployment_id.clone()
    }
}

pub fn federate(members: Vec<Member>) -> Arc<Federation> {
    Arc::new(Federation::new(members, CrossingBudget::default()))
}

/// Returns a request for all members.
pub fn request(other_tenants: &[TenantId]) -> QueryRequest {
    QueryRequest {
        caller: QueryCaller {
            user: Some("ann".into()),
            scope: QueryScope {
                other_tenants: other_tenants.to_vec(),
                members: MemberSelection::All,
            },
            ..QueryCaller::default()
        },
        text: String::new(),
        kind: ResultKind::Numbers,
        allow_partial: None,
    }
}

pub fn union_of(federation: &Arc<Federation>, other_tenants: &[TenantId]) -> UnionSource {
    UnionSource::new(federation.clone(), TENANT, &request(other_tenants))
}

/// Runs a plan that must succeed without caveats.
pub async fn run(source: &dyn SpanSource, plan: &QueryPlan) -> QueryResult {
    let context = QueryContext::unlimited();
    let result = collect(source, plan.clone(), context.clone()).await.unwrap();
    assert_eq!(context.caveats().messages(), Vec::<String>::new());
    result
}

/// The threads of an engine may still be running when its stream is dropped.
pub async fn wait_until_memory_is_released(context: &QueryContext) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while context.memory_used() > 0 {
        assert!(Instant::now() < deadline, "{} bytes leaked", context.memory_used());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Returns the root span of a trace, which calls [`server_span`]. Traces start a second apart.
pub fn client_span(trace: u64) -> Span {
    static YESTERDAY: LazyLock<UnixNanos> = LazyLock::new(|| (UnixNanos::now().day() - 1).start());
    let start = YESTERDAY.0 + trace * SECOND;
    Span {
        trace_id: TraceId(u128::from(trace + 1).to_be_bytes()),
        span_id: SpanId([1; 8]),
        name: "work".into(),
        kind: SpanKind::CLIENT,
        start: UnixNanos(start),
        end: UnixNanos(start + SECOND),
        resource: service("web"),
        ..Span::default()
    }
}

pub fn server_span(trace: u64) -> Span {
    let client = client_span(trace);
    Span {
        span_id: SpanId([2; 8]),
        parent_span_id: Some(client.span_id),
        kind: SpanKind::SERVER,
        resource: service("shop"),
        ..client
    }
}

pub fn service(name: &str) -> Arc<Resource> {
    Arc::new(Resource {
        attributes: vec![Attribute::new(SERVICE_NAME, name)],
        ..Resource::default()
    })
}
