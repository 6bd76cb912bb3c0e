//! Finds the *open* traces of a search: those whose fragments suggest that another one is missing.
//!
//! The *balance* of a fragment is the sum of the hashed ids of its clients without a child, minus that of its missing
//! parents. If the balances of a trace add up to 0, its fragments complete each other. Those of a block never change,
//! so they are cached.

use super::{FragmentSearch, MEMORY_PURPOSE, TraceFragment};
use crate::leaf::fanout::map_in_parallel;
use crate::leaf::query::LeafQuery;
use common_model::ids::SpanId;
use common_model::span::SpanKind;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::graph::DATABASE_SYSTEM_KEYS;
use common_plan::query::{Column, SpanField};
use common_plan::schedule::wait_for_room;
use hashbrown::HashMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RankedRows, RowSet, RowSource};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128_with_seed};

/// A trace with more spans counts as open, because looking it up is cheaper than reading their ids.
const MAX_CHECKED_SPANS: usize = 64;

/// Likewise, so do the traces in a block of which less than one in this many rows is needed.
const MAX_ROWS_PER_NEEDED_ROW: usize = 8;

/// The balances other than 0, by [`SpanRelations::trace`].
type Balances = HashMap<u32, u64>;

#[derive(Clone, Copy, Default)]
struct SpanRelations {
    /// In the heads, the number of the trace. In a block, its first row, which is the same for every search.
    trace: u32,
    id: SpanId,
    /// All zeros for a root span.
    parent: SpanId,
    /// True for a client or producer span that calls no database.
    expects_child: bool,
}

impl FragmentSearch {
    /// Returns those of the traces with these `numbers` in which a span may lack its parent, or a client its child.
    pub(super) fn open_traces(&self, mut numbers: Vec<u32>) -> Result<Vec<u32>, StorageError> {
        let mut span_counts = vec![0; self.traces.ids.len()];
        let in_blocks = self.blocks.values().flat_map(|found| &found.fragments);
        for fragment in in_blocks.chain(&self.in_heads) {
            span_counts[fragment.trace as usize] += fragment.rows.len();
        }
        let mut is_checked = vec![false; span_counts.len()];
        for trace in numbers.iter().map(|trace| *trace as usize) {
            is_checked[trace] = span_counts[trace] <= MAX_CHECKED_SPANS;
        }
        let Some(in_heads) = self.balances_in_heads(&is_checked)? else {
            return Ok(numbers);
        };
        let mut sums = vec![0u64; span_counts.len()];
        for (trace, balance) in in_heads {
            sums[trace as usize] = balance;
        }

        let needed_rows = self.blocks.values().map(|found| {
            let rows = checked_span_count(&found.fragments, &is_checked);
            (found.block.clone(), rows)
        });
        let query = self.query.clone();
        let in_blocks = map_in_parallel(&self.query, Vec::from_iter(needed_rows), move |(block, rows)| {
            balances_in_block(&query, &block, rows)
        })?;
        for (found, balances) in self.blocks.values().zip(in_blocks) {
            for fragment in &found.fragments {
                let trace = fragment.trace as usize;
                let Some(balances) = &balances else {
                    is_checked[trace] = false;
                    continue;
                };
                let balance = balances.get(&fragment.rows.start).copied().unwrap_or_default();
                sums[trace] = sums[trace].wrapping_add(balance);
            }
        }
        numbers.retain(|trace| !is_checked[*trace as usize] || sums[*trace as usize] != 0);
        Ok(numbers)
    }

    /// Covers the traces for whose numbers `is_checked` is true. Returns `None` if they do not fit into memory.
    fn balances_in_heads(&self, is_checked: &[bool]) -> Result<Option<Balances>, StorageError> {
        let Some(_memory) = reserve_spans(&self.query, checked_span_count(&self.in_heads, is_checked))? else {
            return Ok(None);
        };
        let mut spans = Vec::new();
        for head in self.query.heads() {
            let mut fragments = Vec::new();
            for (index, row) in (0..).zip(&head.batch.rows) {
                if let Some(trace) = self.traces.number(&row.trace_id, row.hash)
                    && is_checked[trace as usize]
                    && self.query.is_in_extent(head.batch.epoch, row.hash)
                {
                    TraceFragment::append_row(&mut fragments, trace, index);
                }
            }
            if !fragments.is_empty() {
                let mut rows = self.query.unrestricted_head_rows(head)?;
                spans.extend(SpanRelations::load(&mut rows, &fragments)?);
            }
        }
        spans.sort_by_key(|span| span.trace);
        Ok(Some(SpanRelations::balances(&spans)))
    }
}

fn checked_span_count(fragments: &[TraceFragment], is_checked: &[bool]) -> usize {
    let checked = fragments.iter().filter(|fragment| is_checked[fragment.trace as usize]);
    checked.map(|fragment| fragment.rows.len()).sum()
}

