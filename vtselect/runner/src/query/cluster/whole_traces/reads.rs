//! An assignment of an extent to nodes. It stays fixed during an evaluation, because it defines which traces cross.

use super::Interruption;
use crate::query::cluster::extent_reader::{ExtentReader, FanoutContext};
use crate::query::cluster::response_buffer::ResultReservation;
use crate::query::cluster::search::merge_chunks;
use common_cluster::{ClusterState, Extent, NodeId, ReadPlan, Slot, SlotSet, plan_trace_reads};
use common_plan::query::{QueryPlan, QueryResult};
use futures::future::try_join_all;
use std::sync::Arc;

/// Number of groups into which the split slots are divided if they have too many traces.
const SUBDIVISIONS: usize = 4;

/// An extent that is evaluated with one request. It includes the node's whole slots, so that the node's rollups apply.
pub(super) struct NodeRead {
    /// `None` if no usable node holds the extent.
    pub node: Option<NodeId>,
    pub extent: Extent,
}

/// Reads with disjoint, non-empty extents.
#[derive(Default)]
pub(super) struct NodeReads(Vec<NodeRead>);

impl NodeReads {
    /// Combines `plans`, and reassigns the extents of nodes that are not usable.
    pub(super) fn new(fanout: &FanoutContext, state: &ClusterState, plans: Vec<ReadPlan>) -> Self {
        let is_usable = |id: NodeId| fanout.is_usable(state, id);
        let mut reads = Self::default();
        for plan in plans {
            reads.push(None, plan.missing);
            for (id, extent) in plan.nodes {
                if is_usable(id) {
                    reads.push(Some(id), extent);
                } else {
                    reads.push_plan(plan_trace_reads(state, &extent, is_usable));
                }
            }
        }
        reads
    }

    fn push(&mut self, node: Option<NodeId>, extent: Extent) {
        if !extent.is_empty() {
            self.0.push(NodeRead { node, extent });
        }
    }

    fn push_plan(&mut self, plan: ReadPlan) {
        self.push(None, plan.missing);
        for (id, extent) in plan.nodes {
            self.push(Some(id), extent);
        }
    }

    pub(super) fn as_slice(&self) -> &[NodeRead] {
        &self.0
    }

    /// Returns the union of all extents.
    pub(super) fn extent(&self) -> Extent {
        Extent::union(self.0.iter().map(|read| &read.extent))
    }

    pub(super) fn split_slots(&self) -> SlotSet {
        Extent::shared_slots(self.0.iter().map(|read| &read.extent))
    }

    fn within(&self, slots: &SlotSet) -> Self {
        let mut reads = Self::default();
        for read in &self.0 {
            reads.push(read.node, read.extent.within(slots));
        }
        reads
    }

    pub(super) fn without(&self, slots: &SlotSet) -> Self {
        self.within(&self.extent().slot_set().without(slots))
    }

    /// Divides the reads by slot, into groups with fewer split slots.
    pub(super) fn subdivide(&self) -> Vec<Self> {
        let split_slots = self.split_slots();
        let slots: Vec<Slot> = split_slots.iter().collect();
        let mut groups = vec![self.without(&split_slots)];
        for group in slots.chunks(slots.len().div_ceil(SUBDIVISIONS).max(1)) {
            groups.push(self.within(&group.iter().copied().collect()));
        }
        groups
    }

    /// Runs one of `node_plans` for each read, and merges their results as those of `plan`.
    pub(super) async fn run(
        &self,
        fanout: &FanoutContext,
        plan: &QueryPlan,
        node_plans: Vec<Arc<QueryPlan>>,
    ) -> Result<(QueryResult, Vec<ResultReservation>), Interruption> {
        let (inner, chunks) = fanout.subquery();
        let mut runs = Vec::new();
        for (read, node_plan) in self.0.iter().zip(node_plans) {
            runs.push(ExtentReader::run_from(
                inner.clone(),
                node_plan,
                read.node,
                read.extent.clone(),
            ));
        }
        // The merge ends when the last sender is dropped.
        drop(inner);
        let merging = merge_chunks(plan, &fanout.output.context, chunks);
        let (deferred, merged) = tokio::join!(try_join_all(runs), merging);
        let merged = merged?;
        let deferred = deferred?;
        if deferred.iter().all(Vec::is_empty) {
            return Ok(merged);
        }
        Err(Interruption::Reassigned(self.reassigned(deferred)))
    }

    /// Applies the plans that the failover of each read has deferred.
    fn reassigned(&self, deferred: Vec<Vec<ReadPlan>>) -> Self {
        let mut reads = Self::default();
        for (read, plans) in self.0.iter().zip(deferred) {
            let mut rest = read.extent.clone();
            for plan in plans {
                rest = rest.without(&Extent::union(plan.extents()));
                reads.push_plan(plan);
            }
            reads.push(read.node, rest);
        }
        reads
    }
}
