//! Fetches complete traces by id from heads and blocks, and joins their spans without duplicates.
//!
//! `send` runs the fetch of a plan. If the plan has a trace limit, `guard` keeps large traces out of the first read,
//! `large` measures them, and `excerpt` selects the spans of those that cannot be returned whole.

use self::encoded::TracePartEncoder;
use self::guard::TraceSizeGuard;
use super::OWNED_SPAN_SIZE_FACTOR;
use super::fanout;
use super::query::LeafQuery;
use super::stream::LeafResultSender;
use crate::store::HeadBatch;
use common_model::date::Date;
use common_model::ids::TraceId;
use common_model::invariant::DebugUnwrap;
use common_model::otlp::ResourceCache;
use common_model::span::{Span, Trace};
use common_plan::schedule::{maybe_yield, wait_for_room};
use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{SpanBatch, SpanReader};
use vtstorage_format::block::{BlockId, StoredBlock};
use vtstorage_format::rows::RowSource;

mod encoded;
mod excerpt;
mod guard;
mod large;
mod send;

pub(super) use send::send_traces;

/// Groups of spans, each with the index of its trace in the request.
type TraceFragments = Vec<(usize, Vec<Span>)>;

/// A block and the traces to read from it, each with its index in the request.
type BlockFetch = (Arc<StoredBlock>, Vec<(usize, TraceId)>);

/// Specifies which spans of a trace are read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TraceFetchScope {
    /// Only the spans in the extent. Other nodes are queried for the rest.
    Extent,
    /// All spans stored on this node, for a trace that was found by its spans in the extent.
    AllLocal,
}

/// Reads traces, omitting those that are not stored or that `guard` skips. `ids` must not contain duplicates. Also returns the approximate
/// size of the traces in bytes, which has been reserved and must be released by the caller.
fn fetch(
    query: &Arc<LeafQuery>,
    ids: &[TraceId],
    scope: TraceFetchScope,
    guard: &Arc<TraceSizeGuard>,
) -> Result<(Vec<Trace>, usize), StorageError> {
    let mut fragments = Vec::new();
    let mut in_heads = find_rows_in_heads(query, ids, scope)?;
    retain_admitted(&mut in_heads, guard, OWNED_SPAN_SIZE_FACTOR);
    let mut bytes = 0;
    let resources = query.index.resources();
    for head in in_heads {
        let mut reader = SpanReader::with_shared_resources(&head.head.batch, &resources);
        let size = head.memory_bytes() * OWNED_SPAN_SIZE_FACTOR;
        query.context.reserve(size, "reading traces")?;
        bytes += size;
        for (trace_index, row) in head.rows {
            fragments.push((trace_index, vec![reader.span(row)?]));
        }
    }
    let blocks = plan_block_fetches(query, ids, scope)?;
    let convert = move |batch: SpanBatch, ranges: Vec<TraceRowRange>| decode_fragments(&batch, &ranges, &resources);
    let (read, block_bytes) = read_from_blocks(query, blocks, OWNED_SPAN_SIZE_FACTOR, guard, convert)?;
    fragments.extend(read.into_iter().flatten());
    fragments.retain(|(trace_index, _)| !guard.is_skipped(*trace_index));
    Ok((join_fragments(ids, fragments), bytes + block_bytes))
}

/// Like `fetch`, but sends the traces with their ranks as encoded result parts for another node, at least one part.
/// Sends nothing and returns false if a span may have several records, because only owned spans can be merged.
fn send_encoded(
    query: &Arc<LeafQuery>,
    ranked: &[(u64, TraceId)],
    scope: TraceFetchScope,
    guard: &Arc<TraceSizeGuard>,
    sender: &Arc<LeafResultSender>,
) -> Result<bool, StorageError> {
    let ids: Vec<TraceId> = ranked.iter().map(|(_, id)| *id).collect();
    let blocks = plan_block_fetches(query, &ids, scope)?;
    let convert = |batch, ranges| Ok(Some((Arc::new(batch), ranges)));
    let (read, bytes) = read_from_blocks(query, blocks, 1, guard, convert)?;
    let mut batches = Vec::new();
    let mut rows = Vec::new();
    let mut in_heads = find_rows_in_heads(query, &ids, scope)?;
    retain_admitted(&mut in_heads, guard, 1);
    for head in in_heads {
        rows.extend(
            head.rows
                .into_iter()
                .map(|(trace_index, row)| (trace_index, batches.len(), row)),
        );
        batches.push(head.head.batch.clone());
    }
    for (batch, ranges) in read.into_iter().flatten() {
        let mut first = 0;
        for (range, trace_index) in ranges {
            let batch_rows = first..first + range.len();
            first = batch_rows.end;
            rows.extend(batch_rows.map(|row| (trace_index, batches.len(), row)));
        }
        batches.push(batch);
    }
    rows.retain(|(trace_index, _, _)| !guard.is_skipped(*trace_index));
    let sent = match TracePartEncoder::new(ranked, batches, rows) {
        Some(encoder) => send_parts(query, encoder, sender.clone()).map(|()| true),
        None => Ok(false),
    };
    query.context.release(bytes);
    sent
}

