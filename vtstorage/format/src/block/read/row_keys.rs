//! Reads the few columns by which rows are placed and found, which costs a fraction of decoding whole rows.

use super::{BlockRows, relations};
use common_model::ids::{SpanId, TenantId};
use vtstorage_disk::error::StorageError;

/// The values that determine a row's slot and partition, and by which erasures and detached events find it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RowKey {
    pub trace_hash: u64,
    pub span_id: SpanId,
    pub start: u64,
}

impl BlockRows<'_> {
    /// Returns the keys of all rows in order, by tenant.
    pub(in crate::block) fn read_keys(&mut self) -> Result<Vec<(TenantId, Vec<RowKey>)>, StorageError> {
        let header = &self.block.header;
        let mut starts = self.pages.read_all_ints(&header.columns.span.start)?;
        relations::add_trace_starts(self.block, &mut self.pages, 0, &mut starts)?;
        let span_ids = self.pages.read_fixed(&header.columns.span.span_id, 0..header.rows)?;
        let mut rows = span_ids.as_chunks::<8>().0.iter().zip(starts);

        let mut by_tenant = Vec::new();
        for tenant in header.tenants.iter().map(|rows| TenantId(rows.tenant)) {
            let mut keys = Vec::new();
            for (trace, trace_rows) in relations::tenant_traces(self.block, &mut self.pages, tenant)? {
                let trace_hash = trace.hash();
                keys.extend(rows.by_ref().take(trace_rows.len()).map(|(id, start)| RowKey {
                    trace_hash,
                    span_id: SpanId(*id),
                    start,
                }));
            }
            by_tenant.push((tenant, keys));
        }
        Ok(by_tenant)
    }
}
