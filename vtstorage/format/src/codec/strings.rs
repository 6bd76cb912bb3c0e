//! Streams of byte strings: either a constant, or zstd-compressed pages of lengths and bytes. Long strings are stored
//! in the block's text [`pool`].

use super::pool::{self, TextPoolWriter, write_varint};
use super::{PAGE_VALUES, STRING_PAGE_BYTES, SegmentWriter, StreamSegments, compress_page, decompress_page};
use crate::block::ChunkId;
use crate::rows::StringList;
use serde::{Deserialize, Serialize};
use std::hint::black_box;
use vtstorage_disk::error::StorageError;

/// The encoding of a string stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StringEncoding {
    /// All values are equal. There are no pages.
    Const(Vec<u8>),
    Paged,
}

/// A stream of byte strings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StringStream {
    pub encoding: StringEncoding,
    pub count: u32,
    pub segments: StreamSegments,
}

/// Page tags. The first byte of a page identifies its encoding.
const PAGE_TAG_RAW: u8 = 0;
const PAGE_TAG_ZSTD: u8 = 1;
/// Followed by a raw or zstd page whose strings are pool recipes.
const PAGE_TAG_RECIPES: u8 = 2;

/// Maximum decompressed size of a page: one string as large as the largest request.
pub const MAX_PAGE_BYTES: usize = 1 << 30;

impl StringStream {
    /// Writes `values` as pages, or as a constant if they are all equal. Long strings go to `pool`, if there is one.
    pub fn encode<T: AsRef<[u8]>>(
        values: &[T],
        stream: u16,
        mut pool: Option<&mut TextPoolWriter>,
        chunks: &mut Vec<(ChunkId, Vec<u8>)>,
    ) -> Result<Self, StorageError> {
        let count = values.len() as u32;
        if let Some((first, rest)) = values.split_first()
            && first.as_ref().len() <= MAX_CONST_BYTES
            && rest.iter().all(|v| v.as_ref() == first.as_ref())
        {
            let encoding = StringEncoding::Const(first.as_ref().to_vec());
            return Ok(Self {
                encoding,
                count,
                segments: StreamSegments::default(),
            });
        }
        let mut writer = SegmentWriter::new(stream, chunks);
        let mut raw = Vec::new();
        let mut page = Vec::new();
        let mut rest = values;
        while !rest.is_empty() {
            let (page_values, remaining) = rest.split_at(page_length(rest));
            match pool.as_deref_mut().filter(|_| page_values.iter().any(is_long)) {
                None => write_page(page_values, &mut raw, &mut page)?,
                Some(pool) => {
                    write_page(&to_recipes(page_values, stream, pool), &mut raw, &mut page)?;
                    page.insert(0, PAGE_TAG_RECIPES);
                }
            }
            writer.push_page(page_values.len() as u32, &page);
            rest = remaining;
        }
        Ok(Self {
            encoding: StringEncoding::Paged,
            count,
            segments: writer.finish(),
        })
    }
}

/// True if a string is long enough to be pooled. The threshold is the maximum constant size, so a pool is never encoded
/// as a constant.
fn is_long<T: AsRef<[u8]>>(value: &T) -> bool {
    value.as_ref().len() > MAX_CONST_BYTES
}

fn to_recipes<T: AsRef<[u8]>>(values: &[T], stream: u16, pool: &mut TextPoolWriter) -> Vec<Vec<u8>> {
    let recipe = |value: &T| {
        if is_long(value) {
            pool.add(stream, value.as_ref())
        } else {
            pool::literal_recipe(value.as_ref())
        }
    };
    values.iter().map(recipe).collect()
}

/// Returns the inner page if `page` holds recipes.
pub fn strip_recipes_tag(page: &[u8]) -> Option<&[u8]> {
    page.strip_prefix(&[PAGE_TAG_RECIPES])
}

/// Number of strings or rows that are prefetched together.
pub const PREFETCH_BATCH_SIZE: usize = 64;

/// Prefetches strings into the CPU cache. They are scattered in memory, so overlapping their cache misses is faster
/// than taking them one at a time.
#[inline]
pub fn prefetch_strings<'a>(texts: impl Iterator<Item = &'a [u8]>) {
    let end = |byte: Option<&u8>| byte.copied().unwrap_or_default();
    black_box(texts.fold(0, |checksum, text| checksum ^ end(text.first()) ^ end(text.last())));
}

