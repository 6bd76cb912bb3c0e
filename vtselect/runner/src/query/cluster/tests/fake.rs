//! An in-memory cluster with fault injection.

use common_cluster::{
    ClusterId, ClusterSettings, ClusterState, ClusterView, Extent, Incarnation, NewMember, NodeId, NodeQuery,
    NodeResponsePart, NodeResponseStream, Placement, PlacementEntry, ReplicaWrite, Slot, StaleMarker, StorageNode,
};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::{Epoch, SpanId, TenantId, TraceId};
use common_model::span::{Resource, Span};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{QueryContext, QueryError, WriteError};
use common_plan::query::{QueryResult, QueryShape, ResultRowBatch};
use futures::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

pub(super) const SLOTS: u16 = 16;

/// A fault that changes how a node responds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FakeNodeFault {
    /// Connections to the node are refused.
    ConnectionRefused,
    /// The node never responds.
    Hangs,
    /// The response fails after this many parts.
    FailsAfter(usize),
    /// The response stalls after this many parts.
    HangsAfter(usize),
    /// The node has no read lease.
    NotInSync,
    /// The node's disk fails.
    DiskError,
    /// The node is at its limit of concurrent queries.
    Overloaded,
    /// The node fails only lookups by trace id.
    TraceLookupFails,
    /// Every response starts this late.
    Late(Duration),
    /// Responses start at once, but reading spans takes this long.
    ScansFor(Duration),
}

pub(super) struct FakeQueryNode {
    id: NodeId,
    pub(super) spans: Mutex<Vec<(Epoch, Span)>>,
    pub(super) fault: Mutex<Option<FakeNodeFault>>,
    /// Number of queries received, excluding probes.
    pub(super) query_count: Mutex<usize>,
    pub(super) probe_count: Mutex<usize>,
    /// Number of traces returned with their spans.
    pub(super) traces_returned: Mutex<usize>,
    /// If true, inventories describe a store with many spans per day, and a maximum trace duration of one day.
    pub(super) is_large: Mutex<bool>,
    /// Spans that are stored just before the node next evaluates whole traces.
    pub(super) arriving: Mutex<Vec<(Epoch, Span)>>,
}

impl FakeQueryNode {
    fn spans_in_extent(&self, extent: &Extent) -> Vec<Span> {
        let is_in_extent = |(epoch, span): &&(Epoch, Span)| {
            let slot = Slot::for_trace(span.trace_id, extent.slots.max(1));
            let is_in_range = |range: &common_cluster::ExtentRange| {
                (range.epochs.0..=range.epochs.1).contains(epoch) && range.slots.contains(slot)
            };
            extent.ranges.iter().any(is_in_range)
        };
        let spans = self.spans.lock();
        spans
            .iter()
            .filter(is_in_extent)
            .map(|(_, span)| span.clone())
            .collect()
    }

    fn all_spans(&self) -> Vec<Span> {
        self.spans.lock().iter().map(|(_, span)| span.clone()).collect()
    }

    fn execute(&self, query: &NodeQuery) -> Result<QueryResult, QueryError> {
        let context = QueryContext::unlimited();
        if let QueryShape::Catalog(_) = query.plan.shape {
            return common_memory_store::evaluate_plan(&query.plan, &self.all_spans(), &context);
        }
        if query.plan.shape.needs_whole_traces() {
            self.spans.lock().append(&mut self.arriving.lock());
        }
        let mut result =
            common_memory_store::evaluate_plan(&query.plan, &self.spans_in_extent(&query.extent), &context)?;
        if let QueryResult::Inventory(inventory) = &mut result
            && *self.is_large.lock()
        {
            inventory.max_trace_duration = Some(Duration::from_secs(86_400));
            for day in inventory.days.values_mut() {
                day.spans *= 1_000_000;
            }
        }
        Ok(result)
    }
}

