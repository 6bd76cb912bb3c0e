//! The rows of a block that the thinned edition has, as messages to store.
//!
//! A trace with spans on the day before or after is kept whole, whatever the rules say. Days are thinned at different times, by rules
//! that may change in between, and one of them may be undone: only so is no trace ever cut at midnight.

use super::rules::Traces;
use crate::engine::batch::{SpanBatch, SpanReader};
use crate::engine::block::{BlockId, BlockRows, Caching, KeptRows, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource as _};
use crate::engine::store::{BlockFinder, View};
use crate::leaf::copies::digest::BySlot;
use crate::leaf::copies::export::{message, packed, portions};
use crate::leaf::copies::identity::Identities;
use crate::leaf::extent::RowExtent;
use common::cluster::{ReplicaWrite, Slot};
use common::erasure::Doors;
use common::ids::{TenantId, TraceId};
use common::otlp::encode::{by_origin, protobuf};
use common::span::Span;
use common::span::weight::is_in_sample;
use hashbrown::HashSet;
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Rows that are read at a time, and become one message.
pub(super) const ROWS: usize = 1_024;

/// Of some slots of a day.
pub(super) struct Chooser {
    pub(super) found: Traces,
    pub(super) one_in: u32,
    pub(super) view: View,
    /// The day before and the day after
    pub(super) beside: Vec<View>,
    pub(super) extent: RowExtent,
    pub(super) slots: u16,
    pub(super) finder: BlockFinder,
    /// Traces that they name are not compared: the store may drop them as they are written
    pub(super) doors: Arc<Doors>,
}

/// Of one block.
#[derive(Default)]
pub(super) struct Chosen {
    pub(super) writes: Vec<ReplicaWrite>,
    /// All that were judged
    pub(super) rows: BTreeMap<Slot, u64>,
    /// Hashes of the spans that are kept
    pub(super) identities: BySlot,
    /// Hashes of the traces that have a weight, with that
    pub(super) weights: BySlot,
}

impl Chooser {
    pub(super) fn choose(&self, block: &StoredBlock) -> Result<Chosen, StorageError> {
        let (open, mut chosen) = (block.open(), Chosen::default());
        let open = open.inspect_err(|why| self.finder.unreadable(block, why))?;
        let tenants = block.summary.tenants.iter().copied();
        for tenant in tenants.filter(|tenant| self.view.keeps(*tenant, block.day)) {
            let mut rows = open.rows(Caching::Skip);
            let of_block = |why: &StorageError| self.finder.unreadable(block, why);
            let traces = self.traces_of(block, tenant, &mut rows).inspect_err(of_block)?;
            // Its errors are of other blocks.
            let by_weight = self.judge(block, tenant, &traces, &mut chosen)?;
            for (weight, kept) in by_weight {
                for ranges in portions(&kept.ranges(), ROWS) {
                    let mut batch = rows.read_rows(&ranges).inspect_err(of_block)?;
                    batch.epoch = block.epoch().thinned();
                    self.add(&batch, weight, &mut chosen)?;
                }
            }
        }
        Ok(chosen)
    }

    /// A tenant's traces in the extent, each with its rows that are not superseded.
    fn traces_of(
        &self,
        block: &StoredBlock,
        tenant: TenantId,
        rows: &mut BlockRows<'_>,
    ) -> Result<BTreeMap<TraceId, Vec<u32>>, StorageError> {
        let mut want = match self.extent.of_block(block.epoch(), tenant, rows)? {
            KeptRows::Nothing => return Ok(BTreeMap::new()),
            KeptRows::All => RowSet::of_range(block.summary.rows, rows.tenant_rows(tenant)),
            KeptRows::Some(kept) => kept,
        };
        if let Some(current) = self.view.current_rows_of_block(block) {
            want.intersect(&current);
        }
        let mut traces = BTreeMap::<TraceId, Vec<u32>>::new();
        if !want.is_empty() {
            for (trace, run) in rows.traces_of(tenant, &want)? {
                traces
                    .entry(trace)
                    .or_default()
                    .extend(run.filter(|row| want.contains(*row)));
            }
        }
        // A row that nobody has judged would be deleted with the whole edition.
        match traces.values().map(Vec::len).sum::<usize>() == want.count() as usize {
            true => Ok(traces),
            false => Err(StorageError::corrupt("block", "a span has no trace")),
        }
    }

