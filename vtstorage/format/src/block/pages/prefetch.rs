//! Prefetches the chunks that a small range of rows needs with one batched read, instead of reading them one at a time.

use super::cache::{PageCacheEntry, PageCacheKey};
use super::{PageReader, page_key, page_start};
use crate::block::ChunkId;
use crate::block::header::{BlockHeader, ColumnData, ColumnMeta, TableMeta};
use crate::codec::ints::IntEncoding;
use crate::codec::strings::StringEncoding;
use crate::codec::{IntStream, PAGE_VALUES, StreamSegments, StringStream};
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// The values of a column that are about to be read: (column index, first value, count).
pub(in crate::block) type ColumnValueRange = (usize, u32, u32);

/// Prefetches the dense span columns and the shapes of `rows`.
pub(in crate::block) fn span_rows(
    pages: &mut PageReader<'_>,
    header: &BlockHeader,
    rows: &Range<u32>,
) -> Result<(), StorageError> {
    if rows.len() > PAGE_VALUES {
        return Ok(());
    }
    let span = &header.columns.span;
    let mut chunk_ids = Vec::new();
    let ints = [
        &span.start,
        &span.duration,
        &span.kind,
        &span.status,
        &span.resource,
        &span.scope,
        &span.parent,
        &header.columns.spans.shapes,
    ];
    for stream in ints {
        pages.add_int_chunks(stream, rows, &mut chunk_ids);
    }
    add_column_chunks(pages, &span.name, rows, &mut chunk_ids);
    pages.add_layout_chunk(&header.columns.spans, &mut chunk_ids);
    pages.fetch(chunk_ids)
}

/// Prefetches value ranges of a table's sparse columns.
pub(in crate::block) fn columns(
    pages: &mut PageReader<'_>,
    table: &TableMeta,
    needed: &[ColumnValueRange],
) -> Result<(), StorageError> {
    let small_ranges = needed.iter().filter(|(_, _, count)| *count as usize <= PAGE_VALUES);
    let small_ranges =
        small_ranges.filter_map(|(number, first, count)| Some((table.columns.get(*number)?, *first..first + count)));
    let small_ranges: Vec<(&ColumnMeta, Range<u32>)> = small_ranges.collect();
    let mut chunk_ids = Vec::new();
    for (meta, values) in &small_ranges {
        add_column_chunks(pages, meta, values, &mut chunk_ids);
    }
    pages.fetch(chunk_ids)?;
    let mut chunk_ids = Vec::new();
    for (meta, values) in small_ranges {
        add_dictionary_chunks(pages, meta, values, &mut chunk_ids)?;
    }
    pages.fetch(chunk_ids)
}

/// Prefetches resources or scopes by index.
pub(in crate::block) fn strings(
    pages: &mut PageReader<'_>,
    stream: &StringStream,
    numbers: impl Iterator<Item = u32>,
) -> Result<(), StorageError> {
    let mut chunk_ids = Vec::new();
    for number in numbers {
        pages.add_string_chunk(stream, number, &mut chunk_ids);
    }
    pages.fetch(chunk_ids)
}

/// Adds the chunks of a multi-segment dictionary that hold the entries for `values`. The codes must already be fetched.
fn add_dictionary_chunks(
    pages: &mut PageReader<'_>,
    meta: &ColumnMeta,
    values: Range<u32>,
    chunk_ids: &mut Vec<ChunkId>,
) -> Result<(), StorageError> {
    let ColumnData::Dict { dict, codes } = &meta.data else {
        return Ok(());
    };
    if !dict.segments.is_single_segment() {
        let mut numbers = Vec::with_capacity(values.len());
        pages.read_ints(codes, values, &mut numbers)?;
        numbers.dedup();
        for number in numbers {
            pages.add_string_chunk(dict, number as u32, chunk_ids);
        }
    }
    Ok(())
}

