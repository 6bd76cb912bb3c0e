//! Executes the queries of one request: the main query and its subqueries.

use common_model::ids::TenantId;
use common_model::span::Span;
use common_plan::contract::{Estimate, PlanHints, QueryContext};
use common_plan::query::derived::DerivedField;
use common_plan::query::{AggregateGroups, QueryPlan, QueryResult, ResultRowBatch, ScanStats};
use common_plan::schedule::while_blocked;
use futures::StreamExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use vtselect_runner::query::checks::{ConditionSyntax, ResultContents};

use super::{ExplainReport, PlanRun, TailRead};
use vtselect_logsql::ast::{LogsqlFilter, LogsqlQuery, Pipe};
use vtselect_logsql::exec::filters::{RowFilter, resolve_subqueries};
use vtselect_logsql::exec::pipes::emit_from_counts;
use vtselect_logsql::exec::{
    ExecContext, ExecError, LogsqlPipeline, MemoryReservation, RowBlock, RowBlockSink, RowDemand, SubqueryRunner,
    distinct_subquery_values,
};
use vtselect_logsql::fields::{StreamNameCache, add_computed_fields, span_rows};
use vtselect_logsql::plan::{
    AggregatePushdown, PipelineSource, PlannedQuery, RowLayout, apply_time_offset, plan_over_rows, plan_query,
};
use vtselect_logsql::value::SECOND;
use vtselect_runner::query::QuerySession;
use vtselect_runner::query::result_bytes;

/// Each plan of a request counts against `--storage.maxConcurrentQueries`.
const MAX_CONCURRENT_PLANS: usize = 96;

/// Parameters shared by all queries of a request.
#[derive(Debug, Clone)]
pub struct LogsqlRequestContext {
    pub tenant: TenantId,
    /// The evaluation time, in Unix nanoseconds.
    pub now: i64,
}

/// Runs the queries of one request. Cheap to clone.
#[derive(Clone)]
pub struct LogsqlEngine {
    inner: Arc<LogsqlEngineInner>,
    /// The hints for the plans that run through this handle.
    hints: PlanHints,
}

struct LogsqlEngineInner {
    session: QuerySession,
    runtime: Handle,
    request: LogsqlRequestContext,
    report: Mutex<ExplainReport>,
}

impl LogsqlEngine {
    /// Creates an engine that waits for storage on `runtime`.
    pub fn new(session: QuerySession, runtime: Handle, request: LogsqlRequestContext) -> Self {
        let report = Mutex::default();
        let inner = Arc::new(LogsqlEngineInner {
            session,
            runtime,
            request,
            report,
        });
        Self {
            inner,
            hints: PlanHints::default(),
        }
    }

    pub(super) fn with_hints(&self, hints: PlanHints) -> Self {
        Self {
            inner: self.inner.clone(),
            hints,
        }
    }

    /// Returns the query context, which holds the limits of the request.
    pub fn limits(&self) -> &QueryContext {
        self.inner.session.context()
    }

    /// Returns the session, for callers that query storage directly inside [`Self::wait`].
    pub fn session(&self) -> &QuerySession {
        &self.inner.session
    }

    /// Marks the request as completed.
    pub fn mark_completed(&self) {
        self.inner.session.mark_completed();
    }

    /// Returns the execution report of all plans so far.
    pub fn report(&self) -> ExplainReport {
        ExplainReport {
            rollup_rows: self.limits().rollup_rows().read(),
            hides_scan_stats: self.inner.session.hides_scan_stats(),
            ..self.inner.report.lock().clone()
        }
    }

    /// Returns an empty cache of stream names for the tenant.
    pub fn new_stream_cache(&self) -> StreamNameCache {
        StreamNameCache::new(self.tenant())
    }

    pub(super) fn tenant(&self) -> TenantId {
        self.inner.request.tenant
    }

    /// Runs a query and passes its rows to `out`, until there are no more or `out` stops it. Blocks.
    pub fn run(&self, query: &LogsqlQuery, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        self.execute(query, out, RowConsumer::Rows)
    }

