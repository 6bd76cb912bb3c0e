//! The query session of a request. It turns selections into plans, runs them, and turns their results into series.

mod joint;

use super::PrometheusApi;
use super::error::PromApiError;
use super::eval::{CounterOrigin, ORIGIN_WARNING, PromqlValue, evaluate};
use super::folding::{self, FrequentSpanNames, SpanNameCounts};
use super::label::{AttributeLabels, SeriesLabels};
use super::long_spans::LongSpanCounting;
use super::lower::EvalSteps;
use super::metric::{NAME_LABEL, SpanMetricFamily};
use super::program::PromqlProgram;
use super::quiet_series::add_quiet_series;
use super::request::PromApiRequest;
use super::selection::{MetricSelection, PlannedSelection, SelectionWindowFunction};
use super::series::PromqlSeries;
use super::shared_plans::{SharedPlanResult, SharedPlans};
use super::usage::apply_price;
use super::warnings::LabelWarnings;
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use common_plan::contract::{CaveatReason, PlanHints, QueryCaveats, QueryContext, QueryError};
use common_plan::query::{AggregateGroups, CatalogQuery, Column, QueryPlan, QueryResult, QueryShape, SpanFilter};
use common_plan::schedule::maybe_yield;
use futures::StreamExt as _;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::http::ResponseRenderer;
use vtselect_runner::query::{GigabytePrice, QueryRequest, QuerySession, ResultKind};

/// A query session for PromQL. Dropping it cancels its plans.
pub(super) struct PromqlSession {
    session: QuerySession,
    tenant: TenantId,
    gigabyte_price: Option<GigabytePrice>,
    /// The result of the last lookup, and the time range that it covers.
    attributes: Option<(TimeRange, AttributeLabels)>,
    shared_plans: Arc<SharedPlans>,
    /// `None` if span names are not folded.
    max_span_names: Option<usize>,
    label_warnings: LabelWarnings,
    /// `None` if all spans count when they start.
    long_spans: Option<LongSpanCounting>,
}

/// The plans of a selection.
struct SelectionPlans {
    prepared: PlannedSelection,
    /// Set if the selection looks for quiet series.
    earlier: Option<PlannedSelection>,
}

/// The groups that storage returned for a selection.
struct FetchedGroups {
    prepared: PlannedSelection,
    result: Arc<SharedPlanResult>,
    /// The groups before the selection's windows, if it looks for quiet series.
    earlier: Option<Box<FetchedGroups>>,
}

impl FetchedGroups {
    fn memory_bytes(&self) -> usize {
        self.result.groups.memory_bytes() + self.earlier.as_ref().map_or(0, |earlier| earlier.memory_bytes())
    }
}

impl PromqlSession {
    /// Waits for a concurrency slot, and begins the session of an API request.
    pub(super) async fn begin(
        api: &PrometheusApi,
        request: &PromApiRequest,
        kind: ResultKind,
    ) -> Result<Self, PromApiError> {
        let mut session = Self::new(
            api,
            request.tenant,
            request.duration("timeout")?,
            request.query_request(kind)?,
        )
        .await?;
        session.max_span_names = api.max_span_names;
        Ok(session)
    }

    /// Waits for a concurrency slot. This session folds no span names: remote write adds up counters over many
    /// intervals, and a name that is folded in only some of them would have a wrong total.
    pub(super) async fn new(
        api: &PrometheusApi,
        tenant: TenantId,
        timeout: Option<Duration>,
        request: QueryRequest,
    ) -> Result<Self, PromApiError> {
        let mut session = api.runner.begin(tenant, timeout, request).await?.truncating();
        session.extrapolate();
        Ok(Self {
            session,
            tenant,
            gigabyte_price: api.runner.gigabyte_price(),
            attributes: None,
            shared_plans: api.shared_plans.clone(),
            max_span_names: None,
            label_warnings: LabelWarnings::default(),
            long_spans: None,
        })
    }

