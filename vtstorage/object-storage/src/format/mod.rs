//! The storage format in a bucket. Does no I/O. Objects are read for months after an upgrade, so any change needs a new
//! [`FORMAT`], and earlier versions must stay readable.
//!
//! - Manifest or partition record: magic (4 letters), version (4 bytes), the fields in `postcard`, XXH3 of all
//!   preceding bytes (8 bytes).
//! - Object: magic (4 letters), version; the streams and the names of each block; the index, which holds block headers
//!   and stream lists, trace index pages, the names of all blocks, and group filters.
//!
//! A *stream* is a sequence of chunks. A column of a block has one or more, and small columns share some. The *names*
//! are the services, operations and attribute keys.
//!
//! Numbers are little-endian. An object does not record the offsets of its pieces. Its manifest does, along with their
//! checksums.

mod chunks;
mod filters;
mod manifest;
mod names;
mod object;
mod streams;
mod traces;

pub use manifest::RunDescriptor;

pub(super) use chunks::copy_chunk;
pub(super) use filters::{ObjectFilter, decode_filters};
pub(super) use manifest::{
    ManifestBlockEntry, ObjectEntry, RunManifest, decode_partition_record, encode_partition_record,
};
pub(super) use names::NameCatalog;
pub(super) use object::{ObjectWriter, PackedBlock, decode_object, open_block, stored_in_memory};
pub(super) use streams::StreamList;
pub(super) use traces::{candidate_blocks, page_entries, trace_key};

use crate::error::BucketError;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// The current format version of all kinds of objects.
const FORMAT: u32 = 1;

/// A byte range of an object, with its checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct ObjectPiece {
    pub(super) offset: u64,
    pub(super) bytes: u64,
    checksum: u64,
}

impl ObjectPiece {
    /// Appends a piece to an object.
    fn append(object: &mut Vec<u8>, piece: &[u8]) -> Self {
        let offset = object.len();
        object.extend_from_slice(piece);
        Self::new(offset, piece)
    }

    fn new(offset: usize, piece: &[u8]) -> Self {
        Self {
            offset: offset as u64,
            bytes: piece.len() as u64,
            checksum: xxh3_64(piece),
        }
    }

    pub(super) fn range(self) -> Range<u64> {
        self.offset..self.offset.saturating_add(self.bytes)
    }

    /// Converts a range that is relative to the start of this piece to a range in the object.
    pub(super) fn subrange(self, within: &Range<u64>) -> Range<u64> {
        self.offset.saturating_add(within.start)..self.offset.saturating_add(within.end)
    }

    /// Returns the bytes read from the object `name` if their length and checksum match.
    pub(super) fn verify(self, name: &str, read: Bytes) -> Result<Bytes, BucketError> {
        if read.len() as u64 == self.bytes && xxh3_64(&read) == self.checksum {
            Ok(read)
        } else {
            Err(BucketError::corrupt(
                name,
                format!("checksum mismatch in a range of {} bytes", self.bytes),
            ))
        }
    }

    /// Extracts and verifies this piece from `buffer`, which holds the object's bytes starting at `offset`.
    pub(super) fn extract(self, name: &str, buffer: &Bytes, offset: u64) -> Result<Bytes, BucketError> {
        let to_index = |position: u64| usize::try_from(position.checked_sub(offset)?).ok();
        let within = to_index(self.offset).zip(to_index(self.range().end));
        let read = within.filter(|(_, end)| *end <= buffer.len());
        self.verify(
            name,
            read.map_or_else(Bytes::new, |(start, end)| buffer.slice(start..end)),
        )
    }
}
