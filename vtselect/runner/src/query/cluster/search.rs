//! Two-phase trace search: nodes rank their matches, then the best traces are fetched in full.

use super::extent_reader::{ExtentReader, FanoutContext};
use super::response_buffer::{RESULT_CHANNEL_CAPACITY, ResultChunk, ResultReservation};
use crate::query::memory_size::result_bytes;
use common_cluster::{Extent, NodeId, Slot, SlotSet};
use common_model::ids::TraceId;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{QueryPlan, QueryResult, QueryShape, ScanStats, TraceOrder};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Ranks the matching traces first and then fetches the spans of the best ones. Each node returns up to `limit`
/// matches, and most of them are not among the global best. Each trace is read in full, from all nodes that hold one of
/// its epochs.
pub(super) async fn search(
    fanout: FanoutContext,
    plan: QueryPlan,
    limit: usize,
    order: TraceOrder,
    extent: Extent,
) -> Result<(), QueryError> {
    let tenant = plan.tenant;
    let slots = extent.slots;
    let (ranks, stats, _reservations) = rank_traces(&fanout, plan, limit, order, extent.clone()).await?;
    let found = Vec::new();
    fanout
        .output
        .send(Ok(QueryResult::Traces { found, stats }), None)
        .await?;
    let ids: Vec<TraceId> = ranks.keys().copied().collect();
    for ids in ids.chunks(TRACES_PER_FETCH) {
        let extent = extent.within(&slots_of_traces(ids, slots));
        let plan = Arc::new(QueryPlan::traces_by_id(tenant, ids.to_vec()));
        let (mut inner, chunks) = fanout.subquery();
        inner.output.context = inner.output.context.for_trace_search();
        let forward = async {
            let mut chunks = chunks;
            while let Some(mut chunk) = chunks.recv().await {
                if let Ok(QueryResult::Traces { found, .. }) = &mut chunk.result {
                    let rank = |id| ranks.get(&id).copied().unwrap_or_default();
                    found
                        .iter_mut()
                        .for_each(|found| found.rank = rank(found.trace.trace_id));
                }
                fanout.output.send_chunk(chunk).await?;
            }
            Ok(())
        };
        let (read, forwarded) = tokio::join!(ExtentReader::run(inner, plan, extent), forward);
        forwarded.and(read)?;
    }
    Ok(())
}

/// Returns the `limit` best matching traces with their ranks, the scan statistics, and the memory reserved for the
/// result.
pub(super) async fn rank_traces(
    fanout: &FanoutContext,
    plan: QueryPlan,
    limit: usize,
    order: TraceOrder,
    extent: Extent,
) -> Result<(HashMap<TraceId, u64>, ScanStats, Vec<ResultReservation>), QueryError> {
    let shape = QueryShape::Ranking { limit, order };
    let (result, reservations) = fanout.collect(QueryPlan { shape, ..plan }, None, extent).await?;
    let QueryResult::Traces { found, stats } = result else {
        return Ok(Default::default());
    };
    let ranks = found.iter().map(|found| (found.trace.trace_id, found.rank));
    Ok((ranks.collect(), stats, reservations))
}

/// Merges all parts into one result and returns it with its memory reservations. On an error, `chunks` is dropped, so
/// that no sender blocks on the remaining parts.
pub(super) async fn merge_chunks(
    plan: &QueryPlan,
    context: &QueryContext,
    mut chunks: mpsc::Receiver<ResultChunk>,
) -> Result<(QueryResult, Vec<ResultReservation>), QueryError> {
    let mut result = QueryResult::empty_for(plan);
    let mut reservations = Vec::new();
    while let Some(chunk) = chunks.recv().await {
        result.merge(chunk.result?);
        result.compact_if_needed(context);
        reservations.extend(chunk.reservation);
        if matches!(result, QueryResult::Groups { .. }) {
            // Nodes mostly return the same groups, so the merged result is much smaller than the sum of its parts.
            release_beyond(&mut reservations, result_bytes(&result));
        }
    }
    result.finish(plan);
    Ok((result, reservations))
}

/// Keeps only as many reservations as cover `needed` bytes.
fn release_beyond(reservations: &mut Vec<ResultReservation>, needed: usize) {
    let mut covered = 0;
    reservations.retain(|reservation| {
        let is_needed = covered < needed;
        covered += reservation.bytes();
        is_needed
    });
}

/// Maximum number of traces fetched at a time, to keep the request small.
const TRACES_PER_FETCH: usize = 4_096;

pub(super) fn slots_of_traces(ids: &[TraceId], slots: u16) -> SlotSet {
    ids.iter().map(|id| Slot::for_trace(*id, slots)).collect()
}

impl FanoutContext {
    /// Runs a subquery that does not need whole traces, and merges its parts. It first tries the `preferred` node.
    pub(super) async fn collect(
        &self,
        plan: QueryPlan,
        preferred: Option<NodeId>,
        extent: Extent,
    ) -> Result<(QueryResult, Vec<ResultReservation>), QueryError> {
        let plan = Arc::new(plan);
        let (inner, chunks) = self.subquery();
        let read = ExtentReader::run_from(inner, plan.clone(), preferred, extent);
        let (read, merged) = tokio::join!(read, merge_chunks(&plan, &self.output.context, chunks));
        let merged = merged?;
        read?;
        Ok(merged)
    }

    /// Creates the context for a subquery, whose results go to the returned receiver instead of the consumer of the
    /// query.
    pub(super) fn subquery(&self) -> (Self, mpsc::Receiver<ResultChunk>) {
        let (sender, receiver) = mpsc::channel(RESULT_CHANNEL_CAPACITY);
        let mut inner = self.clone();
        inner.output.sender = sender;
        inner.progress = Arc::default();
        (inner, receiver)
    }
}