    /// Like [`Self::run`], but if the rows are unmodified stored spans, passes the spans to `on_spans` instead.
    pub fn run_to_spans(
        &self,
        query: &LogsqlQuery,
        out: &mut RowBlockSink<'_>,
        on_spans: &mut SpanCallback<'_>,
    ) -> Result<(), ExecError> {
        self.execute(query, out, RowConsumer::Spans(on_spans))
    }

    /// Like [`Self::run`], for the spans of `read` that a live tail has not seen. Stops if it cannot remember more.
    pub fn run_tail(
        &self,
        query: &LogsqlQuery,
        read: &TailRead<'_>,
        out: &mut RowBlockSink<'_>,
    ) -> Result<(), ExecError> {
        self.execute(query, out, RowConsumer::Tail(read))
    }

    fn execute(
        &self,
        query: &LogsqlQuery,
        out: &mut RowBlockSink<'_>,
        consumer: RowConsumer<'_, '_>,
    ) -> Result<(), ExecError> {
        let shifted = apply_time_offset(query);
        let query = shifted.as_ref().unwrap_or(query);
        let context = self.exec_context(query);
        let filter = resolve_subqueries(&query.filter, &mut |subquery| {
            distinct_subquery_values(subquery, &context)
        })?;
        let filter = self.resolve_stream_ids(filter)?;
        let mut planned = plan_query(query, &filter, self.inner.request.tenant)?;
        if planned.counts_rows() || matches!(consumer, RowConsumer::OuterPipes) {
            planned.add_weights(self.limits().sampling_rules())?;
        }
        let mut tail = None;
        if let RowConsumer::Tail(read) = consumer {
            read.adapt(&mut planned.plan);
            tail = Some(read);
        }
        let mut checks = self.start_checks(&planned)?;
        // The subqueries of pipes such as `union` inherit this hint, because their rows are counted too.
        let engine = self.with_hints(PlanHints {
            counts_rows: self.hints.counts_rows || planned.counts_rows(),
            ..PlanHints::default()
        });
        let context = engine.exec_context(query);
        let mut pipeline = LogsqlPipeline::new(planned.pipes, &context)?;
        let input = PipelineInput {
            engine: &engine,
            context: &context,
            planned: &planned,
            tail,
        };
        match consumer {
            RowConsumer::Spans(on_spans) if planned.returns_whole_spans() => input.emit_spans(on_spans),
            _ => {
                // A large response sends its headers before the query ends, so the first rows wait for the checks.
                let mut checked_out = |rows: RowBlock| -> Result<RowDemand, ExecError> {
                    self.finish_checks(&mut checks)?;
                    out(rows)
                };
                input.push_through(&mut pipeline, &mut checked_out)?;
                pipeline.finish(&mut checked_out)?;
                self.finish_checks(&mut checks)
            }
        }
    }

    /// Runs a pipe that counts rows over the spans that `plan` matches, although storage could compute it.
    pub(super) fn count_over_rows(
        &self,
        plan: QueryPlan,
        pipe: &Pipe,
        context: &ExecContext,
        out: &mut RowBlockSink<'_>,
    ) -> Result<(), ExecError> {
        let mut planned = plan_over_rows(plan, None, std::slice::from_ref(pipe))?;
        planned.add_weights(self.limits().sampling_rules())?;
        let engine = self.with_hints(PlanHints {
            counts_rows: true,
            ..self.hints
        });
        let input = PipelineInput {
            engine: &engine,
            context,
            planned: &planned,
            tail: None,
        };
        let mut pipeline = LogsqlPipeline::new(planned.pipes, context)?;
        input.push_through(&mut pipeline, out)?;
        pipeline.finish(out)
    }

    /// Checks a query that counts spans. With remote members, the returned task does so while the query runs.
    fn start_checks(&self, planned: &PlannedQuery<'_>) -> Result<JoinSet<()>, ExecError> {
        let mut checks = JoinSet::new();
        // A residual filter may exclude the spans that the checks would find.
        if planned.residual.is_none() && (planned.counts_rows() || matches!(planned.source, PipelineSource::Stats(_))) {
            if self.session().has_remote_members() {
                let engine = self.clone();
                let plan = planned.plan.clone();
                checks.spawn_on(
                    async move { engine.session().check_counts(&plan).await },
                    &self.inner.runtime,
                );
            } else {
                self.wait(self.session().check_counts(&planned.plan))?;
            }
        }
        Ok(checks)
    }

