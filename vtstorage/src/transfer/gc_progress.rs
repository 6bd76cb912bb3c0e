//! The state that a node's [garbage collection](super::garbage) shares with its request handlers.

use super::context::TransferContext;
use super::foreign_slots::{foreign_slots, has_pending_transfers};
use common_cluster::{ClusterState, Extent, ExtentRange, NodeId, SlotSet};
use common_model::ids::Epoch;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Unless its space is needed, a block is rewritten only if that drops at least as many rows as it copies.
const PROFITABLE_GARBAGE_PERCENT: u8 = 50;
/// The space is needed from this usage on. The rest lasts during the rewrites, and for the share of a node that fails.
const NEEDED_AT_PERCENT: u64 = 50;
/// The same while more transfers follow, after each of which the same blocks would be rewritten again.
const URGENT_AT_PERCENT: u64 = 75;

/// A handle to the shared state.
#[derive(Clone, Debug, Default)]
pub struct ReplicaGcProgress(Arc<SharedGcState>);

#[derive(Debug, Default)]
struct SharedGcState {
    /// The last state for which all foreign rows are counted or dropped.
    completed: Mutex<Option<Arc<ClusterState>>>,
    /// Lasts until rebalancing has ended and no foreign row is left, so that a disk is not relieved only down to the
    /// threshold.
    needs_space: AtomicBool,
}

impl ReplicaGcProgress {
    pub(super) fn record(&self, state: Arc<ClusterState>) {
        *self.0.completed.lock() = Some(state);
    }

    fn completed(&self) -> Option<Arc<ClusterState>> {
        self.0.completed.lock().clone()
    }

    /// True if the node reports only spans of which it is a replica, and no transfers to or from it are pending.
    pub fn is_settled(&self, state: &ClusterState, node: NodeId) -> bool {
        self.completed().is_some_and(|completed| {
            completed.placement == state.placement
                && completed.sealed == state.sealed
                && !has_pending_transfers(&completed, node)
                && !has_pending_transfers(state, node)
        })
    }

    /// Returns everything in the `stored` epochs that the node has not given up.
    pub(crate) fn retained_extent(&self, state: &ClusterState, node: NodeId, stored: &BTreeSet<Epoch>) -> Extent {
        let slots = state.settings.slots;
        let is_member = |state: &ClusterState| state.member(node).is_some();
        let Some(completed) = self
            .completed()
            .filter(|completed| is_member(completed) && is_member(state))
        else {
            return Extent::all(slots);
        };
        let sealed = stored.range(..=completed.sealed).map(|epoch| {
            let given_up = foreign_slots(&completed, node, *epoch).intersection(&foreign_slots(state, node, *epoch));
            ExtentRange {
                epochs: (*epoch, *epoch),
                slots: SlotSet::all(slots).without(&given_up),
            }
        });
        let later = ExtentRange {
            epochs: (Epoch(completed.sealed.0 + 1), Epoch(u32::MAX)),
            slots: SlotSet::all(slots),
        };
        Extent {
            slots,
            ranges: sealed.chain([later]).collect(),
        }
    }

    pub(super) fn end_reclaim(&self) {
        self.0.needs_space.store(false, Ordering::Relaxed);
    }

    /// Returns the share of a block's rows that must be foreign for the block to be rewritten.
    pub(super) fn min_garbage_percent(&self, context: &TransferContext, state: &ClusterState) -> u8 {
        let node = context.cluster.id();
        let used_percent = context.replicas.used_percent();
        if used_percent >= URGENT_AT_PERCENT
            || state.member(node).is_some_and(|member| member.disk_pressure)
            || (used_percent >= NEEDED_AT_PERCENT && !has_pending_transfers(state, node))
        {
            self.0.needs_space.store(true, Ordering::Relaxed);
        }
        if self.0.needs_space.load(Ordering::Relaxed) || state.transfers.reclaiming.contains(node) {
            0
        } else {
            PROFITABLE_GARBAGE_PERCENT
        }
    }
}
