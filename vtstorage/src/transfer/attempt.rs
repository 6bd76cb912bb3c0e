//! One attempt at a transfer: begin it through Raft, copy the remaining steps, and complete it through Raft. A failed
//! attempt has no visible effect, because the node is not a replica yet.

use super::batch::copy_batch;
use super::context::TransferContext;
use super::cursor::TransferCursor;
use super::error::TransferError;
use super::step::StepCopier;
use common_cluster::{
    ClusterCommand, ClusterEvent, ClusterState, Extent, ExtentRange, MemberState, NodeId, SlotTransfer, TransferSpec,
};
use futures::FutureExt as _;
use std::time::Duration;
use tokio::time::sleep;

/// How long this node may take to apply a command that it has proposed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between checks while a transfer waits for disk space.
const SPACE_POLL_INTERVAL: Duration = Duration::from_secs(5);

impl TransferContext {
    /// Makes this node a replica of the transfer's extent, or fails.
    pub(super) async fn attempt_transfer(
        &self,
        transfer: &SlotTransfer,
        cursor: &mut TransferCursor,
    ) -> Result<(), TransferError> {
        let id = transfer.id;
        let attempt = self.begin_attempt(id).await?;
        while !cursor.is_complete(self.replicas.loss_generation()) {
            self.wait_until_runnable(id).await?;
            match self.run_batch(transfer, attempt, cursor).await {
                Ok(()) => {}
                Err(TransferError::Paused) => cursor.progress.waits_for_space = false,
                Err(error @ TransferError::NoSpace { .. }) => {
                    if !cursor.progress.waits_for_space {
                        tracing::warn!(id, why = %error, "a transfer is waiting for free disk space");
                    }
                    cursor.progress.waits_for_space = true;
                }
                Err(error) => return Err(error),
            }
            self.progress.report(id, cursor.progress);
            self.cluster.set_transfer_waiting(id, cursor.progress.waits_for_space);
            if cursor.progress.waits_for_space {
                sleep(SPACE_POLL_INTERVAL).await;
            }
        }
        let state = self.cluster.state().ok_or(TransferError::Aborted)?;
        let spec = current_spec(&state, id)?;
        // This node may have held these slots before, and dropped spans that the source never received.
        self.replicas.forget_requests().await?;
        // After this command, this node serves reads, and the source may drop its replica.
        self.cluster
            .propose(ClusterCommand::CompleteTransfer { id, attempt })
            .await?;
        let spans: u64 = spec.slots.iter().filter_map(|slot| cursor.spans.get(&slot)).sum();
        self.metrics.spans.increment(spans);
        self.metrics.completed.increment(1);
        tracing::info!(id, attempt, from = %spec.from, slots = spec.slots.len(), verified_spans = spans, "fetched all spans of a transfer: this node is a replica of them now");
        Ok(())
    }

    /// Returns the number of the new attempt. From now on, no delayed command of an earlier attempt can make this node
    /// a replica, so it may drop spans of the extent.
    async fn begin_attempt(&self, id: u64) -> Result<u64, TransferError> {
        let committed = self.cluster.propose(ClusterCommand::BeginTransfer { id }).await?;
        let attempt = committed.applied.events.iter().find_map(|event| match event {
            ClusterEvent::TransferBegun { id: begun_id, attempt } if *begun_id == id => Some(*attempt),
            _ => None,
        });
        let attempt = attempt.ok_or(TransferError::NotStarted)?;
        // The leader has applied the command, but this node may not have. The spans to drop must be determined from a
        // state that includes this attempt.
        if !self
            .cluster
            .wait_for_version(committed.applied.version, CATCH_UP_TIMEOUT)
            .await
        {
            return Err(TransferError::StateBehind);
        }
        Ok(attempt)
    }