/// Splits a result so that each span row is a separate part.
fn split_into_parts(result: QueryResult) -> Vec<QueryResult> {
    let one = |span: Span, stats| QueryResult::Rows {
        parts: vec![ResultRowBatch::Spans(vec![span])],
        stats,
    };
    match result {
        QueryResult::Rows { parts, stats } => parts
            .into_iter()
            .flat_map(|part| match part {
                ResultRowBatch::Spans(spans) => spans.into_iter().map(|span| one(span, stats)).collect(),
                columns => vec![QueryResult::Rows {
                    parts: vec![columns],
                    stats,
                }],
            })
            .collect(),
        other => vec![other],
    }
}

#[boxed_async]
impl StorageNode for FakeQueryNode {
    async fn write(&self, _: ReplicaWrite) -> Result<(), WriteError> {
        unreachable!("these tests do not write")
    }

    async fn hint(&self, _: NodeId, _: u64, _: ReplicaWrite) -> Result<(), WriteError> {
        unreachable!("these tests do not write")
    }

    async fn mark_stale(&self, _: NodeId) -> Result<u64, WriteError> {
        unreachable!("these tests do not write")
    }

    async fn query(&self, query: NodeQuery, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        *self.query_count.lock() += usize::from(!query.extent.ranges.is_empty());
        *self.probe_count.lock() += usize::from(query.extent.ranges.is_empty());
        let fault = *self.fault.lock();
        let unavailable = || QueryError::Unavailable(format!("node {} is down", self.id));
        match fault {
            Some(FakeNodeFault::ConnectionRefused) => return Err(unavailable()),
            Some(FakeNodeFault::Hangs) => return futures::future::pending().await,
            Some(FakeNodeFault::Late(delay)) => sleep(delay).await,
            Some(FakeNodeFault::DiskError) => return Err(QueryError::Storage("disk".into())),
            Some(FakeNodeFault::Overloaded) => return Err(QueryError::Overloaded("busy".into())),
            Some(FakeNodeFault::TraceLookupFails) if matches!(query.plan.shape, QueryShape::TracesById(_)) => {
                return Err(unavailable());
            }
            Some(FakeNodeFault::HangsAfter(_)) if query.extent.ranges.is_empty() => {
                return futures::future::pending().await;
            }
            _ => {}
        }
        let in_sync = fault != Some(FakeNodeFault::NotInSync);
        let mut result = self.execute(&query)?;
        if let (QueryShape::Aggregate(aggregation), QueryResult::Groups { groups, .. }) =
            (&query.plan.shape, &mut result)
            && context.has_exclusive_traces()
        {
            aggregation.discard_trace_ids(groups);
        }
        if let QueryResult::Traces { found, .. } = &result {
            *self.traces_returned.lock() += found.iter().filter(|found| !found.trace.spans.is_empty()).count();
        }
        let parts = split_into_parts(result)
            .into_iter()
            .map(|part| Ok(NodeResponsePart::Part(part)));
        let response = stream::iter(parts.chain([Ok(NodeResponsePart::End { in_sync })]));
        Ok(match fault {
            Some(FakeNodeFault::FailsAfter(count)) => {
                response.take(count).chain(stream::iter([Err(unavailable())])).boxed()
            }
            Some(FakeNodeFault::HangsAfter(count)) => response.take(count).chain(stream::pending()).boxed(),
            Some(FakeNodeFault::ScansFor(duration)) if !query.extent.ranges.is_empty() => {
                let scan = stream::once(sleep(duration)).flat_map(|()| stream::empty());
                scan.chain(response).boxed()
            }
            _ => response.boxed(),
        })
    }
}

pub(super) struct FakeQueryCluster {
    pub(super) state: Mutex<ClusterState>,
    pub(super) nodes: BTreeMap<NodeId, Arc<FakeQueryNode>>,
    pub(super) refreshed: Mutex<Vec<u64>>,
}

impl ClusterView for FakeQueryCluster {
    fn state(&self) -> Option<Arc<ClusterState>> {
        Some(Arc::new(self.state.lock().clone()))
    }

    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>> {
        Some(self.nodes.get(&id)?.clone())
    }

    fn refresh(&self, version: u64) {
        self.refreshed.lock().push(version);
    }
}

