//! The entry points for queries: implements `SpanSource` for the engine, and prepares queries from other nodes.

use super::UnreadPartitions;
use super::aggregate::rollup::RollupPruning;
use super::aggregate::usage::cpu::required_values;
use super::group_filters::GroupFilterProbe;
use super::query::{CorruptionFlag, LeafQuery, TraceIndex, mark_partial_or_fail};
use super::stream::{LeafResultPart, LeafResultStream};
use super::{ColdPartitions, Leaf, execute};
use crate::store::{ArrivalKey, BlockFinder, Engine, FilterValueHashes, StoreView, VariantSelector};
use common_cluster::{Extent, NodeResponsePart, NodeResponseStream};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::otlp::ResourceCache;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{CaveatReason, QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::{QueryPlan, QueryShape};
use futures::stream::{self, StreamExt};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;

impl TraceIndex for BlockFinder {
    fn blocks_of_traces(
        &self,
        view: &StoreView,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        Self::blocks_of_traces(self, view, tenant, hashes)
    }

    fn resources(&self) -> Arc<ResourceCache> {
        Self::resources(self)
    }

    fn report_unreadable(&self, block: &StoredBlock, error: &StorageError) {
        Self::report_unreadable(self, block, error);
    }
}

/// Returns the range of start times of all spans that the plan's result may depend on.
fn required_time_range(plan: &QueryPlan) -> TimeRange {
    match plan.shape {
        QueryShape::Catalog(_) => TimeRange::ALL,
        // These shapes read complete traces or look up parents, which may start before or after the plan's range.
        QueryShape::TracesById(_)
        | QueryShape::Search { .. }
        | QueryShape::Summaries(_)
        | QueryShape::SpanGroups(_) => TimeRange::ALL,
        QueryShape::ServiceGraph(_) | QueryShape::Reserved(_) => TimeRange::ALL,
        QueryShape::Ranking { .. } | QueryShape::Rows(_) | QueryShape::Columns | QueryShape::Aggregate(_) => plan.range,
        QueryShape::Part(_) | QueryShape::Restricted(_) => TimeRange::ALL,
        QueryShape::Usage(_) => plan.range,
        QueryShape::Differences(_) | QueryShape::DifferencesOf(..) | QueryShape::DifferencesOverTime(..) => plan.range,
    }
}

/// Returns the store view for a plan, and whether any of its data is unreadable. Only an erasure search also sees the
/// trash, because trashed partitions can be restored, as can the full variant of a downsampled partition.
fn view_for_plan(
    engine: &Engine,
    plan: &QueryPlan,
    context: &QueryContext,
    extent: Option<&Extent>,
) -> (StoreView, bool) {
    if context.is_for_erasure() {
        // Before and after, because a part may be hidden or served again while the view is taken.
        report_hidden_parts(engine, plan, context);
        let view = engine.view_for(VariantSelector::MostComplete, required_time_range(plan), extent);
        report_hidden_parts(engine, plan, context);
        return view;
    }
    engine.record_query_start();
    engine.tenant_view(plan.tenant, required_time_range(plan), extent)
}

/// Adds a caveat for damaged data that the filter of an erasure cannot read, and that queries may find later. Unlike
/// other queries, it cannot do without a part whose loss was accepted, or of which another replica has a copy.
fn report_hidden_parts(engine: &Engine, plan: &QueryPlan, context: &QueryContext) {
    if matches!(plan.shape, QueryShape::TracesById(_) | QueryShape::Catalog(_)) {
        return;
    }
    let parts = engine.retried_parts();
    if let Some(part) = parts.iter().find(|part| part.affects(plan.range, None)) {
        let message = format!("partition {} has damaged data that may become readable again", part.day);
        context.caveats().add(CaveatReason::OmittedData, &message);
    }
}

/// Adds a caveat if the time range starts on a day that was evicted. It fails no count, because the operator has chosen
/// the limit. Must be called after the view is taken, which an eviction may precede by a moment.
fn report_evicted_days(engine: &Engine, plan: &QueryPlan, requested_start: UnixNanos, context: &QueryContext) {
    // These have no time range that a user chose.
    if matches!(plan.shape, QueryShape::TracesById(_) | QueryShape::Catalog(_)) {
        return;
    }
    let first_day = engine.evicted_before(plan.tenant);
    if requested_start < first_day.start() {
        context.caveats().add_out_of_scope(&format!(
            "the result is complete only from {first_day} on: a disk limit or a quota has deleted earlier spans \
             before the end of their retention"
        ));
    }
}

/// Returns the spans that a live tail reads in addition to those of its time range. Adds a caveat if some may be missing.
fn late_spans(engine: &Engine, plan: &QueryPlan, context: &QueryContext) -> Vec<ArrivalKey> {
    let (Some(window), QueryShape::Rows(_)) = (context.options().hints.arrivals, &plan.shape) else {
        return Vec::new();
    };
    let late = engine.visible_range(plan.tenant, TimeRange::ALL).start.0..plan.range.start.0;
    let (spans, is_complete) = (engine.arrival_log()).read(plan.tenant, window, |start| late.contains(&start));
    if !is_complete {
        context.caveats().add(
            CaveatReason::OmittedData,
            "storage no longer knows which slow or late spans have arrived, because of a restart, a rebalancing or a \
             long pause",
        );
    }
    spans
}

fn build_query(
    engine: &Engine,
    plan: QueryPlan,
    context: QueryContext,
    view: StoreView,
) -> Result<LeafQuery, QueryError> {
    let index = Arc::new(engine.block_finder());
    // An erasure must not miss spans to save time.
    let max_trace_duration = index.max_trace_duration().filter(|_| !context.is_for_erasure());
    let rollups = (!context.is_for_erasure()).then(|| engine.rollups().clone());
    let group_filters = index.group_filters();
    let adjacency = index.adjacency();
    let mut query = LeafQuery::new(plan, context, view, index, engine.query_pool().clone())?;
    query.max_trace_duration = max_trace_duration;
    query.arrivals = Some(engine.arrival_index());
    query.is_for_client = true;
    query.meter = Some(engine.usage_meter());
    query.rollups = rollups;
    query.late_spans = late_spans(engine, &query.plan, &query.context);
    let head_bytes = query.view.retain_heads_of(query.plan.tenant);
    // An erasure would have to start again. It also relies on no derived data.
    if !query.context.is_for_erasure() {
        query.adjacency = adjacency;
        query.group_filters = GroupFilterProbe::new(group_filters, &query.filter);
        query.rollup_pruning = RollupPruning::new(engine.rollups().clone(), &query.plan.candidate_filter());
        query.head_reader = engine.register_head_reader(&query.context, head_bytes);
    }
    Ok(query)
}

/// Attributes the query's CPU time to the plan's tenant. The filter values of an erasure search are not recorded.
fn charge_to_tenant(engine: &Engine, plan: &QueryPlan, context: &QueryContext) {
    let filter_values = if context.is_for_erasure() {
        FilterValueHashes::default()
    } else {
        required_values(&plan.candidate_filter())
    };
    context
        .usage()
        .charge_to(engine.usage_meter().cpu_charge_target(plan.tenant, filter_values));
}

impl Leaf<'_> {
    /// Like [`SpanSource::query`], restricted to an extent. The last part reports `in_sync` unless data that may be in
    /// the extent was unreadable, at the start or during the query. The caller must determine whether the node lacks
    /// any other data. No end part follows an error.
    ///
    /// A [`common_plan::query::QueryShape::Search`] finds traces by their spans in the extent, and returns all of their
    /// spans that are stored on this node. A [`common_plan::query::QueryShape::Catalog`] ignores the extent.
    pub fn query_within(
        self,
        plan: QueryPlan,
        extent: Extent,
        context: QueryContext,
    ) -> Result<NodeResponseStream, QueryError> {
        self.prepare_within(plan, extent, context)?.start_for_node()
    }

    /// Prepares a query for [`Self::query_within`] without starting it.
    pub fn prepare_within(
        self,
        mut plan: QueryPlan,
        extent: Extent,
        context: QueryContext,
    ) -> Result<PreparedLeafQuery, QueryError> {
        let corruption = CorruptionFlag::default();
        let requested_start = plan.range.start;
        if !context.is_for_erasure() {
            plan.range = self.0.visible_range(plan.tenant, plan.range);
        }
        let lists_tenants = matches!(plan.shape, QueryShape::Usage(_)) && context.is_names_only();
        // Neither the catalog nor the list of tenants is partitioned by slot.
        let ignores_extent = lists_tenants || matches!(plan.shape, QueryShape::Catalog(_));
        let required_extent = Some(&extent).filter(|_| !ignores_extent);
        let (view, is_incomplete) = view_for_plan(self.0, &plan, &context, required_extent);
        if is_incomplete && lists_tenants {
            // The select node accepts usage that is not in sync. Only an error makes it rely on the other replicas.
            mark_partial_or_fail(&context)?;
        }
        if is_incomplete {
            corruption.set();
        }
        report_evicted_days(self.0, &plan, requested_start, &context);
        // A query with an empty extent only checks that this node is reachable.
        if !extent.ranges.is_empty() || matches!(plan.shape, QueryShape::Usage(_)) {
            charge_to_tenant(self.0, &plan, &context);
        }
        let query = build_query(self.0, plan, context, view)?.restrict(extent, corruption.clone());
        Ok(PreparedLeafQuery { query, corruption })
    }

    /// Prepares a query for [`SpanSource::query`] without starting it.
    pub fn prepare(self, plan: QueryPlan, context: QueryContext) -> Result<PreparedLeafQuery, QueryError> {
        let (view, is_incomplete) = view_for_plan(self.0, &plan, &context, None);
        if is_incomplete {
            mark_partial_or_fail(&context)?;
        }
        report_evicted_days(self.0, &plan, plan.range.start, &context);
        charge_to_tenant(self.0, &plan, &context);
        Ok(PreparedLeafQuery {
            query: build_query(self.0, plan, context, view)?.with_partial_results(),
            corruption: CorruptionFlag::default(),
        })
    }
}

