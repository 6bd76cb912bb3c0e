//! Reads and decodes the pages of one block for one query. Each segment is read at most once, and each page is decoded
//! at most once or taken from the shared page cache.

pub(super) mod cache;
mod pooled;
pub(super) mod prefetch;
pub(super) mod selection;
mod sizes;
pub(super) mod spill;
mod whole;

use crate::block::header::{ColumnMeta, TableMeta};
use crate::block::layout::TableLayout;
use crate::block::spilled_keys::SpilledKeys;
use crate::block::{Block, CachePolicy, ChunkId, membership};
use crate::codec::ints::{IntDecoder, IntEncoding};
use crate::codec::strings::StringEncoding;
use crate::codec::{FixedStream, IntStream, PAGE_VALUES, PageSegment, StreamSegments, StringStream};
use crate::compact_ints::CompactInts;
use crate::rows::StringList;
use bytes::Bytes;
use cache::{DecodedPage, PageCacheEntry, PageCacheKey};
use hashbrown::HashMap;
use spill::SpillIndex;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Reads the pages of one block and retains them for the duration of a query.
pub(in crate::block) struct PageReader<'b> {
    block: &'b Block,
    cache_policy: CachePolicy,
    chunks: HashMap<ChunkId, Bytes>,
    segments: HashMap<ChunkId, PageSegment>,
    decoders: HashMap<u16, IntDecoder>,
    /// Decoded pages, keyed by stream and by the index of the page's first value.
    ints: HashMap<(u16, u32), DecodedPage<CompactInts>>,
    strings: HashMap<(u16, u32), DecodedPage<StringList>>,
    /// For each segment of a string stream, the index of the first value of each page.
    page_starts: HashMap<ChunkId, Arc<[u32]>>,
    layouts: HashMap<u16, Arc<TableLayout>>,
    /// The shape code of each row of a table, keyed by the shape stream.
    shapes: HashMap<u16, CompactInts>,
    /// Keyed by the stream of the table's layout.
    spilled_keys: HashMap<u16, Arc<SpilledKeys>>,
    spill_indexes: HashMap<u16, Arc<SpillIndex>>,
    bytes_read: u64,
}

impl<'b> PageReader<'b> {
    pub(in crate::block) fn new(block: &'b Block, cache_policy: CachePolicy) -> Self {
        Self {
            block,
            cache_policy,
            chunks: HashMap::new(),
            segments: HashMap::new(),
            decoders: HashMap::new(),
            ints: HashMap::new(),
            strings: HashMap::new(),
            page_starts: HashMap::new(),
            layouts: HashMap::new(),
            shapes: HashMap::new(),
            spilled_keys: HashMap::new(),
            spill_indexes: HashMap::new(),
            bytes_read: 0,
        }
    }

    /// Returns the number of chunk bytes read so far.
    pub(in crate::block) fn bytes_read(&self) -> u64 {
        self.bytes_read
    }

    /// Reads a segment whose pages are not cached in decoded form, so the chunk itself may be cached.
    fn segment(&mut self, segments: &StreamSegments, chunk: ChunkId) -> Result<PageSegment, StorageError> {
        self.read_segment(segments, chunk, self.cache_policy)
    }

    /// Reads a segment whose pages are cached in decoded form.
    fn segment_for_decoding(&mut self, segments: &StreamSegments, chunk: ChunkId) -> Result<PageSegment, StorageError> {
        self.read_segment(segments, chunk, self.decoded_chunk_policy())
    }

    /// Returns the cache policy for chunks whose pages are cached in decoded form. Caching both would store the data
    /// twice.
    fn decoded_chunk_policy(&self) -> CachePolicy {
        match self.block.chunks.page_cache() {
            Some(_) => CachePolicy::NoFill,
            None => self.cache_policy,
        }
    }

    fn read_segment(
        &mut self,
        segments: &StreamSegments,
        chunk: ChunkId,
        cache_policy: CachePolicy,
    ) -> Result<PageSegment, StorageError> {
        if let Some(segment) = self.segments.get(&chunk) {
            return Ok(segment.clone());
        }
        let segment = PageSegment::new(segments.read(chunk, |chunk| self.chunk(chunk, cache_policy))?)?;
        self.segments.insert(chunk, segment.clone());
        Ok(segment)
    }

    fn chunk(&mut self, chunk: ChunkId, cache_policy: CachePolicy) -> Result<Bytes, StorageError> {
        if let Some(bytes) = self.chunks.get(&chunk) {
            return Ok(bytes.clone());
        }
        let block = self.block;
        let bytes = block.chunks.chunk(block.day, block.id, chunk, cache_policy)?;
        self.bytes_read += bytes.len() as u64;
        self.chunks.insert(chunk, bytes.clone());
        Ok(bytes)
    }