impl FakeQueryCluster {
    /// Creates nodes 1 to `nodes`. `history` returns the replicas of a slot in each epoch from 1 to `epochs`.
    pub(super) fn new(nodes: u64, epochs: u32, history: impl Fn(u16, u32) -> Vec<u64>) -> Self {
        Self::with_slots(SLOTS, nodes, epochs, history)
    }

    /// Like [`Self::new`], with another number of slots.
    pub(super) fn with_slots(slot_count: u16, nodes: u64, epochs: u32, history: impl Fn(u16, u32) -> Vec<u64>) -> Self {
        let member = |id| NewMember {
            id: NodeId(id),
            addr: format!("node-{id}"),
            zone: String::new(),
            incarnation: Incarnation(1),
        };
        let entry = |slot, epoch| PlacementEntry {
            from: Epoch(epoch),
            replicas: history(slot, epoch).into_iter().map(NodeId).collect(),
            last_day_of_earlier_epochs: Date::MIN,
            lost: 0,
        };
        let slots = (0..slot_count).map(|slot| (1..=epochs).map(|epoch| entry(slot, epoch)).collect());
        let settings = ClusterSettings {
            replication_factor: 2,
            slots: slot_count,
            retention_seconds: 3600,
        };
        let state = ClusterState {
            version: 7,
            epoch: Epoch(epochs),
            members: (1..=nodes).map(|id| (NodeId(id), member(id).into())).collect(),
            placement: Placement { slots: slots.collect() },
            ..ClusterState::new(ClusterId(1), settings)
        };
        let node = |id| FakeQueryNode {
            id: NodeId(id),
            spans: Mutex::default(),
            fault: Mutex::default(),
            query_count: Mutex::default(),
            probe_count: Mutex::default(),
            traces_returned: Mutex::default(),
            is_large: Mutex::default(),
            arriving: Mutex::default(),
        };
        Self {
            state: Mutex::new(state),
            nodes: (1..=nodes).map(|id| (NodeId(id), Arc::new(node(id)))).collect(),
            refreshed: Mutex::default(),
        }
    }

    /// Stores a span on all of its replicas that are not stale.
    pub(super) fn store(&self, epoch: u32, span: &Span) {
        let state = self.state.lock();
        let slot = Slot::for_trace(span.trace_id, state.settings.slots);
        for id in state.placement.replicas(slot, Epoch(epoch)) {
            if state.in_sync(*id) {
                self.nodes[id].spans.lock().push((Epoch(epoch), span.clone()));
            }
        }
    }

    pub(super) fn mark_stale(&self, id: u64) {
        let marker = StaleMarker {
            generation: 1,
            closing: false,
        };
        self.state.lock().members.get_mut(&NodeId(id)).unwrap().stale_marker = Some(marker);
    }

    pub(super) fn clear_stale(&self, id: u64) {
        self.state.lock().members.get_mut(&NodeId(id)).unwrap().stale_marker = None;
    }

    pub(super) fn set_fault(&self, id: u64, fault: impl Into<Option<FakeNodeFault>>) {
        *self.nodes[&NodeId(id)].fault.lock() = fault.into();
    }

    pub(super) fn query_count(&self, id: u64) -> usize {
        *self.nodes[&NodeId(id)].query_count.lock()
    }

    /// Returns the total number of traces that nodes returned with their spans.
    pub(super) fn traces_returned(&self) -> usize {
        self.nodes.values().map(|node| *node.traces_returned.lock()).sum()
    }
}

pub(super) const TENANT: TenantId = TenantId(0);

/// Returns span number `index` of trace number `trace`. The span id is derived from both.
pub(super) fn span(trace: u64, index: u64) -> Span {
    let resource = Resource {
        attributes: vec![Attribute::new("service.name", format!("service-{}", trace % 5))],
        ..Resource::default()
    };
    Span {
        trace_id: TraceId((u128::from(trace) + 1).to_be_bytes()),
        span_id: SpanId((trace * 1_000 + index + 1).to_be_bytes()),
        name: format!("span {index}").into(),
        start: UnixNanos(1_000 + trace * 100 + index),
        end: UnixNanos(2_000 + trace * 100 + index),
        resource: Arc::new(resource),
        ..Span::default()
    }
}
