//! The entry point for all queries: applies admission control and sets the limits of each request.

use super::admission::{AdmissionPermit, QueryAdmission};
use super::checks::{ConditionSyntax, ResultContents, SeenAttributes};
use super::downsampling_client::DownsamplingClient;
use super::federation::{Federation, UnionSource};
use super::messages::MessageLinkSource;
use super::partial::ExactSource;
use super::{AllowPartial, GigabytePrice, ParamError, QuerySession, ResultKind, parse_allow_partial};
use crate::http::{ResponseRenderer, UrlParams, client_accepts_caveats, track_caveats, track_cost};
use common_base::memory::{MemoryBudget, MemoryConsumer, is_memory_exhausted, is_memory_nearly_full};
use common_base::reload::HotReloaded;
use common_model::ids::{TenantId, TraceId};
use common_model::span::sampling::SamplingRules;
use common_plan::contract::{
    PlanHints, PlanOptions, QueryCaveats, QueryContext, QueryError, QueryMemoryPool, QueryWaitReason, SpanSource,
};
use common_plan::query::{QueryPlan, QueryResult, QueryShape};
use common_plan::schedule::QueryThreadPool;
use common_server::running_queries::{QueryCaller, RunningQueries};
use common_server::tenancy::{MEMBERS_PARAM, MemberSelection, QueryScope, TenantLimiter};
use metrics::{counter, describe_counter, describe_gauge, gauge};
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use vtselect_genai::ModelPrices;

/// Runs plans on a source within the configured limits. Shared by all query APIs.
pub struct QueryRunner {
    options: QueryRunnerOptions,
    /// The storage of this deployment.
    source: Arc<dyn SpanSource>,
    /// Set if other deployments or an archive are configured.
    federation: OnceLock<Arc<Federation>>,
    /// Serves the other requests for several tenants.
    local_federation: Arc<Federation>,
    pool: Arc<QueryThreadPool>,
    queries: Arc<RunningQueries>,
    admission: QueryAdmission,
    /// For the plans of other deployments. If two members query each other, their requests could otherwise take all
    /// permits and wait for each other's plans.
    forwarded_admission: QueryAdmission,
    memory: Arc<QueryMemoryPool>,
    body_memory: Arc<QueryMemoryPool>,
    quotas: Option<Arc<TenantLimiter>>,
    prices: OnceLock<HotReloaded<ModelPrices>>,
    seen_attributes: Arc<SeenAttributes>,
    downsampling_client: OnceLock<Arc<DownsamplingClient>>,
}

/// The limits and policies of a [`QueryRunner`]. The `--search.*` flags describe them.
#[derive(Clone, Debug)]
pub struct QueryRunnerOptions {
    pub max_concurrent: usize,
    pub max_queue_duration: Duration,
    pub max_duration: Duration,
    pub slow_query_threshold: Duration,
    /// Bytes for all queries together. 0 derives the limit from `memory_budget`.
    pub max_memory: usize,
    pub max_memory_per_query: usize,
    pub memory_budget: MemoryBudget,
    pub max_links: u64,
    pub max_spans_per_trace: usize,
    pub ignores_sampling: bool,
    pub sampling_rules: SamplingRules,
    pub allow_partial: AllowPartial,
    pub gigabyte_price: Option<GigabytePrice>,
}

/// Describes a client's request: the caller, the query string and the policy for partial results.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueryRequest {
    pub caller: QueryCaller,
    /// The query as shown in logs and in the list of running queries.
    pub text: String,
    pub kind: ResultKind,
    /// The request's `allow_partial_response` override, if any.
    pub allow_partial: Option<bool>,
}