    /// True if the segment's chunk was already fetched, which means that the page cache was already checked for its
    /// pages.
    fn is_fetched(&self, segments: &StreamSegments, chunk: ChunkId) -> bool {
        let stored = segments.physical_chunk(chunk);
        stored.is_some_and(|stored| self.chunks.contains_key(&stored))
    }

    /// Looks up an entry in the shared page cache.
    fn cached(&self, key: PageCacheKey) -> Option<PageCacheEntry> {
        self.block.chunks.page_cache()?.get(self.block.id, key)
    }

    /// Adds an entry to the shared page cache, unless the cache policy is `NoFill`.
    fn insert_cached(&self, key: PageCacheKey, page: PageCacheEntry) {
        if let (Some(cache), CachePolicy::Fill) = (self.block.chunks.page_cache(), self.cache_policy) {
            cache.insert(self.block.id, key, page);
        }
    }

    /// Returns the layout of a table.
    pub(in crate::block) fn layout(&mut self, table: &TableMeta) -> Result<Arc<TableLayout>, StorageError> {
        if let Some(layout) = self.layouts.get(&table.layout.stream) {
            return Ok(layout.clone());
        }
        let cache_key = PageCacheKey::Layout(table.layout.stream);
        if let Some(PageCacheEntry::Layout(layout)) = self.cached(cache_key) {
            self.layouts.insert(table.layout.stream, layout.clone());
            return Ok(layout);
        }
        let segment = self.segment_for_decoding(&table.layout, table.layout.chunk_for_value(0))?;
        let layout = Arc::new(TableLayout::from_bytes(segment.page(0, 1)?.1)?);
        self.layouts.insert(table.layout.stream, layout.clone());
        self.insert_cached(cache_key, PageCacheEntry::Layout(layout.clone()));
        Ok(layout)
    }

    /// Appends the integers in `range` to `out`.
    pub(in crate::block) fn read_ints(
        &mut self,
        stream: &IntStream,
        range: Range<u32>,
        out: &mut Vec<u64>,
    ) -> Result<(), StorageError> {
        let range = range.start..range.end.min(stream.count);
        if range.is_empty() {
            return Ok(());
        }
        if let IntEncoding::Const(value) = stream.encoding {
            out.resize(out.len() + range.len(), value);
            return Ok(());
        }
        let mut position = range.start;
        while position < range.end {
            let page = self.int_page(stream, position)?;
            let end = page.values.end.min(range.end);
            if !page.values.contains(&position) {
                return Err(StorageError::corrupt("stream of numbers", "a page is missing"));
            }
            let local = (position - page.values.start) as usize..(end - page.values.start) as usize;
            page.data.copy_to(local, out);
            position = end;
        }
        Ok(())
    }

    fn int_page(&mut self, stream: &IntStream, value: u32) -> Result<DecodedPage<CompactInts>, StorageError> {
        let key = (stream.segments.stream, page_start(value));
        if let Some(page) = self.ints.get(&key) {
            return Ok(page.clone());
        }
        let cache_key = page_key(key);
        let chunk = stream.segments.chunk_for_value(value);
        if !self.is_fetched(&stream.segments, chunk)
            && let Some(PageCacheEntry::Ints(page)) = self.cached(cache_key)
        {
            self.ints.insert(key, page.clone());
            return Ok(page);
        }
        let segment = self.segment_for_decoding(&stream.segments, chunk)?;
        let (values, bytes) = segment.page_for_value(value, stream.segments.segment_end(chunk, stream.count))?;
        let decoder = match self.decoders.entry(stream.segments.stream) {
            hashbrown::hash_map::Entry::Occupied(entry) => entry.into_mut(),
            hashbrown::hash_map::Entry::Vacant(entry) => entry.insert(stream.decoder()?),
        };
        let data = Arc::new(decoder.decode_compact(bytes, values.len())?);
        let page = DecodedPage { values, data };
        self.ints.insert(key, page.clone());
        self.insert_cached(cache_key, PageCacheEntry::Ints(page.clone()));
        Ok(page)
    }

    /// Decodes all integers of a stream without retaining the pages.
    pub(in crate::block) fn read_all_ints(&mut self, stream: &IntStream) -> Result<Vec<u64>, StorageError> {
        let mut out = Vec::with_capacity(stream.count as usize);
        if let IntEncoding::Const(value) = stream.encoding {
            out.resize(stream.count as usize, value);
            return Ok(out);
        }
        let mut decoder = stream.decoder()?;
        for (chunk, range) in stream.segments.chunks(stream.count) {
            let segment = self.segment(&stream.segments, chunk)?;
            for page in 0..segment.page_count() {
                let (values, bytes) = segment.page(page, range.end)?;
                decoder.decode(bytes, values.len(), &mut out)?;
            }
        }
        Ok(out)
    }

