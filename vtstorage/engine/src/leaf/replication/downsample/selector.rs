//! Selects the rows of a block that belong in the downsampled variant, and encodes them as writes.
//!
//! A trace with spans on the previous or next day is always retained in full, regardless of the rules. Partitions are
//! downsampled at different times, the rules may change in between, and downsampling may be undone for one of them, so
//! this is the only way to guarantee that no trace is cut at midnight.

use super::rules::TenantTraceSet;
use crate::leaf::extent::ExtentFilter;
use crate::leaf::replication::digest::HashesBySlot;
use crate::leaf::replication::export::{chunk_ranges, encode_write, write_from_otlp};
use crate::leaf::replication::identity::SpanIdentityVisitor;
use crate::store::{BlockFinder, StoreView};
use common_cluster::{ReplicaWrite, Slot};
use common_model::erasure::TombstoneSet;
use common_model::ids::{TenantId, TraceId};
use common_model::otlp::encode::{group_by_origin, protobuf};
use common_model::span::Span;
use common_model::span::weight::is_in_sample;
use hashbrown::HashSet;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{SpanBatch, SpanReader};
use vtstorage_format::block::{BlockId, BlockRows, CachePolicy, SlotRowSelection, StoredBlock};
use vtstorage_format::rows::{RowSet, RowSource as _};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Number of rows that are read at a time and become one write.
pub(super) const ROWS_PER_WRITE: usize = 1_024;

/// Selects the spans to retain, for some slots of one partition.
pub(super) struct DownsampleSelector {
    pub(super) matched_traces: TenantTraceSet,
    pub(super) one_in: u32,
    pub(super) view: StoreView,
    /// Views of the previous and the next day.
    pub(super) adjacent_views: Vec<StoreView>,
    pub(super) extent: ExtentFilter,
    pub(super) slots: u16,
    pub(super) finder: BlockFinder,
    /// Traces listed here are excluded from the checksums, because the store may drop them on write.
    pub(super) tombstones: Arc<TombstoneSet>,
}

/// The spans selected from one block.
#[derive(Default)]
pub(super) struct SelectedSpans {
    pub(super) writes: Vec<ReplicaWrite>,
    /// Number of rows evaluated per slot, whether retained or not.
    pub(super) evaluated_rows: BTreeMap<Slot, u64>,
    /// Identity hashes of the retained spans.
    pub(super) identities: HashesBySlot,
    /// Hashes of trace id and weight, for the traces that have a sampling weight.
    pub(super) weights: HashesBySlot,
}

impl DownsampleSelector {
    pub(super) fn select_from_block(&self, block: &StoredBlock) -> Result<SelectedSpans, StorageError> {
        let open = block.open();
        let mut selected = SelectedSpans::default();
        let open = open.inspect_err(|error| self.finder.report_unreadable(block, error))?;
        let tenants = block.summary.tenants.iter().copied();
        for tenant in tenants.filter(|tenant| self.view.retains(*tenant, block.day)) {
            let mut rows = open.rows(CachePolicy::NoFill);
            let report_unreadable = |error: &StorageError| self.finder.report_unreadable(block, error);
            let traces = self
                .rows_by_trace(block, tenant, &mut rows)
                .inspect_err(report_unreadable)?;
            // Errors from this call concern other blocks, so this block is not reported.
            let by_weight = self.select_retained_rows(block, tenant, &traces, &mut selected)?;
            for (weight, kept) in by_weight {
                for ranges in chunk_ranges(&kept.ranges(), ROWS_PER_WRITE) {
                    let mut batch = rows.read_rows(&ranges).inspect_err(report_unreadable)?;
                    batch.epoch = block.epoch().downsampled();
                    self.add_batch(&batch, weight, &mut selected)?;
                }
            }
        }
        Ok(selected)
    }

    /// Returns the tenant's traces in the extent, each with its rows that are not superseded.
    fn rows_by_trace(
        &self,
        block: &StoredBlock,
        tenant: TenantId,
        rows: &mut BlockRows<'_>,
    ) -> Result<BTreeMap<TraceId, Vec<u32>>, StorageError> {
        let mut selection = match self.extent.select_block_rows(block.epoch(), tenant, rows)? {
            SlotRowSelection::Nothing => return Ok(BTreeMap::new()),
            SlotRowSelection::All => RowSet::from_range(block.summary.rows, rows.tenant_rows(tenant)),
            SlotRowSelection::Some(kept) => kept,
        };
        if let Some(current) = self.view.current_rows_of_block(block) {
            selection.intersect(&current);
        }
        let mut traces = BTreeMap::<TraceId, Vec<u32>>::new();
        if !selection.is_empty() {
            for (trace, run) in rows.trace_runs(tenant, &selection)? {
                traces
                    .entry(trace)
                    .or_default()
                    .extend(run.filter(|row| selection.contains(*row)));
            }
        }
        // A row that was never evaluated would be lost when the full variant is deleted.
        if traces.values().map(Vec::len).sum::<usize>() == selection.count() as usize {
            Ok(traces)
        } else {
            Err(StorageError::corrupt("block", "a span has no trace"))
        }
    }