/// A query that has its view of the store but has not started.
pub struct PreparedLeafQuery {
    query: LeafQuery,
    corruption: CorruptionFlag,
}

impl PreparedLeafQuery {
    /// Adds cold partitions to the query's view.
    pub fn with_cold_partitions(mut self, cold: ColdPartitions) -> Self {
        cold.add_to(&mut self.query);
        self
    }

    /// Makes the query fail if it would miss spans in these partitions.
    pub fn with_unread_partitions(mut self, unread: Option<Arc<dyn UnreadPartitions>>) -> Self {
        self.query.distant_search.unread = unread;
        self
    }

    /// Removes the partitions before `day` from the query's view.
    pub fn without_days_before(mut self, day: Date) -> Self {
        self.query.view.retain_from(day);
        self
    }

    pub fn start(self) -> Result<QueryResultStream, QueryError> {
        execute::start_local(self.query)
    }

    pub fn start_for_node(self) -> Result<NodeResponseStream, QueryError> {
        Ok(with_end_marker(execute::start(self.query)?, self.corruption))
    }
}

/// Appends the end part to a result stream, unless the stream fails.
fn with_end_marker(results: LeafResultStream, corruption: CorruptionFlag) -> NodeResponseStream {
    let parts = stream::unfold(Some(results), move |results| {
        let corruption = corruption.clone();
        async move {
            let mut results = results?;
            Some(match results.next().await {
                Some(Ok(LeafResultPart::Decoded(part))) => (Ok(NodeResponsePart::Part(part)), Some(results)),
                Some(Ok(LeafResultPart::Encoded(part))) => (Ok(NodeResponsePart::Encoded(part)), Some(results)),
                Some(Err(e)) => (Err(e), None),
                None => {
                    let in_sync = !corruption.is_set();
                    (Ok(NodeResponsePart::End { in_sync }), None)
                }
            })
        }
    });
    parts.boxed()
}