    /// Returns the concatenated ids in `range`.
    pub(in crate::block) fn read_fixed(
        &mut self,
        stream: &FixedStream,
        range: Range<u32>,
    ) -> Result<Vec<u8>, StorageError> {
        let range = range.start..range.end.min(stream.count);
        let width = usize::from(stream.width);
        let mut out = Vec::with_capacity(range.len() * width);
        let mut position = range.start;
        while position < range.end {
            let chunk = stream.segments.chunk_for_value(position);
            let segment = self.segment(&stream.segments, chunk)?;
            let end = stream.segments.segment_end(chunk, stream.count);
            let (values, bytes) = segment.page_for_value(position, end)?;
            let ids = stream.decode(bytes, values.len())?;
            let stop = values.end.min(range.end);
            let local = (position - values.start) as usize * width..(stop - values.start) as usize * width;
            out.extend_from_slice(ids.get(local).unwrap_or_default());
            position = stop;
        }
        Ok(out)
    }

    /// Calls `visit` with each string in `range`, in order.
    pub(in crate::block) fn for_each_string(
        &mut self,
        stream: &StringStream,
        range: Range<u32>,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<(), StorageError> {
        let range = range.start..range.end.min(stream.count);
        if let StringEncoding::Const(value) = &stream.encoding {
            range.for_each(|_| visit(value));
            return Ok(());
        }
        let mut position = range.start;
        while position < range.end {
            let page = self.string_page(stream, position)?;
            let end = page.values.end.min(range.end);
            for value in position..end {
                visit(page.data.get((value - page.values.start) as usize));
            }
            if end <= position {
                return Err(StorageError::corrupt("stream of strings", "a page is missing"));
            }
            position = end;
        }
        Ok(())
    }

    fn string_page(&mut self, stream: &StringStream, value: u32) -> Result<DecodedPage<StringList>, StorageError> {
        let chunk = stream.segments.chunk_for_value(value);
        if let Some(page) = self.cached_string_page(stream, chunk, value) {
            return Ok(page);
        }
        let segment = self.segment_for_decoding(&stream.segments, chunk)?;
        let end = stream.segments.segment_end(chunk, stream.count);
        let (values, bytes) = segment.page_for_value(value, end)?;
        let key = (stream.segments.stream, values.start);
        let data = Arc::new(self.decode_strings(stream, bytes, values.len())?);
        let page = DecodedPage { values, data };
        self.strings.insert(key, page.clone());
        self.insert_cached(page_key(key), PageCacheEntry::Strings(page.clone()));
        if !self.page_starts.contains_key(&chunk) {
            let page_starts: Arc<[u32]> = segment.page_starts().collect();
            self.page_starts.insert(chunk, page_starts.clone());
            self.insert_cached(PageCacheKey::PageStarts(chunk), PageCacheEntry::PageStarts(page_starts));
        }
        Ok(page)
    }

    /// Returns the page that holds string `value`, if this or another query has already decoded it.
    fn cached_string_page(
        &mut self,
        stream: &StringStream,
        chunk: ChunkId,
        value: u32,
    ) -> Option<DecodedPage<StringList>> {
        if !self.page_starts.contains_key(&chunk) {
            let Some(PageCacheEntry::PageStarts(page_starts)) = self.cached(PageCacheKey::PageStarts(chunk)) else {
                return None;
            };
            self.page_starts.insert(chunk, page_starts);
        }
        let page_starts = self.page_starts.get(&chunk)?;
        let page = page_starts.partition_point(|first| *first <= value).checked_sub(1)?;
        let key = (stream.segments.stream, *page_starts.get(page)?);
        if let Some(page) = self.strings.get(&key) {
            return Some(page.clone());
        }
        let Some(PageCacheEntry::Strings(page)) = self.cached(page_key(key)) else {
            return None;
        };
        self.strings.insert(key, page.clone());
        Some(page)
    }

    /// Returns false only if the column's membership filter rules out `hash`.
    pub(in crate::block) fn filter_may_contain(
        &mut self,
        column: &ColumnMeta,
        hash: u64,
    ) -> Result<bool, StorageError> {
        let Some(filter) = &column.filter else { return Ok(true) };
        let segment = self.segment(filter, filter.chunk_for_value(0))?;
        membership::may_contain(segment.page(0, 1)?.1, hash)
    }
}

/// Returns the cache key of the page of `stream` that starts at value `first`.
fn page_key((stream, first): (u16, u32)) -> PageCacheKey {
    PageCacheKey::Page { stream, first }
}

/// Returns the index of the first value of the integer page that contains `value`.
fn page_start(value: u32) -> u32 {
    value - value % PAGE_VALUES as u32
}