impl QueryRequest {
    /// Creates a request, reading `members`, `allow_partial_response` and `redact_query` from `params`.
    pub fn new(caller: &QueryCaller, text: &str, kind: ResultKind, params: &UrlParams) -> Result<Self, ParamError> {
        let mut caller = caller.clone();
        // The auth middleware has seen only the URL, but `params` may include a form.
        caller.scope.members.select(params.all(MEMBERS_PARAM))?;
        Ok(Self {
            caller,
            text: loggable_text(text, params)?,
            kind,
            allow_partial: parse_allow_partial(params)?,
        })
    }
}

/// Returns the query string for logs and the list of running queries. `redact_query=1` hides it, because a search for a
/// person's data must not leave that data in a log.
fn loggable_text(text: &str, params: &UrlParams) -> Result<String, ParamError> {
    match params.get("redact_query") {
        None | Some("0" | "false") => Ok(text.to_owned()),
        Some("1" | "true") => Ok("(redacted)".to_owned()),
        Some(other) => Err(ParamError::unexpected("redact_query", "1 or 0", other)),
    }
}

/// The result of a plan, with its caveats.
#[derive(Clone, Debug)]
pub struct QueryRunOutput {
    pub result: QueryResult,
    pub caveats: QueryCaveats,
}

impl QueryRunner {
    /// Creates a runner that queries `source`. CPU-intensive work runs on `pool`.
    pub fn new(options: QueryRunnerOptions, source: Arc<dyn SpanSource>, pool: Arc<QueryThreadPool>) -> Self {
        describe_metrics();
        let memory = QueryMemoryPool::new(
            options.max_memory,
            options.max_memory_per_query,
            options.max_concurrent,
            "--search.maxMemory",
            Some(options.memory_budget.share(MemoryConsumer::Queries).bytes()),
        )
        .with_process_full_check(is_memory_nearly_full)
        .with_load_shedding(is_memory_exhausted)
        .with_usage_gauge(MemoryConsumer::Queries.usage_gauge());
        MemoryConsumer::Queries.report_limit(memory.limit() as u64);
        tracing::info!(
            all = memory.limit(),
            each = memory.per_query(),
            "memory limit for all queries, in bytes"
        );
        Self {
            federation: OnceLock::new(),
            local_federation: Arc::new(Federation::local(source.clone())),
            source,
            pool,
            queries: RunningQueries::new(),
            admission: QueryAdmission::new(options.max_concurrent, options.max_queue_duration),
            forwarded_admission: QueryAdmission::new(options.max_concurrent, options.max_queue_duration),
            body_memory: Arc::new(new_body_memory(&memory)),
            memory: Arc::new(memory),
            quotas: None,
            prices: OnceLock::new(),
            seen_attributes: Arc::default(),
            downsampling_client: OnceLock::new(),
            options,
        }
    }

    /// Sets the per-tenant limits, if any.
    pub fn with_quotas(self, quotas: Option<Arc<TenantLimiter>>) -> Self {
        Self { quotas, ..self }
    }

    /// Sets the members that all later queries may read. Only the first call has an effect.
    pub fn set_federation(&self, federation: Arc<Federation>) {
        self.federation.get_or_init(|| federation);
    }

    /// Returns the members that queries may read.
    pub fn federation(&self) -> &Federation {
        self.federation.get().unwrap_or(&self.local_federation)
    }

    /// Sets the model prices that all later queries use to compute costs. Only the first call has an effect.
    pub fn set_prices(&self, prices: HotReloaded<ModelPrices>) {
        self.prices.get_or_init(|| prices);
    }

    /// Returns the current model prices.
    pub fn prices(&self) -> Arc<ModelPrices> {
        self.prices.get().map_or_else(Arc::default, HotReloaded::load_full)
    }

    /// Sets the client that is used to explain missing traces. Only the first call has an effect.
    pub fn set_downsampling_client(&self, downsampling_client: Arc<DownsamplingClient>) {
        let _ = self.downsampling_client.set(downsampling_client);
    }

    /// See [`DownsamplingClient::explain_missing_trace`].
    pub async fn explain_missing_trace(&self, trace: TraceId) -> Option<String> {
        self.downsampling_client.get()?.explain_missing_trace(trace).await
    }

