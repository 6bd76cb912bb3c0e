//! Whole traces by id, from heads and blocks, joined and without repeated spans.

use self::encoded::Sending;
use super::OWNED_GROWTH;
use super::fanout;
use super::query::Query;
use super::stream::Parts;
use crate::engine::batch::{SpanBatch, SpanReader};
use crate::engine::block::{BlockId, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::RowSource;
use common::ids::TraceId;
use common::otlp::SharedResources;
use common::schedule::give_way;
use common::span::{Span, Trace};
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

mod encoded;

/// Spans of the traces asked for, by their place in the question.
type Spans = Vec<(usize, Vec<Span>)>;

/// A block with the traces wanted of it, each with its place in the question.
type Wanted = (Arc<StoredBlock>, Vec<(usize, TraceId)>);

/// Which spans of a trace are read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reach {
    /// Those in the extent: others are asked for the rest
    Extent,
    /// All that are stored here, for a trace that was found by its spans in the extent
    Everything,
}

/// Reads traces; those that are not stored are left out. `ids` do not repeat. The second of the answer is about how
/// much memory the traces take, which is reserved and to be released.
pub(super) fn fetch(query: &Arc<Query>, ids: &[TraceId], reach: Reach) -> Result<(Vec<Trace>, usize), StorageError> {
    let (mut parts, in_heads) = (Vec::new(), rows_of_heads(query, ids, reach)?);
    let mut bytes = 0;
    let resources = query.index.resources();
    for head in in_heads {
        let mut reader = SpanReader::sharing(head.batch, &resources);
        let size = head.memory_bytes() * OWNED_GROWTH;
        query.context.reserve(size, "reading traces")?;
        bytes += size;
        for (place, row) in head.rows {
            parts.push((place, vec![reader.span(row)?]));
        }
    }
    let blocks = blocks_of(query, ids, reach)?;
    let make = move |batch: SpanBatch, ranges: Vec<Run>| spans(&batch, &ranges, &resources);
    let (read, more) = from_blocks(query, blocks, OWNED_GROWTH, make)?;
    parts.extend(read.into_iter().flatten());
    Ok((join(ids, parts), bytes + more))
}

/// Sends the same traces with their ranks as parts of an answer to another node, at least one. Sends nothing, and says false, where a
/// span may have several records: only owned spans can be joined.
pub(super) fn send_encoded(
    query: &Arc<Query>,
    ranked: &[(u64, TraceId)],
    reach: Reach,
    parts: &Arc<Parts>,
) -> Result<bool, StorageError> {
    let ids: Vec<TraceId> = ranked.iter().map(|(_, id)| *id).collect();
    let blocks = blocks_of(query, &ids, reach)?;
    let make = |batch, ranges| Ok(Some((Arc::new(batch), ranges)));
    let (read, bytes) = from_blocks(query, blocks, 1, make)?;
    let (mut batches, mut rows) = (Vec::new(), Vec::new());
    for head in rows_of_heads(query, &ids, reach)? {
        rows.extend(head.rows.into_iter().map(|(place, row)| (place, batches.len(), row)));
        batches.push(head.batch.clone());
    }
    for (batch, ranges) in read.into_iter().flatten() {
        let mut first = 0;
        for (range, place) in ranges {
            let here = first..first + range.len();
            first = here.end;
            rows.extend(here.map(|row| (place, batches.len(), row)));
        }
        batches.push(batch);
    }
    let sent = match Sending::new(ranked, batches, rows) {
        Some(sending) => write(query, sending, parts.clone()).map(|()| true),
        None => Ok(false),
    };
    query.context.release(bytes);
    sent
}

/// Sends all parts, in any order.
fn write(query: &Arc<Query>, sending: Sending, out: Arc<Parts>) -> Result<(), StorageError> {
    let shared = query.clone();
    fanout::for_each(&query.pool, query.pool.threads(), sending.parts(), move |part| {
        let part = sending.write(part, shared.take_stats())?;
        shared.context.reserve(part.len(), "reading traces")?;
        out.send_encoded(part)?;
        Ok(ControlFlow::Continue(()))
    })
}

