//! Numbers the traces that are evaluated together, in the order of their hashes, which is the order of rows in a block.

use crate::leaf::fragments::TraceHashes;
use common_model::ids::TraceId;
use std::sync::Arc;
use vtstorage_format::block::StoredBlock;

/// Traces to evaluate. The list may contain duplicates.
pub(super) struct FoundTraces {
    pub(super) ids: Vec<TraceId>,
    /// A block that has all of them, if one is known. Its neighbors have most of their other spans.
    pub(super) origin: Option<Arc<StoredBlock>>,
}

impl FoundTraces {
    pub(super) fn anywhere(ids: &[TraceId]) -> Vec<Self> {
        let ids = ids.to_vec();
        vec![Self { ids, origin: None }]
    }
}

/// Distinct traces. The number of a trace is its index in `ids`.
pub(super) struct NumberedTraces {
    pub(super) ids: Vec<TraceId>,
    pub(super) hashes: TraceHashes,
    /// For each trace, an index into `origins`.
    pub(super) origin_indexes: Vec<u32>,
    pub(super) origins: Vec<Option<Arc<StoredBlock>>>,
}

impl NumberedTraces {
    pub(super) fn new(found: Vec<FoundTraces>) -> Self {
        let mut traces = Vec::with_capacity(found.iter().map(|found| found.ids.len()).sum());
        let mut origins = Vec::with_capacity(found.len());
        for (index, FoundTraces { ids, origin }) in (0..).zip(found) {
            traces.extend(ids.into_iter().map(|id| (id.hash(), id, index)));
            origins.push(origin);
        }
        // The stable sort merges the lists, which blocks return in this order.
        traces.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| a.1.cmp(&b.1)));
        traces.dedup_by_key(|(_, id, _)| *id);
        Self {
            ids: traces.iter().map(|(_, id, _)| *id).collect(),
            hashes: TraceHashes::from_sorted(traces.iter().map(|(hash, ..)| *hash).collect()),
            origin_indexes: traces.iter().map(|(.., origin)| *origin).collect(),
            origins,
        }
    }

    pub(super) fn len(&self) -> u32 {
        self.ids.len() as u32
    }

    /// Returns the number of the trace with this id and its hash.
    #[inline]
    pub(super) fn number(&self, id: &TraceId, hash: u64) -> Option<u32> {
        let mut numbers = self.hashes.numbers(hash);
        numbers.find(|number| self.ids.get(*number as usize) == Some(id))
    }
}