    /// Returns the client for downsampling and tiering reports, if it was set.
    pub fn downsampling_client(&self) -> Option<&DownsamplingClient> {
        self.downsampling_client.get().map(Arc::as_ref)
    }

    /// Returns the per-tenant limits, if any.
    pub fn quotas(&self) -> Option<&Arc<TenantLimiter>> {
        self.quotas.as_ref()
    }

    /// Returns the storage price, if it is configured.
    pub fn gigabyte_price(&self) -> Option<GigabytePrice> {
        self.options.gigabyte_price
    }

    /// Returns the thread pool for CPU-intensive work.
    pub fn pool(&self) -> &Arc<QueryThreadPool> {
        &self.pool
    }

    /// Returns a renderer with the limits of a query, for a result whose session has ended, as after [`Self::run`].
    pub fn renderer(&self, tenant: TenantId) -> ResponseRenderer {
        let context = QueryContext::with_memory_pool(self.options.max_duration, usize::MAX, self.memory.clone());
        ResponseRenderer::new(self.pool.clone(), tenant, context)
    }

    /// Returns the memory budget for request bodies, which are read before a query starts.
    pub fn body_memory(&self) -> &Arc<QueryMemoryPool> {
        &self.body_memory
    }

    /// Returns the registry of running queries.
    pub fn queries(&self) -> &Arc<RunningQueries> {
        &self.queries
    }

    /// Runs `plan` and returns its merged result. Dropping the future cancels the query.
    pub async fn run(&self, plan: QueryPlan, request: QueryRequest) -> Result<QueryRunOutput, QueryError> {
        self.run_with_hints(plan, request, PlanHints::default()).await
    }

    /// Like [`Self::run_truncating`], for [numbers](QuerySession::check_numbers) that
    /// [count spans by their sampling rate](QuerySession::extrapolate).
    pub async fn run_extrapolated(&self, plan: QueryPlan, request: QueryRequest) -> Result<QueryRunOutput, QueryError> {
        let mut session = self.begin(plan.tenant, None, request).await?.truncating();
        session.extrapolate();
        let output = Self::run_single_plan(&session, plan, PlanHints::default()).await?;
        session.check_numbers()?;
        Ok(output)
    }

    /// Like [`Self::run_with_hints`], and [may truncate huge traces](QuerySession::truncating).
    pub async fn run_truncating(
        &self,
        plan: QueryPlan,
        request: QueryRequest,
        hints: PlanHints,
    ) -> Result<QueryRunOutput, QueryError> {
        let session = self.begin(plan.tenant, None, request).await?;
        Self::run_single_plan(&session.truncating(), plan, hints).await
    }

    /// Like [`Self::run`]. `hints` tell stores what they may omit.
    pub async fn run_with_hints(
        &self,
        plan: QueryPlan,
        request: QueryRequest,
        hints: PlanHints,
    ) -> Result<QueryRunOutput, QueryError> {
        let session = self.begin(plan.tenant, None, request).await?;
        Self::run_single_plan(&session, plan, hints).await
    }

    async fn run_single_plan(
        session: &QuerySession,
        plan: QueryPlan,
        hints: PlanHints,
    ) -> Result<QueryRunOutput, QueryError> {
        session.open_traces_of(&plan);
        let search = matches!(plan.shape, QueryShape::Search { .. } | QueryShape::Summaries(_)).then(|| plan.clone());
        let result = session.execute_with_hints(plan, hints).await?;
        if let Some(plan) = &search {
            session
                .explain_result(plan, ResultContents::from_result(plan, &result), ConditionSyntax::Tags)
                .await;
        }
        session.mark_completed();
        Ok(QueryRunOutput {
            result,
            caveats: session.caveats().clone(),
        })
    }

