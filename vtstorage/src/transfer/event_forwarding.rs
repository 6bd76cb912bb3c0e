//! Sends the detached events that wait for their span to the other nodes that have it, or will receive it. Transfers and
//! repairs copy only spans.
//!
//! - Events of an earlier epoch are written to all current owners of their slot under the current epoch, and then
//!   deleted. An owner sends them to itself too. So they reach new owners and replaced disks.
//! - An owner also sends its events to the slot's former owners that are still replicas, because the span may have
//!   arrived before the placement changed. A former owner that lacks the span sends them back, which changes nothing.
//!
//! Receiving events again is harmless, so nothing is persisted about this work.

use super::context::{POLL_INTERVAL, TransferContext};
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{ClusterState, NodeId, ReplicaWrite, RequestPart, Slot};
use common_model::ids::{Epoch, RequestId, TenantId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_plan::contract::WriteError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::store::{Engine, PendingEventEntry};

#[cfg(test)]
mod tests;

/// Maximum size of a message, unless it has a single entry.
const MAX_MESSAGE_BYTES: u64 = 2 << 20;
/// Timeout for one message, after which the next step sends it again.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct EventForwardingJob {
    context: Arc<TransferContext>,
    engine: Arc<Engine>,
    /// The epoch that `recipients` applies to.
    epoch: Epoch,
    /// The nodes that have stored an entry, by its number.
    recipients: BTreeMap<u64, BTreeSet<NodeId>>,
}

impl BackgroundJob for EventForwardingJob {
    const NAME: &'static str = "event_forwarding";
    const INTERVAL: Duration = POLL_INTERVAL;
    const BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, Duration::from_secs(30));
    type Error = StorageError;

    async fn step(&mut self) -> Result<(), StorageError> {
        match self.context.cluster.state() {
            Some(state) => self.forward(&state, &self.context.cluster.live_nodes()).await,
            None => Ok(()),
        }
    }
}

impl EventForwardingJob {
    pub(super) fn new(context: Arc<TransferContext>, engine: Arc<Engine>) -> Self {
        Self {
            context,
            engine,
            epoch: Epoch(0),
            recipients: BTreeMap::new(),
        }
    }

    /// Sends and deletes what is due. `live` is empty while it is unknown which nodes are up.
    async fn forward(&mut self, state: &ClusterState, live: &[NodeId]) -> Result<(), StorageError> {
        let node = self.context.cluster.id();
        let mut entries = self
            .engine
            .pending_events(|entry| !targets(state, node, entry).is_empty());
        // Events with equal times keep the order of their arrival.
        entries.sort_by_key(|entry| entry.number);
        let is_listed = |number: &u64| entries.binary_search_by_key(number, |entry| entry.number).is_ok();
        let is_same_epoch = std::mem::replace(&mut self.epoch, state.epoch) == state.epoch;
        self.recipients.retain(|number, _| is_same_epoch && is_listed(number));

        let mut unsent: BTreeMap<NodeId, Vec<PendingEventEntry>> = BTreeMap::new();
        for entry in &entries {
            for target in self.remaining_targets(state, entry) {
                unsent.entry(target).or_default().push(*entry);
            }
        }
        unsent.retain(|target, _| live.is_empty() || live.contains(target));
        for (target, entries) in unsent {
            self.send_to(target, state, entries).await?;
        }

        // Until then, a former owner can still receive the span: as a write under an earlier epoch, or as a hint.
        let has_all_spans = state.sealed.0.saturating_add(1) >= state.epoch.0 && state.in_sync(node);
        entries.retain(|entry| {
            is_misplaced(state, node, entry)
                && self.remaining_targets(state, entry).is_empty()
                && (has_all_spans || owners(state, entry).contains(&node))
        });
        if entries.is_empty() {
            return Ok(());
        }
        self.engine.remove_pending_events(entries).await
    }

    fn remaining_targets(&self, state: &ClusterState, entry: &PendingEventEntry) -> BTreeSet<NodeId> {
        let mut targets = targets(state, self.context.cluster.id(), entry);
        if let Some(recipients) = self.recipients.get(&entry.number) {
            targets.retain(|target| !recipients.contains(target));
        }
        targets
    }

