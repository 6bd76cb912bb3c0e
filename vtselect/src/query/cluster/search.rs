//! Searches for traces in two steps: nodes rank what they find, then the best traces are read whole.

use super::answer_buffer::{Piece, Reserved, WAITING};
use super::reading::{Asker, ExtentReading};
use common::cluster::{Extent, Slot, SlotSet};
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::{Answer, Order, Plan, ScanStats, Shape};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Asks first which traces match, then for the spans of the best ones: each node finds as many traces as are wanted, of
/// which most are not among the best of all. A trace is read whole, wherever its epochs lie.
pub(super) async fn search(
    asker: Asker,
    plan: Plan,
    limit: usize,
    order: Order,
    extent: Extent,
) -> Result<(), QueryError> {
    let (tenant, slots) = (plan.tenant, extent.slots);
    let (ranks, stats, _reserved) = best(&asker, plan, limit, order, extent.clone()).await?;
    let found = Vec::new();
    asker.out.send(Ok(Answer::Traces { found, stats }), None).await?;
    let ids: Vec<TraceId> = ranks.keys().copied().collect();
    for ids in ids.chunks(TRACES_PER_READING) {
        let extent = extent.within(&slots_of(ids, slots));
        let plan = Arc::new(Plan::traces_by_id(tenant, ids.to_vec()));
        let (inner, pieces) = asker.inner();
        let hand_on = async {
            let mut pieces = pieces;
            while let Some(mut piece) = pieces.recv().await {
                if let Ok(Answer::Traces { found, .. }) = &mut piece.answer {
                    let rank = |id| ranks.get(&id).copied().unwrap_or_default();
                    found
                        .iter_mut()
                        .for_each(|found| found.rank = rank(found.trace.trace_id));
                }
                asker.out.hand_on(piece).await?;
            }
            Ok(())
        };
        let (read, handed_on) = tokio::join!(ExtentReading::run(inner, plan, extent), hand_on);
        handed_on.and(read)?;
    }
    Ok(())
}

/// The `limit` best traces that match the plan, each with what orders it; what finding them took, and the memory that is
/// reserved for them.
pub(super) async fn best(
    asker: &Asker,
    plan: Plan,
    limit: usize,
    order: Order,
    extent: Extent,
) -> Result<(HashMap<TraceId, u64>, ScanStats, Vec<Reserved>), QueryError> {
    let shape = Shape::Ranking { limit, order };
    let plan = Arc::new(Plan { shape, ..plan });
    let (inner, pieces) = asker.inner();
    let (read, merged) = tokio::join!(ExtentReading::run(inner, plan.clone(), extent), merged(&plan, pieces));
    let (all, reserved) = merged?;
    read?;
    let Answer::Traces { found, stats } = all else {
        return Ok(Default::default());
    };
    let ranks = found.iter().map(|found| (found.trace.trace_id, found.rank));
    Ok((ranks.collect(), stats, reserved))
}

/// The parts of an answer as one, with the memory that is reserved for them. Where one has failed, nobody waits for the others to be
/// taken: `pieces` is dropped.
pub(super) async fn merged(
    plan: &Plan,
    mut pieces: mpsc::Receiver<Piece>,
) -> Result<(Answer, Vec<Reserved>), QueryError> {
    let (mut all, mut reserved) = (Answer::empty_for(plan), Vec::new());
    while let Some(piece) = pieces.recv().await {
        all.merge(piece.answer?);
        reserved.extend(piece.reserved);
    }
    all.finish(plan);
    Ok((all, reserved))
}

/// Traces that are read at a time: the question for them is to stay small.
const TRACES_PER_READING: usize = 4_096;

pub(super) fn slots_of(ids: &[TraceId], slots: u16) -> SlotSet {
    ids.iter().map(|id| Slot::of(*id, slots)).collect()
}

impl Asker {
    /// For a part of the query, whose answer is not handed on as it is.
    pub(super) fn inner(&self) -> (Self, mpsc::Receiver<Piece>) {
        let (sender, receiver) = mpsc::channel(WAITING);
        let mut inner = self.clone();
        inner.out.sender = sender;
        (inner, receiver)
    }
}