fn add_column_chunks(pages: &mut PageReader<'_>, meta: &ColumnMeta, values: &Range<u32>, chunk_ids: &mut Vec<ChunkId>) {
    match &meta.data {
        // Ids are cached in their stored form, and their chunks are read individually.
        ColumnData::Empty | ColumnData::Fixed(_) => {}
        ColumnData::Numbers(stream) => pages.add_int_chunks(stream, values, chunk_ids),
        ColumnData::Texts(stream) => {
            pages.add_string_chunk(stream, values.start, chunk_ids);
            pages.add_string_chunk(stream, values.end.saturating_sub(1), chunk_ids);
        }
        ColumnData::Dict { dict, codes } => {
            pages.add_int_chunks(codes, values, chunk_ids);
            // For a multi-segment dictionary, the required segments are known only after the codes are read.
            if dict.segments.is_single_segment() {
                pages.add_string_chunk(dict, 0, chunk_ids);
            }
        }
    }
}

impl PageReader<'_> {
    /// Fetches the chunks that are not loaded yet. They must belong to pages that are cached in decoded form.
    fn fetch(&mut self, mut chunk_ids: Vec<ChunkId>) -> Result<(), StorageError> {
        chunk_ids.sort_unstable();
        chunk_ids.dedup();
        chunk_ids.retain(|chunk| !self.chunks.contains_key(chunk));
        if chunk_ids.len() > 1 {
            let block = self.block;
            let caching = self.decoded_chunk_policy();
            let read = block.chunks.chunks(block.day, block.id, &chunk_ids, caching)?;
            self.bytes_read += read.iter().map(|bytes| bytes.len() as u64).sum::<u64>();
            self.chunks.extend(chunk_ids.into_iter().zip(read));
        }
        Ok(())
    }

    /// Adds the chunk that holds `value` to `chunk_ids`.
    fn add_chunk(&self, segments: &StreamSegments, value: u32, chunk_ids: &mut Vec<ChunkId>) {
        chunk_ids.extend(segments.physical_chunk(segments.chunk_for_value(value)));
    }

    /// Adds the chunks for a short range of integers to `chunk_ids`, unless their pages are cached.
    fn add_int_chunks(&mut self, stream: &IntStream, values: &Range<u32>, chunk_ids: &mut Vec<ChunkId>) {
        if matches!(stream.encoding, IntEncoding::Const(_)) {
            return;
        }
        let last = values.end.saturating_sub(1).min(stream.count.saturating_sub(1));
        let first = values.start.min(last);
        self.add_int_page_chunk(stream, first, chunk_ids);
        if page_start(first) != page_start(last) {
            self.add_int_page_chunk(stream, last, chunk_ids);
        }
    }

    fn add_int_page_chunk(&mut self, stream: &IntStream, value: u32, chunk_ids: &mut Vec<ChunkId>) {
        let key = (stream.segments.stream, page_start(value));
        if self.ints.contains_key(&key) {
            return;
        }
        match self.cached(page_key(key)) {
            Some(PageCacheEntry::Ints(cached_entry)) => {
                self.ints.insert(key, cached_entry);
            }
            _ => self.add_chunk(&stream.segments, value, chunk_ids),
        }
    }

    /// Adds the chunk for the string with index `value` to `chunk_ids`, unless its page is cached.
    fn add_string_chunk(&mut self, stream: &StringStream, value: u32, chunk_ids: &mut Vec<ChunkId>) {
        let chunk = stream.segments.chunk_for_value(value);
        let is_paged = matches!(stream.encoding, StringEncoding::Paged);
        if is_paged && !chunk_ids.contains(&chunk) && self.cached_string_page(stream, chunk, value).is_none() {
            self.add_chunk(&stream.segments, value, chunk_ids);
        }
    }

    /// Adds the chunk for a table's layout to `chunk_ids`, unless the layout is cached.
    fn add_layout_chunk(&mut self, table: &TableMeta, chunk_ids: &mut Vec<ChunkId>) {
        let stream = table.layout.stream;
        if self.layouts.contains_key(&stream) {
            return;
        }
        match self.cached(PageCacheKey::Layout(stream)) {
            Some(PageCacheEntry::Layout(cached_entry)) => {
                self.layouts.insert(stream, cached_entry);
            }
            _ => self.add_chunk(&table.layout, 0, chunk_ids),
        }
    }
}
