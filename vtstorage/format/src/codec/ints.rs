//! Streams of 64-bit values. The encoding is constant, bit-packed, zstd-compressed bytes or `pco`, whichever suits the
//! values best.

use super::pco_pages::{MAX_PCO_VALUES, pco_error, pco_size, read_pco, write_pco};
use super::{IntKind, PAGE_VALUES, SegmentWriter, StreamSegments, compress_page, decompress_page};
use crate::block::ChunkId;
use crate::compact_ints::{CompactInts, CompactIntsBuilder};
use bitpacking::{BitPacker, BitPacker4x};
use common_model::invariant::DebugUnwrap;
use pco::wrapped::FileDecompressor;
use serde::{Deserialize, Serialize};
use vtstorage_disk::error::StorageError;

/// The encoding of an integer stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum IntEncoding {
    /// All values are equal. There are no pages.
    Const(u64),
    /// Each value is stored as its offset from `min` in `width` bits.
    Packed { min: u64, width: u8 },
    /// Each value is stored as its offset from `min` in `width` bytes, and pages are compressed with zstd.
    Zstd { min: u64, width: u8 },
    /// Pages are compressed with `pco`. Holds the `pco` header and chunk metadata.
    Pco(#[serde(deserialize_with = "super::deserialize_bytes")] Vec<u8>),
}

/// A stream of 64-bit values, passed as bit patterns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IntStream {
    pub kind: IntKind,
    pub encoding: IntEncoding,
    pub count: u32,
    pub segments: StreamSegments,
}

/// The role of a stream's values, which determines the candidate encodings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntRole {
    /// Dictionary codes and similar values: bit-packed or zstd.
    Codes,
    /// Numeric quantities: `pco` is also considered.
    Quantities,
}

/// Bit-packing is faster to decode, so another encoding is chosen only if it is smaller than this fraction of the
/// bit-packed size.
const PACKED_BIAS: f64 = 0.8;

impl IntStream {
    /// Writes `values` (bit patterns of `kind`) in the encoding that works best for a sample of them.
    pub fn encode(
        kind: IntKind,
        role: IntRole,
        values: &[u64],
        stream: u16,
        chunks: &mut Vec<(ChunkId, Vec<u8>)>,
    ) -> Result<Self, StorageError> {
        let count = values.len() as u32;
        let encoding = choose_encoding(kind, role, values)?;
        let mut writer = SegmentWriter::new(stream, chunks);
        let encoding = match encoding {
            IntEncoding::Pco(_) => IntEncoding::Pco(write_pco(kind, values, &mut writer)?),
            encoding => {
                let mut page = Vec::new();
                if !matches!(encoding, IntEncoding::Const(_)) {
                    for values in values.chunks(PAGE_VALUES) {
                        page.clear();
                        write_page(&encoding, values, &mut page)?;
                        writer.push_page(values.len() as u32, &page);
                    }
                }
                encoding
            }
        };
        Ok(Self {
            kind,
            encoding,
            count,
            segments: writer.finish(),
        })
    }

    /// Creates a decoder for this stream's pages.
    pub fn decoder(&self) -> Result<IntDecoder, StorageError> {
        Ok(match &self.encoding {
            IntEncoding::Const(value) => IntDecoder::Const(*value),
            IntEncoding::Packed { min, width } => IntDecoder::Packed {
                min: *min,
                width: *width,
            },
            IntEncoding::Zstd { min, width } => IntDecoder::Zstd {
                min: *min,
                width: *width,
            },
            IntEncoding::Pco(meta) => {
                let (file, rest) = FileDecompressor::new(meta.as_slice()).map_err(pco_error)?;
                match self.kind {
                    IntKind::Unsigned => IntDecoder::Unsigned(file.chunk_decompressor(rest).map_err(pco_error)?.0),
                    IntKind::Signed => IntDecoder::Signed(file.chunk_decompressor(rest).map_err(pco_error)?.0),
                    IntKind::Double => IntDecoder::Double(file.chunk_decompressor(rest).map_err(pco_error)?.0),
                }
            }
        })
    }
}

/// Decodes the pages of one stream. Creating a decoder costs more than decoding a page.
pub enum IntDecoder {
    Const(u64),
    Packed { min: u64, width: u8 },
    Zstd { min: u64, width: u8 },
    Unsigned(pco::wrapped::ChunkDecompressor<u64>),
    Signed(pco::wrapped::ChunkDecompressor<i64>),
    Double(pco::wrapped::ChunkDecompressor<f64>),
}