    /// The rows that are kept, by their weight.
    fn judge(
        &self,
        block: &StoredBlock,
        tenant: TenantId,
        traces: &BTreeMap<TraceId, Vec<u32>>,
        chosen: &mut Chosen,
    ) -> Result<BTreeMap<u32, RowSet>, StorageError> {
        let is_found = |trace: &TraceId| self.found.contains(&(tenant, *trace));
        let others: Vec<TraceId> = traces.keys().copied().filter(|trace| !is_found(trace)).collect();
        let (over_midnight, mut by_weight) = (self.over_midnight(tenant, &others)?, BTreeMap::new());
        for (trace, rows) in traces {
            let slot = Slot::of(*trace, self.slots);
            *chosen.rows.entry(slot).or_default() += rows.len() as u64;
            let is_whole = is_found(trace) || over_midnight.contains(trace);
            let Some(weight) = weight_of(trace, is_whole, self.one_in) else {
                continue;
            };
            if weight > 1 && !self.doors.may_name(trace.hash()) {
                let hash = xxh3_64_with_seed(&trace.0, tenant.0.wrapping_add(weight.into()));
                chosen.weights.entry(slot).or_default().push(hash);
            }
            let kept = by_weight.entry(weight);
            let kept = kept.or_insert_with(|| RowSet::empty(block.summary.rows));
            rows.iter().for_each(|row| kept.insert(*row));
        }
        Ok(by_weight)
    }

    /// Those of the traces that have a span on a day beside this one.
    fn over_midnight(&self, tenant: TenantId, traces: &[TraceId]) -> Result<HashSet<TraceId>, StorageError> {
        let (hashes, mut over): (Vec<u64>, _) = (traces.iter().map(TraceId::hash).collect(), HashSet::new());
        for view in &self.beside {
            let mut suspects = BTreeMap::<BlockId, (Arc<StoredBlock>, Vec<TraceId>)>::new();
            for (trace, blocks) in traces.iter().zip(self.finder.blocks_of_traces(view, tenant, &hashes)?) {
                for block in blocks.into_iter().filter(|block| view.keeps(tenant, block.day)) {
                    suspects.entry(block.id).or_insert((block, Vec::new())).1.push(*trace);
                }
            }
            // The index says where they may be, which differs between replicas.
            for (block, traces) in suspects.into_values() {
                let held = held_by(view, &block, tenant, traces);
                over.extend(held.inspect_err(|why| self.finder.unreadable(&block, why))?);
            }
        }
        Ok(over)
    }

    fn add(&self, batch: &SpanBatch, weight: u32, chosen: &mut Chosen) -> Result<(), StorageError> {
        let all: Vec<usize> = (0..batch.rows.len()).collect();
        let mut identities = Identities::new(None, |trace: TraceId, identity: &[u8], _| {
            if !self.doors.may_name(trace.hash()) {
                let of_slot = chosen.identities.entry(Slot::of(trace, self.slots));
                of_slot.or_default().push(xxh3_64(identity));
            }
        })
        .with_editions_apart();
        all.iter().for_each(|row| identities.visit_row(batch, *row));
        drop(identities);
        chosen.writes.push(match weight {
            1 => message(batch, &all, self.slots)?,
            _ => packed(batch, &all, self.slots, &weighted(batch, weight)?)?,
        });
        Ok(())
    }
}

/// Those of the traces that have a row in the block which is not superseded.
fn held_by(
    view: &View,
    block: &StoredBlock,
    tenant: TenantId,
    traces: Vec<TraceId>,
) -> Result<Vec<TraceId>, StorageError> {
    let (open, current, mut held) = (block.open()?, view.current_rows_of_block(block), Vec::new());
    let mut rows = open.rows(Caching::Skip);
    for trace in traces {
        let is_current = |row: &u32| current.as_ref().is_none_or(|current| current.contains(*row));
        if rows.trace_rows(tenant, trace)?.iter().any(is_current) {
            held.push(trace);
        }
    }
    Ok(held)
}

/// That of a trace's spans in the thinned edition; `None` where it is not kept.
pub(super) fn weight_of(trace: &TraceId, is_whole: bool, one_in: u32) -> Option<u32> {
    match is_whole {
        true => Some(1),
        false => is_in_sample(trace, one_in).then_some(one_in),
    }
}

/// The spans of a batch with a weight, as a `TracesData` message. One that has a greater weight keeps it: samples lie within each other.
pub(super) fn weighted(batch: &SpanBatch, weight: u32) -> Result<Vec<u8>, StorageError> {
    let mut reader = SpanReader::new(batch);
    let spans = (0..batch.rows.len()).map(|row| reader.span(row));
    let mut spans = spans.collect::<Result<Vec<Span>, _>>()?;
    spans
        .iter_mut()
        .for_each(|span| span.set_weight(weight.max(span.weight())));
    Ok(protobuf(by_origin(&spans)))
}
