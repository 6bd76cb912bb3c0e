//! The same choice of spans for blocks that are not the store's. Whoever has them says which traces go on over midnight, and stores what
//! is kept.

use super::choose::{ROWS, weight_of, weighted};
use super::rules::{Traces, add_traces, context_of_rule, search_of};
use crate::engine::batch::{DecodeLimits, SpanBatch};
use crate::engine::block::{Block, BlockRows, Caching};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource as _};
use crate::leaf::copies::export::portions;
use crate::leaf::query::Query;
use crate::leaf::{Leaf, OlderDays};
use common::cluster::{DayStock, KeepRules};
use common::contract::{QueryContext, QueryError};
use common::ids::{Epoch, TenantId, TraceId};
use common::query::Plan;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Gives the blocks that a search is to run over. The store is read from no day on.
type Blocks<'a> = dyn Fn(Plan, QueryContext) -> BoxFuture<'static, Result<OlderDays, QueryError>> + Sync + 'a;

impl Leaf<'_> {
    /// The traces that any rule finds in blocks of a day, which have so much of each tenant.
    pub(crate) async fn found_elsewhere(
        self,
        rules: &KeepRules,
        day: u32,
        tenants: &BTreeMap<TenantId, DayStock>,
        blocks: &Blocks<'_>,
    ) -> Result<Traces, QueryError> {
        let mut found = Traces::new();
        for rule in &rules.keep {
            for (&tenant, stock) in tenants {
                if !rule.is_for(tenant) {
                    continue;
                }
                let failed = |why: &dyn std::fmt::Display| {
                    QueryError::Storage(format!(
                        "cannot evaluate rule {:?} for tenant {tenant}: {why}",
                        rule.name
                    ))
                };
                let search = search_of(rule, day, stock.spans as usize + 1).map_err(|why| failed(&why))?;
                let searched = self.add_found_in(Plan { tenant, ..search }, blocks, &mut found).await;
                searched.map_err(|why| failed(&why))?;
            }
        }
        Ok(found)
    }

    async fn add_found_in(self, plan: Plan, blocks: &Blocks<'_>, all: &mut Traces) -> Result<(), QueryError> {
        let context = context_of_rule();
        let _cancels = context.cancel_on_drop();
        let older = blocks(plan.clone(), context.clone()).await?;
        let (index, pool) = (Arc::new(self.0.block_finder()), self.0.query_pool().clone());
        // Not as a query is prepared: that would cut off a day in the bin, and all of its errors would go.
        let mut query = Query::new(plan, context.clone(), self.0.stored_view(), index, pool)?;
        older.add_to(&mut query);
        add_traces(query, all).await
    }
}

/// All traces of a block.
pub(crate) fn traces_in(block: &Block) -> Result<Vec<(TenantId, TraceId)>, StorageError> {
    let (mut rows, mut all) = (block.rows(Caching::Skip), Vec::new());
    for tenant in block.header.tenants.iter().map(|of| TenantId(of.tenant)) {
        let traces = traces_of(&mut rows, tenant)?.into_iter();
        all.extend(traces.map(|(trace, _)| (tenant, trace)));
    }
    Ok(all)
}

/// The rows of a block that the thinned edition has, with their weights. `whole` are the traces that are kept as they are.
pub(crate) fn thinned_rows(
    block: &Block,
    whole: &Traces,
    one_in: u32,
    epoch: Epoch,
) -> Result<Vec<SpanBatch>, StorageError> {
    let (mut rows, mut batches) = (block.rows(Caching::Skip), Vec::new());
    for tenant in block.header.tenants.iter().map(|of| TenantId(of.tenant)) {
        let (mut by_weight, all) = (BTreeMap::new(), rows.rows());
        for (trace, run) in traces_of(&mut rows, tenant)? {
            if let Some(weight) = weight_of(&trace, whole.contains(&(tenant, trace)), one_in) {
                let kept = by_weight.entry(weight).or_insert_with(|| RowSet::empty(all));
                run.for_each(|row| kept.insert(row));
            }
        }
        for (weight, kept) in by_weight {
            for ranges in portions(&kept.ranges(), ROWS) {
                batches.push(with_weight(rows.read_rows(&ranges)?, weight, epoch)?);
            }
        }
    }
    Ok(batches)
}

fn traces_of(rows: &mut BlockRows<'_>, tenant: TenantId) -> Result<Vec<(TraceId, Range<u32>)>, StorageError> {
    let own = rows.tenant_rows(tenant);
    let traces = rows.traces_of(tenant, &RowSet::of_range(rows.rows(), own.clone()))?;
    // A row that nobody has judged would be deleted with the whole edition.
    match traces.iter().map(|(_, run)| run.len()).sum::<usize>() == own.len() {
        true => Ok(traces),
        false => Err(StorageError::corrupt("block", "a span has no trace")),
    }
}

fn with_weight(batch: SpanBatch, weight: u32, epoch: Epoch) -> Result<SpanBatch, StorageError> {
    if weight == 1 {
        return Ok(batch);
    }
    let with = SpanBatch::decode(batch.tenant, epoch, weighted(&batch, weight)?, DecodeLimits::default())?;
    match with.rows.len() == batch.rows.len() {
        true => Ok(with),
        false => Err(StorageError::corrupt(
            "downsampled copy",
            "a span was lost while its sampling weight was set",
        )),
    }
}
