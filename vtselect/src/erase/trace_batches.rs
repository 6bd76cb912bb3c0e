//! Reads the traces of an erasure list in batches that fit into memory.

use common_model::erasure::ErasureList;
use common_model::ids::{TenantId, TraceId};
use common_plan::contract::QueryError;
use common_plan::query::{QueryPlan, RankedTrace};
use vtselect_runner::query::QuerySession;

/// Number of traces held in memory at a time, unless they exceed the memory limit.
const TRACES_PER_BATCH: usize = 512;

pub(super) struct TraceBatches {
    tenant: TenantId,
    ids: Vec<TraceId>,
    /// Number of ids that have been read.
    position: usize,
    batch_size: usize,
}

impl TraceBatches {
    pub(super) fn new(tenant: TenantId, list: &ErasureList) -> Self {
        Self {
            tenant,
            ids: list.traces(),
            position: 0,
            batch_size: TRACES_PER_BATCH,
        }
    }

    /// Returns the stored traces of the next batch, or `None` after the last one.
    pub(super) async fn read_next(&mut self, session: &QuerySession) -> Result<Option<Vec<RankedTrace>>, QueryError> {
        while self.position < self.ids.len() {
            let remaining = self.ids.iter().skip(self.position);
            let ids: Vec<TraceId> = remaining.take(self.batch_size).copied().collect();
            let count = ids.len();
            match session.execute(QueryPlan::traces_by_id(self.tenant, ids)).await {
                Err(QueryError::OverBudget { .. }) if count > 1 => self.batch_size = count / 2,
                result => {
                    self.position += count;
                    return result?.into_traces().map(Some);
                }
            }
        }
        Ok(None)
    }
}
