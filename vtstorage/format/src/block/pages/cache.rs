//! A size-limited cache of decoded pages and whole columns that is shared by all queries. It avoids repeatedly decoding
//! frequently viewed traces, the newest blocks (where every search starts) and the columns of repeated aggregations.
//! Because blocks are immutable, it also holds computed results, such as the groups that a query found in a block.

use super::spill::SpillIndex;
use crate::block::layout::TableLayout;
use crate::block::slot_rows::{SlotMinutes, SlotRows};
use crate::block::spilled_keys::SpilledKeys;
use crate::block::usage::{BlockUsage, GroupedUsage};
use crate::block::{BlockId, ChunkId};
use crate::compact_ints::CompactInts;
use crate::rows::{RankedRows, StringList};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::any::Any;
use std::ops::Range;
use std::sync::Arc;

/// A decoded page and the range of value indexes that it covers.
#[derive(Clone, Debug)]
pub(in crate::block) struct DecodedPage<T> {
    pub(in crate::block) values: Range<u32>,
    pub(in crate::block) data: Arc<T>,
}

/// A value in the page cache.
#[derive(Clone, Debug)]
pub(in crate::block) enum PageCacheEntry {
    Ints(DecodedPage<CompactInts>),
    Strings(DecodedPage<StringList>),
    Layout(Arc<TableLayout>),
    SpilledKeys(Arc<SpilledKeys>),
    SpillIndex(Arc<SpillIndex>),
    Slots(Arc<SlotRows>),
    Minutes(Arc<SlotMinutes>),
    /// All integers of a stream, or integers derived from them.
    AllInts(CompactInts),
    /// All strings of a stream.
    AllStrings(Arc<StringList>),
    /// A set of rows, such as those that have a value in a column.
    Rows(Arc<RankedRows>),
    /// The index of the first value of each page of a segment.
    PageStarts(Arc<[u32]>),
    /// A value that a query computed from the block, and its size in bytes.
    Computed(Arc<dyn Any + Send + Sync>, usize),
    Usage(Arc<BlockUsage>),
    GroupedUsage(Arc<GroupedUsage>),
}

/// Identifies a cache entry within a block. Stream numbers are those in the block's header.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(in crate::block) enum PageCacheKey {
    /// The page of `stream` that starts at value `first`.
    Page { stream: u16, first: u32 },
    /// The index of the first value of each page of a segment.
    PageStarts(ChunkId),
    /// All values of a stream.
    WholeStream(u16),
    /// Integers derived from a whole stream: services from resource indexes, or absolute times from start offsets.
    Derived(u16),
    /// The first pages of [`Self::WholeStream`] or [`Self::Derived`].
    Prefix { stream: u16, is_derived: bool },
    /// The layout of a table, identified by the layout's stream.
    Layout(u16),
    /// The keys of a table's spill column, identified by the layout's stream.
    SpilledKeys(u16),
    /// The index of a table's whole spill column, identified by the layout's stream.
    SpillIndex(u16),
    /// The rows of a table that have a value in `column`. The table is identified by its shape stream.
    RowsWithColumn { shapes: u16, column: u16 },
    /// The rows whose value in a stream is 0.
    Zeros(u16),
    /// The row range of each slot, for the tenant that starts at `first_row`.
    Slots { first_row: u32 },
    /// Span counts by slot and minute, for the tenant that starts at `first_row`.
    Minutes { first_row: u32 },
    /// The minutes of the spans that start exactly on a minute boundary, for the tenant that starts at `first_row`.
    MinuteBoundaryStarts { first_row: u32 },
    /// A value that a query computed, identified by a hash of all its inputs.
    Computed { key: [u64; 2] },
    /// The storage usage of the block.
    Usage,
    /// Storage usage as grouped by a query, identified by a hash of all the query's inputs.
    GroupedUsage { query_hash: [u64; 2] },
}

#[derive(Clone, Debug)]
struct PageCacheWeighter;

impl Weighter<(BlockId, PageCacheKey), PageCacheEntry> for PageCacheWeighter {
    fn weight(&self, _: &(BlockId, PageCacheKey), page: &PageCacheEntry) -> u64 {
        let size = match page {
            PageCacheEntry::Ints(page) => page.data.memory_bytes(),
            PageCacheEntry::Strings(page) => page.data.memory_bytes(),
            PageCacheEntry::Layout(layout) => layout.memory_bytes(),
            PageCacheEntry::SpilledKeys(keys) => keys.memory_bytes(),
            PageCacheEntry::SpillIndex(index) => index.memory_bytes(),
            PageCacheEntry::PageStarts(page_starts) => size_of_val::<[u32]>(page_starts),
            PageCacheEntry::Slots(slot_rows) => slot_rows.memory_bytes(),
            PageCacheEntry::Minutes(minutes) => minutes.memory_bytes(),
            PageCacheEntry::AllInts(numbers) => numbers.memory_bytes(),
            PageCacheEntry::AllStrings(texts) => texts.memory_bytes(),
            PageCacheEntry::Rows(rows) => rows.memory_bytes(),
            PageCacheEntry::Computed(_, bytes) => *bytes,
            PageCacheEntry::Usage(usage) => usage.memory_bytes(),
            PageCacheEntry::GroupedUsage(usage) => usage.memory_bytes(),
        };
        size as u64 + ENTRY_OVERHEAD_BYTES
    }
}

/// Approximate memory overhead of an entry.
const ENTRY_OVERHEAD_BYTES: u64 = 128;
/// Approximate size of a page, used to estimate the initial number of entries.
const TYPICAL_PAGE_BYTES: u64 = 8 << 10;

/// The shared cache of decoded pages for all blocks.
pub struct PageCache {
    pages: Cache<(BlockId, PageCacheKey), PageCacheEntry, PageCacheWeighter>,
}

impl PageCache {
    /// Creates a cache with a capacity of `bytes`.
    pub fn new(bytes: u64) -> Self {
        let items = usize::try_from(bytes / TYPICAL_PAGE_BYTES)
            .unwrap_or(usize::MAX)
            .max(16);
        Self {
            pages: Cache::with_weighter(items, bytes, PageCacheWeighter),
        }
    }

    /// Returns the capacity in bytes.
    pub fn capacity(&self) -> u64 {
        self.pages.capacity()
    }

    pub fn set_capacity(&self, bytes: u64) {
        self.pages.set_capacity(bytes);
    }

    /// Returns the total size of all entries in bytes.
    pub fn bytes(&self) -> u64 {
        self.pages.weight()
    }

    pub(in crate::block) fn get(&self, block: BlockId, key: PageCacheKey) -> Option<PageCacheEntry> {
        self.pages.get(&(block, key))
    }

    pub(in crate::block) fn insert(&self, block: BlockId, key: PageCacheKey, page: PageCacheEntry) {
        self.pages.insert((block, key), page);
    }
}
