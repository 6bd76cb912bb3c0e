//! Estimates how much space a set of traces would need in blocks of their own. Their share of the current blocks does
//! not predict this: a resource or a stack trace whose cost a thousand spans share is stored in full for the one span
//! that remains, and so is a name in the index.

use crate::leaf::query::LeafQuery;
use crate::store::UsageMeter;
use common_model::ids::{TenantId, TraceId};
use common_plan::query::usage::UsageTotals;
use common_plan::schedule::maybe_yield;
use hashbrown::HashSet;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockRows, CachePolicy, StoredBlock};
use vtstorage_format::rows::{RowSet, RowSource as _};

/// Number of rows read, or traces looked up, at a time.
const CHUNK_SIZE: usize = 1_024;

/// Returns the usage of `traces` after a rewrite. Spans that are only in the WAL are not counted.
pub(super) fn rewritten_usage(
    query: &LeafQuery,
    meter: &UsageMeter,
    traces: &[(TenantId, TraceId)],
) -> Result<UsageTotals, StorageError> {
    let selected_traces = traces.iter().copied().collect();
    let mut dry_run = meter.dry_run_writer(&query.context);
    for ((_, tenant), block) in find_blocks(query, traces)? {
        query.read_unrestricted_block_with(&block, CachePolicy::NoFill, |rows| {
            let kept = selected_rows(query, (&block, tenant), rows, &selected_traces)?;
            for chunk in kept.iter().collect::<Vec<u32>>().chunks(CHUNK_SIZE) {
                maybe_yield()?;
                let mut chunk_rows = RowSet::empty(kept.row_count());
                chunk.iter().for_each(|row| chunk_rows.insert(*row));
                dry_run.add(rows.read_rows(&chunk_rows.ranges())?)?;
            }
            Ok(())
        })?;
    }
    dry_run.finish()
}

/// The blocks that may contain any of the traces, with one entry per tenant.
type BlocksByTenant = BTreeMap<(BlockId, TenantId), Arc<StoredBlock>>;

fn find_blocks(query: &LeafQuery, traces: &[(TenantId, TraceId)]) -> Result<BlocksByTenant, StorageError> {
    let mut hashes = BTreeMap::<TenantId, Vec<u64>>::new();
    let mut found = BlocksByTenant::new();
    for (tenant, trace) in traces {
        hashes.entry(*tenant).or_default().push(trace.hash());
    }
    let view = query.view.blocks_in_range(query.plan.range);
    for (tenant, hashes) in hashes {
        for chunk in hashes.chunks(CHUNK_SIZE) {
            maybe_yield()?;
            let blocks = query
                .index
                .blocks_of_traces(&view, tenant, chunk)?
                .into_iter()
                .flatten();
            found.extend(blocks.map(|block| ((block.id, tenant), block)));
        }
    }
    Ok(found)
}

/// Returns a tenant's rows that belong to the selected traces and are not superseded.
fn selected_rows(
    query: &LeafQuery,
    (block, tenant): (&StoredBlock, TenantId),
    rows: &mut BlockRows<'_>,
    selected_traces: &HashSet<(TenantId, TraceId)>,
) -> Result<RowSet, StorageError> {
    let tenant_rows = RowSet::from_range(block.summary.rows, rows.tenant_rows(tenant));
    let mut kept = RowSet::empty(block.summary.rows);
    for (trace, run) in rows.trace_runs(tenant, &tenant_rows)? {
        if selected_traces.contains(&(tenant, trace)) {
            kept.insert_range(run);
        }
    }
    if let Some(current) = query.view.current_rows_of_block(block) {
        kept.intersect(&current);
    }
    Ok(kept)
}
