//! A client whose queries need whole traces, and take several steps if a slot is split. Each step lasts so long that
//! transfers complete, and donors drop their spans, before the next one.

use super::clients::{TENANT, query_context};
use super::history::{CheckedQuery, History, SpanIdentity};
use super::rng::SimRng;
use super::view::SimClusterView;
use common_cluster::{
    ClusterState, ClusterView, NodeId, NodeQuery, NodeResponsePart, NodeResponseStream, ReplicaWrite, StorageNode,
};
use common_macros::boxed_async;
use common_model::time::TimeRange;
use common_plan::contract::{PlanOptions, QueryContext, QueryError, WriteError, collect};
use common_plan::query::graph::{CallFunction, CallKey, CallSide, ServiceGraphQuery};
use common_plan::query::states::State;
use common_plan::query::traces::{SpanFunction, SpanGroupKey, SpanGroupsQuery, SummariesQuery, TraceSummary};
use common_plan::query::{
    AggregateGroups, Column, FunctionKind, GroupKeyValue, QueryPlan, QueryResult, QueryShape, SpanExpr, SpanField,
    SpanFilter, TraceOrder,
};
use futures::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use vtselect_runner::query::cluster::ClusterSource;

/// Longer than any of these queries is allowed to take.
const SLOW_QUERY_TIMEOUT: Duration = Duration::from_secs(180);
/// More than a run has of traces, or a trace of spans.
const NO_LIMIT: usize = 1 << 20;

/// Runs queries while slots have several history entries. No slot can be split otherwise.
pub async fn run_slow_queries(history: History, view: Arc<SimClusterView>, mut rng: SimRng) {
    loop {
        sleep(rng.millis(100, 1_000)).await;
        let state = view.state().expect("the host has waited for a state");
        if state.placement.slots.iter().all(|entries| entries.len() == 1) {
            continue;
        }
        let source = ClusterSource::new(Arc::new(SlowScanView {
            view: view.clone(),
            scan_time: rng.millis(500, 4_000),
        }));
        // The service graph stays with the readers of the slots, so it splits them even if all nodes are up.
        let (name, shape) = match rng.below(4) {
            0 => ("a slow search", summaries()),
            1 => ("a slow grouping", span_groups()),
            _ => ("a slow service graph", service_graph()),
        };
        read(name, &history, &source, shape).await;
    }
}

async fn read(name: &str, history: &History, source: &ClusterSource, shape: QueryShape) {
    let query = CheckedQuery {
        name,
        started: history.now(),
        returns_calls: matches!(shape, QueryShape::ServiceGraph(_)),
    };
    let plan = QueryPlan {
        tenant: TENANT,
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape,
    };
    let context = query_context(PlanOptions {
        partial_allowed: false,
        ..PlanOptions::default()
    });
    let found = match timeout(SLOW_QUERY_TIMEOUT, collect(source, plan, context)).await {
        Ok(Ok(QueryResult::Groups { groups, .. })) => counted_spans(&groups),
        Ok(Ok(QueryResult::Summaries { found, .. })) => found.iter().flat_map(matched_spans).collect(),
        Ok(Err(QueryError::Unavailable(_))) => return history.query_unavailable(),
        outcome => return history.record_violation(format!("{name} returned {outcome:?}")),
    };
    history.check_result(query, &found, false);
}

/// Counts the calls between each pair of spans.
fn service_graph() -> QueryShape {
    let key = |side, field| CallKey::new(side, Column::Field(field));
    QueryShape::ServiceGraph(ServiceGraphQuery {
        by: vec![
            key(CallSide::Server, SpanField::TraceId),
            key(CallSide::Server, SpanField::SpanId),
            key(CallSide::Client, SpanField::SpanId),
        ],
        functions: vec![CallFunction::Calls],
    })
}

/// Counts each span.
fn span_groups() -> QueryShape {
    let key = |field| SpanGroupKey {
        expr: SpanExpr::Column(Column::Field(field)),
        bucket: None,
    };
    QueryShape::SpanGroups(SpanGroupsQuery {
        stages: Vec::new(),
        by: vec![key(SpanField::TraceId), key(SpanField::SpanId)],
        functions: vec![SpanFunction {
            kind: FunctionKind::Count,
            input: None,
        }],
        per_field: Vec::new(),
    })
}

fn summaries() -> QueryShape {
    QueryShape::Summaries(SummariesQuery::new(NO_LIMIT, TraceOrder::Newest, NO_LIMIT, Vec::new()))
}

/// Returns the spans with which each group key ends, as many times as the group has counted them.
fn counted_spans(groups: &AggregateGroups) -> Vec<SpanIdentity> {
    use GroupKeyValue::{SpanId, TraceId};
    let mut spans = Vec::new();
    for group in 0..groups.len() {
        let key: Vec<GroupKeyValue<'_>> = groups.key(group).collect();
        let counted = match key[..] {
            [TraceId(trace), SpanId(span)] => vec![(trace, span)],
            [.., TraceId(trace), SpanId(server), SpanId(client)] => vec![(trace, server), (trace, client)],
            _ => panic!("{key:?} identifies no span"),
        };
        let State::Count(count) = &groups.group_states(group)[0] else {
            panic!("the group has no count");
        };
        spans.extend(counted.repeat(count.get() as usize));
    }
    spans
}

fn matched_spans(summary: &TraceSummary) -> impl Iterator<Item = SpanIdentity> {
    let spans = summary.sets.iter().flat_map(|set| &set.spans);
    spans.map(|span| (summary.trace_id, span.span_id))
}

/// A view in which the responses of all nodes end late. They start in time, so no node counts as slow or down.
struct SlowScanView {
    view: Arc<SimClusterView>,
    scan_time: Duration,
}

impl ClusterView for SlowScanView {
    fn state(&self) -> Option<Arc<ClusterState>> {
        self.view.state()
    }

    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>> {
        Some(Arc::new(SlowScanNode {
            node: self.view.node(id)?,
            scan_time: self.scan_time,
        }))
    }

    fn refresh(&self, version: u64) {
        self.view.refresh(version);
    }
}

struct SlowScanNode {
    node: Arc<dyn StorageNode>,
    scan_time: Duration,
}

#[boxed_async]
impl StorageNode for SlowScanNode {
    async fn write(&self, _: ReplicaWrite) -> Result<(), WriteError> {
        unreachable!("queries do not write")
    }

    async fn hint(&self, _: NodeId, _: u64, _: ReplicaWrite) -> Result<(), WriteError> {
        unreachable!("queries do not write")
    }

    async fn mark_stale(&self, _: NodeId) -> Result<u64, WriteError> {
        unreachable!("queries do not write")
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        let is_probe = query.extent.ranges.is_empty();
        let scan_time = self.scan_time;
        let delay_end = move |part| async move {
            if !is_probe && matches!(part, Ok(NodeResponsePart::End { in_sync: true })) {
                sleep(scan_time).await;
            }
            part
        };
        Ok(self.node.query(query, context).await?.then(delay_end).boxed())
    }
}
