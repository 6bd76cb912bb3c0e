//! The layout of a rollup file: sections, each followed by its checksum, and then a trailer that locates the header.
//! A query reads only the sections that it needs.

use super::{RollupHeader, RollupKind, buckets};
use crate::codec::{compress_page, decompress_page};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::marker::PhantomData;
use vtstorage_disk::error::StorageError;
use xxhash_rust::xxh3::xxh3_64;

/// The trailer consists of the format id and the offset of the header.
pub const TRAILER_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 8;

/// The first byte of a section says how the rest is stored.
const PLAIN: u8 = 0;
const COMPRESSED: u8 = 1;
/// Smaller sections gain too little from compression.
const MIN_COMPRESSED_BYTES: usize = 128;
/// Every query reads the keys of the series, and a file has few such sections. So they are compressed only if large.
const MIN_COMPRESSED_KEY_BYTES: usize = 16 << 10;

/// A rollup file that can be read.
pub trait SectionReader {
    fn read<T: Serialize + DeserializeOwned>(&self, section: Section<T>) -> Result<T, StorageError>;
}

/// A file in memory.
impl SectionReader for Vec<u8> {
    fn read<T: Serialize + DeserializeOwned>(&self, section: Section<T>) -> Result<T, StorageError> {
        let from_offset = usize::try_from(section.offset)
            .ok()
            .and_then(|offset| self.get(offset..));
        let bytes = from_offset.and_then(|bytes| bytes.get(..section.length as usize));
        section.decode(bytes.unwrap_or_default())
    }
}

fn format_id(kind: RollupKind) -> [u8; 8] {
    // Any change to the types in a file, or to the meaning of a series key, needs an unused version for the kinds that
    // it affects.
    let version = match kind {
        RollupKind::Spans => 10,
        RollupKind::Errors => 11,
        RollupKind::Calls => 12,
    };
    buckets::fingerprint().wrapping_add(version).to_le_bytes()
}

/// True if the file with this trailer has the current format of its kind.
pub fn has_current_format(trailer: [u8; TRAILER_BYTES], kind: RollupKind) -> bool {
    trailer.starts_with(&format_id(kind))
}

/// The position of an encoded `T` in a file.
#[derive(Debug, Serialize, Deserialize)]
pub struct Section<T> {
    pub offset: u64,
    /// Includes the checksum.
    pub length: u32,
    contents: PhantomData<fn() -> T>,
}

impl<T> Clone for Section<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Section<T> {}

impl<T: Serialize + DeserializeOwned> Section<T> {
    pub(super) fn append(value: &T, file: &mut Vec<u8>) -> Result<Self, StorageError> {
        Self::append_compressing_from(MIN_COMPRESSED_BYTES, value, file)
    }

    fn append_compressing_from(min_bytes: usize, value: &T, file: &mut Vec<u8>) -> Result<Self, StorageError> {
        let bytes = postcard::to_stdvec(value).map_err(|error| StorageError::encode("rollup", error))?;
        let offset = file.len();
        if bytes.len() < min_bytes {
            file.push(PLAIN);
            file.extend_from_slice(&bytes);
        } else {
            file.push(COMPRESSED);
            compress_page(&bytes, file)?;
        }
        let checksum = xxh3_64(&file[offset..]);
        file.extend_from_slice(&checksum.to_le_bytes());
        Ok(Self {
            offset: offset as u64,
            length: u32::try_from(file.len() - offset).map_err(|error| StorageError::encode("rollup", error))?,
            contents: PhantomData,
        })
    }

    /// Verifies and decodes the bytes of the section.
    pub fn decode(self, bytes: &[u8]) -> Result<T, StorageError> {
        let verified = match bytes.split_last_chunk::<CHECKSUM_BYTES>() {
            Some((bytes, checksum)) if xxh3_64(bytes).to_le_bytes() == *checksum => bytes,
            _ => return Err(StorageError::corrupt("rollup", "wrong checksum")),
        };
        let decoded = match verified {
            [PLAIN, bytes @ ..] => postcard::from_bytes(bytes),
            [COMPRESSED, page @ ..] => {
                let bytes = decompress_page(page, u32::MAX as usize)?;
                postcard::from_bytes(&bytes)
            }
            _ => return Err(StorageError::corrupt("rollup", "unknown encoding")),
        };
        decoded.map_err(|error| StorageError::corrupt("rollup", error.to_string()))
    }
}

