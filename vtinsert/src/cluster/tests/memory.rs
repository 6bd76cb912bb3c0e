//! An in-memory cluster with fault injection, for testing the write path.

use common_cluster::{
    ClusterCommand, ClusterId, ClusterSettings, ClusterState, ClusterView, Incarnation, NewMember, NodeId,
    NodeOperation, NodeQuery, NodeResponseStream, Placement, PlacementEntry, ReplicaWrite, Slot, SlotSet,
    SlownessChange, StaleMarker, StorageNode,
};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::{Epoch, RequestId, TraceId};
use common_plan::contract::{QueryContext, QueryError, WriteError};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use parking_lot::Mutex;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// The fault injected into a call.
#[derive(Clone, Debug)]
pub(super) enum CallFault {
    None,
    Delay(Duration),
    /// Never responds and stores nothing.
    Hang,
    /// Stores the write but never responds.
    StoreAndHang,
    Reject(WriteError),
    /// Stores the write but returns an error.
    StoreAndFail(WriteError),
}

/// A set of span IDs.
type SpanIdSet = BTreeSet<Vec<u8>>;

pub(super) struct MockStorageNode {
    id: NodeId,
    cluster: Weak<MemoryCluster>,
    /// Called on every request to choose its fault.
    fault: Mutex<Box<dyn FnMut(CallKind) -> CallFault + Send>>,
    pub stored: Mutex<BTreeMap<(RequestId, Slot), (Epoch, SpanIdSet)>>,
    pub hints: Mutex<BTreeMap<(NodeId, RequestId, Slot), SpanIdSet>>,
    pub calls: Mutex<BTreeMap<CallKind, usize>>,
    /// Epochs up to and including this one are closed.
    pub closed_epoch: Mutex<Epoch>,
    /// True if the node's process is known to have exited.
    pub exited: AtomicBool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CallKind {
    Write,
    Hint,
    Mark,
    ReportSlow,
    /// A call to the node that relays a write.
    Relay,
    /// A relayed write arriving at its target.
    Relayed,
}

pub(super) struct MemoryCluster {
    pub state: Mutex<ClusterState>,
    pub nodes: BTreeMap<NodeId, Arc<MockStorageNode>>,
    /// If set, the view returns this outdated state until it is refreshed.
    pub frozen: Mutex<Option<Arc<ClusterState>>>,
    /// If set, a refresh before this time has no effect.
    pub frozen_until: Mutex<Option<Instant>>,
}

pub(super) const SLOTS: u16 = 64;

impl MemoryCluster {
    /// Creates nodes 1 to `nodes`. Each slot is placed on `factor` consecutive nodes.
    pub(super) fn new(nodes: u64, factor: u8) -> Arc<Self> {
        Arc::new_cyclic(|cluster| Self {
            state: Mutex::new(state(nodes, factor)),
            nodes: (1..=nodes)
                .map(|id| (NodeId(id), Arc::new(MockStorageNode::new(id, cluster.clone()))))
                .collect(),
            frozen: Mutex::default(),
            frozen_until: Mutex::default(),
        })
    }

    pub(super) fn mock_node(&self, id: u64) -> &MockStorageNode {
        &self.nodes[&NodeId(id)]
    }

    pub(super) fn calls(&self, call: CallKind) -> usize {
        self.nodes
            .values()
            .map(|node| node.calls.lock().get(&call).copied().unwrap_or(0))
            .sum()
    }

    pub(super) fn update_state(&self, change: impl FnOnce(&mut ClusterState)) {
        let mut state = self.state.lock();
        change(&mut state);
        state.version += 1;
    }

    /// Marks a node as stale and returns the generation. An existing marker that accepts hints is kept.
    pub(super) fn mark(&self, target: NodeId) -> u64 {
        let mut generation = 0;
        self.update_state(|state| {
            let member = state.members.get_mut(&target).unwrap();
            if member.stale_marker.is_none_or(|mark| mark.closing) {
                member.generation += 1;
                member.stale_marker = Some(StaleMarker {
                    generation: member.generation,
                    closing: false,
                });
            }
            generation = member.generation;
        });
        generation
    }

    /// Starts a new epoch in which every slot moves to the next node.
    pub(super) fn next_epoch(&self) -> Epoch {
        let mut epoch = Epoch(0);
        self.update_state(|state| {
            epoch = Epoch(state.epoch.0 + 1);
            state.epoch = epoch;
            let nodes = state.members.len() as u64;
            for history in &mut state.placement.slots {
                let replicas = &history.last().unwrap().replicas;
                let replicas = replicas.iter().map(|id| NodeId(id.0 % nodes + 1)).collect();
                history.push(PlacementEntry {
                    from: epoch,
                    replicas,
                    last_day_of_earlier_epochs: Date::MIN,
                    lost: 0,
                });
            }
        });
        epoch
    }

