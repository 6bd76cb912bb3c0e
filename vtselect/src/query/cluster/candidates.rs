//! Reads the candidates of a whole-trace query from slots that no single node holds completely, as happens during rebalancing.
//!
//! Only the ids of all candidates are held at once. Their spans are read in batches, which the caller evaluates and drops.

use super::answer_buffer::Reserved;
use super::reading::{Asker, ExtentReading};
use super::search::{best, merged, slots_of};
use common::cluster::Extent;
use common::contract::QueryError;
use common::ids::{TenantId, TraceId};
use common::query::{Answer, FoundTrace, Order, Plan, ScanStats};
use std::sync::Arc;

/// Enough traces to outweigh the round trip to the storage nodes.
const TRACES_PER_BATCH: usize = 512;

/// The best candidates of a plan that were not read yet.
pub(super) struct CandidateReader {
    asker: Asker,
    tenant: TenantId,
    extent: Extent,
    /// Ranks and ids; the best candidate is the last
    unread: Vec<(u64, TraceId)>,
    /// What was scanned so far
    pub stats: ScanStats,
    _memory: Vec<Reserved>,
}

/// Some candidates with all their spans.
pub(super) struct CandidateBatch {
    traces: Vec<FoundTrace>,
    _memory: Vec<Reserved>,
}

impl CandidateBatch {
    /// A method, so that a closure that reads the traces captures their reservation, too.
    pub(super) fn traces(&self) -> &[FoundTrace] {
        &self.traces
    }
}

impl CandidateReader {
    /// Finds the `limit` best traces that have a span which `plan` could match.
    pub(super) async fn open(
        asker: &Asker,
        plan: &Plan,
        limit: usize,
        order: Order,
        extent: Extent,
    ) -> Result<Self, QueryError> {
        let candidates = Plan {
            filter: plan.candidates().into_owned(),
            ..plan.clone()
        };
        let (ranks, stats, memory) = best(asker, candidates, limit, order, extent.clone()).await?;
        let mut unread: Vec<(u64, TraceId)> = ranks.into_iter().map(|(id, rank)| (rank, id)).collect();
        unread.sort_unstable();
        Ok(Self {
            asker: asker.clone(),
            tenant: plan.tenant,
            extent,
            unread,
            stats,
            _memory: memory,
        })
    }

    pub(super) fn unread(&self) -> usize {
        self.unread.len()
    }

    pub(super) fn lowest_rank(&self) -> Option<u64> {
        self.unread.first().map(|(rank, _)| *rank)
    }

    /// Reads the next best candidates; `None` when all were read.
    pub(super) async fn next_batch(&mut self) -> Result<Option<CandidateBatch>, QueryError> {
        let first = self.unread.len().saturating_sub(TRACES_PER_BATCH);
        let ids: Vec<TraceId> = self.unread.drain(first..).map(|(_, id)| id).collect();
        if ids.is_empty() {
            return Ok(None);
        }
        let extent = self.extent.within(&slots_of(&ids, self.extent.slots));
        let plan = Arc::new(Plan::traces_by_id(self.tenant, ids));
        let (inner, pieces) = self.asker.inner();
        let (read, merged) = tokio::join!(ExtentReading::run(inner, plan.clone(), extent), merged(&plan, pieces));
        let (answer, memory) = merged?;
        read?;
        let Answer::Traces { found, stats } = answer else {
            return Err(QueryError::Storage("a read by trace id returned no traces".into()));
        };
        self.stats.add(&stats);
        Ok(Some(CandidateBatch {
            traces: found,
            _memory: memory,
        }))
    }
}