    /// Waits for admission and returns a session for the plans of one request. They share its permit, limits and
    /// deadline. The deadline is `timeout` from now, or the configured maximum if that is shorter.
    pub async fn begin(
        &self,
        tenant: TenantId,
        timeout: Option<Duration>,
        request: QueryRequest,
    ) -> Result<QuerySession, QueryError> {
        let timeout = timeout.unwrap_or(Duration::MAX).min(self.options.max_duration);
        let mut session = self.new_session(tenant, timeout, request);
        session.permit = Some(
            self.admit(&self.admission, tenant, &session.scope, &session.context)
                .await?,
        );
        Ok(session)
    }

    /// Like [`Self::begin`], for a session that reads only `source`.
    pub async fn begin_on(
        &self,
        source: Arc<dyn SpanSource>,
        tenant: TenantId,
        request: QueryRequest,
    ) -> Result<QuerySession, QueryError> {
        let mut session = self.begin(tenant, None, request).await?;
        session.local_source = source.clone();
        session.source = Arc::new(MessageLinkSource::new(source, self.options.max_links));
        session.union = None;
        Ok(session)
    }

    /// Like [`Self::begin`], for a plan of another deployment.
    pub async fn begin_forwarded(
        &self,
        tenant: TenantId,
        timeout: Duration,
        request: QueryRequest,
    ) -> Result<QuerySession, QueryError> {
        let mut session = self.new_session(tenant, timeout.min(self.options.max_duration), request);
        let permit = self
            .admit(&self.forwarded_admission, tenant, &session.scope, &session.context)
            .await?;
        session.permit = Some(permit);
        Ok(session)
    }

    /// Like [`Self::begin`], but without a deadline or permit, for requests that last as long as the client stays
    /// connected. Each polling round needs its own permit ([`Self::acquire_permit`]), so that a request that waits for
    /// new data does not block others.
    pub fn begin_unbounded(&self, tenant: TenantId, request: QueryRequest) -> QuerySession {
        self.new_session(tenant, NO_TIMEOUT, request)
    }

    /// Waits for a permit, which is released on drop.
    ///
    /// # Errors
    /// [`QueryError::Overloaded`] if no permit becomes available in time.
    pub async fn acquire_permit(&self, tenant: TenantId, scope: &QueryScope) -> Result<AdmissionPermit, QueryError> {
        let context = QueryContext::new(self.options.max_duration, 0);
        self.admit(&self.admission, tenant, scope, &context).await
    }

    /// Creates a session without a permit and registers it as a running query. Its timeout starts now.
    fn new_session(&self, tenant: TenantId, timeout: Duration, mut request: QueryRequest) -> QuerySession {
        let options = &self.options;
        if client_accepts_caveats() {
            request.kind = request.kind.with_caveats();
        }
        let context =
            QueryContext::with_memory_pool(timeout, usize::MAX, self.memory.clone()).with_options(PlanOptions {
                partial_allowed: options.allow_partial.allows(request.kind, request.allow_partial),
                ..PlanOptions::default()
            });
        if request.allow_partial == Some(true) {
            context.caveats().set_partial_requested();
        }
        track_caveats(context.caveats());
        track_cost(context.cost());
        let allows_partial_numbers = options.allow_partial.allows(ResultKind::Numbers, request.allow_partial);
        let hides_caveats = request.kind.is_plain() && !allows_partial_numbers;
        // A truncated trace in a list has its own warning, and does not affect the others.
        let needs_exact_numbers = hides_caveats && request.kind == ResultKind::PlainNumbers;
        let needs_all_spans = needs_exact_numbers || request.allow_partial == Some(false);
        let max_links = if needs_exact_numbers {
            u64::MAX
        } else {
            options.max_links
        };
        let max_spans_per_trace = Some(options.max_spans_per_trace).filter(|_| !needs_all_spans);
        if hides_caveats {
            request.allow_partial = Some(false);
        }
        let union = self.union_for(tenant, &request);
        let source: Arc<dyn SpanSource> = match &union {
            Some(union) => union.clone(),
            None => self.source.clone(),
        };
        let mut source: Arc<dyn SpanSource> = Arc::new(MessageLinkSource::new(source, max_links));
        if hides_caveats {
            let kind = request.kind;
            source = Arc::new(ExactSource { source, kind });
        }
        let QueryRequest { caller, text, .. } = request;
        QuerySession {
            source,
            union,
            local_source: self.source.clone(),
            scope: caller.scope.clone(),
            pool: self.pool.clone(),
            tenant,
            hides_scan_stats: caller.is_tenant_restricted,
            running: Arc::new(
                self.queries
                    .register(tenant, caller, Box::new(move || text.clone()), &context),
            ),
            context,
            allows_partial_numbers,
            hides_caveats,
            ignores_sampling: options.ignores_sampling,
            sampling_rules: options.sampling_rules.clone(),
            max_spans_per_trace,
            slow_query_threshold: options.slow_query_threshold,
            prices: self.prices(),
            seen_attributes: self.seen_attributes.clone(),
            latest_usage_keys: Arc::default(),
            duplicate_lookup: Arc::default(),
            downsampling_client: self.downsampling_client.get().cloned(),
            permit: None,
            is_restricted: false,
            is_auxiliary: false,
            is_completed: AtomicBool::new(false),
        }
    }