    /// Verifies an acknowledged request and returns the smallest number of replicas of any slot. Panics unless each
    /// slot is stored under a single epoch, and each owner either has the spans or is marked as stale with a hint
    /// stored for it.
    pub(super) fn check_acknowledged(&self, id: RequestId, otlp: &[u8]) -> usize {
        let state = self.state.lock();
        let mut min_replicas = usize::MAX;
        for (slot, spans) in spans_by_slot(otlp) {
            let epochs: BTreeSet<Epoch> = self
                .nodes
                .values()
                .filter_map(|node| Some(node.stored.lock().get(&(id, slot))?.0))
                .collect();
            assert!(epochs.len() <= 1, "spans of {slot:?} under several epochs: {epochs:?}");
            let epoch = epochs.first().copied().unwrap_or(state.epoch);
            let mut replicas = BTreeSet::new();
            for owner in state.placement.replicas(slot, epoch) {
                let stored = self.nodes[owner].stored.lock().get(&(id, slot)).cloned();
                if let Some((_, stored)) = stored {
                    assert_eq!(stored, spans, "{slot:?} on {owner}");
                    replicas.insert(*owner);
                    continue;
                }
                let holders: Vec<NodeId> = (self.nodes.values())
                    .filter(|node| node.hints.lock().get(&(*owner, id, slot)) == Some(&spans))
                    .map(|node| node.id)
                    .collect();
                assert!(
                    !holders.is_empty(),
                    "{slot:?} is missing on {owner}, and no node stores a hint"
                );
                assert!(
                    state.members[owner].stale_marker.is_some(),
                    "{owner} misses {slot:?} and is not marked as stale"
                );
                replicas.extend(holders);
            }
            min_replicas = min_replicas.min(replicas.len());
        }
        min_replicas
    }
}

impl ClusterView for MemoryCluster {
    fn state(&self) -> Option<Arc<ClusterState>> {
        let frozen = self.frozen.lock().clone();
        Some(frozen.unwrap_or_else(|| Arc::new(self.state.lock().clone())))
    }

    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>> {
        self.nodes.get(&id).cloned().map(|node| node as Arc<dyn StorageNode>)
    }

    fn refresh(&self, _: u64) {
        if self.frozen_until.lock().is_none_or(|until| until <= Instant::now()) {
            *self.frozen.lock() = None;
        }
    }
}

impl MockStorageNode {
    fn new(id: u64, cluster: Weak<MemoryCluster>) -> Self {
        Self {
            id: NodeId(id),
            cluster,
            fault: Mutex::new(Box::new(|_| CallFault::None)),
            stored: Mutex::default(),
            hints: Mutex::default(),
            calls: Mutex::default(),
            closed_epoch: Mutex::new(Epoch(0)),
            exited: AtomicBool::new(false),
        }
    }

    /// Injects this fault into all subsequent calls.
    pub(super) fn set_fault(&self, fault: CallFault) {
        self.set_fault_fn(move |_| fault.clone());
    }

    pub(super) fn set_fault_fn(&self, fault: impl FnMut(CallKind) -> CallFault + Send + 'static) {
        *self.fault.lock() = Box::new(fault);
    }

    /// Runs `work` subject to the fault injected for this call.
    async fn call<T>(&self, call: CallKind, work: impl FnOnce() -> Result<T, WriteError>) -> Result<T, WriteError> {
        *self.calls.lock().entry(call).or_default() += 1;
        let fault = (self.fault.lock())(call);
        match fault {
            CallFault::None => work(),
            CallFault::Delay(delay) => {
                tokio::time::sleep(delay).await;
                work()
            }
            CallFault::Hang => std::future::pending().await,
            CallFault::StoreAndHang => {
                work()?;
                std::future::pending().await
            }
            CallFault::Reject(error) => Err(error),
            CallFault::StoreAndFail(error) => {
                work()?;
                Err(error)
            }
        }
    }

    fn store(&self, write: &ReplicaWrite) -> Result<(), WriteError> {
        if write.epoch <= *self.closed_epoch.lock() {
            return Err(WriteError::StaleEpoch(write.epoch.0));
        }
        let mut stored = self.stored.lock();
        for (id, slot, spans) in decode_parts(write) {
            stored.entry((id, slot)).or_insert((write.epoch, spans));
        }
        Ok(())
    }

