//! Fetches the storage results for each function of a metrics query, and converts them to series.

use super::compare::CompareFunction;
use super::exemplars::ExemplarFinder;
use super::function::{MetricsFunctionCall, MetricsKeyPart, OverTimeFunction};
use super::groups::ReserveMemoryFn;
use super::request::TempoMetricsRequest;
use super::series::TraceQlSeries;
use super::value_counts::CompareValueCounts;
use crate::tempo::error::TempoApiError;
use crate::tempo::session::TempoSession;
use common_model::ids::TenantId;
use common_plan::contract::{CaveatReason, QueryError};
use common_plan::query::{AggregateGroups, Column, QueryPlan, QueryResult, QueryShape, ScanStats, TrackedFieldValues};
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtselect_runner::query::PlanConcurrency;
use vtselect_runner::query::checks::ResultContents;
use vtselect_traceql::ast::{MetricsExpr, MetricsFunction};

/// The storage results for one metrics function.
pub(super) enum MetricsFunctionResult {
    OverTime {
        function: Arc<OverTimeFunction>,
        groups: AggregateGroups,
        /// The meaning of each component of the group keys.
        key_parts: Vec<MetricsKeyPart>,
        exemplars: Option<(ExemplarFinder, Vec<QueryResult>)>,
    },
    Compare {
        function: Arc<CompareFunction>,
        counts: CompareValueCounts,
        /// Span counts by trace root, or `None` if there are too many distinct roots.
        roots: Option<AggregateGroups>,
        /// Fields that were not counted.
        uncounted: BTreeSet<Column>,
    },
}

impl MetricsFunctionResult {
    /// Runs all functions of a query concurrently. The results are in query order.
    pub(super) async fn fetch_all(
        session: &TempoSession,
        tenant: TenantId,
        metrics: &MetricsExpr,
        request: &TempoMetricsRequest,
    ) -> Result<(Vec<Self>, ScanStats), TempoApiError> {
        let mut functions = Vec::new();
        collect_functions(metrics, &mut functions);
        let fetches = functions
            .into_iter()
            .map(|call| Self::fetch(session, tenant, call, request));
        let mut all = Vec::new();
        let mut stats = ScanStats::default();
        for (result, function_stats) in try_join_all(fetches).await? {
            stats.add(&function_stats);
            all.push(result);
        }
        Ok((all, stats))
    }

    async fn fetch(
        session: &TempoSession,
        tenant: TenantId,
        call: MetricsFunctionCall<'_>,
        request: &TempoMetricsRequest,
    ) -> Result<(Self, ScanStats), TempoApiError> {
        let (stages, parsed_function, _) = call;
        if let MetricsFunction::Compare(selection, numbers) = parsed_function {
            let function = Arc::new(CompareFunction::new(stages, selection, numbers, request)?);
            let runner = ComparePlanRunner::new(session);
            return if function.needs_traces() {
                runner.run_trace_level(tenant, function).await
            } else {
                runner.run_span_level(tenant, function).await
            };
        }
        let function = Arc::new(OverTimeFunction::new(call, request)?.ok_or_else(TempoApiError::unexpected)?);
        let (plan, key_parts) = function.plan(tenant);
        let whole_plan = request.whole_range.map(|range| QueryPlan { range, ..plan.clone() });
        let exemplars = ExemplarFinder::new(&function, stages, request.max_exemplars);
        let plans = exemplars.iter().flat_map(|exemplars| exemplars.plans(tenant));
        let exemplar_results = try_join_all(plans.map(|plan| session.run_plan(plan)));
        let exemplar_concurrency = match plan.shape {
            // These plans use a lot of memory, so on local storage the exemplar plans run after the main plan.
            QueryShape::SpanGroups(_) => session.concurrency(),
            _ => PlanConcurrency::Concurrent,
        };
        let results = exemplar_concurrency.both(Box::pin(session.run_plan(plan)), exemplar_results);
        let check = async {
            if let Some(plan) = &whole_plan {
                session.check_counts(plan).await;
            }
            Ok(())
        };
        let ((result, exemplar_results), ()) = session.concurrency().both(results, check).await?;
        if let Some(plan) = whole_plan {
            let contents = ResultContents::from_result(&plan, &result);
            // The other subranges may have had labels. An empty result is checked against the whole range.
            if contents == ResultContents::Empty || plan.range == request.intervals.range() {
                session.explain_result(&plan, contents).await;
            }
        }
        let (groups, stats) = expect_groups(result)?;
        let result = Self::OverTime {
            function,
            groups,
            key_parts,
            exemplars: exemplars.map(|exemplars| (exemplars, exemplar_results)),
        };
        Ok((result, stats))
    }

    /// Returns at most `max_series` series, and whether any were dropped.
    ///
    /// # Errors
    /// Returns the errors of `reserve`. Also fails if the query is canceled or times out.
    pub(super) fn into_series(
        self,
        max_series: usize,
        reserve: ReserveMemoryFn<'_>,
    ) -> Result<(Vec<TraceQlSeries>, bool), QueryError> {
        match self {
            Self::OverTime {
                function,
                groups,
                key_parts: parts,
                exemplars,
            } => {
                let (mut series, is_truncated) = function.build_series(groups, &parts, max_series, reserve)?;
                if let Some((exemplars, results)) = exemplars {
                    exemplars.attach_to(&mut series, &results);
                }
                Ok((series, is_truncated))
            }
            Self::Compare {
                function,
                counts,
                roots,
                uncounted,
            } => Ok((
                function.build_series(counts, roots.as_ref(), &uncounted, reserve)?,
                false,
            )),
        }
    }
}

