//! Tests of the forwarding between two stores, driven step by step with given cluster states.

use super::{EventForwardingJob, to_write};
use crate::local_node::LocalNode;
use crate::transfer::context::TransferContext;
use crate::transfer::testing::{OTHER, transfer_context};
use common_cluster::{ClusterState, NodeId, PeerNode, Placement, PlacementEntry};
use common_model::ids::{Epoch, SpanId, TenantId};
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use common_model::span::{Span, SpanEvent};
use futures::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::store::Engine;
use vtstorage_engine::store::testing::{noon, open, trace_id, visible_spans};

fn span(messages: &[&str]) -> Span {
    let event = |name: &&str| SpanEvent {
        time: noon(),
        name: (*name).into(),
        ..SpanEvent::default()
    };
    Span {
        trace_id: trace_id(1),
        span_id: SpanId([1; 8]),
        start: noon(),
        end: noon(),
        events: messages.iter().map(event).collect(),
        ..Span::default()
    }
}

fn detached(messages: &[&str]) -> Span {
    Span {
        kind: DETACHED_EVENT_KIND,
        ..span(messages)
    }
}

fn waiting(engine: &Engine) -> usize {
    engine.pending_events(|_| true).len()
}

struct TwoNodes {
    job: EventForwardingJob,
    id: NodeId,
    local: Arc<Engine>,
    other: Arc<Engine>,
    _dirs: [tempfile::TempDir; 2],
}

impl TwoNodes {
    async fn start() -> Self {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let local = open(dirs[0].path(), &[]);
        let other = open(dirs[1].path(), &["--storage.maxWaitingEventBytes=1"]);
        let context = transfer_context(|_| futures::stream::empty().boxed(), local.clone()).await;
        let cluster = &context.cluster;
        let id = cluster.id();
        let [own_peer, other_peer] = [&local, &other].map(|engine| {
            let node = LocalNode::new(engine.clone(), engine.hints(1 << 20), cluster.clone(), Duration::ZERO);
            Arc::new(node) as Arc<dyn PeerNode>
        });
        let context = TransferContext {
            find_peer: Arc::new(move |node| Some(if node == id { &own_peer } else { &other_peer }.clone())),
            ..Arc::into_inner(context).unwrap()
        };
        Self {
            job: EventForwardingJob::new(Arc::new(context), local.clone()),
            id,
            local,
            other,
            _dirs: dirs,
        }
    }

    /// Returns a state in which all slots have had these owners, from epoch 1 on. No epoch is sealed.
    fn state(&self, owners_by_epoch: &[&[NodeId]]) -> ClusterState {
        let mut state = ClusterState::clone(&self.job.context.cluster.state().unwrap());
        let history = (1..).zip(owners_by_epoch).map(|(epoch, owners)| PlacementEntry {
            from: Epoch(epoch),
            replicas: owners.to_vec(),
            ..state.placement.slots[0][0].clone()
        });
        let slots = vec![history.collect(); state.settings.slots.into()];
        state.placement = Placement { slots };
        state.epoch = Epoch(owners_by_epoch.len() as u32);
        state.sealed = Epoch(0);
        state
    }
}

async fn write(engine: &Engine, state: &ClusterState, span: Span) {
    let write = to_write(state, TenantId(0), &[span]);
    let slots = state.settings.slots;
    engine.write_replica(write, slots, &state.placement).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_owner_hands_its_events_over_and_then_deletes_them() {
    let mut nodes = TwoNodes::start().await;
    let id = nodes.id;
    let before = nodes.state(&[&[id]]);
    write(&nodes.local, &before, detached(&["yes", "no"])).await;
    write(&nodes.local, &before, detached(&["yes", "more"])).await;
    nodes.job.forward(&before, &[]).await.unwrap();
    assert_eq!((waiting(&nodes.local), waiting(&nodes.other)), (2, 0));

    let mut after = nodes.state(&[&[id], &[OTHER]]);
    after.sealed = before.epoch;
    nodes.job.forward(&after, &[id]).await.unwrap();
    assert_eq!(
        (waiting(&nodes.local), waiting(&nodes.other)),
        (2, 0),
        "the new owner is down"
    );
    after.sealed = Epoch(0);
    nodes.job.forward(&after, &[]).await.unwrap();
    assert_eq!(
        (waiting(&nodes.local), waiting(&nodes.other)),
        (2, 2),
        "the span may still arrive here"
    );
    after.sealed = before.epoch;
    nodes.job.forward(&after, &[]).await.unwrap();
    assert_eq!(waiting(&nodes.local), 0);

    write(&nodes.other, &after, span(&[])).await;
    assert_eq!(visible_spans(&nodes.other.view()), [span(&["yes", "no", "more"])]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_replica_gets_the_events_even_if_the_span_overtakes_them() {
    for is_span_first in [false, true] {
        let mut nodes = TwoNodes::start().await;
        let id = nodes.id;
        write(&nodes.local, &nodes.state(&[&[id]]), detached(&["hello"])).await;
        let after = nodes.state(&[&[id], &[id, OTHER]]);
        if !is_span_first {
            nodes.job.forward(&after, &[]).await.unwrap();
            assert_eq!((waiting(&nodes.local), waiting(&nodes.other)), (1, 1));
        }
        for engine in [&nodes.local, &nodes.other] {
            write(engine, &after, span(&[])).await;
        }
        nodes.job.forward(&after, &[]).await.unwrap();
        for engine in [&nodes.local, &nodes.other] {
            assert_eq!(visible_spans(&engine.view()), [span(&["hello"])]);
            assert_eq!(waiting(engine), 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_reach_a_span_that_is_still_on_the_former_owner() {
    let mut nodes = TwoNodes::start().await;
    write(&nodes.other, &nodes.state(&[&[OTHER]]), span(&[])).await;
    let after = nodes.state(&[&[OTHER], &[nodes.id]]);
    write(&nodes.local, &after, detached(&["hello"])).await;
    nodes.job.forward(&after, &[]).await.unwrap();
    assert_eq!(visible_spans(&nodes.other.view()), [span(&["hello"])]);
}