/// Encodes a page as all lengths followed by all bytes, compressed unless that makes it larger.
fn write_page<T: AsRef<[u8]>>(values: &[T], raw: &mut Vec<u8>, page: &mut Vec<u8>) -> Result<(), StorageError> {
    raw.clear();
    values.iter().for_each(|value| write_varint(value.as_ref().len(), raw));
    for values in values.chunks(PREFETCH_BATCH_SIZE) {
        prefetch_strings(values.iter().map(AsRef::as_ref));
        values.iter().for_each(|value| raw.extend_from_slice(value.as_ref()));
    }
    page.clear();
    page.push(PAGE_TAG_ZSTD);
    compress_page(raw, page)?;
    if page.len() > raw.len() {
        page.clear();
        page.push(PAGE_TAG_RAW);
        page.extend_from_slice(raw);
    }
    Ok(())
}

/// A longer constant is stored as a page, to keep headers small.
const MAX_CONST_BYTES: usize = 1_024;

/// Returns how many of `values` go into the next page.
fn page_length<T: AsRef<[u8]>>(values: &[T]) -> usize {
    let mut bytes = 0;
    for (i, value) in values.iter().take(PAGE_VALUES).enumerate() {
        bytes += value.as_ref().len();
        if bytes >= STRING_PAGE_BYTES {
            return i + 1;
        }
    }
    values.len().min(PAGE_VALUES)
}

impl StringStream {
    /// Decodes a page that is expected to hold `n` strings.
    pub fn decode(&self, page: &[u8], n: usize) -> Result<StringList, StorageError> {
        let corrupt = |reason: String| StorageError::corrupt("page of strings", reason);
        let (kind, body) = page.split_first().ok_or_else(|| corrupt("empty".into()))?;
        let mut raw = match *kind {
            PAGE_TAG_RAW => body.to_vec(),
            PAGE_TAG_ZSTD => decompress_page(body, MAX_PAGE_BYTES)?,
            other => return Err(corrupt(format!("unknown kind {other}"))),
        };
        let (ends, offset) = read_ends(&raw, n).ok_or_else(|| corrupt("lengths".into()))?;
        raw.drain(..offset);
        StringList::from_parts(raw, ends).ok_or_else(|| corrupt("inconsistent lengths".into()))
    }
}

/// Reads `n` lengths. Returns them as end offsets, together with the offset at which the string data starts.
fn read_ends(raw: &[u8], n: usize) -> Option<(Vec<u32>, usize)> {
    let mut ends = Vec::with_capacity(n);
    let mut offset = 0;
    let mut end = 0u32;
    for _ in 0..n {
        let mut length = 0u32;
        let mut shift = 0;
        loop {
            let byte = *raw.get(offset)?;
            offset += 1;
            length |= u32::from(byte & 0x7f).checked_shl(shift)?;
            if byte < 0x80 {
                break;
            }
            shift += 7;
        }
        end = end.checked_add(length)?;
        ends.push(end);
    }
    Some((ends, offset))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::PageSegment;
    use proptest::prelude::*;

    fn round_trip(values: &[Vec<u8>]) {
        let mut chunks = Vec::new();
        let stream = StringStream::encode(values, 3, None, &mut chunks).unwrap();
        assert_eq!(stream.count as usize, values.len());
        if let StringEncoding::Const(value) = &stream.encoding {
            assert!(values.iter().all(|v| v == value));
            return;
        }
        let mut decoded = Vec::new();
        let stored = |id| Ok(chunks.iter().find(|(chunk, _)| *chunk == id).unwrap().1.clone().into());
        for (chunk, range) in stream.segments.chunks(stream.count) {
            let segment = PageSegment::new(stream.segments.read(chunk, stored).unwrap()).unwrap();
            for page in 0..segment.page_count() {
                let (range, bytes) = segment.page(page, range.end).unwrap();
                let texts = stream.decode(bytes, range.len()).unwrap();
                decoded.extend(texts.iter().map(<[u8]>::to_vec));
            }
        }
        assert_eq!(decoded, values);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

        #[test]
        fn strings_round_trip(values in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..2_000)) {
            round_trip(&values);
        }

        #[test]
        fn corrupt_pages_do_not_panic(page in prop::collection::vec(any::<u8>(), 0..200), n in 0usize..50) {
            let stream = StringStream { encoding: StringEncoding::Paged, count: 0, segments: StreamSegments::default() };
            let _ = stream.decode(&page, n);
        }
    }

    #[test]
    fn constant_and_huge_strings_round_trip() {
        round_trip(&vec![b"same".to_vec(); 5_000]);
        round_trip(&[vec![7; 3_000_000], vec![], vec![8; 10_000]]);
    }
}