/// Covers the tenant's fragments of up to [`MAX_CHECKED_SPANS`]. Returns `None` if the block is not read.
fn balances_in_block(
    query: &LeafQuery,
    block: &StoredBlock,
    needed_rows: usize,
) -> Result<Option<Arc<Balances>>, StorageError> {
    if needed_rows == 0 {
        return Ok(None);
    }
    let key = xxh3_128_with_seed(b"balances of fragments", query.tenant().0);
    if let Some(balances) = block.cached(key) {
        return Ok(Some(balances));
    }
    query.read_unrestricted_block(block, |rows| {
        let tenant_rows = rows.tenant_rows(query.tenant());
        if tenant_rows.len() > needed_rows * MAX_ROWS_PER_NEEDED_ROW {
            return Ok(None);
        }
        let Some(_memory) = reserve_spans(query, tenant_rows.len())? else {
            return Ok(None);
        };
        let traces = rows.traces_in(tenant_rows)?.into_iter().map(|trace| trace.rows);
        let small = traces.filter(|trace| trace.len() <= MAX_CHECKED_SPANS);
        let fragments = Vec::from_iter(small.map(|rows| TraceFragment {
            trace: rows.start,
            rows,
        }));
        let balances = Arc::new(SpanRelations::balances(&SpanRelations::load(rows, &fragments)?));
        block.cache(
            key,
            balances.clone(),
            (balances.capacity() + 1) * size_of::<(u32, u64)>(),
        );
        Ok(Some(balances))
    })
}

/// Returns the reservation for the relations of so many spans, or `None` if they do not fit into memory.
fn reserve_spans(query: &LeafQuery, spans: usize) -> Result<Option<QueryContext>, StorageError> {
    let memory = query.context.scoped();
    let bytes = 2 * spans * size_of::<SpanRelations>();
    wait_for_room(bytes)?;
    match memory.reserve(bytes, MEMORY_PURPOSE) {
        Err(QueryError::OverBudget { .. }) => return Ok(None),
        reserved => reserved?,
    }
    Ok(Some(memory))
}

impl SpanRelations {
    /// `spans` must be ordered by trace.
    fn balances(spans: &[Self]) -> Balances {
        let fragments = spans.chunk_by(|a, b| a.trace == b.trace);
        let balances = fragments.map(|fragment| {
            let shares = fragment.iter().map(|span| span.share_of_balance(fragment));
            (fragment[0].trace, shares.fold(0, u64::wrapping_add))
        });
        balances.filter(|(_, balance)| *balance != 0).collect()
    }

    fn share_of_balance(&self, fragment: &[Self]) -> u64 {
        let lacks_child = self.expects_child && fragment.iter().all(|other| other.parent != self.id);
        let lacks_parent = !self.parent.is_zero() && fragment.iter().all(|other| other.id != self.parent);
        let hash_if = |applies: bool, id: SpanId| if applies { xxh3_64(&id.0) } else { 0 };
        hash_if(lacks_child, self.id).wrapping_sub(hash_if(lacks_parent, self.parent))
    }

    fn load(source: &mut dyn RowSource, fragments: &[TraceFragment]) -> Result<Vec<Self>, StorageError> {
        let mut selected = RowSet::empty(source.row_count());
        for fragment in fragments {
            selected.insert_range(fragment.rows.clone());
        }
        let mut spans = vec![Self::default(); selected.count() as usize];
        let selected = RankedRows::new(selected);
        for fragment in fragments {
            for position in fragment.rows.clone().filter_map(|row| selected.rank(row)) {
                spans[position].trace = fragment.trace;
            }
        }
        let mut read = |column: Column, set: fn(&mut Self, &LoadedValues, usize)| {
            if let Some(LoadedColumn { rows, values }) = source.load(&column, selected.rows())? {
                for (index, row) in rows.row_numbers(values.len()).enumerate() {
                    if let Some(position) = selected.rank(row) {
                        set(&mut spans[position], &values, index);
                    }
                }
            }
            Ok::<(), StorageError>(())
        };
        read(Column::Field(SpanField::SpanId), |span, ids, index| {
            span.id = span_id(ids, index);
        })?;
        read(Column::Field(SpanField::ParentSpanId), |span, ids, index| {
            span.parent = span_id(ids, index);
        })?;
        read(Column::Field(SpanField::Kind), |span, kinds, index| {
            let kind = kinds.int(index).map(|kind| SpanKind(kind as i32));
            span.expects_child = matches!(kind, Some(SpanKind::CLIENT | SpanKind::PRODUCER));
        })?;
        for key in DATABASE_SYSTEM_KEYS {
            read(Column::span(key), |span, systems, index| {
                span.expects_child &= systems.string(index).is_none_or(<[u8]>::is_empty);
            })?;
        }
        Ok(spans)
    }
}

fn span_id(values: &LoadedValues, index: usize) -> SpanId {
    match values {
        LoadedValues::SpanIds(ids) => ids.get(index).copied().unwrap_or_default(),
        _ => SpanId::default(),
    }
}
