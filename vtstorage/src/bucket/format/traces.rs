//! Which blocks of an object have a trace. An entry is 8 bytes: the upper 48 bits of the trace's hash, then the block's number.
//! Entries ascend, and are cut into pages, so that a trace is looked up by one small read.

use super::ObjectEntry;
use super::Piece;

/// Entries of a page.
pub(super) const PAGE: usize = 1_024;

/// The bits of an entry that number the block.
const BLOCK: u64 = 0xffff;

/// What entries have of a hash.
pub(in crate::bucket) fn key_of(hash: u64) -> u64 {
    hash & !BLOCK
}

pub(super) fn entry(hash: u64, block: usize) -> u64 {
    key_of(hash) | (block as u64 & BLOCK)
}

/// Key and block of each entry of a page.
pub(in crate::bucket) fn entries_of(page: &[u8]) -> impl Iterator<Item = (u64, usize)> + '_ {
    page.as_chunks::<8>().0.iter().map(parse)
}

/// The blocks that may have a trace, as far as this page tells.
pub(in crate::bucket) fn blocks_in(page: &[u8], hash: u64) -> impl Iterator<Item = usize> + '_ {
    let ((entries, _), key) = (page.as_chunks::<8>(), key_of(hash));
    let first = entries.partition_point(|entry| parse(entry).0 < key);
    let from_first = entries.iter().skip(first).map(parse);
    from_first.map_while(move |(own, block)| (own == key).then_some(block))
}

fn parse(entry: &[u8; 8]) -> (u64, usize) {
    let entry = u64::from_le_bytes(*entry);
    (key_of(entry), (entry & BLOCK) as usize)
}

impl ObjectEntry {
    /// The pages that may have entries of a trace: hardly ever more than one.
    pub(in crate::bucket) fn pages_of(&self, hash: u64) -> impl Iterator<Item = Piece> + '_ {
        let up_to = |entry: u64| self.traces.partition_point(|(first, _)| *first <= entry);
        let pages = self
            .traces
            .get(up_to(key_of(hash)).saturating_sub(1)..up_to(hash | BLOCK));
        pages.unwrap_or_default().iter().map(|(_, page)| *page)
    }
}
