//! The group filters of an object. They end its index: the shards, a directory, and a trailer that locates the
//! directory. The manifest does not mention them, so releases that do not know them read such objects too.

use super::{ObjectEntry, ObjectPiece};
use std::ops::Range;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::group_filter::{EncodedGroupFilter, GroupFilter, GroupFilterBuilder};
use vtstorage_format::block::{Block, BlockId};

/// Limits the memory of an unfinished filter to about 8 MB.
const MAX_PAIRS: usize = 1_900_000;

/// The three numbers of an [`ObjectPiece`].
const TRAILER_BYTES: u64 = 24;

/// A filter whose block ids are positions in the object, and its shards.
pub(crate) struct ObjectFilter {
    pub(crate) filter: GroupFilter,
    pub(crate) shards: Vec<ObjectPiece>,
}

/// Each filter's record and shards.
type Directory = Vec<(Vec<u8>, Vec<ObjectPiece>)>;

#[derive(Default)]
pub(super) struct FilterWriter {
    finished: Vec<EncodedGroupFilter>,
    builder: GroupFilterBuilder,
}

impl FilterWriter {
    pub(super) fn add(&mut self, position: usize, block: &Block) -> Result<(), StorageError> {
        self.builder.add_block(BlockId(position as u64), &block.tokens()?)?;
        if self.builder.is_full(MAX_PAIRS) {
            self.finished.push(std::mem::take(&mut self.builder).finish(0));
        }
        Ok(())
    }

    pub(super) fn append_to(mut self, object: &mut Vec<u8>) -> Result<(), StorageError> {
        if !self.builder.is_empty() {
            self.finished.push(self.builder.finish(0));
        }
        let mut directory = Directory::new();
        for EncodedGroupFilter { filter, shards } in self.finished {
            let shards = shards.iter().map(|shard| ObjectPiece::append(object, shard));
            directory.push((filter.to_bytes()?, shards.collect()));
        }
        let directory =
            postcard::to_stdvec(&directory).map_err(|error| StorageError::encode("group filters", error))?;
        let ObjectPiece {
            offset,
            bytes,
            checksum,
        } = ObjectPiece::append(object, &directory);
        object.extend([offset, bytes, checksum].map(u64::to_le_bytes).as_flattened());
        Ok(())
    }
}

impl ObjectEntry {
    /// Returns the range of the trailer, or `None` if the object has no filters.
    pub(crate) fn filter_trailer(&self) -> Option<Range<u64>> {
        let start = self.bytes().checked_sub(TRAILER_BYTES)?;
        (start >= self.names.range().end).then(|| start..self.bytes())
    }

    /// Returns the piece of the directory. A damaged trailer gives `None`, or a piece that fails its checksum.
    pub(crate) fn filter_directory(&self, trailer: &[u8]) -> Option<ObjectPiece> {
        let numbers: [[u8; 8]; 3] = trailer.as_chunks().0.try_into().ok()?;
        let [offset, bytes, checksum] = numbers.map(u64::from_le_bytes);
        let piece = ObjectPiece {
            offset,
            bytes,
            checksum,
        };
        (offset >= self.index.offset && piece.range().end <= self.bytes()).then_some(piece)
    }
}

/// Returns the filters of a directory, except those of another version.
pub(crate) fn decode_filters(directory: &[u8]) -> Vec<ObjectFilter> {
    let directory: Directory = postcard::from_bytes(directory).unwrap_or_default();
    let decode = |(record, shards): (Vec<u8>, _)| {
        let filter = GroupFilter::from_bytes(&record)?;
        Some(ObjectFilter { filter, shards })
    };
    directory.into_iter().filter_map(decode).collect()
}