/// Runs the plans of a `compare()` in sequence, because each depends on earlier results.
struct ComparePlanRunner<'a> {
    session: &'a TempoSession,
    stats: ScanStats,
}

impl<'a> ComparePlanRunner<'a> {
    fn new(session: &'a TempoSession) -> Self {
        let stats = ScanStats::default();
        Self { session, stats }
    }

    async fn fetch_groups(&mut self, plan: QueryPlan) -> Result<AggregateGroups, QueryError> {
        let QueryResult::Groups { groups, stats } = self.session.run_plan(plan).await? else {
            return Err(QueryError::unexpected());
        };
        self.stats.add(&stats);
        Ok(groups)
    }

    async fn decode_counts(
        &self,
        function: &Arc<CompareFunction>,
        values: AggregateGroups,
        rare: BTreeSet<Column>,
    ) -> Result<(CompareValueCounts, Vec<TrackedFieldValues>), QueryError> {
        self.reserve_for(&values)?;
        let function = function.clone();
        self.session
            .run_on_pool(move || Ok(function.decode_counts(&values, rare)))
            .await
    }

    async fn add_time_series(
        &self,
        mut counts: CompareValueCounts,
        time_series: AggregateGroups,
    ) -> Result<CompareValueCounts, QueryError> {
        self.reserve_for(&time_series)?;
        let add = move || {
            counts.add_time_series(&time_series);
            Ok(counts)
        };
        self.session.run_on_pool(add).await
    }

    /// Reserves memory for the decoded counts, which are about as large as `groups`.
    fn reserve_for(&self, groups: &AggregateGroups) -> Result<(), QueryError> {
        self.session
            .reserve_memory(groups.shallow_bytes(), "the values that are compared")
    }

    /// Runs a `compare()` that needs only span-level columns. Most values do not end up in a series, so only the most
    /// frequent ones are counted by interval.
    async fn run_span_level(
        mut self,
        tenant: TenantId,
        function: Arc<CompareFunction>,
    ) -> Result<(MetricsFunctionResult, ScanStats), TempoApiError> {
        let values = self.fetch_groups(function.value_counts_plan(tenant)).await?;
        let (mut counts, missing) = self.decode_counts(&function, values, BTreeSet::new()).await?;
        if !missing.is_empty() {
            let time_series = self.fetch_groups(function.time_series_plan(tenant, missing)).await?;
            counts = self.add_time_series(counts, time_series).await?;
        }
        self.finish_with_roots(tenant, function, counts, BTreeSet::new()).await
    }

    /// Runs a `compare()` that needs whole traces. A span-level query first discovers the fields, and their values are
    /// then counted trace by trace.
    async fn run_trace_level(
        mut self,
        tenant: TenantId,
        function: Arc<CompareFunction>,
    ) -> Result<(MetricsFunctionResult, ScanStats), TempoApiError> {
        let all_fields = self.fetch_groups(function.field_discovery_plan(tenant)).await?;
        let rare = function.rare_attributes(&all_fields);
        let (fields, uncounted) = CompareFunction::countable_fields(&all_fields, &rare);
        drop(all_fields);
        let values = if fields.is_empty() {
            AggregateGroups::default()
        } else {
            self.fetch_groups(function.trace_counts_plan(tenant, fields)).await?
        };
        let (mut counts, missing) = self.decode_counts(&function, values, rare).await?;
        if !missing.is_empty() {
            let plan = function.trace_time_series_plan(tenant, missing);
            let time_series = self.fetch_groups(plan).await?;
            counts = self.add_time_series(counts, time_series).await?;
        }
        self.finish_with_roots(tenant, function, counts, uncounted).await
    }

    /// Fetches the counts by trace root and builds the result. If there are too many distinct root names to fit in
    /// memory, the other fields are still returned.
    async fn finish_with_roots(
        mut self,
        tenant: TenantId,
        function: Arc<CompareFunction>,
        counts: CompareValueCounts,
        uncounted: BTreeSet<Column>,
    ) -> Result<(MetricsFunctionResult, ScanStats), TempoApiError> {
        let context = self.session.context();
        let memory_before = context.memory_used();
        let roots = match self.fetch_groups(function.root_counts_plan(tenant)).await {
            Err(QueryError::OverBudget { .. }) => {
                // Make sure that the memory of the failed plan is released.
                context.release(context.memory_used().saturating_sub(memory_before));
                let message = "compare() omits the roots of traces, because their names do not fit into memory";
                context.caveats().add(CaveatReason::LimitReached, message);
                None
            }
            groups => Some(groups?),
        };
        let result = MetricsFunctionResult::Compare {
            function,
            counts,
            roots,
            uncounted,
        };
        Ok((result, self.stats))
    }
}

fn expect_groups(result: QueryResult) -> Result<(AggregateGroups, ScanStats), TempoApiError> {
    match result {
        QueryResult::Groups { groups, stats } => Ok((groups, stats)),
        _ => Err(TempoApiError::unexpected()),
    }
}

/// Collects all metrics functions of a query, from left to right.
fn collect_functions<'m>(metrics: &'m MetricsExpr, calls: &mut Vec<MetricsFunctionCall<'m>>) {
    match metrics {
        MetricsExpr::Function { stages, function, by } => calls.push((stages, function, by)),
        MetricsExpr::Ranked { input, .. } | MetricsExpr::Filter(input, ..) => collect_functions(input, calls),
        MetricsExpr::Math(_, sides) => {
            collect_functions(&sides.0, calls);
            collect_functions(&sides.1, calls);
        }
        MetricsExpr::Number(_) => {}
    }
}