#[boxed_async]
impl SpanSource for Engine {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        Leaf(self).prepare(plan, context)?.start()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::testing::{all_spans_query, message, noon, open, quarantine_one_block, spans, write};
    use common_cluster::{ExtentRange, SlotSet};
    use common_model::ids::Epoch;
    use common_plan::contract::PlanHints;
    use common_plan::query::QueryResult;

    fn extent(epochs: (u32, u32)) -> Extent {
        let range = ExtentRange {
            epochs: (Epoch(epochs.0), Epoch(epochs.1)),
            slots: SlotSet::all(16),
        };
        Extent {
            slots: 16,
            ranges: vec![range],
        }
    }

    async fn count_rows_in_extent(engine: &Engine, extent: Extent) -> (usize, bool) {
        let responses = Leaf(engine)
            .query_within(all_spans_query(), extent, QueryContext::unlimited())
            .unwrap();
        let parts = responses.map(Result::unwrap).collect::<Vec<_>>().await;
        let Some((NodeResponsePart::End { in_sync }, parts)) = parts.split_last() else {
            panic!("no end: {parts:?}")
        };
        let found = parts.iter().map(|part| match part {
            NodeResponsePart::Part(QueryResult::Rows { parts, .. }) => {
                parts.iter().map(|part| part.len()).sum::<usize>()
            }
            other => panic!("{other:?}"),
        });
        (found.sum(), *in_sync)
    }

