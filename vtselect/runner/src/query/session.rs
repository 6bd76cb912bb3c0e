//! The lifetime of one query API request, from admission to completion. When the session is dropped, its plans are
//! canceled unless the request completed, and it is logged if it was slow.

use super::admission::AdmissionPermit;
use super::checks::SeenAttributes;
use super::concurrency::PlanConcurrency;
use super::downsampling_client::DownsamplingClient;
use super::duplicate_calls::DuplicateLookup;
use super::federation::{MemberCall, MemberEndpoint, UnionSource};
use super::inherited_weights::needs_confirmation;
use super::partial::inexact_error;
use crate::http::ResponseRenderer;
use common_model::ids::{TenantId, TraceId};
use common_model::span::sampling::SamplingRules;
use common_model::time::TimeRange;
use common_plan::contract::{
    CancelOnDrop, Estimate, PlanHints, PlanOptions, QueryCaveats, QueryContext, QueryError, QueryResultStream,
    SpanSource, TraceSizeLimit, collect,
};
use common_plan::query::usage::UsageTotals;
use common_plan::query::{QueryPlan, QueryResult, QueryShape, ScanStats};
use common_plan::schedule::QueryThreadPool;
use common_server::running_queries::RunningQueryGuard;
use common_server::tenancy::{MemberSelection, QueryScope};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use metrics::counter;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use vtselect_genai::{ModelPrices, UsageKeys};

/// The result of a lookup, which a session shares with its auxiliary sessions.
type SessionCache<T> = Arc<Mutex<Option<T>>>;

/// Runs the plans of one request, which share its permit, deadline and memory budget. Keep the session until the
/// response is written, then call [`Self::mark_completed`]. Dropping it without that call means that the request failed
/// or the client disconnected.
pub struct QuerySession {
    pub(super) source: Arc<dyn SpanSource>,
    /// The source below `source`, if the request may read several tenants or deployments.
    pub(super) union: Option<Arc<UnionSource>>,
    /// The storage of this deployment.
    pub(super) local_source: Arc<dyn SpanSource>,
    pub(super) scope: QueryScope,
    pub(super) pool: Arc<QueryThreadPool>,
    pub(super) tenant: TenantId,
    pub(super) hides_scan_stats: bool,
    pub(super) context: QueryContext,
    /// See [`Self::allows_partial_numbers`].
    pub(super) allows_partial_numbers: bool,
    /// See [`Self::hides_caveats`].
    pub(super) hides_caveats: bool,
    pub(super) ignores_sampling: bool,
    pub(super) sampling_rules: SamplingRules,
    /// `None` if the request has refused partial results.
    pub(super) max_spans_per_trace: Option<usize>,
    pub(super) running: Arc<RunningQueryGuard>,
    /// The query is logged if it takes longer than this. Zero disables the log.
    pub(super) slow_query_threshold: Duration,
    pub(super) prices: Arc<ModelPrices>,
    pub(super) seen_attributes: Arc<SeenAttributes>,
    pub(super) latest_usage_keys: SessionCache<(TimeRange, Arc<UsageKeys>)>,
    pub(super) duplicate_lookup: SessionCache<DuplicateLookup>,
    pub(super) downsampling_client: Option<Arc<DownsamplingClient>>,
    pub(super) permit: Option<AdmissionPermit>,
    /// See [`Self::mark_restricted`].
    pub(super) is_restricted: bool,
    /// See [`Self::auxiliary`].
    pub(super) is_auxiliary: bool,
    pub(super) is_completed: AtomicBool,
}

impl Drop for QuerySession {
    fn drop(&mut self) {
        if self.is_auxiliary {
            return;
        }
        let failed = !*self.is_completed.get_mut();
        if failed {
            self.context.cancel();
        }
        if self.is_partial() {
            counter!("vt_partial_responses_total").increment(1);
        }
        // A session without a permit was either rejected, which is counted separately, or is unbounded and therefore
        // expected to run long.
        if self.permit.is_some()
            && !self.slow_query_threshold.is_zero()
            && self.context.elapsed() > self.slow_query_threshold
        {
            counter!("vt_slow_queries_total").increment(1);
            self.running.log_as_slow(failed);
        }
    }
}

/// Clears the scan statistics of a result if they must be hidden.
fn redact_scan_stats(mut result: QueryResult, hides_scan_stats: bool) -> QueryResult {
    if hides_scan_stats && let Some(stats) = result.stats_mut() {
        *stats = ScanStats::default();
    }
    result
}