impl IntDecoder {
    /// Appends the `n` values of a page to `out`.
    pub fn decode(&mut self, page: &[u8], n: usize, out: &mut Vec<u64>) -> Result<(), StorageError> {
        match self {
            Self::Const(value) => out.resize(out.len() + n, *value),
            Self::Packed { min, width } => {
                read_packed(page, n, *width, |value| min.wrapping_add(u64::from(value)), out)?;
            }
            Self::Zstd { min, width } => read_zstd(page, n, *min, *width, out)?,
            Self::Unsigned(chunk) => {
                let start = out.len();
                out.resize(start + n, 0);
                let destination = out.get_mut(start..).debug_unwrap_or_default();
                chunk
                    .page_decompressor(page, n)
                    .and_then(|mut p| p.read(destination))
                    .map_err(pco_error)?;
            }
            Self::Signed(chunk) => out.extend(read_pco(chunk, page, n)?.into_iter().map(i64::cast_unsigned)),
            Self::Double(chunk) => out.extend(read_pco(chunk, page, n)?.into_iter().map(f64::to_bits)),
        }
        Ok(())
    }
}

impl IntDecoder {
    /// Decodes the `n` values of a page into the narrowest width that fits.
    pub fn decode_compact(&mut self, page: &[u8], n: usize) -> Result<CompactInts, StorageError> {
        let (base, bits) = match self {
            Self::Const(value) => return Ok(CompactInts::repeated(*value, n)),
            Self::Packed {
                min,
                width: width @ 0..=8,
            } => {
                let mut offsets = Vec::with_capacity(n);
                read_packed(page, n, *width, |value| value as u8, &mut offsets)?;
                return Ok(CompactInts::from_u8_offsets(*min, offsets));
            }
            Self::Zstd { min, width: 1 } => {
                return Ok(CompactInts::from_u8_offsets(*min, decompress_codes(page, n)?));
            }
            Self::Packed { min, width } => (*min, *width),
            Self::Zstd { min, width } => (*min, width.saturating_mul(8)),
            Self::Unsigned(_) | Self::Signed(_) | Self::Double(_) => (0, 32),
        };
        let mut wide = Vec::with_capacity(n);
        self.decode(page, n, &mut wide)?;
        let mut numbers = CompactIntsBuilder::new(base, bits, n);
        numbers.extend(&wide);
        Ok(numbers.finish())
    }
}

/// Chooses an encoding based on the range of all values and on a sample of three pages.
fn choose_encoding(kind: IntKind, role: IntRole, values: &[u64]) -> Result<IntEncoding, StorageError> {
    let Some(first) = values.first() else {
        return Ok(IntEncoding::Const(0));
    };
    if values.iter().all(|v| v == first) {
        return Ok(IntEncoding::Const(*first));
    }
    let (min, max) = bounds(kind, values);
    let spread = max.wrapping_sub(min);
    let mut best: Option<(f64, IntEncoding)> = None;
    let mut consider = |size: f64, encoding| {
        if best.as_ref().is_none_or(|(best_size, _)| size < *best_size) {
            best = Some((size, encoding));
        }
    };
    let sample = sample_pages(values);
    if u32::try_from(spread).is_ok() {
        let width = (32 - (spread as u32).leading_zeros()) as u8;
        let size = sample
            .iter()
            .map(|p| p.len() * usize::from(width) / 8 + 1)
            .sum::<usize>();
        consider(PACKED_BIAS * size as f64, IntEncoding::Packed { min, width });
        let encoding = IntEncoding::Zstd {
            min,
            width: if width <= 8 {
                1
            } else if width <= 16 {
                2
            } else {
                4
            },
        };
        let mut page = Vec::new();
        for values in &sample {
            write_page(&encoding, values, &mut page)?;
        }
        consider(page.len() as f64, encoding);
    }
    let try_pco = role == IntRole::Quantities || u32::try_from(spread).is_err();
    if try_pco && values.len() <= MAX_PCO_VALUES {
        let values: Vec<u64> = sample.concat();
        consider(pco_size(kind, &values)? as f64, IntEncoding::Pco(Vec::new()));
    }
    // The fallback supports any values in any quantity. Without it, a stream with more than `MAX_PCO_VALUES` values,
    // such as the events of a huge span, might have no encoding.
    Ok(best.map_or(IntEncoding::Zstd { min: 0, width: 8 }, |(_, encoding)| encoding))
}

