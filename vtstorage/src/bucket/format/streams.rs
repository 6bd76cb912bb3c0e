//! A block in an object is its streams, one after the other, so that a query can read some columns alone. Their list, by `postcard`, is
//! a piece of the index.

use super::{Piece, chunks};
use crate::bucket::error::BucketError;
use crate::engine::block::{BlockHeader, ChunkId, columns_of_streams};
use crate::engine::error::StorageError;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// The streams of a block, as they lie. A *place* is a position in this list.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::bucket) struct Streams(Vec<Stream>);

#[derive(Debug, Serialize, Deserialize)]
struct Stream {
    number: u16,
    /// The same in other blocks for what queries read for the same purpose. Only guesses depend on it
    column: u32,
    /// Its chunks, counted from the beginning of the block
    piece: Piece,
}

impl Streams {
    /// Lays out the chunks of a block, and gives its bytes.
    pub(super) fn pack(header: &BlockHeader, chunks: Vec<(ChunkId, Vec<u8>)>) -> Result<(Self, Bytes), StorageError> {
        let (columns, span_ids) = (columns_of_streams(header), header.columns.span.span_id.segments.stream);
        let mut by_place: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, chunk) in chunks {
            // What small columns share comes first, beside those that most queries read. Ids of spans are large, and few read them.
            let place = (id.stream == span_ids, columns.contains_key(&id.stream), id.stream);
            by_place.entry(place).or_default().push((id, chunk));
        }
        let (mut streams, mut bytes) = (Vec::new(), Vec::new());
        for ((_, _, number), chunks) in by_place {
            streams.push(Stream {
                number,
                column: columns.get(&number).copied().unwrap_or_default(),
                piece: Piece::append(&mut bytes, &chunks::to_bytes(chunks)?),
            });
        }
        Ok((Self(streams), bytes.into()))
    }

    pub(super) fn to_bytes(&self) -> Result<Vec<u8>, StorageError> {
        postcard::to_stdvec(self).map_err(corrupt)
    }

    pub(in crate::bucket) fn from_bytes(bytes: &[u8]) -> Result<Self, StorageError> {
        postcard::from_bytes(bytes).map_err(corrupt)
    }

    pub(in crate::bucket) fn places(&self) -> Range<usize> {
        0..self.0.len()
    }

    pub(in crate::bucket) fn place_of(&self, number: u16) -> Option<usize> {
        self.0.iter().position(|stream| stream.number == number)
    }

    pub(in crate::bucket) fn column(&self, place: usize) -> u32 {
        self.0.get(place).map_or(0, |stream| stream.column)
    }

    /// Ranges of places that have all wanted ones. Those with at most `gap` bytes between them are one.
    pub(in crate::bucket) fn stretches(&self, is_wanted: impl Fn(usize) -> bool, gap: u64) -> Vec<Range<usize>> {
        let mut stretches: Vec<Range<usize>> = Vec::new();
        for place in self.places().filter(|place| is_wanted(*place)) {
            match stretches.last_mut() {
                Some(last) if self.bytes(&(last.end..place)) <= gap => last.end = place + 1,
                _ => stretches.push(place..place + 1),
            }
        }
        stretches
    }

    /// Where some streams lie in the block.
    pub(in crate::bucket) fn range(&self, places: &Range<usize>) -> Range<u64> {
        let streams = self.0.get(places.clone()).unwrap_or_default();
        let ends = streams.first().zip(streams.last());
        ends.map_or(0..0, |(first, last)| first.piece.offset..last.piece.range().end)
    }

    pub(in crate::bucket) fn bytes(&self, places: &Range<usize>) -> u64 {
        let range = self.range(places);
        range.end.saturating_sub(range.start)
    }

    /// Cuts what was read of their [`Self::range`] into these streams, if each is what was written.
    pub(in crate::bucket) fn cut(
        &self,
        name: &str,
        places: &Range<usize>,
        read: &Bytes,
    ) -> Result<Vec<Bytes>, BucketError> {
        let (streams, offset) = (self.0.get(places.clone()).unwrap_or_default(), self.range(places).start);
        let cut = |stream: &Stream| stream.piece.cut(name, read, offset);
        streams.iter().map(cut).collect()
    }
}

fn corrupt(why: impl std::error::Error) -> StorageError {
    StorageError::corrupt("list of streams", why.to_string())
}