impl QuerySession {
    /// Makes all later plans count spans by the sampling rate that their senders recorded, unless
    /// `--search.ignoreSampling` is set.
    pub fn extrapolate(&mut self) {
        if !self.ignores_sampling {
            self.context = self.extrapolating_context();
        }
    }

    /// Makes later counts that do not extrapolate add a caveat if they include sampled spans.
    pub fn warn_of_sampling(&mut self) {
        if !self.ignores_sampling {
            self.context = self.context.with_options(PlanOptions {
                unapplied_sampling: Some(self.sampling_rules.clone()),
                ..self.context.options()
            });
        }
    }

    fn extrapolating_context(&self) -> QueryContext {
        self.context.with_options(PlanOptions {
            sampling: Some(self.sampling_rules.clone()),
            ..self.context.options()
        })
    }

    /// Lets all later plans [truncate huge traces](PlanOptions::trace_limit) instead of failing, unless the request has
    /// refused partial results. Only for results that are displayed.
    #[must_use]
    pub fn truncating(mut self) -> Self {
        let bytes = usize::MAX;
        self.context = self.context.with_options(PlanOptions {
            trace_limit: self.max_spans_per_trace.map(|spans| TraceSizeLimit { spans, bytes }),
            ..self.context.options()
        });
        self
    }

    /// Like [`Self::truncating`], also if the request has refused partial results, but only for traces that do not fit
    /// into memory. The caller must report the [truncated traces](QueryCaveats::truncated_traces).
    pub fn tolerate_huge_traces(&mut self) {
        self.context = self.context.with_options(PlanOptions {
            trace_limit: Some(TraceSizeLimit {
                spans: usize::MAX,
                bytes: usize::MAX,
            }),
            ..self.context.options()
        });
    }

    /// Declares that the client has asked for these traces by id. Later plans that read only them are *lookups*, which
    /// also consult archives and all mirrors. The rows of a lookup may therefore repeat a span.
    pub fn open_traces(&self, ids: &[TraceId]) {
        if let Some(union) = &self.union {
            union.open_traces(ids);
        }
    }

    /// Calls [`Self::open_traces`] if `plan`, which the client has requested, fetches traces by id.
    pub fn open_traces_of(&self, plan: &QueryPlan) {
        if let QueryShape::TracesById(ids) = &plan.shape {
            self.open_traces(ids);
        }
    }

    /// Returns a session of the same request that has [its own caveats](QueryContext::auxiliary). Dropping it does not
    /// end the request.
    #[must_use]
    pub fn auxiliary(&self) -> Self {
        Self {
            source: self.source.clone(),
            union: self.union.clone(),
            local_source: self.local_source.clone(),
            scope: self.scope.clone(),
            pool: self.pool.clone(),
            context: self.context.auxiliary(),
            sampling_rules: self.sampling_rules.clone(),
            running: self.running.clone(),
            prices: self.prices.clone(),
            seen_attributes: self.seen_attributes.clone(),
            latest_usage_keys: self.latest_usage_keys.clone(),
            duplicate_lookup: self.duplicate_lookup.clone(),
            downsampling_client: self.downsampling_client.clone(),
            permit: None,
            is_auxiliary: true,
            is_completed: AtomicBool::new(false),
            ..*self
        }
    }

    /// Makes all later plans [checks](PlanHints::is_check) of a result for `range`, which may still be computed.
    pub fn run_checks_for(&mut self, range: TimeRange) {
        self.record_range(range);
        self.context = self.context.with_hints(PlanHints {
            is_check: true,
            ..PlanHints::default()
        });
    }

    /// See [`UnionSource::record_range`].
    pub(super) fn record_range(&self, range: TimeRange) {
        if let Some(union) = &self.union {
            union.record_range(range);
        }
    }

    fn plan_context(&self, hints: PlanHints) -> QueryContext {
        let is_check = self.context.options().hints.is_check;
        self.context.child().with_hints(PlanHints { is_check, ..hints })
    }

    /// Returns the scope, which must be in the key of any result that requests share.
    pub fn scope(&self) -> &QueryScope {
        &self.scope
    }

    /// True if each round of plans costs a round trip to another deployment.
    pub fn has_remote_members(&self) -> bool {
        self.union.as_ref().is_some_and(|union| union.has_remote_members())
    }

