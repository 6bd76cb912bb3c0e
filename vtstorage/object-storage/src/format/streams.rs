//! In an object, a block is stored as its streams, one after the other, so that a query can read individual columns.
//! The stream list, encoded with `postcard`, is a piece of the index.

use super::{ObjectPiece, chunks};
use crate::error::BucketError;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockHeader, ChunkId, stream_column_hashes};

/// The streams of a block in storage order. The methods address streams by their index in this list.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct StreamList(Vec<StreamListEntry>);

#[derive(Debug, Serialize, Deserialize)]
struct StreamListEntry {
    number: u16,
    /// Identifies the column across blocks: streams that queries read for the same purpose have the same value. Only
    /// prefetching depends on it.
    column: u32,
    /// The stream's chunks. The offset is relative to the start of the block.
    piece: ObjectPiece,
}

impl StreamList {
    /// Lays out the chunks of a block. Returns the stream list and the block's bytes.
    pub(super) fn pack(header: &BlockHeader, chunks: Vec<(ChunkId, Vec<u8>)>) -> Result<(Self, Bytes), StorageError> {
        let columns = stream_column_hashes(header);
        let span_ids = header.columns.span.span_id.segments.stream;
        let mut by_sort_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, chunk) in chunks {
            // The streams that small columns share come first, next to the columns that most queries read. Span ids
            // come last: they are large and rarely read.
            let sort_key = (id.stream == span_ids, columns.contains_key(&id.stream), id.stream);
            by_sort_key.entry(sort_key).or_default().push((id, chunk));
        }
        let mut streams = Vec::new();
        let mut bytes = Vec::new();
        for ((_, _, number), chunks) in by_sort_key {
            streams.push(StreamListEntry {
                number,
                column: columns.get(&number).copied().unwrap_or_default(),
                piece: ObjectPiece::append(&mut bytes, &chunks::to_bytes(chunks)?),
            });
        }
        Ok((Self(streams), bytes.into()))
    }

    pub(super) fn to_bytes(&self) -> Result<Vec<u8>, StorageError> {
        postcard::to_stdvec(self).map_err(corrupt)
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, StorageError> {
        postcard::from_bytes(bytes).map_err(corrupt)
    }

    pub(crate) fn indexes(&self) -> Range<usize> {
        0..self.0.len()
    }

    pub(crate) fn index_of(&self, number: u16) -> Option<usize> {
        self.0.iter().position(|stream| stream.number == number)
    }

    pub(crate) fn column(&self, index: usize) -> u32 {
        self.0.get(index).map_or(0, |stream| stream.column)
    }

    /// Returns index ranges that cover all wanted streams. Ranges that are at most `gap` bytes apart are merged.
    pub(crate) fn coalesce(&self, is_wanted: impl Fn(usize) -> bool, gap: u64) -> Vec<Range<usize>> {
        let mut ranges: Vec<Range<usize>> = Vec::new();
        for index in self.indexes().filter(|index| is_wanted(*index)) {
            match ranges.last_mut() {
                Some(last) if self.bytes(&(last.end..index)) <= gap => last.end = index + 1,
                _ => ranges.push(index..index + 1),
            }
        }
        ranges
    }

    /// Returns the byte range of some streams within the block.
    pub(crate) fn range(&self, indexes: &Range<usize>) -> Range<u64> {
        let streams = self.0.get(indexes.clone()).unwrap_or_default();
        let ends = streams.first().zip(streams.last());
        ends.map_or(0..0, |(first, last)| first.piece.offset..last.piece.range().end)
    }

    pub(crate) fn bytes(&self, indexes: &Range<usize>) -> u64 {
        let range = self.range(indexes);
        range.end.saturating_sub(range.start)
    }

    /// Splits the bytes read from [`Self::range`] into the individual streams, and verifies each of them.
    pub(crate) fn split(&self, name: &str, indexes: &Range<usize>, read: &Bytes) -> Result<Vec<Bytes>, BucketError> {
        let streams = self.0.get(indexes.clone()).unwrap_or_default();
        let offset = self.range(indexes).start;
        let extract = |stream: &StreamListEntry| stream.piece.extract(name, read, offset);
        streams.iter().map(extract).collect()
    }
}

fn corrupt(error: impl std::error::Error) -> StorageError {
    StorageError::corrupt("list of streams", error.to_string())
}
