//! The bytes in a bucket. Pure. What lies there is read for months after an upgrade: a change needs a new [`FORMAT`], and the
//! earlier ones go on being read.
//!
//! | Kind | Bytes |
//! |---|---|
//! | Manifest, record of a day | Four letters, the version (4 bytes), the fields by `postcard`, XXH3 of all before (8 bytes) |
//! | Object | Four letters, the version; of each block its streams and its names; the index: headers and lists of streams, pages of traces, all names |
//!
//! Numbers are little-endian. An object does not say where its pieces lie: its manifest does, with their checksums.

mod chunks;
mod manifest;
mod names;
mod object;
mod streams;
mod traces;

pub use manifest::Run;

pub(super) use chunks::chunk_of;
pub(super) use manifest::{BlockEntry, Manifest, ObjectEntry, day_from_bytes, day_to_bytes};
pub(super) use names::Names;
pub(super) use object::{Object, ObjectWriter, open_block};
pub(super) use streams::Streams;
pub(super) use traces::{blocks_in, entries_of, key_of};

use crate::bucket::error::BucketError;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// The newest version of all kinds.
const FORMAT: u32 = 1;

/// Some bytes of an object.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Piece {
    pub(super) offset: u64,
    pub(super) bytes: u64,
    checksum: u64,
}

impl Piece {
    /// Appends a piece to an object.
    fn append(object: &mut Vec<u8>, piece: &[u8]) -> Self {
        let offset = object.len();
        object.extend_from_slice(piece);
        Self::of(offset, piece)
    }

    fn of(offset: usize, piece: &[u8]) -> Self {
        Self {
            offset: offset as u64,
            bytes: piece.len() as u64,
            checksum: xxh3_64(piece),
        }
    }

    pub(super) fn range(self) -> Range<u64> {
        self.offset..self.offset.saturating_add(self.bytes)
    }

    /// Where bytes lie in the object that are counted from its beginning.
    pub(super) fn part(self, within: &Range<u64>) -> Range<u64> {
        self.offset.saturating_add(within.start)..self.offset.saturating_add(within.end)
    }

    /// What was read of the object `name`, if it is what was written.
    pub(super) fn checked(self, name: &str, read: Bytes) -> Result<Bytes, BucketError> {
        match read.len() as u64 == self.bytes && xxh3_64(&read) == self.checksum {
            true => Ok(read),
            false => Err(BucketError::damaged(
                name,
                format!("checksum mismatch in a range of {} bytes", self.bytes),
            )),
        }
    }

    /// Takes it out of a stretch of its object that begins at `offset`.
    pub(super) fn cut(self, name: &str, stretch: &Bytes, offset: u64) -> Result<Bytes, BucketError> {
        let place = |at: u64| usize::try_from(at.checked_sub(offset)?).ok();
        let within = place(self.offset).zip(place(self.range().end));
        let read = within.filter(|(_, end)| *end <= stretch.len());
        self.checked(
            name,
            read.map_or_else(Bytes::new, |(start, end)| stretch.slice(start..end)),
        )
    }
}