    /// Returns `None` if the request reads only one tenant of this deployment.
    fn union_for(&self, tenant: TenantId, request: &QueryRequest) -> Option<Arc<UnionSource>> {
        let scope = &request.caller.scope;
        let federation = match (&scope.members, self.federation.get()) {
            (MemberSelection::All | MemberSelection::Named(_), Some(federation)) => federation,
            (MemberSelection::All | MemberSelection::Local, _) if scope.other_tenants.is_empty() => return None,
            _ => &self.local_federation,
        };
        Some(Arc::new(UnionSource::new(federation.clone(), tenant, request)))
    }

    /// Waits for admission, first under the concurrency limit of each tenant and then under the global one.
    async fn admit(
        &self,
        admission: &QueryAdmission,
        tenant: TenantId,
        scope: &QueryScope,
        context: &QueryContext,
    ) -> Result<AdmissionPermit, QueryError> {
        let queue_timeout = admission.queue_timeout(context);
        let deadline = tokio::time::Instant::now() + queue_timeout;
        let mut tenant_permits = Vec::new();
        if let Some(quotas) = &self.quotas {
            // In ascending order, so that `a|b` and `b|a` never wait for each other.
            let tenants: BTreeSet<TenantId> = scope.tenants(tenant).collect();
            for tenant in tenants {
                let started = Instant::now();
                let max_wait = deadline.saturating_duration_since(tokio::time::Instant::now());
                let permit = quotas.acquire_query_permit(tenant, max_wait).await;
                context.usage().add_wait(QueryWaitReason::Admission, started.elapsed());
                tenant_permits.extend(permit.map_err(|error| QueryError::Overloaded(error.to_string()))?);
            }
        }
        tokio::select! {
            permit = admission.acquire(tenant, context, tenant_permits, deadline) => permit,
            error = context.ended() => Err(error),
        }
    }
}

/// Creates the memory budget for request bodies: one eighth of the query memory. All connections can hold a small form
/// at the same time.
fn new_body_memory(queries: &QueryMemoryPool) -> QueryMemoryPool {
    const MAX_CONNECTIONS: usize = 10_000;
    let bytes = (queries.limit() / 8).max(1);
    QueryMemoryPool::new(bytes, bytes, MAX_CONNECTIONS, "--search.maxMemory", None)
        .with_usage_gauge(MemoryConsumer::Queries.usage_gauge())
}