fn join(ids: &[TraceId], parts: Spans) -> Vec<Trace> {
    let mut spans: Vec<Vec<Span>> = ids.iter().map(|_| Vec::new()).collect();
    for (place, part) in parts {
        if let Some(spans) = spans.get_mut(place) {
            if spans.is_empty() {
                *spans = part
            } else {
                spans.extend(part)
            }
        }
    }
    let stored = ids.iter().zip(spans).filter(|(_, spans)| !spans.is_empty());
    stored.map(|(id, spans)| Trace::new(*id, spans)).collect()
}

/// Rows of a head batch that belong to wanted traces, each with its trace's place.
struct HeadRows<'q> {
    batch: &'q Arc<SpanBatch>,
    rows: Vec<(usize, usize)>,
}

impl HeadRows<'_> {
    /// About what the rows take of the batch.
    fn memory_bytes(&self) -> usize {
        self.batch.memory_bytes() / self.batch.rows.len().max(1) * self.rows.len()
    }
}

fn rows_of_heads<'q>(query: &'q Query, ids: &[TraceId], reach: Reach) -> Result<Vec<HeadRows<'q>>, StorageError> {
    let wanted: HashMap<u64, Vec<(usize, TraceId)>> = by_hash(ids);
    let mut found = Vec::new();
    for head in query.heads() {
        give_way()?;
        let batch = &head.batch;
        let mut rows = rows_of(batch, &wanted);
        if !rows.is_empty()
            && let Some(current) = query.view.current_rows_of_head(head)
        {
            rows.retain(|(_, row)| current.contains(*row as u32));
        }
        if reach == Reach::Extent {
            let hash = |row: usize| batch.rows.get(row).map_or(0, |row| row.hash);
            rows.retain(|(_, row)| query.is_in_extent(batch.epoch, hash(*row)));
        }
        if !rows.is_empty() {
            found.push(HeadRows { batch, rows });
        }
    }
    Ok(found)
}

fn by_hash(ids: &[TraceId]) -> HashMap<u64, Vec<(usize, TraceId)>> {
    let mut wanted: HashMap<u64, Vec<(usize, TraceId)>> = HashMap::new();
    for (place, id) in ids.iter().enumerate() {
        wanted.entry(id.hash()).or_default().push((place, *id));
    }
    wanted
}

/// The rows of the wanted traces, each with its trace's place.
fn rows_of(batch: &SpanBatch, wanted: &HashMap<u64, Vec<(usize, TraceId)>>) -> Vec<(usize, usize)> {
    let place = |hash: u64, id: TraceId| {
        wanted
            .get(&hash)
            .and_then(|ids| ids.iter().find(|(_, wanted)| *wanted == id))
            .map(|(place, _)| *place)
    };
    // Most questions are for one trace: comparing hashes takes less than looking each of them up.
    let only = wanted.keys().next().filter(|_| wanted.len() == 1);
    let rows = batch.rows.iter().enumerate();
    rows.filter(|(_, row)| only.is_none_or(|only| row.hash == *only))
        .filter_map(|(number, row)| Some((place(row.hash, row.trace_id)?, number)))
        .collect()
}

/// The blocks that may hold spans of the traces, each with the traces' places.
fn blocks_of(query: &Query, ids: &[TraceId], reach: Reach) -> Result<Vec<Wanted>, StorageError> {
    let mut blocks: BTreeMap<(u32, BlockId), Wanted> = BTreeMap::new();
    let hashes: Vec<u64> = ids.iter().map(TraceId::hash).collect();
    let found = query.index.blocks_of_traces(&query.view, query.tenant(), &hashes)?;
    for ((place, id), found) in ids.iter().enumerate().zip(found) {
        for block in found {
            if reach == Reach::Extent && !query.is_in_extent(block.epoch(), id.hash()) {
                continue;
            }
            let (_, wanted) = blocks
                .entry((block.day, block.id))
                .or_insert_with(|| (block, Vec::new()));
            wanted.push((place, *id));
        }
    }
    Ok(shared_out(blocks.into_values().collect(), query.pool.threads()))
}

/// Fewer traces of a block are not worth another thread.
const MIN_SHARE: usize = 4;

