//! Finds the caveats that a result alone does not show. The checks work on plans, so all query languages share them.
//!
//! An API calls them for the plans that a user wrote, and not for its own lookups. They run small plans of their own,
//! which never fail the request or mark its result as partial.

mod attribute_names;
mod cut_off_ids;
mod empty_result;
mod long_spans;
mod near_miss;
mod result_contents;
mod seen_attributes;

pub use attribute_names::attribute_synonyms;
pub use long_spans::{AlertWindow, MAX_SPAN_DURATION, long_spans_ending_in};
pub use near_miss::ConditionSyntax;
pub use result_contents::ResultContents;
pub(super) use seen_attributes::SeenAttributes;

use super::QuerySession;
use common_model::span::sampling::SamplingSigns;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{PlanHints, QueryCaveats, QueryError};
use common_plan::query::{
    AggregateFunction, AggregateQuery, QueryPlan, QueryResult, QueryShape, SpanFilter, TraceOrder,
};
use futures::future::join;
use futures::{StreamExt as _, TryStreamExt as _};
use std::time::Duration;

/// A check may read older partitions than its query, and must not hold it up while object storage is unreachable.
const MAX_PROBE_TIME: Duration = Duration::from_secs(5);

impl QuerySession {
    /// Like [`Self::execute`], followed by [`Self::explain_result`] for a search by tags.
    pub async fn execute_and_explain(&self, plan: QueryPlan) -> Result<QueryResult, QueryError> {
        let result = self.execute(plan.clone()).await?;
        self.explain_result(
            &plan,
            ResultContents::from_result(&plan, &result),
            ConditionSyntax::Tags,
        )
        .await;
        Ok(result)
    }

    /// Adds the caveats of a plan whose spans are counted: it may miss long spans, or include sampled ones.
    pub async fn check_counts(&self, plan: &QueryPlan) {
        if self.runs_checks() {
            // Boxed, so that the futures of the callers stay small.
            join(
                Box::pin(self.check_long_spans(plan)),
                Box::pin(self.check_sampling(plan)),
            )
            .await;
        }
    }

    /// An unbounded session repeats its plans long after it has sent its headers.
    fn runs_checks(&self) -> bool {
        self.permit.is_some()
    }

    /// Storage reports sampled spans while it aggregates. The other shapes cost much more than a count of their spans.
    async fn check_sampling(&self, plan: &QueryPlan) {
        let needs_count = match &plan.shape {
            QueryShape::SpanGroups(_) => true,
            QueryShape::Rows(rows) => rows.limit.is_none(),
            _ => false,
        };
        if !needs_count || self.context.unapplied_sampling_rules().is_none() {
            return;
        }
        let count = QueryShape::Aggregate(AggregateQuery {
            by: Vec::new(),
            functions: vec![AggregateFunction::count(None)],
        });
        let filter = plan.candidate_filter().into_owned();
        if let Ok((_, caveats)) = self.probe(plan.range, filter, count).await
            && caveats.sampling_signs().contains(SamplingSigns::NOT_EXTRAPOLATED)
        {
            self.caveats().add_sampling_signs(SamplingSigns::NOT_EXTRAPOLATED);
        }
    }

    /// True if a span that starts in `range` matches.
    async fn has_span(&self, range: TimeRange, filter: SpanFilter) -> Result<bool, QueryError> {
        Ok(self.newest_start(range, filter).await?.is_some())
    }

    /// Returns the latest start in `range` of a matching span. Storage stops at that span.
    async fn newest_start(&self, range: TimeRange, filter: SpanFilter) -> Result<Option<UnixNanos>, QueryError> {
        let order = TraceOrder::Newest;
        match self
            .probe(range, filter, QueryShape::Ranking { limit: 1, order })
            .await?
        {
            (QueryResult::Traces { found, .. }, _) if !found.is_empty() => {
                Ok(found.iter().map(|trace| UnixNanos(trace.rank)).max())
            }
            (_, caveats) => caveats.check_not_found().map(|()| None),
        }
    }

    /// Returns the index of the first search that finds a span, and the start of that span.
    async fn first_with_span(
        &self,
        searches: Vec<(TimeRange, SpanFilter)>,
    ) -> Result<Option<(usize, UnixNanos)>, QueryError> {
        let probes = Vec::from_iter(
            searches
                .into_iter()
                .map(|(range, filter)| self.newest_start(range, filter)),
        );
        let mut outcomes = self.concurrency().in_order(probes).enumerate();
        while let Some((index, outcome)) = outcomes.next().await {
            if let Some(start) = outcome? {
                return Ok(Some((index, start)));
            }
        }
        Ok(None)
    }

    /// Runs a plan with its own list of caveats. It may use a quarter of the remaining time.
    pub(super) async fn probe(
        &self,
        range: TimeRange,
        filter: SpanFilter,
        shape: QueryShape,
    ) -> Result<(QueryResult, QueryCaveats), QueryError> {
        let tenant = self.tenant;
        let plan = QueryPlan {
            tenant,
            range,
            filter,
            shape,
        };
        let hints = PlanHints {
            is_check: true,
            ..self.context.options().hints
        };
        let context = self.context.scoped().auxiliary().with_hints(hints);
        let run = async {
            let mut result = QueryResult::empty_for(&plan);
            let mut parts = self.stream_in(context.clone(), plan).await?;
            while let Some(part) = parts.try_next().await? {
                result.merge(part);
            }
            Ok((result, context.caveats().clone()))
        };
        let timeout = (context.remaining() / 4).min(MAX_PROBE_TIME);
        tokio::select! {
            outcome = run => outcome,
            error = context.ended() => Err(error),
            () = tokio::time::sleep(timeout) => Err(QueryError::DeadlineExceeded(timeout)),
        }
    }
}