    /// See [`QuerySession::auxiliary`]. It also has its own warnings about labels.
    pub(super) fn auxiliary(&self) -> Self {
        Self {
            session: self.session.auxiliary(),
            attributes: None,
            shared_plans: self.shared_plans.clone(),
            label_warnings: LabelWarnings::default(),
            ..*self
        }
    }

    pub(super) fn query_session(&self) -> &QuerySession {
        &self.session
    }

    pub(super) fn query_session_mut(&mut self) -> &mut QuerySession {
        &mut self.session
    }

    pub(super) fn tenant(&self) -> TenantId {
        self.tenant
    }

    /// Makes long spans count when they end, in selections with a single window.
    pub(super) fn count_long_spans_at_end(&mut self, counting: LongSpanCounting) {
        self.long_spans = Some(counting);
    }

    fn long_span_counting(&self, selection: &MetricSelection) -> Option<LongSpanCounting> {
        self.long_spans
            .filter(|_| selection.windows.count == 1 && !selection.metric.is_usage())
    }

    /// Runs a plan that returns groups.
    async fn run_group_plan(
        &self,
        plan: &QueryPlan,
        long_spans: Option<LongSpanCounting>,
        hints: PlanHints,
    ) -> Result<AggregateGroups, PromApiError> {
        if let Some(counting) = long_spans {
            return counting.run(&self.session, plan, hints).await;
        }
        let result = self.session.execute_with_hints(plan.clone(), hints).await?;
        Ok(result.into_groups()?)
    }

    /// Runs a plan that returns groups, sharing the execution with concurrent requests for the same plan.
    async fn run_shared_plan(
        &self,
        plan: &QueryPlan,
        long_spans: Option<LongSpanCounting>,
    ) -> Result<Arc<SharedPlanResult>, PromApiError> {
        let context = self.session.context();
        let execute = async {
            // The requests that share the plan must get only the caveats of this plan.
            let auxiliary = self.auxiliary();
            let groups = auxiliary.run_group_plan(plan, long_spans, PlanHints::default()).await?;
            let caveats = auxiliary.caveats().clone();
            Ok::<_, PromApiError>(SharedPlanResult { groups, caveats })
        };
        // Requests that allow partial results or truncated traces do not share a plan with those that do not.
        let plan_key = format!(
            "{:?} {} {:?} {long_spans:?} {plan:?}",
            self.session.scope(),
            context.is_partial_allowed(),
            context.trace_limit()
        );
        let result = tokio::select! {
            result = self.shared_plans.get_or_execute(plan_key, execute) => result?,
            ended = context.ended() => return Err(ended.into()),
        };
        context.caveats().include(&result.caveats);
        Ok(result)
    }

    /// Returns the attributes that can be labels. They include at least those of the spans in `range`.
    async fn attributes(&mut self, range: TimeRange) -> Result<AttributeLabels, PromApiError> {
        if let Some((cached_range, cached)) = &self.attributes
            && cached_range.start <= range.start
            && range.end <= cached_range.end
        {
            return Ok(cached.clone());
        }
        let plan = QueryPlan {
            range,
            ..QueryPlan::catalog(self.tenant, CatalogQuery::AttributeNames)
        };
        let QueryResult::AttributeNames(names) = self.session.execute(plan).await? else {
            return Err(PromApiError::unexpected());
        };
        let attributes = AttributeLabels::new(&names);
        self.attributes = Some((range, attributes.clone()));
        Ok(attributes)
    }

    /// Returns the attributes of the spans that a selection may count, or `None` if there are no such spans. Spans are
    /// only scanned if the selection has a filter.
    pub(super) async fn selection_attributes(
        &mut self,
        selection: MetricSelection,
    ) -> Result<Option<AttributeLabels>, PromApiError> {
        let plan = self.prepare(selection).await?.plan;
        if plan.filter == SpanFilter::All {
            return Ok(Some(self.attributes(TimeRange::ALL).await?));
        }
        let plan = QueryPlan {
            shape: QueryShape::Columns,
            ..plan
        };
        let hints = PlanHints {
            names_only: true,
            ..PlanHints::default()
        };
        let QueryResult::Columns { spans, .. } = self.session.execute_with_hints(plan, hints).await? else {
            return Err(PromApiError::unexpected());
        };
        let names = spans.keys().filter_map(|column| match column {
            Column::Attr { level, key } => Some((*level, key.clone())),
            _ => None,
        });
        Ok((!spans.is_empty()).then(|| AttributeLabels::new(&names.collect())))
    }