/// Cuts what is wanted of blocks so that `threads` have about as much to read each. Traces that lie near each other stay
/// together: rows are ordered by hash.
fn shared_out(blocks: Vec<Wanted>, threads: usize) -> Vec<Wanted> {
    let traces: usize = blocks.iter().map(|(_, wanted)| wanted.len()).sum();
    let share = traces.div_ceil(threads.max(1)).max(MIN_SHARE);
    let mut shares = Vec::with_capacity(blocks.len() + threads);
    for (block, mut wanted) in blocks {
        wanted.sort_unstable_by_key(|(_, id)| id.hash());
        shares.extend(wanted.chunks(share).map(|part| (block.clone(), part.to_vec())));
    }
    shares
}

/// Traces on their way out of blocks: what is made of the batch of each block, and memory that is reserved for it.
struct Reading<T> {
    query: Arc<Query>,
    blocks: Vec<Wanted>,
    /// How many times as large as the batch it is
    growth: usize,
    read: Mutex<(Vec<T>, usize)>,
}

/// Rows of a batch that follow each other, and the place of their trace.
type Run = (Range<u32>, usize);

impl<T: Default> Reading<T> {
    /// Reads all wanted traces of one block.
    fn block(
        &self,
        part: usize,
        make: impl FnOnce(SpanBatch, Vec<Run>) -> Result<T, StorageError>,
    ) -> Result<ControlFlow<()>, StorageError> {
        let Some((block, wanted)) = self.blocks.get(part) else {
            return Ok(ControlFlow::Break(()));
        };
        let query = &self.query;
        let (made, bytes) = query.read_whole_block(block, |rows| {
            let mut ranges: Vec<Run> = Vec::with_capacity(wanted.len());
            for (place, id) in wanted {
                let mut found = rows.trace_rows(query.tenant(), *id)?;
                if let Some(current) = rows.within() {
                    found.retain(|row| current.contains(*row));
                }
                let runs = found.chunk_by(|row, next| row + 1 == *next);
                ranges.extend(runs.filter_map(|run| Some((*run.first()?..run.last()? + 1, *place))));
            }
            if ranges.is_empty() {
                return Ok((T::default(), 0));
            }
            ranges.sort_unstable_by_key(|(range, _)| range.start);
            let read: Vec<Range<u32>> = ranges.iter().map(|(range, _)| range.clone()).collect();
            let batch = rows.read_rows(&read)?;
            let bytes = batch.memory_bytes() * self.growth;
            query.context.reserve(bytes, "reading traces")?;
            query.count_block();
            Ok((make(batch, ranges)?, bytes))
        })?;
        let mut all = self.read.lock();
        all.0.push(made);
        all.1 += bytes;
        Ok(ControlFlow::Continue(()))
    }
}

/// What `make` makes of the batches with the traces' rows in blocks, and how much memory is reserved for it.
fn from_blocks<T: Default + Send + 'static>(
    query: &Arc<Query>,
    blocks: Vec<Wanted>,
    growth: usize,
    make: impl Fn(SpanBatch, Vec<Run>) -> Result<T, StorageError> + Send + Sync + 'static,
) -> Result<(Vec<T>, usize), StorageError> {
    let reading = Arc::new(Reading {
        query: query.clone(),
        blocks,
        growth,
        read: Mutex::default(),
    });
    let shared = reading.clone();
    fanout::for_each(&query.pool, query.pool.threads(), reading.blocks.len(), move |part| {
        shared.block(part, &make)
    })?;
    let read = std::mem::take(&mut *reading.read.lock());
    Ok(read)
}

/// The spans of a batch that was read from `ranges`, trace by trace.
fn spans(batch: &SpanBatch, ranges: &[Run], resources: &SharedResources) -> Result<Spans, StorageError> {
    let mut reader = SpanReader::sharing(batch, resources);
    let mut first = 0;
    let mut parts = Vec::with_capacity(ranges.len());
    for (range, place) in ranges {
        let rows = first..first + range.len();
        first = rows.end;
        parts.push((*place, rows.map(|row| reader.span(row)).collect::<Result<_, _>>()?));
    }
    Ok(parts)
}