impl Section<ByteList> {
    pub(super) fn append_keys(keys: &ByteList, file: &mut Vec<u8>) -> Result<Self, StorageError> {
        Self::append_compressing_from(MIN_COMPRESSED_KEY_BYTES, keys, file)
    }
}

/// Stores ascending numbers as their differences, which are small and compress well.
pub(super) mod deltas {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(in crate::rollup) fn serialize<S: Serializer>(numbers: &[u32], serializer: S) -> Result<S::Ok, S::Error> {
        let mut previous = 0;
        let delta = |number: &u32| number.wrapping_sub(std::mem::replace(&mut previous, *number));
        numbers.iter().map(delta).collect::<Vec<u32>>().serialize(serializer)
    }

    pub(in crate::rollup) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u32>, D::Error> {
        let mut numbers = Vec::<u32>::deserialize(deserializer)?;
        let mut sum = 0u32;
        for number in &mut numbers {
            sum = sum.wrapping_add(*number);
            *number = sum;
        }
        Ok(numbers)
    }
}

/// Completes a file.
pub(super) fn append_header(header: &RollupHeader, file: &mut Vec<u8>) -> Result<(), StorageError> {
    let encoded = encode_header(header, file.len() as u64)?;
    file.extend_from_slice(&encoded);
    Ok(())
}

/// Returns the end of a file whose header starts at `offset`: the header and the trailer.
pub fn encode_header(header: &RollupHeader, offset: u64) -> Result<Vec<u8>, StorageError> {
    let mut bytes = Vec::new();
    Section::append(header, &mut bytes)?;
    bytes.extend_from_slice(&format_id(header.scope.kind));
    bytes.extend_from_slice(&offset.to_le_bytes());
    Ok(bytes)
}

/// Locates the header, given the trailer of a file and its offset. Returns `None` if the file is incomplete or has
/// the format of no kind.
pub fn header_section(trailer: [u8; TRAILER_BYTES], trailer_offset: u64) -> Option<Section<RollupHeader>> {
    let (_, offset) = trailer.split_first_chunk::<8>()?;
    let offset = u64::from_le_bytes(offset.try_into().ok()?);
    let length = u32::try_from(trailer_offset.checked_sub(offset)?).ok()?;
    let is_known = (RollupKind::ALL.into_iter()).any(|kind| has_current_format(trailer, kind));
    is_known.then_some(Section {
        offset,
        length,
        contents: PhantomData,
    })
}

/// Byte strings in one buffer, so that a reader decodes only those that it needs.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ByteList {
    #[serde(serialize_with = "write_bytes", deserialize_with = "copy_bytes")]
    pub(super) bytes: Vec<u8>,
    #[serde(with = "deltas")]
    pub(super) ends: Vec<u32>,
}

fn write_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// Much faster than the default, which decodes one byte at a time.
fn copy_bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    <&[u8]>::deserialize(deserializer).map(<[u8]>::to_vec)
}

impl<'i> FromIterator<&'i [u8]> for ByteList {
    fn from_iter<I: IntoIterator<Item = &'i [u8]>>(items: I) -> Self {
        let mut list = Self::default();
        items.into_iter().for_each(|item| list.push(item));
        list
    }
}

impl ByteList {
    pub(super) fn push(&mut self, item: &[u8]) {
        self.bytes.extend_from_slice(item);
        self.ends.push(self.bytes.len() as u32);
    }

    /// Returns the item at `index`, or no bytes if there is none.
    pub fn get(&self, index: usize) -> &[u8] {
        let end = |index: usize| self.ends.get(index).copied().unwrap_or_default() as usize;
        let start = index.checked_sub(1).map_or(0, end);
        self.bytes.get(start..end(index)).unwrap_or_default()
    }

    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.ends.len()).map(|index| self.get(index))
    }
}
