//! Tests queries against an in-memory cluster: each span is read exactly once, and as little unrequested data as
//! possible is transferred.

mod any_faults;
mod crossing;
mod erasure;
mod fake;
mod faults;
mod missing;
mod newest;
mod quantiles;
mod repeated;
mod slow_nodes;
mod summaries;
mod trace_counts;
mod turns;
mod verification;
mod zones;

use super::ClusterSource;
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::contract::{PlanOptions, QueryContext, QueryError, QueryMemoryPool, collect};
use common_plan::query::{
    AggregateFunction, AggregateQuery, CatalogQuery, Column, FunctionKind, GroupKey, QueryPlan, QueryResult,
    QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanField, SpanFilter, TraceOrder,
};
use fake::{FakeNodeFault, FakeQueryCluster, TENANT, span};
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

fn plan(shape: QueryShape) -> QueryPlan {
    QueryPlan {
        tenant: TENANT,
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape,
    }
}

fn rows() -> QueryPlan {
    plan(QueryShape::Rows(RowsQuery {
        projection: RowProjection::Spans,
        order: RowOrder::Any,
        limit: None,
    }))
}

fn search(limit: usize) -> QueryPlan {
    plan(QueryShape::Search {
        limit,
        order: TraceOrder::Newest,
    })
}

fn counts() -> QueryPlan {
    plan(QueryShape::Aggregate(AggregateQuery {
        by: vec![GroupKey {
            column: Column::service(),
            bucket: None,
        }],
        functions: vec![AggregateFunction {
            kind: FunctionKind::Count,
            columns: Vec::new(),
            condition: None,
        }],
    }))
}

/// Returns the sum of the span counts of all groups.
fn total_count(result: &QueryResult) -> u64 {
    let QueryResult::Groups { groups, .. } = result else {
        panic!("{result:?}")
    };
    let count = |state: &common_plan::query::states::State| match state {
        common_plan::query::states::State::Count(count) => count.get(),
        other => panic!("{other:?}"),
    };
    (0..groups.len())
        .map(|group| count(&groups.group_states(group)[0]))
        .sum()
}

/// Returns how often each span occurs in a result.
fn span_occurrences(result: &QueryResult) -> BTreeMap<String, usize> {
    let mut spans: Vec<&Span> = Vec::new();
    match result {
        QueryResult::Rows { parts, .. } => parts.iter().for_each(|part| match part {
            ResultRowBatch::Spans(more) => spans.extend(more),
            ResultRowBatch::Columns(_) => panic!("no columns were requested"),
        }),
        QueryResult::Traces { found, .. } => spans.extend(found.iter().flat_map(|found| &found.trace.spans)),
        other => panic!("{other:?}"),
    }
    let mut counts = BTreeMap::new();
    for span in spans {
        *counts.entry(format!("{} {}", span.trace_id, span.span_id)).or_default() += 1;
    }
    counts
}

struct FanoutFixture {
    cluster: Arc<FakeQueryCluster>,
    source: ClusterSource,
    spans: Vec<Span>,
}

impl FanoutFixture {
    fn new(cluster: FakeQueryCluster) -> Self {
        let cluster = Arc::new(cluster);
        let mut source = ClusterSource::new(cluster.clone());
        source.max_buffered_row_bytes = 4 << 10;
        Self {
            source,
            cluster,
            spans: Vec::new(),
        }
    }

    /// Three nodes, two replicas, one epoch, and 40 traces of 5 spans.
    fn simple() -> Self {
        let mut fixture = Self::new(FakeQueryCluster::new(3, 1, |slot, _| {
            let first = u64::from(slot) % 3;
            vec![first + 1, (first + 1) % 3 + 1]
        }));
        fixture.fill(1);
        fixture
    }

    /// Stores 40 traces, assigning their spans to the epochs round-robin.
    fn fill(&mut self, epochs: u32) {
        for trace in 0..40 {
            for index in 0..5 {
                let span = span(trace, index);
                self.cluster.store(index as u32 % epochs + 1, &span);
                self.spans.push(span);
            }
        }
    }