    /// Builds the query plan of a selection.
    pub(super) async fn prepare(&mut self, selection: MetricSelection) -> Result<PlannedSelection, PromApiError> {
        let range = match selection.metric.family {
            // The meaning of a label must not change from one window to the next.
            _ if selection.has_fallback_label() => TimeRange::ALL,
            // The other side of a call may start outside the range, and usage is recorded by the hour.
            SpanMetricFamily::Calls | SpanMetricFamily::Usage | SpanMetricFamily::UsageByKey => TimeRange::ALL,
            SpanMetricFamily::Spans
            | SpanMetricFamily::CollectorSpans
            | SpanMetricFamily::Resources
            | SpanMetricFamily::Hosts
            | SpanMetricFamily::GenAi(_) => match self.long_span_counting(&selection) {
                Some(_) => LongSpanCounting::start_range(selection.windows.range()),
                None => selection.windows.range(),
            },
        };
        let attributes = if selection.needs_attributes() {
            self.attributes(range).await?
        } else {
            AttributeLabels::default()
        };
        self.label_warnings.check(&selection, &attributes);
        Ok(selection.prepare(self.tenant, &attributes)?)
    }

    /// Returns the series of a selection. Those of a plain selector include the metric name.
    pub(super) async fn select(&mut self, selection: MetricSelection) -> Result<Vec<PromqlSeries>, PromApiError> {
        let plans = self.plan(selection).await?;
        let fetched = self.fetch(plans).await?;
        self.series(fetched, None).await
    }

    async fn plan(&mut self, selection: MetricSelection) -> Result<SelectionPlans, PromApiError> {
        let earlier = match selection.earlier_selection() {
            Some(earlier) => Some(self.prepare(earlier).await?.without_values()),
            None => None,
        };
        let prepared = self.prepare(selection).await?.for_usage()?;
        Ok(SelectionPlans { prepared, earlier })
    }

    async fn fetch(&self, plans: SelectionPlans) -> Result<FetchedGroups, PromApiError> {
        let SelectionPlans { prepared, earlier } = plans;
        let long_spans = self.long_span_counting(&prepared.selection);
        let (earlier, result) = self
            .session
            .concurrency()
            .both(
                Box::pin(self.fetch_earlier(earlier)),
                Box::pin(self.run_shared_plan(&prepared.plan, long_spans)),
            )
            .await?;
        Ok(FetchedGroups {
            prepared,
            result,
            earlier,
        })
    }

    async fn fetch_earlier(
        &self,
        prepared: Option<PlannedSelection>,
    ) -> Result<Option<Box<FetchedGroups>>, PromApiError> {
        let Some(prepared) = prepared else {
            return Ok(None);
        };
        let result = self.run_shared_plan(&prepared.plan, None).await?;
        Ok(Some(Box::new(FetchedGroups {
            prepared,
            result,
            earlier: None,
        })))
    }

    async fn series(
        &self,
        fetched: FetchedGroups,
        frequent: Option<Arc<FrequentSpanNames>>,
    ) -> Result<Vec<PromqlSeries>, PromApiError> {
        let FetchedGroups {
            prepared,
            result,
            earlier,
        } = fetched;
        let metric = prepared.selection.metric;
        let series = self.session.run_on_pool(move |context| {
            let mut found = prepared.build_series(&result.groups, frequent.as_deref(), context)?;
            if let Some(earlier) = earlier {
                let series = earlier
                    .prepared
                    .build_series(&earlier.result.groups, frequent.as_deref(), context)?;
                add_quiet_series(&mut found, series, prepared.selection.windows.count, context)?;
            }
            if prepared.selection.window_function == SelectionWindowFunction::Instant {
                let names = found.iter_mut().map(|series| &mut series.labels);
                names.for_each(|labels| drop(labels.insert(NAME_LABEL.into(), prepared.selection.name().to_owned())));
            }
            Ok::<_, PromApiError>(found)
        });
        apply_price(metric, series.await?, self.gigabyte_price)
    }

