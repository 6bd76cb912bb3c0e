//! Numbers the traces that are evaluated together, in the order of their hashes, which is the order of rows in a block.

use common_model::ids::TraceId;
use common_model::invariant::DebugUnwrap;
use std::sync::Arc;
use vtstorage_format::block::StoredBlock;

/// Traces to evaluate. The list may contain duplicates.
#[derive(Clone)]
pub(in crate::leaf) struct FoundTraces {
    pub(in crate::leaf) ids: Vec<TraceId>,
    /// A block that has all of them, if one is known. Its neighbors have most of their other spans.
    pub(in crate::leaf) origin: Option<Arc<StoredBlock>>,
}

impl FoundTraces {
    pub(in crate::leaf) fn anywhere(ids: &[TraceId]) -> Vec<Self> {
        let ids = ids.to_vec();
        vec![Self { ids, origin: None }]
    }
}

/// Distinct traces, with an index by the leading bits of their hashes. The number of a trace is its index in `ids`.
/// Looking up the traces of a block reads memory in ascending order, which a hash map would not.
pub(in crate::leaf) struct NumberedTraces {
    pub(in crate::leaf) ids: Vec<TraceId>,
    hashes: Vec<u64>,
    /// The position of the first hash of each bucket, followed by the number of hashes.
    bucket_starts: Vec<u32>,
    shift: u32,
    /// For each trace, an index into `origins`.
    origin_indexes: Vec<u32>,
    pub(super) origins: Vec<Option<Arc<StoredBlock>>>,
}

impl NumberedTraces {
    pub(in crate::leaf) fn new(found: Vec<FoundTraces>) -> Self {
        let mut traces = Vec::with_capacity(found.iter().map(|found| found.ids.len()).sum());
        let mut origins = Vec::with_capacity(found.len());
        for (index, FoundTraces { ids, origin }) in (0..).zip(found) {
            traces.extend(ids.into_iter().map(|id| (id.hash(), id, index)));
            origins.push(origin);
        }
        // The stable sort merges the lists, which blocks return in this order.
        traces.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| a.1.cmp(&b.1)));
        traces.dedup_by_key(|(_, id, _)| *id);

        let hashes: Vec<u64> = traces.iter().map(|(hash, ..)| *hash).collect();
        let buckets = hashes.len().max(2).next_power_of_two();
        let shift = u64::BITS - buckets.ilog2();
        let mut bucket_starts = vec![0; buckets + 1];
        for hash in &hashes {
            if let Some(count) = bucket_starts.get_mut((hash >> shift) as usize + 1) {
                *count += 1;
            }
        }
        let mut total = 0;
        for start in &mut bucket_starts {
            total += *start;
            *start = total;
        }
        Self {
            ids: traces.iter().map(|(_, id, _)| *id).collect(),
            hashes,
            bucket_starts,
            shift,
            origin_indexes: traces.iter().map(|(.., origin)| *origin).collect(),
            origins,
        }
    }

    pub(in crate::leaf) fn len(&self) -> u32 {
        self.ids.len() as u32
    }

    pub(in crate::leaf) fn id(&self, trace: u32) -> TraceId {
        self.ids.get(trace as usize).copied().debug_unwrap_or_default()
    }

    pub(in crate::leaf) fn hash(&self, trace: u32) -> u64 {
        self.hashes.get(trace as usize).copied().debug_unwrap_or_default()
    }

    /// Returns the position of a trace's origin in [`Self::origins`].
    pub(super) fn origin_index(&self, trace: u32) -> usize {
        let index = self.origin_indexes.get(trace as usize);
        index.copied().debug_unwrap_or_default() as usize
    }

    /// Returns the hashes that share the leading bits of `hash`, and the number of the first.
    #[inline]
    pub(super) fn bucket(&self, hash: u64) -> (u32, &[u64]) {
        let bucket = (hash >> self.shift) as usize;
        match self.bucket_starts.get(bucket..bucket + 2) {
            Some(&[start, end]) => (
                start,
                self.hashes.get(start as usize..end as usize).debug_unwrap_or_default(),
            ),
            _ => (0, &[]),
        }
    }

    /// Returns the number of the trace with this id and its hash.
    #[inline]
    pub(in crate::leaf) fn number(&self, id: &TraceId, hash: u64) -> Option<u32> {
        let (first, candidates) = self.bucket(hash);
        // Nearly all buckets have no more than one hash, unless the traces are a sample.
        let start = match candidates {
            [] | [_] => 0,
            _ => candidates.partition_point(|other| *other < hash),
        };
        let equal = candidates.iter().skip(start).take_while(|other| **other == hash);
        let mut numbers = first + start as u32..first + (start + equal.count()) as u32;
        numbers.find(|number| self.ids.get(*number as usize) == Some(id))
    }
}
