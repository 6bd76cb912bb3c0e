//! The text pool of a block, which deduplicates substrings of long strings. An LLM conversation repeats its whole
//! history in each call, often under several keys. Pages are compressed independently, so without the pool they would
//! store every copy.
//!
//! Instead of a long string, its page stores a *recipe*: a list of steps, each of which either references a byte range
//! of the pool or holds a short literal. A string can therefore be read independently of all others, from only the pool
//! pieces that it references.
//!
//! A step starts with twice its length, plus one if it is a reference. A reference continues with the signed distance
//! from the end of the recipe's previous reference to its own start. A literal continues with its bytes. All numbers
//! are varints.

use super::StringStream;
use common_model::invariant::DebugUnwrap;
use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// Size of each piece of the pool except the last. Each piece is stored as one page.
pub const PIECE_BYTES: usize = 32 << 10;

/// Minimum length of a deduplicated match. Shorter repetitions are left to the compression of their piece.
const MIN_MATCH_BYTES: usize = 256;

/// New data that is shorter than this is stored in the recipe as a literal.
const MIN_POOLED_BYTES: usize = 32;

/// The metadata of a text pool, stored in the block header.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TextPool {
    pub pieces: StringStream,
    /// Total decoded size of all pooled strings.
    pub text_bytes: u64,
    /// Number of bytes that each stream added to the pool, sorted by stream.
    brought: Vec<(u16, u64)>,
}

impl TextPool {
    /// Returns the pool offset of the first byte that `stream` added.
    pub fn stream_offset(&self, stream: u16) -> u64 {
        let earlier = self
            .brought
            .iter()
            .take_while(|(entry_stream, _)| *entry_stream < stream);
        earlier.map(|(_, bytes)| bytes).sum()
    }

    /// Returns the share of the pool's `stored_bytes` that is attributed to `stream`, in proportion to the bytes that
    /// it added.
    pub fn stream_share(&self, stream: u16, stored_bytes: u64) -> u64 {
        let total_bytes: u64 = self.brought.iter().map(|(_, bytes)| bytes).sum();
        let position = self
            .brought
            .binary_search_by_key(&stream, |(entry_stream, _)| *entry_stream);
        let added_bytes = position
            .ok()
            .and_then(|index| self.brought.get(index))
            .map_or(0, |entry| entry.1);
        (u128::from(stored_bytes) * u128::from(added_bytes) / u128::from(total_bytes.max(1))) as u64
    }
}

/// Builds the text pool of a block.
#[derive(Default)]
pub struct TextPoolWriter {
    bytes: Vec<u8>,
    /// Maps the hash of an anchor to its end offset in `bytes`.
    anchors: HashMap<u64, usize>,
    text_bytes: u64,
    stream_bytes: Vec<(u16, u64)>,
}

impl TextPoolWriter {
    /// Adds the new parts of `text` to the pool and returns its recipe. Streams must be added in ascending order.
    pub fn add(&mut self, stream: u16, text: &[u8]) -> Vec<u8> {
        let previous_len = self.bytes.len();
        let mut recipe = RecipeBuilder::default();
        let mut rest = text;
        while !rest.is_empty() {
            let mut scanned_anchors = Vec::new();
            let (new, matched) = self
                .find_first_match(rest, &mut scanned_anchors)
                .unwrap_or((rest.len(), 0..0));
            let (new, after) = rest.split_at(new);
            self.append(new, &scanned_anchors, &mut recipe);
            rest = after.get(matched.len()..).debug_unwrap_or_default();
            recipe.push_reference(matched);
        }
        self.text_bytes += text.len() as u64;
        let added_bytes = (self.bytes.len() - previous_len) as u64;
        match self.stream_bytes.last_mut() {
            Some((last, bytes)) if *last == stream => *bytes += added_bytes,
            _ => self.stream_bytes.push((stream, added_bytes)),
        }
        recipe.steps
    }

    /// Finds the first substring of `text` that is already in the pool. Returns its start in `text` and its range in
    /// the pool. Appends every anchor that it scans to `scanned_anchors`.
    fn find_first_match(&self, text: &[u8], scanned_anchors: &mut Vec<ContentAnchor>) -> Option<(usize, Range<usize>)> {
        anchors(text).find_map(|anchor| {
            scanned_anchors.push(anchor);
            let pool_offset = *self.anchors.get(&anchor.hash)?;
            let input = text.split_at_checked(anchor.end)?;
            let pooled = self.bytes.split_at_checked(pool_offset)?;
            let backwards = input.0.iter().rev().zip(pooled.0.iter().rev());
            let before = backwards.take_while(|(a, b)| a == b).count();
            let after = common_prefix(input.1, pooled.1);
            (before + after >= MIN_MATCH_BYTES)
                .then(|| (anchor.end - before, pool_offset - before..pool_offset + after))
        })
    }

