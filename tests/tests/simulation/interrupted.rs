//! Requests whose insert node dies while it sends them. Each trace reaches at most one replica, nobody marks the other
//! one as stale, and the client does not retry.

use super::clients::TENANT;
use super::history::SpanIdentity;
use super::spans::{encode_spans, identity};
use common_cluster::{ClusterView, ReplicaWrite, RequestPart, Slot};
use common_model::ids::RequestId;
use common_model::span::Span;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Only the newest requests wait for their erasure. The others stay, and verification copies them.
const MAX_ERASURE_BACKLOG: usize = 3;

#[derive(Clone)]
pub struct InterruptedRequest {
    pub number: u64,
    /// The spans that a replica has confirmed. Others may still be on their way.
    pub stored: Vec<SpanIdentity>,
}

/// The interrupted requests that are to be erased, oldest first. Shared by all hosts.
#[derive(Clone, Default)]
pub struct InterruptedRequests(Arc<Mutex<VecDeque<InterruptedRequest>>>);

impl InterruptedRequests {
    /// Sends each slot of a request to one of its owners.
    pub async fn send(&self, view: &dyn ClusterView, number: u64, id: RequestId, spans: &[Span]) {
        let state = view.state().expect("the host has waited for a state");
        let mut by_slot: BTreeMap<Slot, Vec<&Span>> = BTreeMap::new();
        for span in spans {
            let slot = Slot::for_trace(span.trace_id, state.settings.slots);
            by_slot.entry(slot).or_default().push(span);
        }
        let mut stored = Vec::new();
        for (index, (slot, spans)) in by_slot.into_iter().enumerate() {
            let owner = state.placement.owners(slot).iter().cycle().nth(index);
            let Some(node) = owner.and_then(|owner| view.node(*owner)) else {
                continue;
            };
            let payload = encode_spans(spans.iter().copied());
            let length = payload.len() as u32;
            let part = RequestPart {
                id,
                slots: [slot].into_iter().collect(),
                bytes: length,
            };
            let write = ReplicaWrite {
                tenant: TENANT,
                epoch: state.epoch,
                parts: vec![part],
                length,
                payload,
                compressed: false,
            };
            if node.write(write).await.is_ok() {
                stored.extend(spans.into_iter().map(identity));
            }
        }
        let mut backlog = self.0.lock();
        backlog.push_back(InterruptedRequest { number, stored });
        if backlog.len() > MAX_ERASURE_BACKLOG {
            backlog.pop_front();
        }
    }

    pub fn oldest(&self) -> Option<InterruptedRequest> {
        self.0.lock().front().cloned()
    }

    pub fn remove(&self, number: u64) {
        self.0.lock().retain(|request| request.number != number);
    }
}