    /// The series of each selection, with the same span names folded in all of them.
    async fn select_all(&mut self, selections: Vec<MetricSelection>) -> Result<Vec<Vec<PromqlSeries>>, PromApiError> {
        let mut selected = vec![Vec::new(); selections.len()];
        let mut planned = Vec::new();
        for selection in selections {
            planned.push(self.plan(selection).await?);
        }
        let fetches = Vec::from_iter(planned.into_iter().map(|plans| self.fetch(plans)));
        let mut results = self.session.concurrency().in_order(fetches).enumerate();
        // Groups with span names wait until the names of all selections are known.
        let mut waiting = Vec::new();
        let mut reserved = 0;
        while let Some((index, fetched)) = results.next().await {
            let fetched = fetched?;
            if self.max_span_names.is_none() || !fetched.prepared.has_span_names() {
                selected[index] = self.series(fetched, None).await?;
                continue;
            }
            // They count against the limit while further plans run. After an error the session ends, which releases
            // them.
            if index + 1 < selected.len() {
                let bytes = fetched.memory_bytes();
                self.session.context().reserve(bytes, "counting span names")?;
                reserved += bytes;
            }
            waiting.push((index, fetched));
        }
        let Some(limit) = self.max_span_names.filter(|_| !waiting.is_empty()) else {
            return Ok(selected);
        };
        let choose = move |_: &QueryContext| {
            let frequent = frequent_span_names(waiting.iter().map(|(_, fetched)| fetched), limit)?;
            Ok::<_, PromApiError>((waiting, frequent.map(Arc::new)))
        };
        let (waiting, frequent) = self.session.run_on_pool(choose).await?;
        self.session.context().release(reserved);
        if frequent.is_some() {
            self.caveats().add(CaveatReason::LimitReached, &folding::warning(limit));
        }
        for (index, fetched) in waiting {
            selected[index] = self.series(fetched, frequent.clone()).await?;
        }
        Ok(selected)
    }

    /// Runs a selection and applies `extract` to its groups. Returns the results with the labels of their series.
    pub(super) async fn map_groups<T: Send + 'static>(
        &self,
        prepared: PlannedSelection,
        hints: PlanHints,
        extract: fn(&AggregateGroups, usize) -> Option<T>,
    ) -> Result<Vec<(SeriesLabels, T)>, PromApiError> {
        let long_spans = self.long_span_counting(&prepared.selection);
        let groups = self.run_group_plan(&prepared.plan, long_spans, hints).await?;
        self.session
            .run_on_pool(move |_| Ok(prepared.map_groups(&groups, extract)?))
            .await
    }

    /// Fetches the selections of a program and evaluates it.
    pub(super) async fn run_program(
        &mut self,
        program: PromqlProgram,
        steps: EvalSteps,
    ) -> Result<PromqlValue, PromApiError> {
        let selected = self.select_all(program.selections.clone()).await?;
        self.evaluate_program(program, selected, steps).await
    }

    /// Evaluates a program over the series of its selections.
    async fn evaluate_program(
        &self,
        program: PromqlProgram,
        selected: Vec<Vec<PromqlSeries>>,
        steps: EvalSteps,
    ) -> Result<PromqlValue, PromApiError> {
        let PromqlProgram {
            root,
            has_counters,
            warnings,
            ..
        } = program;
        let evaluation = self.session.run_on_pool(move |context| {
            let evaluate_from = |origin| evaluate(&root, &selected, origin, &steps, context);
            let value = evaluate_from(CounterOrigin::Actual)?;
            let depends_on_origin =
                has_counters && !evaluate_from(CounterOrigin::Earlier).is_ok_and(|other| other.is_close_to(&value));
            Ok::<_, PromApiError>((value, depends_on_origin))
        });
        let (value, depends_on_origin) = evaluation.await?;
        for warning in warnings.into_iter().chain(depends_on_origin.then_some(ORIGIN_WARNING)) {
            self.caveats().add(CaveatReason::Interpretation, warning);
        }
        Ok(value)
    }

    pub(super) fn caveats(&self) -> &QueryCaveats {
        self.session.caveats()
    }

    /// Adds the caveats about the labels of the selections so far. Call it after the last one, because a label that one
    /// selection lacks may exist in another.
    pub(super) fn report_labels(&self) {
        self.label_warnings.report(self.caveats());
    }

    /// Like [`Self::report_labels`], for the labels by which a query groups.
    pub(super) fn report_grouping(&self) {
        self.label_warnings.report_grouping(self.caveats());
    }

    pub(super) fn renderer(&self) -> ResponseRenderer {
        self.session.renderer()
    }

    /// Ends the session after success. Returns the caveats of the result.
    pub(super) fn finish(self) -> QueryCaveats {
        self.session.mark_completed();
        self.caveats().clone()
    }
}