    /// Adds bytes that have no match in the pool.
    fn append(&mut self, new: &[u8], anchors: &[ContentAnchor], recipe: &mut RecipeBuilder) {
        if new.len() < MIN_POOLED_BYTES {
            return recipe.push_literal(new);
        }
        let start = self.bytes.len();
        self.bytes.extend_from_slice(new);
        let within = anchors.iter().filter(|anchor| anchor.end <= new.len());
        self.anchors
            .extend(within.map(|anchor| (anchor.hash, start + anchor.end)));
        recipe.push_reference(start..self.bytes.len());
    }

    /// Calls `write` to store the pieces. Returns `None` if the pool is empty.
    pub fn finish(
        self,
        write: impl FnOnce(&[&[u8]]) -> Result<StringStream, StorageError>,
    ) -> Result<Option<TextPool>, StorageError> {
        if self.bytes.is_empty() {
            return Ok(None);
        }
        Ok(Some(TextPool {
            pieces: write(&self.bytes.chunks(PIECE_BYTES).collect::<Vec<_>>())?,
            text_bytes: self.text_bytes,
            brought: self.stream_bytes,
        }))
    }
}

/// A content-defined position. It depends only on the preceding bytes, so it is found again wherever those bytes occur.
#[derive(Clone, Copy)]
struct ContentAnchor {
    hash: u64,
    end: usize,
}

/// Window size of the rolling hash: a byte is shifted out of the hash after this many further bytes.
const HASH_WINDOW_BYTES: usize = u64::BITS as usize;

/// A position is an anchor if its hash is below this value, which is true for one position in 64.
const ANCHOR_HASH_THRESHOLD: u64 = u64::MAX / 64;

/// Minimum distance between anchors. It bounds the anchor table for input in which every position would be an anchor.
const MIN_ANCHOR_DISTANCE: usize = 16;

/// The gear hash table: a random number for each byte value. It is not part of the format, because reading does not
/// depend on it.
static GEAR_TABLE: [u64; 256] = {
    let mut table = [0; 256];
    let mut state = 0u64;
    let mut rest: &mut [u64] = &mut table;
    while let [first, others @ ..] = rest {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        *first = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        rest = others;
    }
    table
};

fn anchors(text: &[u8]) -> impl Iterator<Item = ContentAnchor> {
    let mut hash = 0u64;
    let mut earliest = HASH_WINDOW_BYTES;
    (1..).zip(text).filter_map(move |(end, byte)| {
        hash = (hash << 1).wrapping_add(GEAR_TABLE.get(usize::from(*byte)).copied().debug_unwrap_or_default());
        if hash >= ANCHOR_HASH_THRESHOLD || end < earliest {
            return None;
        }
        earliest = end + MIN_ANCHOR_DISTANCE;
        Some(ContentAnchor { hash, end })
    })
}

fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let chunks = a.as_chunks::<64>().0.iter().zip(b.as_chunks::<64>().0);
    let whole = 64 * chunks.take_while(|(a, b)| a == b).count();
    whole + a.iter().zip(b).skip(whole).take_while(|(a, b)| a == b).count()
}

/// Builds the recipe of one string.
#[derive(Default)]
struct RecipeBuilder {
    steps: Vec<u8>,
    /// The pool offset at which the previous reference ends.
    end: usize,
}

impl RecipeBuilder {
    fn push_reference(&mut self, bytes: Range<usize>) {
        if !bytes.is_empty() {
            let distance = bytes.start.wrapping_sub(self.end).cast_signed();
            write_varint(bytes.len() << 1 | 1, &mut self.steps);
            write_varint(
                (distance << 1 ^ distance >> (isize::BITS - 1)).cast_unsigned(),
                &mut self.steps,
            );
            self.end = bytes.end;
        }
    }

    fn push_literal(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() {
            write_varint(bytes.len() << 1, &mut self.steps);
            self.steps.extend_from_slice(bytes);
        }
    }
}

/// Returns a recipe that holds `text` as a literal, without pool references.
pub(super) fn literal_recipe(text: &[u8]) -> Vec<u8> {
    let mut recipe = RecipeBuilder::default();
    recipe.push_literal(text);
    recipe.steps
}

pub(super) fn write_varint(number: usize, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(number as u64, out);
}