/// Returns the minimum and maximum in the sort order of `kind`, as bit patterns.
fn bounds(kind: IntKind, values: &[u64]) -> (u64, u64) {
    match kind {
        IntKind::Signed => {
            let (min, max) = values.iter().fold((i64::MAX, i64::MIN), |(min, max), v| {
                (min.min(v.cast_signed()), max.max(v.cast_signed()))
            });
            (min.cast_unsigned(), max.cast_unsigned())
        }
        _ => values
            .iter()
            .fold((u64::MAX, 0), |(min, max), v| (min.min(*v), max.max(*v))),
    }
}

/// Returns the first, middle and last page.
fn sample_pages(values: &[u64]) -> Vec<&[u64]> {
    let pages = values.len().div_ceil(PAGE_VALUES);
    let mut picked = vec![0, pages / 2, pages.saturating_sub(1)];
    picked.dedup();
    picked
        .iter()
        .filter_map(|p| values.chunks(PAGE_VALUES).nth(*p))
        .collect()
}

/// Appends a bit-packed or zstd page.
fn write_page(encoding: &IntEncoding, values: &[u64], out: &mut Vec<u8>) -> Result<(), StorageError> {
    match encoding {
        IntEncoding::Packed { min, width } => write_packed(values, *min, *width, out),
        IntEncoding::Zstd { min, width } => {
            let raw = values
                .iter()
                .flat_map(|v| v.wrapping_sub(*min).to_le_bytes().into_iter().take(usize::from(*width)));
            let raw: Vec<u8> = raw.collect();
            compress_page(&raw, out)?;
        }
        IntEncoding::Const(_) | IntEncoding::Pco(_) => {}
    }
    Ok(())
}

/// Bit-packs full groups of 128 values. Each remaining value takes whole bytes.
fn write_packed(values: &[u64], min: u64, width: u8, out: &mut Vec<u8>) {
    let bit_packer = BitPacker4x::new();
    let offsets: Vec<u32> = values.iter().map(|v| v.wrapping_sub(min) as u32).collect();
    let (groups, rest) = offsets.as_chunks::<{ BitPacker4x::BLOCK_LEN }>();
    let mut packed = [0u8; 4 * BitPacker4x::BLOCK_LEN];
    for group in groups {
        let size = bit_packer.compress(group, &mut packed, width);
        out.extend_from_slice(packed.get(..size).debug_unwrap_or_default());
    }
    let bytes = usize::from(width).div_ceil(8);
    out.extend(rest.iter().flat_map(|v| v.to_le_bytes().into_iter().take(bytes)));
}

/// Appends the `n` values of a bit-packed page, mapping each offset with `convert`.
fn read_packed<T>(
    page: &[u8],
    n: usize,
    width: u8,
    convert: impl Fn(u32) -> T,
    out: &mut Vec<T>,
) -> Result<(), StorageError> {
    let groups = n / BitPacker4x::BLOCK_LEN;
    let group_bytes = BitPacker4x::compressed_block_size(width);
    let bytes = usize::from(width).div_ceil(8);
    let rest = n % BitPacker4x::BLOCK_LEN;
    if width > 32 || page.len() != groups * group_bytes + rest * bytes {
        return Err(StorageError::corrupt("page of codes", "wrong length"));
    }
    let bit_packer = BitPacker4x::new();
    let mut group = [0u32; BitPacker4x::BLOCK_LEN];
    let (packed, tail) = page.split_at(groups * group_bytes);
    for packed in packed.chunks(group_bytes.max(1)) {
        bit_packer.decompress(packed, &mut group, width);
        out.extend(group.iter().map(|v| convert(*v)));
    }
    out.extend(tail.chunks(bytes.max(1)).map(|v| convert(little_endian(v) as u32)));
    Ok(())
}

/// Decompresses a page of codes, which must be exactly `size` bytes long.
fn decompress_codes(page: &[u8], size: usize) -> Result<Vec<u8>, StorageError> {
    let raw = decompress_page(page, size)?;
    if raw.len() != size {
        return Err(StorageError::corrupt("page of codes", "wrong length"));
    }
    Ok(raw)
}

fn read_zstd(page: &[u8], n: usize, min: u64, width: u8, out: &mut Vec<u64>) -> Result<(), StorageError> {
    let raw = decompress_codes(page, n * usize::from(width))?;
    match width {
        1 => out.extend(raw.iter().map(|v| min.wrapping_add(u64::from(*v)))),
        2 => out.extend(
            raw.as_chunks::<2>()
                .0
                .iter()
                .map(|v| min.wrapping_add(u64::from(u16::from_le_bytes(*v)))),
        ),
        _ => out.extend(
            raw.chunks(usize::from(width.max(1)))
                .map(|v| min.wrapping_add(little_endian(v))),
        ),
    }
    Ok(())
}