    /// Returns the rows to retain, grouped by sampling weight.
    fn select_retained_rows(
        &self,
        block: &StoredBlock,
        tenant: TenantId,
        traces: &BTreeMap<TraceId, Vec<u32>>,
        selected: &mut SelectedSpans,
    ) -> Result<BTreeMap<u32, RowSet>, StorageError> {
        let matches_rule = |trace: &TraceId| self.matched_traces.contains(&(tenant, *trace));
        let unmatched: Vec<TraceId> = traces.keys().copied().filter(|trace| !matches_rule(trace)).collect();
        let crossing_midnight = self.traces_crossing_midnight(tenant, &unmatched)?;
        let mut by_weight = BTreeMap::new();
        for (trace, rows) in traces {
            let slot = Slot::for_trace(*trace, self.slots);
            *selected.evaluated_rows.entry(slot).or_default() += rows.len() as u64;
            let is_always_retained = matches_rule(trace) || crossing_midnight.contains(trace);
            let Some(weight) = sampling_weight(trace, is_always_retained, self.one_in) else {
                continue;
            };
            if weight > 1 && !self.tombstones.may_contain(trace.hash()) {
                let hash = xxh3_64_with_seed(&trace.0, tenant.0.wrapping_add(weight.into()));
                selected.weights.entry(slot).or_default().push(hash);
            }
            let kept = by_weight.entry(weight);
            let kept = kept.or_insert_with(|| RowSet::empty(block.summary.rows));
            rows.iter().for_each(|row| kept.insert(*row));
        }
        Ok(by_weight)
    }

    /// Returns the subset of `traces` that have a span on an adjacent day.
    fn traces_crossing_midnight(&self, tenant: TenantId, traces: &[TraceId]) -> Result<HashSet<TraceId>, StorageError> {
        let hashes: Vec<u64> = traces.iter().map(TraceId::hash).collect();
        let mut crossing = HashSet::new();
        for view in &self.adjacent_views {
            let mut candidates = BTreeMap::<BlockId, (Arc<StoredBlock>, Vec<TraceId>)>::new();
            for (trace, blocks) in traces.iter().zip(self.finder.blocks_of_traces(view, tenant, &hashes)?) {
                for block in blocks.into_iter().filter(|block| view.retains(tenant, block.day)) {
                    candidates.entry(block.id).or_insert((block, Vec::new())).1.push(*trace);
                }
            }
            // The index has false positives that differ between replicas, so the blocks themselves are checked.
            for (block, traces) in candidates.into_values() {
                let present = traces_present_in(view, &block, tenant, traces);
                crossing.extend(present.inspect_err(|error| self.finder.report_unreadable(&block, error))?);
            }
        }
        Ok(crossing)
    }

    fn add_batch(&self, batch: &SpanBatch, weight: u32, selected: &mut SelectedSpans) -> Result<(), StorageError> {
        let all: Vec<usize> = (0..batch.rows.len()).collect();
        let mut identities = SpanIdentityVisitor::new(|span, identity| {
            if !self.tombstones.may_contain(span.trace.hash()) {
                let slot_hashes = selected.identities.entry(Slot::for_trace(span.trace, self.slots));
                slot_hashes.or_default().push(xxh3_64(identity));
            }
        })
        .with_distinct_variants();
        all.iter().for_each(|row| identities.visit_row(batch, *row));
        drop(identities);
        selected.writes.push(match weight {
            1 => encode_write(batch, &all, self.slots)?,
            _ => write_from_otlp(batch, &all, self.slots, &encode_with_weight(batch, weight)?)?,
        });
        Ok(())
    }
}

/// Returns the subset of `traces` that have a non-superseded row in the block.
fn traces_present_in(
    view: &StoreView,
    block: &StoredBlock,
    tenant: TenantId,
    traces: Vec<TraceId>,
) -> Result<Vec<TraceId>, StorageError> {
    let open = block.open()?;
    let current = view.current_rows_of_block(block);
    let mut present = Vec::new();
    let mut rows = open.rows(CachePolicy::NoFill);
    for trace in traces {
        let is_current = |row: &u32| current.as_ref().is_none_or(|current| current.contains(*row));
        if rows.trace_rows(tenant, trace)?.iter().any(is_current) {
            present.push(trace);
        }
    }
    Ok(present)
}

/// Returns the sampling weight of a trace's spans in the downsampled variant, or `None` if the trace is dropped.
pub(super) fn sampling_weight(trace: &TraceId, is_always_retained: bool, one_in: u32) -> Option<u32> {
    if is_always_retained {
        Some(1)
    } else {
        is_in_sample(trace, one_in).then_some(one_in)
    }
}

/// Encodes the spans of a batch as a `TracesData` message, with a sampling weight. A span that already has a greater
/// weight keeps it, because samples are nested.
pub(super) fn encode_with_weight(batch: &SpanBatch, weight: u32) -> Result<Vec<u8>, StorageError> {
    let mut reader = SpanReader::new(batch);
    let spans = (0..batch.rows.len()).map(|row| reader.span(row));
    let mut spans = spans.collect::<Result<Vec<Span>, _>>()?;
    spans
        .iter_mut()
        .for_each(|span| span.set_weight(weight.max(span.weight())));
    Ok(protobuf(group_by_origin(&spans)))
}
