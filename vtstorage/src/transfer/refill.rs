//! Fetching from another replica the spans of a day that this node lacks: for a repair, and where replicas have to be the same.

use super::attempt::{Failed, SILENCE, check};
use super::node::Node;
use super::repair::portion_of;
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use crate::leaf::Leaf;
use common::cluster::{Extent, NodeId, Pull, PullPart, Pulled, SlotSet, plan_refetch};
use common::contract::WriteError;
use common::time::UnixNanos;
use futures::StreamExt as _;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tokio::time::timeout;

/// See the module.
pub struct Refill {
    node: Arc<Node>,
    engine: Arc<Engine>,
}

impl Refill {
    pub(super) fn new(node: Arc<Node>, engine: Arc<Engine>) -> Self {
        Self { node, engine }
    }

    /// Stores what any other replica has of some slots of complete days, and this node has not. Replicas differ without any fault where
    /// a write reached only one of them, was not acknowledged, and was never sent again. Gives the number of spans.
    ///
    /// # Errors
    /// When a replica cannot give all that it has, or it cannot be stored.
    pub async fn even_out(&self, days: RangeInclusive<u32>, slots: &SlotSet) -> Result<u64, WriteError> {
        let fetched = self.fetch_from_all(days, slots).await;
        fetched.map_err(|why| WriteError::Unavailable(format!("cannot fetch spans from other replicas: {why}")))
    }

    async fn fetch_from_all(&self, days: RangeInclusive<u32>, slots: &SlotSet) -> Result<u64, Failed> {
        let (state, mut spans) = (self.node.cluster.newest_state().await?, 0);
        if state.transfers.paused {
            return Err(Failed::Other("transfers are paused"));
        }
        for (other, mut shared) in plan_refetch(&state, self.node.cluster.id(), state.sealed) {
            for range in &mut shared.ranges {
                range.slots = range.slots.intersection(slots);
            }
            for day in days.clone() {
                spans += self.fetch_day(other, day, &shared, state.version).await?;
            }
        }
        Ok(spans)
    }

    /// Fetches a day of what a replica holds of an extent, some slots after the others. Gives the spans that were missing.
    pub(super) async fn fetch_day(&self, from: NodeId, day: u32, extent: &Extent, version: u64) -> Result<u64, Failed> {
        let portions = Leaf(&self.engine).portions(day, extent.slots);
        let mut spans = 0;
        for portion in 0..portions {
            let extent = portion_of(extent, portion, portions);
            if !extent.is_empty() {
                spans += self.fetch(from, day, extent, version).await?;
            }
        }
        self.node.metrics.refilled.increment(spans);
        Ok(spans)
    }

    async fn fetch(&self, from: NodeId, day: u32, extent: Extent, version: u64) -> Result<u64, Failed> {
        let _extents = self.node.extents.read().await;
        let source = (self.node.route)(from).ok_or(Failed::Other("the source node is unknown"))?;
        let mut known = Leaf(&self.engine).known(day, extent.clone()).await?;
        let pull = Pull {
            extent: extent.clone(),
            part: PullPart::Day(day),
            version,
        };
        let (repair, mut spans) = (UnixNanos::now().0, 0);
        let mut pulls = source.pull(pull).await.map_err(Failed::Source)?;
        loop {
            let silent = |_| Failed::Other("the source node is not responding");
            let pulled = timeout(SILENCE, pulls.next()).await.map_err(silent)?;
            self.node.wait_while_paused().await;
            match pulled
                .ok_or(Failed::Other("the source node ended the stream early"))?
                .map_err(Failed::Source)?
            {
                Pulled::End(_) => break,
                Pulled::Write(write) => {
                    check(&write, &extent)?;
                    self.node.pace.wait(write.payload.len()).await;
                    let stored = Leaf(&self.engine).refill(write, extent.slots, repair, &mut known).await;
                    spans += stored.map_err(Failed::Store)?;
                }
            }
        }
        match Leaf(&self.engine).known(day, extent).await?.has_all_of(&known) {
            true => Ok(spans),
            false => Err(Failed::Storage(StorageError::corrupt(
                "repair",
                "some of the stored spans are missing",
            ))),
        }
    }
}