fn read_varint(bytes: &mut &[u8]) -> Option<usize> {
    let mut number = 0;
    let mut shift = 0;
    loop {
        let byte = *bytes.split_off_first()?;
        number |= usize::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}

/// Returns the highest pool offset that a recipe references (exclusive), or `None` if the recipe is corrupt. The pool
/// is append-only, so any bytes beyond the highest offset of all earlier recipes were added by this one.
pub fn max_referenced_offset(mut recipe: &[u8]) -> Option<u64> {
    let mut offset = 0usize;
    let mut max_offset = 0;
    while !recipe.is_empty() {
        let step = read_varint(&mut recipe)?;
        if step & 1 == 0 {
            recipe.split_off(..step >> 1)?;
            continue;
        }
        let distance = read_varint(&mut recipe)?;
        offset = offset.wrapping_add(distance >> 1 ^ (distance & 1).wrapping_neg());
        offset = offset.checked_add(step >> 1)?;
        max_offset = max_offset.max(offset);
    }
    Some(max_offset as u64)
}

/// Expands a recipe and appends the string to `out`, which may grow to at most `limit` bytes. `copy` appends a byte
/// range of a piece, if that range exists.
pub fn expand_recipe(
    mut recipe: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
    mut copy: impl FnMut(u32, Range<usize>, &mut Vec<u8>) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let corrupt = || StorageError::corrupt("page of strings", "invalid reference into the string pool");
    let mut offset = 0usize;
    while !recipe.is_empty() {
        let step = read_varint(&mut recipe).ok_or_else(corrupt)?;
        let end = out.len().checked_add(step >> 1).filter(|end| *end <= limit);
        let end = end.ok_or_else(corrupt)?;
        if step & 1 == 0 {
            out.extend_from_slice(recipe.split_off(..step >> 1).ok_or_else(corrupt)?);
            continue;
        }
        let distance = read_varint(&mut recipe).ok_or_else(corrupt)?;
        offset = offset.wrapping_add(distance >> 1 ^ (distance & 1).wrapping_neg());
        while out.len() < end {
            let piece = u32::try_from(offset / PIECE_BYTES).map_err(|_| corrupt())?;
            let start = offset % PIECE_BYTES;
            let before = out.len();
            let length = (end - out.len()).min(PIECE_BYTES - start);
            copy(piece, start..start + length, out)?;
            if out.len() != before + length {
                return Err(corrupt());
            }
            offset += length;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use xxhash_rust::xxh3::xxh3_64;

    fn noise(seed: u64, length: usize) -> Vec<u8> {
        let words = (0..).flat_map(|number: u64| xxh3_64(&(seed << 32 | number).to_be_bytes()).to_be_bytes());
        words.take(length).collect()
    }

    fn expand(recipe: &[u8], pool: &[u8]) -> Result<Vec<u8>, StorageError> {
        let mut text = Vec::new();
        expand_recipe(recipe, 1 << 22, &mut text, |piece, bytes, out| {
            let piece = pool.chunks(PIECE_BYTES).nth(piece as usize);
            out.extend_from_slice(piece.and_then(|piece| piece.get(bytes)).unwrap_or_default());
            Ok(())
        })?;
        Ok(text)
    }

    /// Checks that the strings round-trip, and returns the total size of the pool and all recipes.
    fn round_trip(texts: &[Vec<u8>]) -> usize {
        let mut pool = TextPoolWriter::default();
        let recipes: Vec<_> = texts.iter().map(|text| pool.add(0, text)).collect();
        for (recipe, text) in recipes.iter().zip(texts) {
            assert!(expand(recipe, &pool.bytes).unwrap() == *text);
        }
        pool.bytes.len() + recipes.concat().len()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn strings_with_repeated_substrings_round_trip(
            texts in prop::collection::vec(prop::collection::vec((0u64..3, 0usize..300, 0usize..3_000), 0..8), 0..8),
        ) {
            let substring = |(seed, from, length): (u64, usize, usize)| noise(seed, from + length).split_off(from);
            let texts: Vec<Vec<u8>> = texts.into_iter().map(|parts| parts.into_iter().flat_map(substring).collect()).collect();
            round_trip(&texts);
        }

        #[test]
        fn corrupt_recipes_do_not_panic(recipe in prop::collection::vec(any::<u8>(), 0..30)) {
            let _ = expand(&recipe, &noise(0, 100));
        }
    }

    #[test]
    fn growing_strings_are_stored_once_in_any_order() {
        let all = noise(1, 100_000);
        let text = |turn: usize| [b"[", &all[..(turn + 1) * 2_000], b"]"].concat();
        for step in [1, 49, 13] {
            let texts: Vec<_> = (0..50).map(|turn| text(turn * step % 50)).collect();
            let bytes = round_trip(&texts);
            assert!(bytes < all.len() * 11 / 10, "{step}: {bytes}");
        }
    }

    #[test]
    fn out_of_bounds_or_oversized_reference_is_an_error() {
        let pool = noise(0, 100);
        for bytes in [90..101, 1 << 20..(1 << 20) + 1, 0..1 << 23] {
            let mut recipe = RecipeBuilder::default();
            recipe.push_reference(bytes);
            assert!(expand(&recipe.steps, &pool).is_err());
        }
    }

    #[test]
    fn stream_share_is_proportional_to_added_bytes() {
        let mut writer = TextPoolWriter::default();
        writer.add(2, &noise(0, 3_000));
        writer.add(5, &noise(0, 4_000));
        let write = |pieces: &[&[u8]]| StringStream::encode(pieces, 6, None, &mut Vec::new());
        let pool = writer.finish(write).unwrap().unwrap();
        assert_eq!([2, 3, 5].map(|stream| pool.stream_share(stream, 400)), [300, 0, 100]);
        assert_eq!(pool.text_bytes, 7_000);
    }
}