    /// Sends entries to a node until it fails. That is no failure of this job: the node has alerts of its own.
    async fn send_to(
        &mut self,
        target: NodeId,
        state: &ClusterState,
        entries: Vec<PendingEventEntry>,
    ) -> Result<(), StorageError> {
        let Some(peer) = (self.context.find_peer)(target) else {
            return Ok(());
        };
        for (tenant, entries) in split_into_messages(entries) {
            let events = self.engine.read_pending_events(entries.clone()).await?;
            // As a hint, because the events are acknowledged: they are synced, and no limit rejects them.
            let response = timeout(SEND_TIMEOUT, peer.deliver_hint(to_write(state, tenant, &events))).await;
            if let Err(error) = response.unwrap_or_else(|_| Err(WriteError::Unavailable("no response".into()))) {
                tracing::debug!(%error, %target, "cannot forward gen_ai.* events yet");
                break;
            }
            for entry in entries {
                self.recipients.entry(entry.number).or_default().insert(target);
            }
        }
        Ok(())
    }
}

fn owners<'s>(state: &'s ClusterState, entry: &PendingEventEntry) -> &'s [NodeId] {
    state
        .placement
        .owners(Slot::for_trace(entry.trace, state.settings.slots))
}

/// True if `node` has to hand the entry over to the current owners.
fn is_misplaced(state: &ClusterState, node: NodeId, entry: &PendingEventEntry) -> bool {
    entry.epoch < state.epoch || !owners(state, entry).contains(&node)
}

/// Returns the nodes to which `node` has to send an entry.
fn targets(state: &ClusterState, node: NodeId, entry: &PendingEventEntry) -> BTreeSet<NodeId> {
    // This node does not know the owners of that epoch yet.
    if entry.epoch > state.epoch {
        return BTreeSet::new();
    }
    let owners = owners(state, entry);
    if is_misplaced(state, node, entry) {
        return owners.iter().copied().collect();
    }
    let slot = Slot::for_trace(entry.trace, state.settings.slots);
    let history = state.placement.slots.get(usize::from(slot.0)).into_iter().flatten();
    let replicas = history.flat_map(|history_entry| &history_entry.replicas);
    replicas.filter(|replica| !owners.contains(replica)).copied().collect()
}

/// Groups entries into messages. A message has at most one entry of a span, because its recipient takes equal events
/// within a message for different ones.
fn split_into_messages(entries: Vec<PendingEventEntry>) -> Vec<(TenantId, Vec<PendingEventEntry>)> {
    let mut counts = BTreeMap::<_, usize>::new();
    let mut rounds = BTreeMap::<_, Vec<PendingEventEntry>>::new();
    for entry in entries {
        let count = counts.entry((entry.tenant, entry.trace, entry.span)).or_default();
        rounds.entry((entry.tenant, *count)).or_default().push(entry);
        *count += 1;
    }
    let mut messages = Vec::new();
    for ((tenant, _), round) in rounds {
        let mut message = Vec::new();
        let mut bytes = 0;
        for entry in round {
            if bytes > 0 && bytes + entry.bytes > MAX_MESSAGE_BYTES {
                messages.push((tenant, std::mem::take(&mut message)));
                bytes = 0;
            }
            bytes += entry.bytes;
            message.push(entry);
        }
        messages.push((tenant, message));
    }
    messages
}

fn to_write(state: &ClusterState, tenant: TenantId, events: &[Span]) -> ReplicaWrite {
    let payload = protobuf(events);
    // The id includes the epoch. Otherwise an owner would ignore its own copy as a retry, and then delete the original.
    let id = RequestId::from_body(tenant, &[&state.epoch.0.to_be_bytes(), &payload[..]].concat());
    let slot = |span: &Span| Slot::for_trace(span.trace_id, state.settings.slots);
    let part = RequestPart {
        id,
        slots: events.iter().map(slot).collect(),
        bytes: payload.len() as u32,
    };
    ReplicaWrite {
        tenant,
        epoch: state.epoch,
        length: part.bytes,
        parts: vec![part],
        payload: payload.into(),
        compressed: false,
    }
}