    fn expected(&self, plan: &QueryPlan) -> QueryResult {
        common_memory_store::evaluate_plan(plan, &self.spans, &QueryContext::unlimited()).unwrap()
    }

    /// Runs a plan and returns its result and whether that is partial.
    async fn query(&self, plan: &QueryPlan, allow_partial: bool) -> Result<(QueryResult, bool), QueryError> {
        let context = QueryContext::new(Duration::from_secs(60), 64 << 20).with_options(PlanOptions {
            partial_allowed: allow_partial,
            ..PlanOptions::default()
        });
        let result = collect(&self.source, plan.clone(), context.clone()).await?;
        Ok((result, context.is_partial()))
    }

    /// Asserts that every span is returned exactly once and that no result is partial.
    async fn assert_complete(&self) {
        for plan in [rows(), search(7), search(1_000), self.by_id_plan()] {
            let (result, partial) = self.query(&plan, false).await.unwrap();
            assert!(!partial);
            assert_eq!(
                span_occurrences(&result),
                span_occurrences(&self.expected(&plan)),
                "{plan:?}"
            );
        }
        let (result, _) = self.query(&counts(), false).await.unwrap();
        assert_eq!(total_count(&result), self.spans.len() as u64);
        let services = QueryPlan::catalog(TENANT, CatalogQuery::Services);
        assert_eq!(self.query(&services, false).await.unwrap().0, self.expected(&services));
    }

    fn by_id_plan(&self) -> QueryPlan {
        QueryPlan::traces_by_id(
            TENANT,
            self.spans.iter().step_by(35).map(|span| span.trace_id).collect(),
        )
    }
}

#[tokio::test(start_paused = true)]
async fn every_span_is_read_once_from_nodes_that_share_the_work() {
    let fixture = FanoutFixture::simple();
    fixture.assert_complete().await;
    assert!((1..=3).all(|id| fixture.cluster.query_count(id) > 3));
}

#[tokio::test(start_paused = true)]
async fn lookup_by_id_queries_only_the_owners() {
    let fixture = FanoutFixture::new(FakeQueryCluster::new(
        3,
        1,
        |slot, _| if slot < 8 { vec![1] } else { vec![2, 3] },
    ));
    let low = (0..)
        .find(|n| common_cluster::Slot::for_trace(span(*n, 0).trace_id, fake::SLOTS).0 < 8)
        .unwrap();
    fixture.cluster.store(1, &span(low, 0));
    let plan = QueryPlan::traces_by_id(TENANT, vec![span(low, 0).trace_id]);
    let (result, _) = fixture.query(&plan, false).await.unwrap();
    assert_eq!(span_occurrences(&result).len(), 1);
    assert_eq!(
        (1..=3).map(|id| fixture.cluster.query_count(id)).collect::<Vec<_>>(),
        [1, 0, 0]
    );
}

#[tokio::test(start_paused = true)]
async fn traces_split_across_epochs_are_complete() {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(4, 2, |_, epoch| {
        if epoch == 1 { vec![1, 2] } else { vec![3, 4] }
    }));
    fixture.fill(2);
    fixture.assert_complete().await;
}

#[tokio::test(start_paused = true)]
async fn search_fetches_only_the_traces_it_returns() {
    let fixture = FanoutFixture::simple();
    for order in [TraceOrder::Newest, TraceOrder::Slowest] {
        let before = fixture.cluster.traces_returned();
        let plan = plan(QueryShape::Search { limit: 7, order });
        let (result, _) = fixture.query(&plan, false).await.unwrap();
        let QueryResult::Traces { found, .. } = result else {
            panic!()
        };
        let QueryResult::Traces { found: expected, .. } = fixture.expected(&plan) else {
            panic!()
        };
        assert_eq!(found, expected);
        assert_eq!(fixture.cluster.traces_returned() - before, 7);
    }
}

