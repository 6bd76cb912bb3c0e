//! What some traces would take as blocks of their own, which their share of today's blocks does not tell: a resource or a stack trace
//! that a thousand spans pay for together is stored whole for the one that is left, and so is a name in the index.

use crate::engine::block::{BlockId, BlockRows, Caching, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource as _};
use crate::engine::store::Meter;
use crate::leaf::query::Query;
use common::ids::{TenantId, TraceId};
use common::query::usage::Used;
use common::schedule::give_way;
use hashbrown::HashSet;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Rows that are read at a time.
const ROWS: usize = 1_024;

/// Spans that are only in the log do not count.
pub(super) fn used(query: &Query, meter: &Meter, traces: &[(TenantId, TraceId)]) -> Result<Used, StorageError> {
    let (wanted, mut write) = (traces.iter().copied().collect(), meter.dry_write(&query.context));
    for ((_, tenant), block) in places(query, traces)? {
        query.read_whole_block_with(&block, Caching::Skip, |rows| {
            let kept = rows_of(query, (&block, tenant), rows, &wanted)?;
            for some in kept.iter().collect::<Vec<u32>>().chunks(ROWS) {
                give_way()?;
                let mut portion = RowSet::empty(kept.rows());
                some.iter().for_each(|row| portion.insert(*row));
                write.add(rows.read_rows(&portion.ranges())?)?;
            }
            Ok(())
        })?;
    }
    write.finish()
}

/// The blocks that may have some of the traces, once for each tenant.
type Places = BTreeMap<(BlockId, TenantId), Arc<StoredBlock>>;

fn places(query: &Query, traces: &[(TenantId, TraceId)]) -> Result<Places, StorageError> {
    let (mut hashes, mut places) = (BTreeMap::<TenantId, Vec<u64>>::new(), Places::new());
    for (tenant, trace) in traces {
        hashes.entry(*tenant).or_default().push(trace.hash());
    }
    let view = query.view.of_days(query.plan.range);
    for (tenant, hashes) in hashes {
        for some in hashes.chunks(ROWS) {
            give_way()?;
            let blocks = query.index.blocks_of_traces(&view, tenant, some)?.into_iter().flatten();
            places.extend(blocks.map(|block| ((block.id, tenant), block)));
        }
    }
    Ok(places)
}

/// A tenant's rows that are of the wanted traces, and not superseded.
fn rows_of(
    query: &Query,
    (block, tenant): (&StoredBlock, TenantId),
    rows: &mut BlockRows<'_>,
    wanted: &HashSet<(TenantId, TraceId)>,
) -> Result<RowSet, StorageError> {
    let all = RowSet::of_range(block.summary.rows, rows.tenant_rows(tenant));
    let mut kept = RowSet::empty(block.summary.rows);
    for (trace, run) in rows.traces_of(tenant, &all)? {
        if wanted.contains(&(tenant, trace)) {
            kept.insert_range(run);
        }
    }
    if let Some(current) = query.view.current_rows_of_block(block) {
        kept.intersect(&current);
    }
    Ok(kept)
}