    fn finish_checks(&self, checks: &mut JoinSet<()>) -> Result<(), ExecError> {
        if !checks.is_empty() {
            self.wait(checks.join_next())?;
        }
        Ok(())
    }

    pub(super) fn exec_context(&self, query: &LogsqlQuery) -> ExecContext {
        let range_seconds = query.time_range().length().map(|length| length as f64 / SECOND as f64);
        ExecContext {
            query: self.limits().clone(),
            now: self.inner.request.now,
            rate_seconds: range_seconds.unwrap_or(1.0),
            subqueries: Arc::new(self.clone()),
        }
    }

    /// Runs an aggregate plan. Returns the merged groups and the reservation for their memory.
    pub(super) fn fetch_groups(
        &self,
        plan: QueryPlan,
        annotations: PlanAnnotations,
    ) -> Result<(AggregateGroups, MemoryReservation), ExecError> {
        let mut account = MemoryReservation::for_component(self.limits(), "the list of groups");
        let mut merged = QueryResult::empty_for(&plan);
        let mut accounted = 0;
        self.for_each_part(plan, annotations, &mut |part| {
            // Nodes mostly return the same groups, so the merged result is measured, not the sum of its parts.
            account.shrink(accounted);
            merged.merge(part);
            merged.compact_if_needed(self.limits());
            if let QueryResult::Groups { groups, .. } = &merged {
                accounted = groups.memory_bytes();
                account.grow(accounted)?;
            }
            Ok(RowDemand::More)
        })?;
        Ok((merged.into_groups()?, account))
    }

    /// Runs a plan and passes each part of its result to `visit`, until there are no more or `visit` stops it.
    pub(super) fn for_each_part(
        &self,
        plan: QueryPlan,
        annotations: PlanAnnotations,
        visit: &mut dyn FnMut(QueryResult) -> Result<RowDemand, ExecError>,
    ) -> Result<(), ExecError> {
        let started = Instant::now();
        let mut stats = ScanStats::default();
        let mut contents = ResultContents::Empty;
        let mut parts = self.wait(self.inner.session.stream_with_hints(plan.clone(), self.hints))??;
        while let Some(part) = self.wait(parts.next())? {
            let mut part = part?;
            stats.add(&part.stats_mut().copied().unwrap_or_default());
            contents = contents.merge(ResultContents::from_result(&plan, &part));
            if visit(part)? == RowDemand::Enough {
                break;
            }
        }
        if annotations.is_user_query {
            self.wait(self.session().explain_result(&plan, contents, ConditionSyntax::LogsQl))?;
        }
        self.inner.report.lock().runs.push(PlanRun {
            plan,
            residual: annotations.residual,
            pipes: annotations.pipes,
            stats,
            elapsed: started.elapsed(),
        });
        Ok(())
    }

    /// Runs the plans of an analysis concurrently, and returns their complete results in the same order. Blocks.
    ///
    /// # Errors
    /// Fails if a plan fails, or if the results together exceed the memory limit.
    pub fn execute_concurrently(&self, plans: &[QueryPlan]) -> Result<Vec<QueryResult>, ExecError> {
        let mut results = Vec::new();
        for batch in plans.chunks(MAX_CONCURRENT_PLANS) {
            // An error cancels no other plan, because a cancelled one may still hold memory when the caller retries.
            let outcomes = join_all(batch.iter().map(|plan| self.collect_result(plan)));
            for outcome in self.wait(outcomes)? {
                results.push(outcome?);
            }
        }
        Ok(results.into_iter().map(|(result, _)| result).collect())
    }

    async fn collect_result(&self, plan: &QueryPlan) -> Result<(QueryResult, MemoryReservation), ExecError> {
        let started = Instant::now();
        let mut stats = ScanStats::default();
        let mut memory = MemoryReservation::for_component(self.limits(), "the storage response");
        let mut merged = QueryResult::empty_for(plan);
        let mut parts = self.inner.session.stream_with_hints(plan.clone(), self.hints).await?;
        while let Some(part) = parts.next().await {
            let mut part = part?;
            stats.add(&part.stats_mut().copied().unwrap_or_default());
            memory.grow(result_bytes(&part))?;
            merged.merge(part);
        }
        merged.finish(plan);
        self.inner.report.lock().runs.push(PlanRun {
            plan: plan.clone(),
            residual: None,
            pipes: Vec::new(),
            stats,
            elapsed: started.elapsed(),
        });
        Ok((merged, memory))
    }

