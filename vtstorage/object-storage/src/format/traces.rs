//! The trace index of an object, which maps a trace to the blocks that contain it. An entry has 8 bytes: the upper 48
//! bits of the trace's hash, then the block number. Entries are sorted and split into pages, so that a lookup needs one
//! small read.

use super::{ObjectEntry, ObjectPiece};

/// Number of entries per page.
pub(super) const ENTRIES_PER_PAGE: usize = 1_024;

/// The bits of an entry that hold the block number.
const BLOCK_NUMBER_MASK: u64 = 0xffff;

/// Returns the part of a trace hash that index entries store.
pub(crate) fn trace_key(hash: u64) -> u64 {
    hash & !BLOCK_NUMBER_MASK
}

pub(super) fn entry(hash: u64, block: usize) -> u64 {
    trace_key(hash) | (block as u64 & BLOCK_NUMBER_MASK)
}

/// Returns the key and block number of each entry of a page.
pub(crate) fn page_entries(page: &[u8]) -> impl Iterator<Item = (u64, usize)> + '_ {
    page.as_chunks::<8>().0.iter().map(parse)
}

/// Returns the blocks that may contain a trace, according to this page.
pub(crate) fn candidate_blocks(page: &[u8], hash: u64) -> impl Iterator<Item = usize> + '_ {
    let (entries, _) = page.as_chunks::<8>();
    let key = trace_key(hash);
    let first = entries.partition_point(|entry| parse(entry).0 < key);
    let from_first = entries.iter().skip(first).map(parse);
    from_first.map_while(move |(entry_key, block)| (entry_key == key).then_some(block))
}

fn parse(entry: &[u8; 8]) -> (u64, usize) {
    let entry = u64::from_le_bytes(*entry);
    (trace_key(entry), (entry & BLOCK_NUMBER_MASK) as usize)
}

impl ObjectEntry {
    /// Returns the pages that may have entries for a trace. There is rarely more than one.
    pub(crate) fn pages_for_trace(&self, hash: u64) -> impl Iterator<Item = ObjectPiece> + '_ {
        let up_to = |entry: u64| self.traces.partition_point(|(first, _)| *first <= entry);
        let pages = self
            .traces
            .get(up_to(trace_key(hash)).saturating_sub(1)..up_to(hash | BLOCK_NUMBER_MASK));
        pages.unwrap_or_default().iter().map(|(_, page)| *page)
    }
}