    fn store_hint(&self, target: NodeId, generation: u64, write: &ReplicaWrite) -> Result<(), WriteError> {
        let cluster = self.cluster.upgrade().unwrap();
        if write.epoch <= cluster.state.lock().sealed {
            return Err(WriteError::StaleEpoch(write.epoch.0));
        }
        let mark = cluster.state.lock().members[&target].stale_marker;
        if mark.is_none_or(|mark| mark.closing || mark.generation != generation) {
            return Err(WriteError::Unavailable("the mark takes no hints".into()));
        }
        let mut hints = self.hints.lock();
        for (id, slot, spans) in decode_parts(write) {
            hints.entry((target, id, slot)).or_insert(spans);
        }
        Ok(())
    }
}

#[boxed_async]
impl StorageNode for MockStorageNode {
    async fn write(&self, write: ReplicaWrite) -> Result<(), WriteError> {
        self.call(CallKind::Write, || self.store(&write)).await
    }

    async fn hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        self.call(CallKind::Hint, || self.store_hint(target, generation, &write))
            .await
    }

    async fn relay(&self, target: NodeId, write: ReplicaWrite) -> Result<(), WriteError> {
        self.call(CallKind::Relay, || Ok(())).await?;
        let target = self.cluster.upgrade().unwrap().nodes[&target].clone();
        target.call(CallKind::Relayed, || target.store(&write)).await
    }

    async fn mirrored_hint(&self, target: NodeId, generation: u64, write: ReplicaWrite) -> Result<(), WriteError> {
        self.hint(target, generation, write).await
    }

    async fn report_slow(&self, target: NodeId, operation: NodeOperation) -> Result<(), WriteError> {
        self.call(CallKind::ReportSlow, || Ok(())).await?;
        let command = ClusterCommand::Slowness {
            node: target,
            change: SlownessChange::Report(operation),
        };
        self.cluster.upgrade().unwrap().state.lock().apply(&command).unwrap();
        Ok(())
    }

    async fn mark_stale(&self, target: NodeId) -> Result<u64, WriteError> {
        let cluster = self.cluster.upgrade().unwrap();
        self.call(CallKind::Mark, || Ok(cluster.mark(target))).await
    }

    async fn query(&self, _: NodeQuery, _: QueryContext) -> Result<NodeResponseStream, QueryError> {
        Err(QueryError::Unavailable("not a node for queries".into()))
    }

    async fn has_exited(&self) -> bool {
        self.exited.load(Ordering::Relaxed)
    }
}

/// Decodes the spans of each part, by slot. Panics if the message does not match its metadata.
fn decode_parts(write: &ReplicaWrite) -> Vec<(RequestId, Slot, SpanIdSet)> {
    assert!(write.payload.len() < 3 << 20);
    let plain = if write.compressed {
        zstd::bulk::decompress(&write.payload, write.length as usize).unwrap()
    } else {
        write.payload.to_vec()
    };
    assert_eq!(plain.len(), write.length as usize);
    let mut rest = &plain[..];
    let mut found = Vec::new();
    for part in &write.parts {
        let (bytes, tail) = rest.split_at(part.bytes as usize);
        rest = tail;
        let spans = spans_by_slot(bytes);
        assert_eq!(spans.keys().copied().collect::<SlotSet>(), part.slots);
        found.extend(spans.into_iter().map(|(slot, spans)| (part.id, slot, spans)));
    }
    assert!(rest.is_empty());
    found
}

pub(super) fn spans_by_slot(otlp: &[u8]) -> BTreeMap<Slot, SpanIdSet> {
    let request = ExportTraceServiceRequest::decode(otlp).unwrap();
    let mut found: BTreeMap<Slot, SpanIdSet> = BTreeMap::new();
    for span in request
        .resource_spans
        .into_iter()
        .flat_map(|r| r.scope_spans)
        .flat_map(|s| s.spans)
    {
        let slot = Slot::for_trace(TraceId(span.trace_id.try_into().unwrap()), SLOTS);
        assert!(
            found.entry(slot).or_default().insert(span.span_id),
            "a span is duplicated"
        );
    }
    found
}

pub(in crate::cluster) fn state(nodes: u64, factor: u8) -> ClusterState {
    let member = |id| NewMember {
        id: NodeId(id),
        addr: format!("node{id}:1"),
        zone: String::new(),
        incarnation: Incarnation(0),
    };
    let owners = |slot: u64| {
        (0..u64::from(factor).min(nodes))
            .map(|replica| NodeId((slot + replica) % nodes + 1))
            .collect()
    };
    let settings = ClusterSettings {
        replication_factor: factor,
        slots: SLOTS,
        retention_seconds: 7 * 86_400,
    };
    ClusterState {
        members: (1..=nodes).map(|id| (NodeId(id), member(id).into())).collect(),
        placement: Placement::new((0..u64::from(SLOTS)).map(owners).collect()),
        ..ClusterState::new(ClusterId(1), settings)
    }
}