    /// Waits for storage until `work` completes or the query ends. Meanwhile, other queries can use this thread's
    /// concurrency slot.
    pub fn wait<F: Future>(&self, work: F) -> Result<F::Output, ExecError> {
        let limits = self.limits();
        let done = async {
            tokio::select! {
                biased;
                done = work => Ok(done),
                error = limits.ended() => Err(error),
            }
        };
        while_blocked(|| self.inner.runtime.block_on(done)).map_err(|error| {
            limits.cancel();
            error.into()
        })
    }
}

impl SubqueryRunner for LogsqlEngine {
    fn run(&self, query: &LogsqlQuery, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        LogsqlEngine::run(self, query, out)
    }

    fn run_with_weights(&self, query: &LogsqlQuery, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        self.execute(query, out, RowConsumer::OuterPipes)
    }
}

/// The consumer of a query's rows.
enum RowConsumer<'t, 'o> {
    /// Accepts rows and does not count them.
    Rows,
    /// Accepts whole spans if the rows are unmodified spans.
    Spans(&'t mut SpanCallback<'o>),
    /// The pipes of another query, which may count the rows.
    OuterPipes,
    /// A live tail, which accepts each span once.
    Tail(&'t TailRead<'t>),
}

/// A callback that receives whole spans.
pub type SpanCallback<'a> = dyn FnMut(Vec<Span>) -> Result<RowDemand, ExecError> + 'a;

/// The work done on the result of a plan, as shown in the execution report.
#[derive(Debug, Clone, Default)]
pub(super) struct PlanAnnotations {
    pub residual: Option<String>,
    pub pipes: Vec<String>,
    /// False for the lookups that a pipe makes by itself, and for live tails, which cannot explain a result.
    pub is_user_query: bool,
}

/// Feeds the result of a planned query into its pipeline.
struct PipelineInput<'a> {
    engine: &'a LogsqlEngine,
    context: &'a ExecContext,
    planned: &'a PlannedQuery<'a>,
    tail: Option<&'a TailRead<'a>>,
}

