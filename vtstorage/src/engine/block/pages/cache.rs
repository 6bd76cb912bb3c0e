//! Decoded pages and whole columns that several queries share, within a budget. Traces that people look at, the newest
//! blocks that every search begins with, and the columns of repeated statistics are decoded once. So is what takes more than reading:
//! the groups that a query found in a block, which never changes.

use super::spill::SpillIndex;
use crate::engine::block::layout::Layout;
use crate::engine::block::slot_rows::{SlotMinutes, SlotRows};
use crate::engine::block::spilled_keys::SpilledKeys;
use crate::engine::block::weights::{BlockWeights, GroupWeights};
use crate::engine::block::{BlockId, ChunkId};
use crate::engine::codec::Unpacker;
use crate::engine::numbers::Numbers;
use crate::engine::rows::{RankedRows, Texts};
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::any::Any;
use std::ops::Range;
use std::sync::Arc;

/// A decoded page and the numbers of its values.
#[derive(Clone, Debug)]
pub(in crate::engine::block) struct Page<T> {
    pub(in crate::engine::block) values: Range<u32>,
    pub(in crate::engine::block) data: Arc<T>,
}

/// What is kept.
#[derive(Clone, Debug)]
pub(in crate::engine::block) enum Cached {
    Ints(Page<Numbers>),
    Texts(Page<Texts>),
    Layout(Arc<Layout>),
    SpilledKeys(Arc<SpilledKeys>),
    SpillIndex(Arc<SpillIndex>),
    Slots(Arc<SlotRows>),
    Minutes(Arc<SlotMinutes>),
    /// All numbers of a stream, or what is made of them
    Numbers(Numbers),
    /// All texts of a stream
    AllTexts(Arc<Texts>),
    /// The rows that have a column
    Rows(Arc<RankedRows>),
    /// The first value of each page of a segment
    Firsts(Arc<[u32]>),
    /// A value that a query computed from the block, and its size in bytes
    Computed(Arc<dyn Any + Send + Sync>, usize),
    Weights(Arc<BlockWeights>),
    GroupWeights(Arc<GroupWeights>),
}

/// Names what is kept of a block. Streams are those that its header names.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(in crate::engine::block) enum PageKey {
    /// The page of a stream that begins with a value
    Page { stream: u16, first: u32 },
    /// The first value of each page of a segment
    Firsts(ChunkId),
    /// All values of a stream
    Whole(u16),
    /// What is made of all numbers of a stream: of resources their services, of starts the times
    Derived(u16),
    /// The layout of a table, by the layout's stream
    Layout(u16),
    /// The keys of a table's spill column, by the layout's stream
    SpilledKeys(u16),
    /// The index of a table's whole spill column, by the layout's stream
    SpillIndex(u16),
    /// The rows of a table that have a column; the table by the stream of its shapes
    RowsHaving { shapes: u16, column: u16 },
    /// The rows that have 0 in a stream
    Zeros(u16),
    /// Where the rows of each slot lie, of the tenant that begins at a row
    Slots { first_row: u32 },
    /// The spans of such a tenant by slot and minute
    Minutes { first_row: u32 },
    /// The minutes at whose very beginning spans of such a tenant start
    MinutesBegun { first_row: u32 },
    /// A value that a query computed, by a hash of all its inputs
    Computed { key: [u64; 2] },
    /// Whose its bytes are
    Weights,
    /// The same as a query found it, by a hash of all that it asked
    GroupWeights { question: [u64; 2] },
}

#[derive(Clone, Debug)]
struct BySize;

impl Weighter<(BlockId, PageKey), Cached> for BySize {
    fn weight(&self, _: &(BlockId, PageKey), page: &Cached) -> u64 {
        let size = match page {
            Cached::Ints(page) => page.data.size(),
            Cached::Texts(page) => page.data.size(),
            Cached::Layout(layout) => layout.size(),
            Cached::SpilledKeys(keys) => keys.size(),
            Cached::SpillIndex(index) => index.size(),
            Cached::Firsts(firsts) => size_of_val::<[u32]>(firsts),
            Cached::Slots(slots) => slots.size(),
            Cached::Minutes(minutes) => minutes.size(),
            Cached::Numbers(numbers) => numbers.size(),
            Cached::AllTexts(texts) => texts.size(),
            Cached::Rows(rows) => rows.size(),
            Cached::Computed(_, bytes) => *bytes,
            Cached::Weights(weights) => weights.size(),
            Cached::GroupWeights(weights) => weights.size(),
        };
        size as u64 + ENTRY
    }
}

/// About what an entry takes beside its page.
const ENTRY: u64 = 128;
/// About the size of a page, for the first size of the cache's table.
const TYPICAL: u64 = 8 << 10;

/// Decoded pages of all blocks, and what decodes pages.
pub struct PageCache {
    pages: Cache<(BlockId, PageKey), Cached, BySize>,
    /// Making one costs more than a page
    unpackers: Mutex<Vec<Unpacker>>,
}

/// Unpackers that are kept while nobody needs them.
const MOST_UNPACKERS: usize = 16;

impl PageCache {
    /// Keeps up to `bytes` of pages.
    pub fn new(bytes: u64) -> Self {
        let items = usize::try_from(bytes / TYPICAL).unwrap_or(usize::MAX).max(16);
        Self {
            pages: Cache::with_weighter(items, bytes, BySize),
            unpackers: Mutex::default(),
        }
    }

    /// Bytes that it keeps at most.
    pub fn capacity(&self) -> u64 {
        self.pages.capacity()
    }

    /// Bytes of all pages in it.
    pub fn bytes(&self) -> u64 {
        self.pages.weight()
    }

    pub(in crate::engine::block) fn get(&self, block: BlockId, key: PageKey) -> Option<Cached> {
        self.pages.get(&(block, key))
    }

    pub(in crate::engine::block) fn insert(&self, block: BlockId, key: PageKey, page: Cached) {
        self.pages.insert((block, key), page);
    }

    /// An unpacker for one request.
    pub(in crate::engine::block) fn unpacker(&self) -> Unpacker {
        self.unpackers.lock().pop().unwrap_or_default()
    }

    /// Keeps an unpacker for other requests.
    pub(in crate::engine::block) fn keep(&self, unpacker: Unpacker) {
        let mut unpackers = self.unpackers.lock();
        if unpacker.is_ready() && unpackers.len() < MOST_UNPACKERS {
            unpackers.push(unpacker);
        }
    }
}