#[tokio::test(start_paused = true)]
async fn best_traces_are_found_when_one_node_has_all_of_them() {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(3, 1, |_, _| vec![1]));
    fixture.fill(1);
    for limit in [1, 14, 20, 30, 39, 40, 41] {
        let plan = search(limit);
        let (QueryResult::Traces { found, .. }, _) = fixture.query(&plan, false).await.unwrap() else {
            panic!()
        };
        let QueryResult::Traces { found: expected, .. } = fixture.expected(&plan) else {
            panic!()
        };
        assert_eq!(found, expected, "{limit}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_failover_when_the_select_node_is_out_of_memory() {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(2, 1, |_, _| vec![1, 2]));
    fixture.fill(1);
    let memory = QueryMemoryPool::new(1, 1 << 20, 1, "--memory", None);
    let context = QueryContext::with_memory_pool(Duration::from_secs(60), usize::MAX, Arc::new(memory));
    let rejected = collect(&fixture.source, counts(), context).await.map(|_| ());
    assert!(
        matches!(&rejected, Err(QueryError::Overloaded(reason)) if reason.contains("--memory")),
        "{rejected:?}"
    );
    assert!(fixture.cluster.query_count(1) + fixture.cluster.query_count(2) <= 2);
}

#[tokio::test(start_paused = true)]
async fn invalid_plans_are_not_retried_on_other_nodes() {
    let fixture = FanoutFixture::simple();
    let bad = plan(QueryShape::Rows(RowsQuery {
        projection: RowProjection::Columns(vec![Column::Event {
            index: None,
            field: common_plan::query::EventField::Name,
        }]),
        order: RowOrder::Any,
        limit: None,
    }));
    assert!(matches!(fixture.query(&bad, true).await, Err(QueryError::Invalid(_))));
}

/// Rows beyond the buffer limit are forwarded immediately, so the query succeeds with a memory budget smaller than its
/// result.
#[tokio::test(start_paused = true)]
async fn large_row_results_stream_with_little_memory_and_survive_a_failure() {
    for fault in [None, Some(FakeNodeFault::FailsAfter(60))] {
        let fixture = FanoutFixture::simple();
        fixture.cluster.set_fault(2, fault);
        let context = QueryContext::new(Duration::from_secs(60), 24 << 10);
        let result = collect(&fixture.source, rows(), context.clone()).await.unwrap();
        assert_eq!(span_occurrences(&result), span_occurrences(&fixture.expected(&rows())));
        assert!(!context.is_partial());
        context.reserve(24 << 10, "all that was reserved is released").unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn forwarded_column_rows_are_not_duplicated_after_failover() {
    let fixture = FanoutFixture::simple();
    let names = plan(QueryShape::Rows(RowsQuery {
        projection: RowProjection::Columns(vec![Column::service(), Column::Field(SpanField::Name)]),
        order: RowOrder::Any,
        limit: None,
    }));
    fixture.cluster.set_fault(2, FakeNodeFault::FailsAfter(1));
    let (result, _) = fixture.query(&names, false).await.unwrap();
    let QueryResult::Rows { parts, .. } = result else {
        panic!()
    };
    assert_eq!(
        parts.iter().map(ResultRowBatch::len).sum::<usize>(),
        fixture.spans.len()
    );
}

#[tokio::test(start_paused = true)]
async fn dropping_the_result_stream_cancels_node_queries() {
    use common_plan::contract::SpanSource as _;
    let fixture = FanoutFixture::simple();
    fixture.cluster.set_fault(2, FakeNodeFault::HangsAfter(1));
    let context = QueryContext::new(Duration::from_secs(60), 1 << 20);
    let mut result = fixture.source.query(rows(), context.clone()).await.unwrap();
    assert!(result.next().await.unwrap().is_ok());
    drop(result);
    tokio::time::sleep(Duration::from_secs(5)).await;
    context.reserve(1 << 20, "all that was reserved is released").unwrap();
}