/// Encodes and sends all parts, in any order.
fn send_parts(
    query: &Arc<LeafQuery>,
    encoder: TracePartEncoder,
    sender: Arc<LeafResultSender>,
) -> Result<(), StorageError> {
    let shared = query.clone();
    fanout::map_in_parallel(query, (0..encoder.part_count()).collect(), move |part| {
        let encoded = encoder.encode_part(part, shared.take_stats())?;
        wait_for_room(encoded.len())?;
        shared.context.reserve(encoded.len(), "reading traces")?;
        Ok(sender.send_encoded(encoded)?)
    })?;
    Ok(())
}

fn join_fragments(ids: &[TraceId], fragments: TraceFragments) -> Vec<Trace> {
    let mut spans: Vec<Vec<Span>> = ids.iter().map(|_| Vec::new()).collect();
    for (trace_index, fragment) in fragments {
        if let Some(spans) = spans.get_mut(trace_index) {
            if spans.is_empty() {
                *spans = fragment
            } else {
                spans.extend(fragment)
            }
        }
    }
    let stored = ids.iter().zip(spans).filter(|(_, spans)| !spans.is_empty());
    stored.map(|(id, spans)| Trace::new(*id, spans)).collect()
}

/// The rows of a head batch that belong to requested traces, as pairs of trace index and row number.
struct HeadTraceRows<'q> {
    head: &'q HeadBatch,
    rows: Vec<(usize, usize)>,
}

impl HeadTraceRows<'_> {
    /// Returns these rows' approximate share of the batch's memory.
    fn memory_bytes(&self) -> usize {
        self.head.batch.memory_bytes() / self.head.batch.rows.len().max(1) * self.rows.len()
    }
}

/// Removes the rows of the traces that `guard` skips.
fn retain_admitted(heads: &mut Vec<HeadTraceRows<'_>>, guard: &TraceSizeGuard, size_factor: usize) {
    for head in heads.iter_mut() {
        head.rows.retain(|(trace_index, _)| guard.admit_spans(*trace_index, 1));
        let shares = head.rows.iter().map(|(trace_index, _)| (*trace_index, 1));
        guard.admit_batch(head.memory_bytes(), size_factor, shares);
    }
    heads.retain_mut(|head| {
        head.rows.retain(|(trace_index, _)| !guard.is_skipped(*trace_index));
        !head.rows.is_empty()
    });
}

fn find_rows_in_heads<'q>(
    query: &'q LeafQuery,
    ids: &[TraceId],
    scope: TraceFetchScope,
) -> Result<Vec<HeadTraceRows<'q>>, StorageError> {
    let requested: HashMap<u64, Vec<(usize, TraceId)>> = index_by_hash(ids);
    let mut found = Vec::new();
    for head in query.heads() {
        maybe_yield()?;
        let batch = &head.batch;
        let mut rows = find_rows_in_batch(batch, &requested);
        if !rows.is_empty()
            && let Some(current) = query.view.current_rows_of_head(head)
        {
            rows.retain(|(_, row)| current.contains(*row as u32));
        }
        if scope == TraceFetchScope::Extent {
            let hash = |row: usize| batch.rows.get(row).map(|row| row.hash).debug_unwrap_or_default();
            rows.retain(|(_, row)| query.is_in_extent(batch.epoch, hash(*row)));
        }
        if !rows.is_empty() {
            found.push(HeadTraceRows { head, rows });
        }
    }
    Ok(found)
}

fn index_by_hash(ids: &[TraceId]) -> HashMap<u64, Vec<(usize, TraceId)>> {
    let mut requested: HashMap<u64, Vec<(usize, TraceId)>> = HashMap::new();
    for (trace_index, id) in ids.iter().enumerate() {
        requested.entry(id.hash()).or_default().push((trace_index, *id));
    }
    requested
}

/// Returns the rows of the requested traces, as pairs of trace index and row number.
fn find_rows_in_batch(batch: &SpanBatch, requested: &HashMap<u64, Vec<(usize, TraceId)>>) -> Vec<(usize, usize)> {
    let trace_index = |hash: u64, id: TraceId| {
        requested
            .get(&hash)
            .and_then(|ids| ids.iter().find(|(_, requested)| *requested == id))
            .map(|(trace_index, _)| *trace_index)
    };
    // Most requests are for a single trace, and comparing hashes is cheaper than a map lookup per row.
    let single_hash = requested.keys().next().filter(|_| requested.len() == 1);
    let rows = batch.rows.iter().enumerate();
    rows.filter(|(_, row)| single_hash.is_none_or(|single_hash| row.hash == *single_hash))
        .filter_map(|(number, row)| Some((trace_index(row.hash, row.trace_id)?, number)))
        .collect()
}

