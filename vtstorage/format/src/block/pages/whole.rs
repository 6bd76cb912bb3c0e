//! Decodes whole columns into their most compact form and caches them as a unit. Used by queries that read most rows of
//! a block, or its first pages. Other queries read individual pages.

use super::PageReader;
use super::cache::{PageCacheEntry, PageCacheKey};
use crate::block::header::TableMeta;
use crate::block::{CachePolicy, ChunkId};
use crate::codec::ints::IntEncoding;
use crate::codec::strings::StringEncoding;
use crate::codec::{IntStream, PageSegment, StreamSegments, StringStream};
use crate::compact_ints::{CompactInts, CompactIntsBuilder, OffsetInt, with_offsets};
use crate::rows::{RankedRows, RowSet, StringList};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

impl PageReader<'_> {
    /// Returns all integers of a stream.
    pub(in crate::block) fn whole_ints(&mut self, stream: &IntStream) -> Result<CompactInts, StorageError> {
        if let IntEncoding::Const(value) = stream.encoding {
            return Ok(CompactInts::repeated(value, stream.count as usize));
        }
        let key = PageCacheKey::WholeStream(stream.segments.stream);
        self.get_or_cache_ints(key, stream.count, |pages| pages.decode_ints(stream))
    }

    /// Returns at least the first `count` integers of a stream.
    pub(in crate::block) fn leading_ints(
        &mut self,
        stream: &IntStream,
        count: u32,
    ) -> Result<CompactInts, StorageError> {
        if count >= stream.count {
            return self.whole_ints(stream);
        }
        if let Some(PageCacheEntry::AllInts(all)) = self.cached(PageCacheKey::WholeStream(stream.segments.stream)) {
            return Ok(all);
        }
        self.get_or_cache_ints(prefix_key(stream, false), count, |pages| {
            let mut values = Vec::with_capacity(count as usize);
            pages.read_ints(stream, 0..count, &mut values)?;
            let mut numbers = CompactIntsBuilder::new(0, 8, values.len());
            numbers.extend(&values);
            Ok(numbers.finish())
        })
    }

    /// Returns the integers that `derive` computes from at least the first `count` of a stream. The result is cached
    /// per stream, so `derive` must always compute the same values.
    pub(in crate::block) fn derived_ints(
        &mut self,
        stream: &IntStream,
        count: u32,
        derive: impl FnOnce(&mut Self) -> Result<CompactInts, StorageError>,
    ) -> Result<CompactInts, StorageError> {
        let whole = PageCacheKey::Derived(stream.segments.stream);
        if let Some(PageCacheEntry::AllInts(all)) = self.cached(whole) {
            return Ok(all);
        }
        let key = if count < stream.count {
            prefix_key(stream, true)
        } else {
            whole
        };
        self.get_or_cache_ints(key, count, derive)
    }

    fn get_or_cache_ints(
        &mut self,
        key: PageCacheKey,
        min_count: u32,
        derive: impl FnOnce(&mut Self) -> Result<CompactInts, StorageError>,
    ) -> Result<CompactInts, StorageError> {
        if let Some(PageCacheEntry::AllInts(numbers)) = self.cached(key)
            && numbers.len() >= min_count as usize
        {
            return Ok(numbers);
        }
        let numbers = derive(self)?;
        self.insert_cached(key, PageCacheEntry::AllInts(numbers.clone()));
        Ok(numbers)
    }

    fn decode_ints(&mut self, stream: &IntStream) -> Result<CompactInts, StorageError> {
        let (base, bits) = match stream.encoding {
            IntEncoding::Packed { min, width } => (min, width),
            IntEncoding::Zstd { min, width } => (min, width.saturating_mul(8)),
            IntEncoding::Const(_) | IntEncoding::Pco(_) => (0, 32),
        };
        let mut numbers = CompactIntsBuilder::new(base, bits, stream.count as usize);
        let mut decoder = stream.decoder()?;
        let mut values = Vec::new();
        self.for_each_page(&stream.segments, stream.count, |_, page, count| {
            values.clear();
            decoder.decode(page, count, &mut values)?;
            numbers.extend(&values);
            Ok(())
        })?;
        Ok(numbers.finish())
    }

    /// Returns all strings of a stream.
    pub(in crate::block) fn whole_strings(&mut self, stream: &StringStream) -> Result<Arc<StringList>, StorageError> {
        let mut texts = StringList::default();
        if let StringEncoding::Const(value) = &stream.encoding {
            (0..stream.count).for_each(|_| texts.push(value));
            return Ok(texts.into());
        }
        let key = PageCacheKey::WholeStream(stream.segments.stream);
        if let Some(PageCacheEntry::AllStrings(texts)) = self.cached(key) {
            texts.charge_growth_since(0)?;
            return Ok(texts);
        }
        self.for_each_page(&stream.segments, stream.count, |pages, page, count| {
            let previous_bytes = texts.memory_bytes();
            texts.append(&pages.decode_strings(stream, page, count)?);
            Ok(texts.charge_growth_since(previous_bytes)?)
        })?;
        texts.shrink_to_fit();
        let texts = Arc::new(texts);
        self.insert_cached(key, PageCacheEntry::AllStrings(texts.clone()));
        Ok(texts)
    }

    /// Returns the rows of a table that have a value in the column with index `column`.
    pub(in crate::block) fn rows_with_column(
        &mut self,
        table: &TableMeta,
        column: u16,
    ) -> Result<Arc<RankedRows>, StorageError> {
        let stream = table.shapes.segments.stream;
        let key = PageCacheKey::RowsWithColumn { shapes: stream, column };
        if let Some(PageCacheEntry::Rows(rows)) = self.cached(key) {
            return Ok(rows);
        }
        let shape_has_column = self.layout(table)?.shapes_containing(column);
        let shapes = match self.shapes.get(&stream) {
            Some(shapes) => shapes.clone(),
            None => {
                let shapes = self.decode_shapes(table)?;
                self.shapes.insert(stream, shapes.clone());
                shapes
            }
        };
        let has_column = |shape: u64| shape_has_column.get(shape as usize).copied().unwrap_or_default();
        let rows = Arc::new(RankedRows::new(matching_rows(&shapes, has_column, table.rows)));
        self.insert_cached(key, PageCacheEntry::Rows(rows.clone()));
        Ok(rows)
    }

    /// Returns the rows whose value is 0 in a stream that has one integer per row.
    pub(in crate::block) fn rows_with_zero(&mut self, stream: &IntStream) -> Result<Arc<RankedRows>, StorageError> {
        let key = PageCacheKey::Zeros(stream.segments.stream);
        if let Some(PageCacheEntry::Rows(rows)) = self.cached(key) {
            return Ok(rows);
        }
        let rows = matching_rows(&self.whole_ints(stream)?, |number| number == 0, stream.count);
        let rows = Arc::new(RankedRows::new(rows));
        self.insert_cached(key, PageCacheEntry::Rows(rows.clone()));
        Ok(rows)
    }

    fn decode_shapes(&mut self, table: &TableMeta) -> Result<CompactInts, StorageError> {
        match table.shapes.encoding {
            IntEncoding::Const(shape) => Ok(CompactInts::repeated(shape, table.rows as usize)),
            _ => self.decode_ints(&table.shapes),
        }
    }

    /// Calls `visit` with the bytes and the value count of each page of a stream. Chunks that are read only for this
    /// call are not cached.
    pub(super) fn for_each_page(
        &mut self,
        segments: &StreamSegments,
        count: u32,
        mut visit: impl FnMut(&mut Self, &[u8], usize) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let stored = segments
            .chunks(count)
            .filter_map(|(chunk, _)| segments.physical_chunk(chunk));
        let missing: Vec<ChunkId> = stored.filter(|chunk| !self.chunks.contains_key(chunk)).collect();
        let block = self.block;
        let read = block
            .chunks
            .chunks(block.day, block.id, &missing, CachePolicy::NoFill)?;
        self.bytes_read += read.iter().map(|bytes| bytes.len() as u64).sum::<u64>();
        let mut read = missing.into_iter().zip(read).peekable();
        for (chunk, range) in segments.chunks(count) {
            let bytes = segments.read(chunk, |stored| match read.next_if(|(chunk, _)| *chunk == stored) {
                Some((_, bytes)) => Ok(bytes),
                None => self.chunk(stored, CachePolicy::NoFill),
            })?;
            let segment = PageSegment::new(bytes)?;
            for page in 0..segment.page_count() {
                let (values, bytes) = segment.page(page, range.end)?;
                visit(self, bytes, values.len())?;
            }
        }
        Ok(())
    }
}

fn prefix_key(stream: &IntStream, is_derived: bool) -> PageCacheKey {
    let stream = stream.segments.stream;
    PageCacheKey::Prefix { stream, is_derived }
}

/// Returns the rows whose code satisfies a condition.
fn matching_rows(codes: &CompactInts, is_match: impl Fn(u64) -> bool, rows: u32) -> RowSet {
    let mut set = RowSet::empty(rows);
    let base = codes.base();
    with_offsets!(codes, offsets => {
        for (word, offsets) in offsets.chunks(64).enumerate() {
            let bits = offsets.iter().enumerate().fold(0, |bits, (bit, offset)| {
                let code = base.wrapping_add(offset.to_u64());
                bits | u64::from(is_match(code)) << bit
            });
            set.insert_word(word, bits);
        }
    });
    set
}