#[inline]
fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::PageSegment;
    use proptest::prelude::*;

    fn round_trip(kind: IntKind, role: IntRole, values: &[u64]) {
        let mut chunks = Vec::new();
        let stream = IntStream::encode(kind, role, values, 3, &mut chunks).unwrap();
        assert_eq!(stream.count as usize, values.len());
        let mut decoder = stream.decoder().unwrap();
        let mut decoded = Vec::new();
        if matches!(stream.encoding, IntEncoding::Const(_)) {
            decoder.decode(&[], values.len(), &mut decoded).unwrap();
        }
        let stored = |id| Ok(chunks.iter().find(|(chunk, _)| *chunk == id).unwrap().1.clone().into());
        for (chunk, range) in stream.segments.chunks(stream.count) {
            let segment = PageSegment::new(stream.segments.read(chunk, stored).unwrap()).unwrap();
            for page in 0..segment.page_count() {
                let (range, bytes) = segment.page(page, range.end).unwrap();
                let first = decoded.len();
                decoder.decode(bytes, range.len(), &mut decoded).unwrap();
                let narrow = decoder.decode_compact(bytes, range.len()).unwrap();
                assert!(narrow.iter().eq(decoded[first..].iter().copied()));
            }
        }
        assert_eq!(decoded, values);
    }

    fn numbers() -> impl Strategy<Value = Vec<u64>> {
        (
            prop_oneof![Just(1u64), Just(7), Just(300), Just(70_000), Just(u64::MAX)],
            any::<u64>(),
            0usize..3_000,
        )
            .prop_flat_map(|(spread, base, n)| {
                prop::collection::vec((0..=spread).prop_map(move |v| base.wrapping_add(v)), n)
            })
    }

    proptest! {
        #[test]
        fn integers_round_trip(values in numbers(), kind in 0..3, codes: bool) {
            let kind = [IntKind::Unsigned, IntKind::Signed, IntKind::Double][kind as usize];
            let role = if codes { IntRole::Codes } else { IntRole::Quantities };
            round_trip(kind, role, &values);
        }

        #[test]
        fn corrupt_pages_do_not_panic(page in prop::collection::vec(any::<u8>(), 0..200), n in 0usize..300, width in 0u8..40) {
            let mut out = Vec::new();
            let _ = IntDecoder::Packed { min: 0, width }.decode(&page, n, &mut out);
            let _ = IntDecoder::Zstd { min: 0, width: width % 5 }.decode(&page, n, &mut out);
            let _ = IntDecoder::Packed { min: 0, width }.decode_compact(&page, n);
            let _ = IntDecoder::Zstd { min: 0, width: width % 5 }.decode_compact(&page, n);
        }
    }

    #[test]
    fn encoding_is_chosen_by_values() {
        let encoding = |role, values: &[u64]| choose_encoding(IntKind::Unsigned, role, values).unwrap();
        assert_eq!(encoding(IntRole::Codes, &[4; 9]), IntEncoding::Const(4));
        let noise: Vec<u64> = (0..5_000u64)
            .map(|i| xxhash_rust::xxh3::xxh3_64(&i.to_le_bytes()) % 200)
            .collect();
        assert!(matches!(
            encoding(IntRole::Codes, &noise),
            IntEncoding::Packed { width: 8, .. }
        ));
        let runs: Vec<u64> = (0..5_000u64).map(|i| i / 500).collect();
        assert!(matches!(encoding(IntRole::Codes, &runs), IntEncoding::Zstd { .. }));
        let widely_spaced: Vec<u64> = (0..5_000u64).map(|i| i * 1_000_000_000_007).collect();
        assert!(matches!(
            encoding(IntRole::Quantities, &widely_spaced),
            IntEncoding::Pco(_)
        ));
    }

    #[test]
    fn streams_above_pco_limit_fall_back_to_zstd() {
        let values: Vec<u64> = (0..=MAX_PCO_VALUES as u64).map(|i| i * 1_000_000_000_007).collect();
        let encoding = choose_encoding(IntKind::Signed, IntRole::Quantities, &values).unwrap();
        assert_eq!(encoding, IntEncoding::Zstd { min: 0, width: 8 });
        let few = &values[5..305];
        let mut page = Vec::new();
        write_page(&encoding, few, &mut page).unwrap();
        let mut decoder = IntDecoder::Zstd { min: 0, width: 8 };
        let mut decoded = Vec::new();
        decoder.decode(&page, few.len(), &mut decoded).unwrap();
        let narrow = decoder.decode_compact(&page, few.len()).unwrap();
        assert!(decoded == few && narrow.iter().eq(few.iter().copied()));
    }
}