    pub fn concurrency(&self) -> PlanConcurrency {
        if self.has_remote_members() {
            PlanConcurrency::Concurrent
        } else {
            PlanConcurrency::Sequential
        }
    }

    /// Storage usage is never federated. If the request lists tenants or members, the union rejects such a plan.
    fn source_for(&self, plan: &QueryPlan) -> &dyn SpanSource {
        let has_lists = !self.scope.other_tenants.is_empty() || matches!(self.scope.members, MemberSelection::Named(_));
        if has_lists || !matches!(plan.shape, QueryShape::Usage(_)) {
            return &*self.source;
        }
        if self.has_remote_members() {
            let message = "usage covers only this deployment: query each member for its own";
            self.caveats().add_out_of_scope(message);
        }
        &*self.local_source
    }

    /// Makes all later plans [search for spans to erase](PlanOptions::for_erasure).
    pub fn search_for_erasure(&mut self) {
        self.context = self.context.with_options(PlanOptions {
            for_erasure: true,
            ..self.context.options()
        });
    }

    /// True if results are returned without their [`ScanStats`]. Tenants share blocks, so the fact that a filter did
    /// not skip a block would reveal to a restricted user that another tenant has the value.
    pub fn hides_scan_stats(&self) -> bool {
        self.hides_scan_stats
    }

    /// Returns the context with the limits that all plans of the request share.
    pub fn context(&self) -> &QueryContext {
        &self.context
    }

    /// Returns the model prices at the start of the request, which all of its plans use.
    pub fn prices(&self) -> Arc<ModelPrices> {
        self.prices.clone()
    }

    /// See [`DownsamplingClient::explain_missing_trace`].
    pub async fn explain_missing_trace(&self, trace: TraceId) -> Option<String> {
        self.downsampling_client.as_ref()?.explain_missing_trace(trace).await
    }

    /// True if the results so far omit data that could not be read.
    pub fn is_partial(&self) -> bool {
        self.context.is_partial()
    }

    /// True if the request or the operator has explicitly allowed counts that lack data.
    pub fn allows_partial_numbers(&self) -> bool {
        self.allows_partial_numbers
    }

    /// True if the client would not display a caveat, and nobody has accepted that. No default limit may then cut the
    /// result.
    pub fn hides_caveats(&self) -> bool {
        self.hides_caveats
    }

    /// Call this before returning counts, rates or graphs to a client that may show no caveats, such as a rule evaluator.
    ///
    /// # Errors
    /// [`QueryError::Unavailable`] if they lack data without permission, or are an estimate that the client would not
    /// mark as one.
    pub fn check_numbers(&self) -> Result<(), QueryError> {
        if self.hides_caveats && self.caveats().has_estimate(Estimate::SampledLinks) {
            return Err(inexact_error(
                "the message links do not fit into --search.maxMemoryPerQuery: narrow the time range",
            ));
        }
        match self.caveats().missing_data_cause() {
            Some(cause) if !self.allows_partial_numbers => Err(inexact_error(&cause)),
            _ => Ok(()),
        }
    }

    /// Returns the caveats of the results so far.
    pub fn caveats(&self) -> &QueryCaveats {
        self.context.caveats()
    }

    /// Runs a plan and streams its result parts. Dropping the stream cancels only this plan.
    pub async fn stream(&self, plan: QueryPlan) -> Result<QueryResultStream, QueryError> {
        self.stream_with_hints(plan, PlanHints::default()).await
    }

    /// Like [`Self::stream`], with hints that apply only to this plan.
    pub async fn stream_with_hints(&self, plan: QueryPlan, hints: PlanHints) -> Result<QueryResultStream, QueryError> {
        self.stream_in(self.plan_context(hints), plan).await
    }

    /// Like [`Self::stream`], and counts spans by their sampling rate, even with `--search.ignoreSampling`.
    pub async fn stream_extrapolated(&self, plan: QueryPlan) -> Result<QueryResultStream, QueryError> {
        self.stream_in(self.extrapolating_context().child(), plan).await
    }

    pub(super) async fn stream_in(
        &self,
        context: QueryContext,
        plan: QueryPlan,
    ) -> Result<QueryResultStream, QueryError> {
        let parts = match self.complete_genai_columns(plan).await {
            Ok(plan) if needs_confirmation(&plan, &context) => {
                let result = Box::pin(self.collect_confirmed(plan, context)).await;
                result.map(|result| stream::iter([Ok(result)]).boxed())
            }
            Ok(plan) => self.source_for(&plan).query(plan, context).await,
            Err(error) => Err(error),
        };
        self.redact_and_log(parts)
    }