    #[tokio::test]
    async fn max_trace_duration_flag_is_applied_to_queries() {
        for (flag, hours) in [("6h", Some(6)), ("0", None)] {
            let dir = tempfile::tempdir().unwrap();
            let engine = open(dir.path(), &[&format!("--storage.maxTraceDuration={flag}")]);
            let prepared = Leaf(&engine)
                .prepare(all_spans_query(), QueryContext::unlimited())
                .unwrap();
            let limit = prepared.query.max_trace_duration;
            assert_eq!(limit.map(|limit| limit.as_secs() / 3_600), hours);
        }
    }

    #[tokio::test]
    async fn a_node_with_damaged_spans_reports_its_usage_but_lists_no_tenants() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        write(&engine, message("shop", spans(0, 50, 3))).await.unwrap();
        engine.force_flush().await.unwrap();
        let responds = |names_only| {
            let context = QueryContext::unlimited().with_hints(PlanHints {
                names_only,
                ..PlanHints::default()
            });
            let no_slots = Extent {
                slots: 16,
                ranges: Vec::new(),
            };
            let plan = QueryPlan::disk_usage(TenantId::default());
            Leaf(&engine).prepare_within(plan, no_slots, context).is_ok()
        };
        assert!(responds(true));
        quarantine_one_block(&engine, noon().day()).await;
        assert!(responds(false) && !responds(true));
    }

    #[tokio::test]
    async fn end_marker_reports_whether_the_result_is_complete() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        write(&engine, message("shop", spans(0, 50, 3))).await.unwrap();
        engine.force_flush().await.unwrap();
        write(&engine, message("shop", spans(50, 20, 3))).await.unwrap();
        assert_eq!(count_rows_in_extent(&engine, extent((0, 3))).await, (70, true));
        assert_eq!(count_rows_in_extent(&engine, extent((1, 3))).await, (0, true));
        let expired = QueryContext::new(std::time::Duration::ZERO, usize::MAX);
        assert!(
            Leaf(&engine)
                .query_within(all_spans_query(), extent((0, 3)), expired)
                .is_err()
        );
        let small = QueryContext::new(std::time::Duration::from_secs(60), 100);
        let responses = Leaf(&engine)
            .query_within(all_spans_query(), extent((0, 3)), small)
            .unwrap();
        let parts = responses.collect::<Vec<_>>().await;
        assert!(
            matches!(parts.last(), Some(Err(QueryError::OverBudget { .. }))),
            "{parts:?}"
        );
    }
}
