//! One attempt at a transfer: begin it by consensus, drop what an earlier attempt left, fetch and store, compare, and
//! complete it by consensus. An attempt that fails leaves nothing that counts: the node is no replica yet.

use super::node::Node;
use crate::cluster::ProposeError;
use crate::engine::error::StorageError;
use common::cluster::{
    Command, Event, Extent, ExtentRange, Move, Pull, PullPart, Pulled, ReplicaWrite, Slot, SlotDigest, SlotSet,
    Transfer,
};
use common::contract::WriteError;
use common::ids::RequestId;
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_128;

/// How long this node may take to apply what it had carried out.
const CATCH_UP: Duration = Duration::from_secs(5);

/// A source that gives nothing for so long has failed.
pub(super) const SILENCE: Duration = Duration::from_secs(60);

/// Why an attempt came to nothing.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failed {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error("source node: {0}")]
    Source(WriteError),
    #[error("cannot store the spans: {0}")]
    Store(WriteError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the attempt was aborted")]
    GivenUp,
    #[error("{0}")]
    Other(&'static str),
}

/// What was fetched and stored.
struct Fetched {
    digests: BTreeMap<Slot, SlotDigest>,
}

impl Node {
    /// Makes this node a replica, or fails. While it runs nothing else drops spans here.
    pub(super) async fn attempt(&self, transfer: &Transfer) -> Result<(), Failed> {
        let _extents = self.extents.read().await;
        let id = transfer.id;
        let begun = self.cluster.propose(Command::BeginTransfer { id }).await?;
        let attempt = begun.applied.events.iter().find_map(|event| match event {
            Event::TransferBegun { id: begun, attempt } if *begun == id => Some(*attempt),
            _ => None,
        });
        let attempt = attempt.ok_or(Failed::Other("the attempt was not started"))?;
        let version = begun.applied.version;
        // The leader has applied it; this node may not have. What is dropped below must go by a state that knows this attempt.
        if !self.cluster.wait_version(version, CATCH_UP).await {
            return Err(Failed::Other("this node has not caught up with the cluster state"));
        }
        let state = self.cluster.state();
        // As it is now: slots may have been taken out of it.
        let running = state.as_ref().and_then(|state| state.transfers.running.get(&id));
        let transfer = running.ok_or(Failed::GivenUp)?.clone();
        let extent = extent_of(&transfer, self.slots()?);
        // As of the version above this node is no replica, and only an attempt that is begun later can make it one.
        let left = self.replicas.discard(extent.clone()).await?;
        if left > 0 {
            tracing::info!(
                id,
                attempt,
                spans = left,
                "dropped the spans left by an earlier transfer attempt"
            );
        }
        let pull = Pull {
            extent,
            part: PullPart::All,
            version,
        };
        let fetched = self.fetch(&transfer, attempt, pull).await?;
        // Both before the command: from then on this node is read, and the source may drop its copy.
        self.replicas.sync().await?;
        self.verify(&transfer, &fetched).await?;
        self.cluster.propose(Command::CompleteTransfer { id, attempt }).await?;
        let spans = fetched.digests.values().map(|digest| digest.spans).sum();
        self.metrics.spans.increment(spans);
        self.metrics.completed.increment(1);
        tracing::info!(id, attempt, from = %transfer.of.from, slots = transfer.of.slots.len(), spans, "fetched all spans of a transfer: this node is a replica of them now");
        Ok(())
    }

    fn slots(&self) -> Result<u16, Failed> {
        let state = self.cluster.state();
        state
            .map(|state| state.settings.slots)
            .ok_or(Failed::Other("this node has not joined a cluster"))
    }

    async fn fetch(&self, transfer: &Transfer, attempt: u64, pull: Pull) -> Result<Fetched, Failed> {
        let source = (self.route)(transfer.of.from).ok_or(Failed::Other("the source node is unknown"))?;
        let (extent, slots) = (pull.extent.clone(), pull.extent.slots);
        let mut pulls = source.pull(pull).await.map_err(Failed::Source)?;
        let mut number = 0;
        let silent = |_| Failed::Other("the source node is not responding");
        while let Some(pulled) = timeout(SILENCE, pulls.next()).await.map_err(silent)? {
            self.wait_while_paused().await;
            // After the pause, during which it may have been given up.
            if !self.is_running(transfer.id) {
                return Err(Failed::GivenUp);
            }
            match pulled.map_err(Failed::Source)? {
                Pulled::End(digests) => return Ok(Fetched { digests }),
                Pulled::Write(mut write) => {
                    number += 1;
                    // Spans of other slots would not be dropped by the next attempt, nor be seen by the comparison of digests.
                    check(&write, &extent)?;
                    // Under the ids of an earlier attempt, whose spans were dropped, they would be taken for repeats and not stored.
                    for part in &mut write.parts {
                        part.id = request_id(transfer.id, attempt, number);
                    }
                    let bytes = write.payload.len();
                    self.pace.wait(bytes).await;
                    self.wait_for_clients(&transfer.of, write.length as usize).await;
                    self.store(write, slots).await?;
                    self.metrics.bytes.increment(bytes as u64);
                }
            }
        }
        Err(Failed::Other("the source node ended the stream early"))
    }

    /// Holds a move back, so that it takes little of what clients need.
    async fn wait_for_clients(&self, what: &Move, bytes: usize) {
        let Some(state) = self.cluster.state() else { return };
        let (nodes, moves) = (state.members.len(), state.transfers.running.len());
        // Nothing is restored where who gives up the spans has them.
        let only_changes_place = what.leaves.is_some_and(|id| state.in_sync(id));
        let pace = if only_changes_place {
            &self.balance
        } else {
            &self.restore
        };
        pace.wait(bytes, nodes, moves).await;
    }

    /// Stores a message; where the node is busy, its clients go first.
    async fn store(&self, write: ReplicaWrite, slots: u16) -> Result<(), Failed> {
        loop {
            match self.replicas.write_copy(write.clone(), slots).await {
                Err(WriteError::Overloaded { retry_after, .. }) => sleep(retry_after).await,
                outcome => return outcome.map_err(Failed::Store),
            }
        }
    }

    /// Whether the state still has the transfer.
    pub(super) fn is_running(&self, id: u64) -> bool {
        let state = self.cluster.state();
        state.is_some_and(|state| state.transfers.running.contains_key(&id))
    }

    pub(super) async fn wait_while_paused(&self) {
        let mut states = self.cluster.states();
        // It only fails when the node ends.
        let _ = states
            .wait_for(|state| state.as_ref().is_none_or(|state| !state.transfers.paused))
            .await;
    }

    async fn verify(&self, transfer: &Transfer, fetched: &Fetched) -> Result<(), Failed> {
        let extent = extent_of(transfer, self.slots()?);
        let held = self.replicas.digest(extent).await?;
        let given = fetched
            .digests
            .iter()
            .filter(|(slot, _)| transfer.of.slots.contains(**slot));
        let given: BTreeMap<Slot, SlotDigest> = given.map(|(slot, digest)| (*slot, *digest)).collect();
        match held == given {
            true => Ok(()),
            false => Err(Failed::Other("the stored spans differ from those on the source node")),
        }
    }
}

fn extent_of(transfer: &Transfer, slots: u16) -> Extent {
    let range = ExtentRange {
        epochs: transfer.of.epochs,
        slots: transfer.of.slots.clone(),
    };
    Extent {
        slots,
        ranges: vec![range],
    }
}

/// Whether a write is about what was asked for.
pub(super) fn check(write: &ReplicaWrite, extent: &Extent) -> Result<(), Failed> {
    let asked = extent.slots_at(write.epoch);
    let given = write.parts.iter().fold(SlotSet::new(), |mut all, part| {
        all.extend(&part.slots);
        all
    });
    match given.without(&asked).is_empty() {
        true => Ok(()),
        false => Err(Failed::Other("the source node sent data that was not requested")),
    }
}

/// Of one message of an attempt: a message that is stored again is known.
fn request_id(transfer: u64, attempt: u64, number: u64) -> RequestId {
    let text: Vec<u8> = [transfer, attempt, number]
        .iter()
        .flat_map(|n| n.to_be_bytes())
        .collect();
    RequestId(xxh3_128(&text))
}