    /// Runs the plan of a federating node as it is. That node follows message links and computes LLM columns.
    pub async fn stream_forwarded(
        &self,
        storage: &dyn MemberEndpoint,
        plan: QueryPlan,
        mut options: PlanOptions,
        call: MemberCall,
    ) -> Result<QueryResultStream, QueryError> {
        // As in `tolerate_huge_traces`, the limit on spans applies only to traces that are displayed.
        if let Some(limit) = options.trace_limit.as_mut().filter(|limit| limit.spans != usize::MAX) {
            limit.spans = limit.spans.min(self.max_spans_per_trace.unwrap_or(usize::MAX));
        }
        let context = self.context.child().with_options(options);
        self.redact_and_log(storage.query(plan, context, call).await)
    }

    fn redact_and_log(&self, parts: Result<QueryResultStream, QueryError>) -> Result<QueryResultStream, QueryError> {
        let parts = parts.inspect_err(|error| self.running.log_failure(error))?;
        let running = self.running.clone();
        let hides_scan_stats = self.hides_scan_stats;
        let parts = parts.map_ok(move |part| redact_scan_stats(part, hides_scan_stats));
        Ok(Box::pin(parts.inspect_err(move |error| running.log_failure(error))))
    }

    /// Runs a plan and returns its merged result.
    pub async fn execute(&self, plan: QueryPlan) -> Result<QueryResult, QueryError> {
        self.execute_with_hints(plan, PlanHints::default()).await
    }

    /// Like [`Self::execute`], with hints that apply only to this plan.
    pub async fn execute_with_hints(&self, plan: QueryPlan, hints: PlanHints) -> Result<QueryResult, QueryError> {
        let hides_exact_sizes = self.hides_scan_stats && matches!(plan.shape, QueryShape::Usage(_));
        let mut result = match self.complete_genai_columns(plan).await {
            Ok(plan) => self.collect(plan, hints).await,
            Err(error) => Err(error),
        };
        if hides_exact_sizes && let Ok(QueryResult::Groups { groups, .. }) = &mut result {
            UsageTotals::coarsen_sizes(groups);
        }
        let result = result.map(|result| redact_scan_stats(result, self.hides_scan_stats));
        result.inspect_err(|error| self.running.log_failure(error))
    }

    /// Runs a plan as it is.
    pub(super) async fn collect(&self, plan: QueryPlan, hints: PlanHints) -> Result<QueryResult, QueryError> {
        let context = self.plan_context(hints);
        let run = async {
            if needs_confirmation(&plan, &context) {
                Box::pin(self.collect_confirmed(plan, context)).await
            } else {
                collect(self.source_for(&plan), plan, context).await
            }
        };
        tokio::select! {
            result = run => result,
            error = self.context.ended() => Err(error),
        }
    }

    /// Runs CPU-intensive work, such as processing a result, on the shared query thread pool. See
    /// [`common_plan::schedule`] for how such work must be written.
    ///
    /// # Errors
    /// Returns the error of `work`, or an error as soon as the request is canceled or times out.
    pub async fn run_on_pool<T, E>(
        &self,
        work: impl FnOnce(&QueryContext) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<QueryError> + Send + 'static,
    {
        let context = self.context.clone();
        let task = self.pool.execute(self.tenant, &self.context, move || work(&context));
        tokio::select! {
            biased;
            result = task => result?,
            // Return immediately, without waiting for the work to notice the cancellation.
            error = self.context.ended() => Err(error.into()),
        }
    }

    /// Returns the renderer for the response, which shares the limits of the request.
    pub fn renderer(&self) -> ResponseRenderer {
        ResponseRenderer::new(self.pool.clone(), self.tenant, self.context.clone())
    }

    /// Records that the request completed successfully.
    pub fn mark_completed(&self) {
        self.is_completed.store(true, Ordering::Relaxed);
    }

    /// Returns a guard that cancels the query on drop. Use it when the session is moved to a thread that would outlive
    /// a client disconnect: the future that serves the client holds the guard instead.
    pub fn cancel_guard(&self) -> CancelOnDrop {
        self.context.cancel_on_drop()
    }
}