/// Timeout for requests that have no deadline.
const NO_TIMEOUT: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Registers the metric descriptions and initializes the metrics, so that they are exported from startup.
fn describe_metrics() {
    describe_gauge!("vt_concurrent_select_capacity", "maximum number of concurrent queries");
    describe_gauge!("vt_concurrent_select_current", "queries currently running");
    describe_counter!(
        "vt_concurrent_select_limit_reached_total",
        "queries that had to wait in the queue"
    );
    describe_counter!(
        "vt_concurrent_select_limit_timeout_total",
        "queries rejected because they timed out in the queue"
    );
    describe_counter!(
        "vt_partial_responses_total",
        "partial responses, returned while some data was unavailable"
    );
    describe_counter!(
        "vt_slow_queries_total",
        "queries slower than --search.logSlowQueryDuration"
    );
    for name in [
        "vt_concurrent_select_limit_reached_total",
        "vt_concurrent_select_limit_timeout_total",
        "vt_partial_responses_total",
        "vt_slow_queries_total",
    ] {
        counter!(name).increment(0);
    }
    gauge!("vt_concurrent_select_current").increment(0.0);
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_macros::boxed_async;
    use common_plan::contract::QueryResultStream;
    use common_plan::query::CatalogQuery;
    use common_server::tenancy::TenantRegistry;
    use futures::StreamExt;
    use tokio::sync::mpsc;

    #[test]
    fn redact_query_hides_the_query_from_logs() {
        let text = |query| {
            let params = UrlParams::parse(Some(query));
            QueryRequest::new(&QueryCaller::default(), "ann@example.com", ResultKind::Numbers, &params)
                .map(|request| request.text)
        };
        assert_eq!(text("").unwrap(), "ann@example.com");
        assert_eq!(text("redact_query=1").unwrap(), "(redacted)");
        assert!(text("redact_query=yes").is_err());
    }

    /// A source that never returns results. It reports the context of each query.
    struct HangingSource(mpsc::Sender<QueryContext>);

    #[boxed_async]
    impl SpanSource for HangingSource {
        async fn query(&self, _: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
            self.0
                .send(context)
                .await
                .map_err(|e| QueryError::Storage(e.to_string()))?;
            Ok(futures::stream::pending().boxed())
        }
    }

    fn plan() -> QueryPlan {
        QueryPlan::catalog(TenantId::default(), CatalogQuery::Services)
    }

    fn request() -> QueryRequest {
        QueryRequest {
            caller: QueryCaller::default(),
            text: "services".to_owned(),
            kind: ResultKind::Traces,
            allow_partial: None,
        }
    }

    fn options() -> QueryRunnerOptions {
        QueryRunnerOptions {
            max_concurrent: 512,
            max_queue_duration: Duration::from_secs(10),
            max_duration: Duration::from_secs(30),
            slow_query_threshold: Duration::from_secs(5),
            max_memory: 0,
            max_memory_per_query: 512 << 20,
            memory_budget: MemoryBudget::default(),
            max_links: 200_000,
            max_spans_per_trace: 1_000_000,
            ignores_sampling: false,
            sampling_rules: SamplingRules::default(),
            allow_partial: AllowPartial::Traces,
            gigabyte_price: None,
        }
    }

    fn hanging_runner(options: QueryRunnerOptions) -> (Arc<QueryRunner>, mpsc::Receiver<QueryContext>) {
        let (send, receive) = mpsc::channel(4);
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        (
            Arc::new(QueryRunner::new(options, Arc::new(HangingSource(send)), pool)),
            receive,
        )
    }

    #[tokio::test]
    async fn dropped_query_is_canceled_and_releases_its_permit() {
        let (runner, mut contexts) = hanging_runner(QueryRunnerOptions {
            max_concurrent: 1,
            ..options()
        });
        for _ in 0..2 {
            let running = tokio::spawn({
                let runner = runner.clone();
                async move { runner.run(plan(), request()).await }
            });
            let context = contexts.recv().await.unwrap();
            assert!(context.check().is_ok());
            running.abort();
            assert!(running.await.unwrap_err().is_cancelled());
            assert!(matches!(context.check(), Err(QueryError::Cancelled)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_ends_at_its_deadline() {
        let (runner, mut contexts) = hanging_runner(options());
        let error = runner.run(plan(), request()).await.unwrap_err();
        assert!(
            matches!(error, QueryError::DeadlineExceeded(limit) if limit == Duration::from_secs(30)),
            "{error}"
        );
        assert!(matches!(
            contexts.recv().await.unwrap().check(),
            Err(QueryError::Cancelled)
        ));
    }

    #[tokio::test(start_paused = true)]
    async fn polling_rounds_share_permits_with_queries() {
        let (runner, _contexts) = hanging_runner(QueryRunnerOptions {
            max_concurrent: 1,
            max_queue_duration: Duration::from_secs(1),
            ..options()
        });
        let _unbounded = runner.begin_unbounded(TenantId::default(), request());
        let permit = runner
            .acquire_permit(TenantId::default(), &QueryScope::default())
            .await
            .unwrap();
        let rejected = runner.begin(TenantId::default(), None, request()).await;
        assert!(matches!(rejected, Err(QueryError::Overloaded(_))));
        drop(permit);
        let session = runner.begin(TenantId::default(), None, request()).await.unwrap();
        let rejected = runner.acquire_permit(TenantId::default(), &QueryScope::default()).await;
        assert!(matches!(rejected, Err(QueryError::Overloaded(_))));
        drop(session);
        assert!(
            runner
                .acquire_permit(TenantId::default(), &QueryScope::default())
                .await
                .is_ok()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn query_without_a_permit_is_rejected() {
        let (runner, mut contexts) = hanging_runner(QueryRunnerOptions {
            max_concurrent: 1,
            max_queue_duration: Duration::from_secs(1),
            ..options()
        });
        let running = tokio::spawn({
            let runner = runner.clone();
            async move { runner.run(plan(), request()).await }
        });
        contexts.recv().await.unwrap();
        assert!(matches!(
            runner.run(plan(), request()).await,
            Err(QueryError::Overloaded(_))
        ));
        running.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn tenant_and_global_permits_share_one_queue_timeout() {
        let (runner, _contexts) = hanging_runner(QueryRunnerOptions {
            max_concurrent: 1,
            max_queue_duration: Duration::from_secs(10),
            ..options()
        });
        let tenants: TenantRegistry = "[limits]\nconcurrent_queries = 1".parse().unwrap();
        let quotas = TenantLimiter::new(HotReloaded::from(tenants));
        let runner = Arc::into_inner(runner).unwrap().with_quotas(Some(quotas));
        // Two long queries: the second one cannot move to the pool for long queries, so it blocks new ones.
        let _long = runner
            .acquire_permit(TenantId(1), &QueryScope::default())
            .await
            .unwrap();
        let _longer = runner
            .acquire_permit(TenantId(2), &QueryScope::default())
            .await
            .unwrap();
        let rejected = async || {
            let started = tokio::time::Instant::now();
            let rejected = runner.acquire_permit(TenantId(3), &QueryScope::default()).await;
            assert!(matches!(rejected, Err(QueryError::Overloaded(_))));
            started.elapsed()
        };
        let later = async {
            tokio::time::sleep(Duration::from_secs(5)).await;
            rejected().await
        };
        // The later query gets the tenant's permit when the first one times out.
        let (_, waited) = tokio::join!(rejected(), later);
        assert!(waited < Duration::from_secs(11), "{waited:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn forwarded_plans_wait_only_for_each_other() {
        let (runner, _contexts) = hanging_runner(QueryRunnerOptions {
            max_concurrent: 1,
            max_queue_duration: Duration::from_secs(1),
            ..options()
        });
        let _own = runner.begin(TenantId::default(), None, request()).await.unwrap();
        let begin = || runner.begin_forwarded(TenantId::default(), Duration::MAX, request());
        let _forwarded = begin().await.unwrap();
        assert!(matches!(begin().await, Err(QueryError::Overloaded(_))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_needs_a_permit_of_each_tenant_in_any_order() {
        let (runner, _contexts) = hanging_runner(QueryRunnerOptions {
            max_concurrent: 8,
            max_queue_duration: Duration::from_secs(10),
            ..options()
        });
        let tenants: TenantRegistry = "[limits]\nconcurrent_queries = 1".parse().unwrap();
        let quotas = TenantLimiter::new(HotReloaded::from(tenants));
        let runner = Arc::into_inner(runner).unwrap().with_quotas(Some(quotas));
        let is_admitted = async |first: u64, other: u64| {
            let mut request = request();
            request.caller.scope.other_tenants.push(TenantId(other));
            runner.begin(TenantId(first), None, request).await.is_ok()
        };
        let single = QueryScope::default();
        let second = runner.acquire_permit(TenantId(2), &single).await.unwrap();
        assert!(!is_admitted(1, 2).await);
        assert!(!is_admitted(2, 1).await);
        let first = runner.acquire_permit(TenantId(1), &single).await.unwrap();
        let release = async { drop((first, second)) };
        let (forward, backward, ()) = tokio::join!(is_admitted(1, 2), is_admitted(2, 1), release);
        assert!(forward && backward);
    }

    #[tokio::test(start_paused = true)]
    async fn long_queries_free_their_permits_for_new_ones() {
        let (runner, mut contexts) = hanging_runner(QueryRunnerOptions {
            max_concurrent: 1,
            ..options()
        });
        let mut running = Vec::new();
        for _ in 0..2 {
            let runner = runner.clone();
            running.push(tokio::spawn(async move { runner.run(plan(), request()).await }));
            contexts.recv().await.unwrap();
        }
        let rejected = runner.run(plan(), request()).await;
        assert!(
            matches!(rejected, Err(QueryError::Overloaded(_))),
            "the running queries may take long"
        );
        running.iter().for_each(|running| running.abort());
    }

    #[tokio::test]
    async fn queue_time_counts_toward_the_query_timeout() {
        let (runner, _contexts) = hanging_runner(QueryRunnerOptions {
            max_concurrent: 1,
            ..options()
        });
        let permit = runner
            .acquire_permit(TenantId::default(), &QueryScope::default())
            .await
            .unwrap();
        let waiting = tokio::spawn({
            let runner = runner.clone();
            async move { runner.begin(TenantId::default(), None, request()).await }
        });
        while runner.queries().list().is_empty() {
            tokio::task::yield_now().await;
        }
        let released_at = Instant::now();
        drop(permit);
        let session = waiting.await.unwrap().unwrap();
        assert!(session.context().started() <= released_at);
    }

    #[tokio::test]
    async fn guaranteed_memory_per_query_shrinks_with_the_concurrency_limit() {
        let (runner, _contexts) = hanging_runner(QueryRunnerOptions {
            max_concurrent: 64,
            max_memory: 64 << 20,
            ..options()
        });
        let begin = || runner.begin(TenantId::default(), None, request());
        let large = begin().await.unwrap();
        let next = begin().await.unwrap();
        large.context().reserve(64 << 20, "a test").unwrap();
        next.context().reserve(1 << 20, "a test").unwrap();
        let rejected = next.context().reserve(1 << 20, "a test");
        assert!(matches!(rejected, Err(QueryError::Overloaded(_))), "{rejected:?}");
    }

    #[tokio::test]
    async fn running_queries_can_be_listed_and_canceled() {
        let (runner, mut contexts) = hanging_runner(options());
        let running = tokio::spawn({
            let runner = runner.clone();
            async move { runner.run(plan(), request()).await }
        });
        contexts.recv().await.unwrap();
        let listed = runner.queries().list();
        assert_eq!(listed[0].query, "services");
        assert!(runner.queries().cancel(listed[0].id));
        assert!(matches!(running.await.unwrap(), Err(QueryError::Cancelled)));
        assert!(runner.queries().list().is_empty());
    }
}