impl PipelineInput<'_> {
    fn push_through(&self, pipeline: &mut LogsqlPipeline, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let plan = self.planned.plan.clone();
        let mut push = |rows: RowBlock| {
            // With extrapolation, a weight has two possible causes, and `RowLayout::weights` flags the right one.
            let query = &self.context.query;
            query.caveats().add_estimate_if(
                Estimate::Downsampled,
                !query.extrapolates() && rows.has_weight_above_one(),
            );
            pipeline.push(rows, out)
        };
        match &self.planned.source {
            PipelineSource::Rows(layout) => self.emit_rows(layout, &mut push),
            PipelineSource::Stats(grouping) => self.emit_stats(plan, grouping, &mut push),
            PipelineSource::Counts(grouping, pipe) => self.emit_counts(plan, grouping, pipe, &mut push),
            PipelineSource::FieldNames(pipe) => self.engine.field_names(plan, pipe, &mut push),
            PipelineSource::Facets(pipe) => self.engine.facets(plan, pipe, self.context, &mut push),
        }
    }

    fn explain(&self) -> PlanAnnotations {
        PlanAnnotations {
            residual: self.planned.residual.as_ref().map(LogsqlFilter::to_string),
            pipes: self.planned.pipes.iter().map(Pipe::to_string).collect(),
            is_user_query: self.tail.is_none(),
        }
    }

    fn new_stream_cache(&self) -> StreamNameCache {
        self.engine.new_stream_cache()
    }

    /// Passes the spans to `out` without converting them to rows.
    fn emit_spans(&self, out: &mut SpanCallback<'_>) -> Result<(), ExecError> {
        self.for_each_row_batch(&mut |part| match part {
            ResultRowBatch::Spans(spans) => out(spans),
            ResultRowBatch::Columns(_) => Ok(RowDemand::More),
        })
    }

    fn for_each_row_batch(
        &self,
        visit: &mut dyn FnMut(ResultRowBatch) -> Result<RowDemand, ExecError>,
    ) -> Result<(), ExecError> {
        let plan = self.planned.plan.clone();
        let engine = self.engine.with_hints(PlanHints {
            arrivals: self.tail.and_then(|tail| tail.arrivals),
            ..self.engine.hints
        });
        engine.for_each_part(plan, self.explain(), &mut |result| {
            if let QueryResult::Rows { parts, .. } = result {
                for mut part in parts {
                    if let Some(tail) = self.tail {
                        tail.retain_unseen(&mut part);
                        if part.is_empty() {
                            continue;
                        }
                    }
                    if visit(part)? == RowDemand::Enough || self.tail.is_some_and(|tail| tail.seen.is_full()) {
                        return Ok(RowDemand::Enough);
                    }
                }
            }
            Ok(RowDemand::More)
        })
    }

    fn emit_rows(&self, layout: &RowLayout, push: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let residual = self.planned.residual.as_ref().map(RowFilter::new).transpose()?;
        let mut streams = self.new_stream_cache();
        let mut computed_columns = if self.planned.may_read_field(vtselect_genai::PREFIX) {
            let session = self.engine.session();
            self.engine
                .wait(session.genai_columns(&self.planned.plan))??
                .into_fields()
        } else {
            Vec::new()
        };
        for field in DerivedField::ALL {
            if self.planned.may_read_field(field.name()) {
                computed_columns.push(field.computed());
            }
        }
        let weighing = if layout.has_sampling_weights() {
            let session = self.engine.session();
            self.engine.wait(session.context_for_weighing(&self.planned.plan))?
        } else {
            self.context.query.clone()
        };
        self.for_each_row_batch(&mut |part| {
            let mut account = MemoryReservation::for_component(&self.context.query, "a block of rows");
            let weights = layout.weights(&part, &weighing);
            let mut rows = match part {
                ResultRowBatch::Spans(spans) if !computed_columns.is_empty() => {
                    let mut rows = span_rows(&spans, &mut streams);
                    add_computed_fields(&mut rows, &spans, &computed_columns);
                    rows
                }
                part => layout.to_rows(part, &mut streams),
            };
            rows.set_weights(weights);
            account.grow(rows.memory_bytes())?;
            if let Some(residual) = &residual {
                let keep = residual.matches(&rows);
                if keep.contains(&false) {
                    rows.retain(&keep);
                }
            }
            push(rows)
        })
    }

    fn emit_stats(
        &self,
        plan: QueryPlan,
        grouping: &AggregatePushdown,
        push: &mut RowBlockSink<'_>,
    ) -> Result<(), ExecError> {
        let hints = PlanHints {
            has_exclusive_traces: true,
            ..self.engine.hints
        };
        let (groups, _account) = self.engine.with_hints(hints).fetch_groups(plan, self.explain())?;
        let seconds = grouping.time_bucket_seconds.unwrap_or(self.context.rate_seconds);
        let groups = match self.planned.pipes.first() {
            Some(Pipe::Sort(sort)) => grouping.top_groups(groups, sort, seconds, &self.context.query)?,
            _ => groups,
        };
        grouping.emit_rows(groups, seconds, &mut self.new_stream_cache(), &mut |rows: RowBlock| {
            Ok(push(rows)? == RowDemand::More)
        })
    }

    fn emit_counts(
        &self,
        plan: QueryPlan,
        grouping: &AggregatePushdown,
        pipe: &Pipe,
        push: &mut RowBlockSink<'_>,
    ) -> Result<(), ExecError> {
        let hints = PlanHints {
            enough_groups: self.planned.enough_groups().unwrap_or(0),
            ..self.engine.hints
        };
        let (groups, _account) = self.engine.with_hints(hints).fetch_groups(plan, self.explain())?;
        let mut streams = self.new_stream_cache();
        emit_from_counts(
            pipe,
            &mut grouping.with_counts(groups, &mut streams),
            self.context,
            push,
        )
    }
}
