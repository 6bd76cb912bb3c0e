//! Reads the candidates of a whole-trace query from slots that no single node holds completely, as happens during
//! rebalancing.
//!
//! Only the ids of all candidates are held at once. Their spans are read in batches, which the caller evaluates and
//! drops.

use crate::query::cluster::extent_reader::{ExtentReader, FanoutContext};
use crate::query::cluster::response_buffer::ResultReservation;
use crate::query::cluster::search::{merge_chunks, rank_traces, slots_of_traces};
use crate::query::fetched_traces::TRACES_PER_BATCH;
use common_cluster::Extent;
use common_model::ids::{TenantId, TraceId};
use common_plan::contract::QueryError;
use common_plan::query::{QueryPlan, QueryResult, RankedTrace, ScanStats, TraceOrder};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Reads the highest-ranked candidates of a plan in batches.
pub(super) struct CandidateReader {
    fanout: FanoutContext,
    tenant: TenantId,
    extent: Extent,
    /// Ranks and ids of the candidates not read yet. The best one is last.
    unread: Vec<(u64, TraceId)>,
    /// Scan statistics so far.
    pub stats: ScanStats,
    _memory: Vec<ResultReservation>,
}

/// A batch of candidates with all their spans.
pub(super) struct CandidateBatch {
    traces: Vec<RankedTrace>,
    _memory: Vec<ResultReservation>,
}

impl CandidateBatch {
    /// This is a method so that a closure that reads the traces also captures their memory reservation.
    pub(super) fn traces(&self) -> &[RankedTrace] {
        &self.traces
    }
}

impl CandidateReader {
    /// Finds the `limit` best traces that have a span which `plan` could match.
    pub(super) async fn open(
        fanout: &FanoutContext,
        plan: &QueryPlan,
        limit: usize,
        order: TraceOrder,
        extent: Extent,
    ) -> Result<Self, QueryError> {
        let candidates = QueryPlan {
            filter: plan.candidate_filter().into_owned(),
            ..plan.clone()
        };
        let (ranks, stats, memory) = rank_traces(fanout, candidates, limit, order, extent.clone()).await?;
        let mut unread: Vec<(u64, TraceId)> = ranks.into_iter().map(|(id, rank)| (rank, id)).collect();
        unread.sort_unstable();
        Ok(Self {
            fanout: fanout.clone(),
            tenant: plan.tenant,
            extent,
            unread,
            stats,
            _memory: memory,
        })
    }

    /// Reads these traces, in slot order, so that each batch comes from few nodes.
    pub(super) fn for_traces(
        fanout: &FanoutContext,
        tenant: TenantId,
        traces: &BTreeSet<TraceId>,
        extent: Extent,
    ) -> Self {
        let mut unread: Vec<(u64, TraceId)> = traces.iter().map(|id| (id.hash(), *id)).collect();
        unread.sort_unstable();
        Self {
            fanout: fanout.clone(),
            tenant,
            extent,
            unread,
            stats: ScanStats::default(),
            _memory: Vec::new(),
        }
    }

    pub(super) fn unread_count(&self) -> usize {
        self.unread.len()
    }

    pub(super) fn lowest_rank(&self) -> Option<u64> {
        self.unread.first().map(|(rank, _)| *rank)
    }

    /// Reads the next best candidates. Returns `None` when all have been read.
    pub(super) async fn next_batch(&mut self) -> Result<Option<CandidateBatch>, QueryError> {
        let first = self.unread.len().saturating_sub(TRACES_PER_BATCH);
        let ids: Vec<TraceId> = self.unread.drain(first..).map(|(_, id)| id).collect();
        if ids.is_empty() {
            return Ok(None);
        }
        let extent = self.extent.within(&slots_of_traces(&ids, self.extent.slots));
        let plan = Arc::new(QueryPlan::traces_by_id(self.tenant, ids));
        let (mut inner, chunks) = self.fanout.subquery();
        inner.output.context = inner.output.context.for_many_traces();
        let (read, merged) = tokio::join!(
            ExtentReader::run(inner, plan.clone(), extent),
            merge_chunks(&plan, chunks)
        );
        let (result, memory) = merged?;
        read?;
        let QueryResult::Traces { found, stats } = result else {
            return Err(QueryError::Storage("a read by trace id returned no traces".into()));
        };
        self.stats.add(&stats);
        Ok(Some(CandidateBatch {
            traces: found,
            _memory: memory,
        }))
    }
}