/// The `limit` most frequent span names of all selections; `None` if there are no more than that.
fn frequent_span_names<'f>(
    all: impl Iterator<Item = &'f FetchedGroups> + Clone,
    limit: usize,
) -> Result<Option<FrequentSpanNames>, QueryError> {
    // Most queries are within the limit, which the keys of their groups show without building any labels.
    let mut distinct = HashSet::new();
    let earlier = all.clone().filter_map(|fetched| fetched.earlier.as_deref());
    for FetchedGroups { prepared, result, .. } in all.clone().chain(earlier.clone()) {
        maybe_yield()?;
        for name in prepared.span_names(&result.groups) {
            if distinct.insert(name) && distinct.len() > limit {
                break;
            }
        }
    }
    if distinct.len() <= limit {
        return Ok(None);
    }
    let mut counts = SpanNameCounts::default();
    for FetchedGroups { prepared, result, .. } in all {
        counts.merge(prepared.count_span_names(&result.groups)?);
    }
    for FetchedGroups { prepared, result, .. } in earlier {
        counts.add_quiet(prepared.count_span_names(&result.groups)?);
    }
    Ok(counts.most_frequent(limit))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prometheus::testing::api_with_huge_trace;
    use common_memory_store::MemoryStore;
    use common_plan::query::graph::ServiceGraphQuery;
    use common_server::running_queries::QueryCaller;
    use common_server::tenancy::MemberSelection;

    #[tokio::test]
    async fn only_requests_with_the_same_strictness_and_scope_share_a_plan() {
        let api = api_with_huge_trace(MemoryStore::new());
        let tenant = TenantId::default();
        let mut sessions = Vec::new();
        let unknown = MemberSelection::Named(vec!["eu".to_owned()]);
        for (allow_partial, members) in [
            (None, MemberSelection::All),
            (None, MemberSelection::All),
            (Some(false), MemberSelection::All),
            (None, unknown),
        ] {
            let mut caller = QueryCaller::default();
            caller.scope.members = members;
            let request = QueryRequest {
                caller,
                text: String::new(),
                kind: ResultKind::Numbers,
                allow_partial,
            };
            sessions.push(PromqlSession::new(&api, tenant, None, request).await.unwrap());
        }
        let plan = QueryPlan {
            tenant,
            range: TimeRange::ALL,
            filter: SpanFilter::All,
            shape: QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
        };
        let [first, second, strict, scoped] = sessions.get_disjoint_mut([0, 1, 2, 3]).unwrap();
        // The others arrive while the first one runs, so with equal keys they would share the next execution.
        let (first, second, strict, scoped) = tokio::join!(
            first.run_shared_plan(&plan, None),
            second.run_shared_plan(&plan, None),
            strict.run_shared_plan(&plan, None),
            scoped.run_shared_plan(&plan, None),
        );
        assert!(first.unwrap().caveats.truncated_traces().len() == 1);
        assert!(second.unwrap().caveats.truncated_traces().len() == 1);
        assert!(scoped.is_err_and(|error| error.message.contains("unknown member")));
        assert!(strict.is_err_and(|error| error.message.contains("joining a huge trace")));
    }
}
