//! In which blocks many traces lie. Each block is asked once for all of them: that takes less than looking each trace up.

use super::kinship::Kinship;
use crate::engine::block::{BlockRows, StoredBlock};
use crate::engine::error::StorageError;
use crate::leaf::fanout;
use crate::leaf::query::Query;
use common::ids::TraceId;
use parking_lot::Mutex;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

/// The rows that a trace has in a block, from `first` to before `end`. Traces and blocks are named by their numbers.
#[derive(Clone, Copy, Debug)]
struct TraceRows {
    trace: u32,
    block: u32,
    first: u32,
    end: u32,
    /// The trace is not found if these are all of its spans
    is_hopeless: bool,
}

/// Ids with their hashes, by which they are ordered.
pub(super) type Hashed = Vec<(u64, TraceId)>;

/// Where traces lie in blocks.
pub(super) struct Places {
    blocks: Vec<Arc<StoredBlock>>,
    /// In the order of traces
    all: Vec<TraceRows>,
}

/// What blocks are asked, and what they have.
struct Asked {
    traces: Hashed,
    blocks: Vec<Arc<StoredBlock>>,
    kinship: Option<Arc<Kinship>>,
    found: Mutex<Vec<TraceRows>>,
}

impl Places {
    /// Where `traces` lie; `None` where there are too few of them for so many blocks. Those that `kinship` rules out are no longer
    /// among them, unless spans of theirs are elsewhere: `is_in_heads` tells of these.
    pub(super) fn find(
        query: &Arc<Query>,
        traces: &mut Hashed,
        kinship: Option<&Arc<Kinship>>,
        is_in_heads: impl Fn(TraceId) -> bool,
    ) -> Result<Option<Self>, StorageError> {
        let blocks = query.all_blocks();
        if traces.len() < blocks.len() * query.index.traces_per_block() {
            return Ok(None);
        }
        let asked = Arc::new(Asked {
            traces: std::mem::take(traces),
            blocks,
            kinship: kinship.cloned(),
            found: Mutex::default(),
        });
        let (shared, own) = (asked.clone(), query.clone());
        fanout::for_each(&query.pool, query.pool.threads(), asked.blocks.len(), move |block| {
            shared.ask(&own, block)
        })?;
        let mut all = std::mem::take(&mut *asked.found.lock());
        all.sort_unstable_by_key(|place| (place.trace, place.block));
        let mut kept = Self {
            blocks: asked.blocks.clone(),
            all: Vec::with_capacity(all.len()),
        };
        let mut left = all.as_slice();
        for (number, trace) in (0..).zip(&asked.traces) {
            let (places, rest) = left.split_at(left.iter().take_while(|place| place.trace == number).count());
            left = rest;
            if !matches!(places, [only] if only.is_hopeless && !is_in_heads(trace.1)) {
                let trace_number = traces.len() as u32;
                let renamed = |place: &TraceRows| TraceRows {
                    trace: trace_number,
                    ..*place
                };
                kept.all.extend(places.iter().map(renamed));
                traces.push(*trace);
            }
        }
        Ok(Some(kept))
    }

    /// Calls `each` with the places of some traces: the block, the rows there, and the number of the trace.
    pub(super) fn of(&self, traces: Range<u32>, mut each: impl FnMut(&Arc<StoredBlock>, Range<u32>, u32)) {
        let first = self.all.partition_point(|place| place.trace < traces.start);
        let places = self.all.get(first..).unwrap_or_default().iter();
        for place in places.take_while(|place| place.trace < traces.end) {
            if let Some(block) = self.blocks.get(place.block as usize) {
                each(block, place.first..place.end, place.trace);
            }
        }
    }
}

impl Asked {
    /// Adds the places of traces in one block.
    fn ask(&self, query: &Query, number: usize) -> Result<ControlFlow<()>, StorageError> {
        let Some(block) = self.blocks.get(number) else {
            return Ok(ControlFlow::Break(()));
        };
        let mut found = query.read_whole_block(block, |rows| self.places(query, rows, number as u32))?;
        found.retain(|place| {
            let trace = self.traces.get(place.trace as usize);
            trace.is_some_and(|(hash, _)| query.is_in_extent(block.epoch(), *hash))
        });
        self.found.lock().extend(found);
        Ok(ControlFlow::Continue(()))
    }

    fn places(&self, query: &Query, rows: &mut BlockRows<'_>, block: u32) -> Result<Vec<TraceRows>, StorageError> {
        let known = rows.traces(query.tenant())?;
        let mut found = Vec::new();
        // Both are in the order of hashes.
        let mut left = (0..).zip(&self.traces).peekable();
        for (id, rows) in &known {
            let hash = id.hash();
            while left.next_if(|(_, (before, _))| *before < hash).is_some() {}
            let same = left.clone().take_while(|(_, (other, _))| *other == hash);
            let places = same.filter(|(_, (_, other))| other == id).map(|(trace, _)| TraceRows {
                trace,
                block,
                first: rows.start,
                end: rows.end,
                is_hopeless: false,
            });
            found.extend(places);
        }
        if let Some(kinship) = self.kinship.as_ref().filter(|_| !found.is_empty()) {
            let traces: Vec<Range<u32>> = found.iter().map(|place| place.first..place.end).collect();
            let hopeless = kinship.rules_out(query, rows, &traces)?;
            let places = found.iter_mut().zip(hopeless);
            places.for_each(|(place, is_hopeless)| place.is_hopeless = is_hopeless);
        }
        Ok(found)
    }
}