/// Returns the blocks that may contain spans of the traces, each with the traces to read from it.
fn plan_block_fetches(
    query: &LeafQuery,
    ids: &[TraceId],
    scope: TraceFetchScope,
) -> Result<Vec<BlockFetch>, StorageError> {
    let mut blocks: BTreeMap<(Date, BlockId), BlockFetch> = BTreeMap::new();
    let hashes: Vec<u64> = ids.iter().map(TraceId::hash).collect();
    let found = query.index.blocks_of_traces(&query.view, query.tenant(), &hashes)?;
    for ((trace_index, id), found) in ids.iter().enumerate().zip(found) {
        for block in found {
            if scope == TraceFetchScope::Extent && !query.is_in_extent(block.epoch(), id.hash()) {
                continue;
            }
            let (_, requested) = blocks
                .entry((block.day, block.id))
                .or_insert_with(|| (block, Vec::new()));
            requested.push((trace_index, *id));
        }
    }
    Ok(split_across_threads(
        blocks.into_values().collect(),
        query.pool.threads(),
    ))
}

/// Fewer traces of a block than this do not justify another thread.
const MIN_TRACES_PER_TASK: usize = 4;

/// Splits the block fetches so that each of `threads` threads has about the same amount to read. Traces with similar
/// hashes stay together, because rows are sorted by hash.
fn split_across_threads(blocks: Vec<BlockFetch>, threads: usize) -> Vec<BlockFetch> {
    let traces: usize = blocks.iter().map(|(_, requested)| requested.len()).sum();
    let traces_per_task = traces.div_ceil(threads.max(1)).max(MIN_TRACES_PER_TASK);
    let mut tasks = Vec::with_capacity(blocks.len() + threads);
    for (block, mut requested) in blocks {
        requested.sort_unstable_by_key(|(_, id)| id.hash());
        tasks.extend(
            requested
                .chunks(traces_per_task)
                .map(|chunk| (block.clone(), chunk.to_vec())),
        );
    }
    tasks
}

/// A range of consecutive rows, and the index of their trace in the request.
type TraceRowRange = (Range<u32>, usize);

/// Reads the traces' rows from each block as a batch and applies `convert` to it. Returns the results and the bytes
/// reserved for them.
fn read_from_blocks<T: Default + Send + 'static>(
    query: &Arc<LeafQuery>,
    blocks: Vec<BlockFetch>,
    size_factor: usize,
    guard: &Arc<TraceSizeGuard>,
    convert: impl Fn(SpanBatch, Vec<TraceRowRange>) -> Result<T, StorageError> + Send + Sync + 'static,
) -> Result<(Vec<T>, usize), StorageError> {
    let shared = (query.clone(), guard.clone());
    let read = fanout::map_in_parallel(query, blocks, move |(block, requested): BlockFetch| {
        let (query, guard) = &shared;
        query.read_unrestricted_block(&block, |rows| {
            let mut ranges: Vec<TraceRowRange> = Vec::with_capacity(requested.len());
            for (trace_index, id) in &requested {
                let mut found = rows.trace_rows(query.tenant(), *id)?;
                if let Some(current) = rows.visible_rows() {
                    found.retain(|row| current.contains(*row));
                }
                if !guard.admit_spans(*trace_index, found.len()) {
                    continue;
                }
                let runs = found.chunk_by(|row, next| row + 1 == *next);
                ranges.extend(runs.filter_map(|run| Some((*run.first()?..run.last()? + 1, *trace_index))));
            }
            if ranges.is_empty() {
                return Ok((T::default(), 0));
            }
            ranges.sort_unstable_by_key(|(range, _)| range.start);
            let row_ranges: Vec<Range<u32>> = ranges.iter().map(|(range, _)| range.clone()).collect();
            let batch = rows.read_rows(&row_ranges)?;
            let shares = ranges.iter().map(|(range, trace_index)| (*trace_index, range.len()));
            if !guard.admit_batch(batch.memory_bytes(), size_factor, shares) {
                return Ok((T::default(), 0));
            }
            let bytes = batch.memory_bytes() * size_factor;
            query.context.reserve(bytes, "reading traces")?;
            query.record_block_scanned();
            Ok((convert(batch, ranges)?, bytes))
        })
    })?;
    let (converted, bytes): (Vec<T>, Vec<usize>) = read.into_iter().unzip();
    Ok((converted, bytes.into_iter().sum()))
}

/// Decodes the spans of a batch that was read from `ranges`, grouped by trace.
fn decode_fragments(
    batch: &SpanBatch,
    ranges: &[TraceRowRange],
    resources: &ResourceCache,
) -> Result<TraceFragments, StorageError> {
    let mut reader = SpanReader::with_shared_resources(batch, resources);
    let mut first = 0;
    let mut fragments = Vec::with_capacity(ranges.len());
    for (range, trace_index) in ranges {
        let rows = first..first + range.len();
        first = rows.end;
        fragments.push((
            *trace_index,
            rows.map(|row| reader.span(row)).collect::<Result<_, _>>()?,
        ));
    }
    Ok(fragments)
}