    /// Copies the next steps. No other task drops spans of their slots meanwhile. Between batches, garbage collection
    /// spares them because the transfer is in the cluster state.
    async fn run_batch(
        &self,
        transfer: &SlotTransfer,
        attempt: u64,
        cursor: &mut TransferCursor,
    ) -> Result<(), TransferError> {
        let id = transfer.id;
        let _slots_guard = self.slot_locks.lock(transfer.spec.slots.clone()).await;
        let _extents_guard = self.extents_lock.read().await;
        // Read under the locks: slots may have been removed from the transfer, and copied by another one.
        let state = self.cluster.state().ok_or(TransferError::Aborted)?;
        let spec = current_spec(&state, id)?;
        self.replicas.apply_state(&state);
        let extent = transfer_extent(spec, state.settings.slots);
        let throttle = if restores_replica(&state, spec) {
            &self.restore_throttle
        } else {
            &self.rebalance_throttle
        };
        let has_leftovers = cursor.has_leftovers;
        let new_copier = |step_number| StepCopier {
            context: self,
            source: spec.from,
            extent: extent.clone(),
            version: state.version,
            step_id: [id, attempt, step_number],
            has_leftovers,
            throttle,
            interruption: self.wait_for_interruption(id).boxed(),
        };
        // The first batch only lists the partitions.
        if cursor.next_range().is_none() {
            cursor.has_leftovers = self.replicas.has_leftovers(extent.clone()).await?;
        }
        copy_batch(cursor, self.parallel_steps(throttle), new_copier).await
    }

    /// Waits while transfers are paused or this node is stale. Hints may deliver spans of the extent to a stale node,
    /// and a block with the same spans would duplicate them.
    async fn wait_until_runnable(&self, id: u64) -> Result<(), TransferError> {
        let node = self.cluster.id();
        self.wait_for_state(id, move |state| !state.transfers.paused && state.in_sync(node))
            .await
    }

    async fn wait_for_interruption(&self, id: u64) -> TransferError {
        let paused = self.wait_for_state(id, |state| state.transfers.paused).await;
        paused.err().unwrap_or(TransferError::Paused)
    }

    /// Waits until the cluster state meets a condition. Fails if the transfer ends first.
    async fn wait_for_state(&self, id: u64, condition: impl Fn(&ClusterState) -> bool) -> Result<(), TransferError> {
        let mut states = self.cluster.states();
        loop {
            let state = states.borrow_and_update().clone().ok_or(TransferError::Aborted)?;
            current_spec(&state, id)?;
            if condition(&state) {
                return Ok(());
            }
            states.changed().await.map_err(|_| TransferError::Aborted)?;
        }
    }

    /// True if the transfer is still in the cluster state.
    pub(super) fn is_running(&self, id: u64) -> bool {
        let state = self.cluster.state();
        state.is_some_and(|state| state.transfers.running.contains_key(&id))
    }
}

fn current_spec(state: &ClusterState, id: u64) -> Result<&TransferSpec, TransferError> {
    let transfer = state.transfers.running.get(&id).ok_or(TransferError::Aborted)?;
    Ok(&transfer.spec)
}

/// True if some of the spans have too few usable replicas. The transfer alone does not show that, because rebalancing
/// too may add a replica before it releases another.
fn restores_replica(state: &ClusterState, spec: &TransferSpec) -> bool {
    let is_usable = |node: &&NodeId| {
        let member = state.member(**node);
        member.is_some_and(|member| member.in_sync() && member.state != MemberState::Down)
    };
    spec.slots.iter().any(|slot| {
        let replicas = state.placement.replicas(slot, spec.epochs.1);
        replicas.iter().filter(is_usable).count() < state.placement.owners(slot).len()
    })
}

fn transfer_extent(spec: &TransferSpec, slots: u16) -> Extent {
    let range = ExtentRange {
        epochs: spec.epochs,
        slots: spec.slots.clone(),
    };
    Extent {
        slots,
        ranges: vec![range],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{Placement, PlacementEntry, SlotSet};
    use common_model::ids::Epoch;
    use vtstorage_raft::testing::state_with_members;

    #[test]
    fn adding_a_replica_is_a_repair_only_if_one_is_missing() {
        let mut state = state_with_members(1..=3);
        state.placement = Placement::new(vec![vec![NodeId(1), NodeId(2)]]);
        let current = PlacementEntry {
            from: Epoch(2),
            replicas: vec![NodeId(1), NodeId(3)],
            ..state.placement.slots[0][0].clone()
        };
        state.placement.slots[0].push(current);
        let spec = TransferSpec {
            slots: SlotSet::all(1),
            epochs: (Epoch(1), Epoch(1)),
            from: NodeId(1),
            to: NodeId(3),
            replaces: None,
        };
        assert!(!restores_replica(&state, &spec));
        state.members.get_mut(&NodeId(2)).unwrap().state = MemberState::Down;
        assert!(restores_replica(&state, &spec));
    }
}
