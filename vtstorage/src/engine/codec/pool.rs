//! The pool of a block: what its long texts are made of, each stretch once. A conversation with a model repeats all that was said in
//! each call, and under several keys. Pages are compressed each alone, and would hold it each time.
//!
//! In place of a long text its page has a *recipe*: steps that name bytes of the pool, or hold a few themselves. So a text is read
//! without any other, from the pieces of the pool that it names.
//!
//! A step is a number: twice its length, plus one if it names bytes of the pool. Then follows how far these begin from the end of
//! those that the recipe named last, signed; or the bytes. Numbers are varints.

use super::TextStream;
use crate::engine::error::StorageError;
use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Bytes in a piece of the pool, but for the last. Each is a page.
pub const PIECE_BYTES: usize = 32 << 10;

/// Shorter stretches that repeat are left to the compression of their piece.
const MIN_REPEAT: usize = 256;

/// What is shorter, and new, stands in the recipe.
const MIN_POOLED: usize = 32;

/// What a header says of the pool.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TextPool {
    pub pieces: TextStream,
    /// Of all texts that are made of it
    pub text_bytes: u64,
    /// How many of its bytes each stream brought, ascending by stream
    brought: Vec<(u16, u64)>,
}

impl TextPool {
    /// Where the bytes begin that a stream has brought.
    pub fn start_of(&self, stream: u16) -> u64 {
        let earlier = self.brought.iter().take_while(|(of, _)| *of < stream);
        earlier.map(|(_, bytes)| bytes).sum()
    }

    /// The part of the `stored` bytes of the pool that a stream has brought.
    pub fn share_of(&self, stream: u16, stored: u64) -> u64 {
        let all: u64 = self.brought.iter().map(|(_, bytes)| bytes).sum();
        let place = self.brought.binary_search_by_key(&stream, |(of, _)| *of);
        let own = place.ok().and_then(|at| self.brought.get(at)).map_or(0, |of| of.1);
        (u128::from(stored) * u128::from(own) / u128::from(all.max(1))) as u64
    }
}

/// A pool under construction.
#[derive(Default)]
pub struct PoolWriter {
    bytes: Vec<u8>,
    /// By the hash of an anchor, where it ends in `bytes`
    anchors: HashMap<u64, usize>,
    text_bytes: u64,
    brought: Vec<(u16, u64)>,
}

impl PoolWriter {
    /// Takes what is new of a text of a stream, and gives its recipe. Streams come in ascending order.
    pub fn add(&mut self, stream: u16, text: &[u8]) -> Vec<u8> {
        let (before, mut recipe, mut rest) = (self.bytes.len(), Recipe::default(), text);
        while !rest.is_empty() {
            let mut passed = Vec::new();
            let (new, known) = self.first_repeat(rest, &mut passed).unwrap_or((rest.len(), 0..0));
            let (new, behind) = rest.split_at(new);
            self.append(new, &passed, &mut recipe);
            rest = behind.get(known.len()..).unwrap_or_default();
            recipe.name(known);
        }
        self.text_bytes += text.len() as u64;
        let more = (self.bytes.len() - before) as u64;
        match self.brought.last_mut() {
            Some((last, bytes)) if *last == stream => *bytes += more,
            _ => self.brought.push((stream, more)),
        }
        recipe.steps
    }

    /// Where the first stretch of a text begins that the pool has, and where that lies in it. `passed` gets the anchors on the way.
    fn first_repeat(&self, text: &[u8], passed: &mut Vec<Anchor>) -> Option<(usize, Range<usize>)> {
        anchors(text).find_map(|anchor| {
            passed.push(anchor);
            let at = *self.anchors.get(&anchor.hash)?;
            let (own, known) = (text.split_at_checked(anchor.end)?, self.bytes.split_at_checked(at)?);
            let backwards = own.0.iter().rev().zip(known.0.iter().rev());
            let before = backwards.take_while(|(a, b)| a == b).count();
            let behind = common_prefix(own.1, known.1);
            (before + behind >= MIN_REPEAT).then(|| (anchor.end - before, at - before..at + behind))
        })
    }

    /// Adds a stretch that is new.
    fn append(&mut self, new: &[u8], anchors: &[Anchor], recipe: &mut Recipe) {
        if new.len() < MIN_POOLED {
            return recipe.hold(new);
        }
        let start = self.bytes.len();
        self.bytes.extend_from_slice(new);
        let within = anchors.iter().filter(|anchor| anchor.end <= new.len());
        self.anchors
            .extend(within.map(|anchor| (anchor.hash, start + anchor.end)));
        recipe.name(start..self.bytes.len());
    }

    /// Has `write` store the pieces. `None` where there was no long text.
    pub fn finish(
        self,
        write: impl FnOnce(&[&[u8]]) -> Result<TextStream, StorageError>,
    ) -> Result<Option<TextPool>, StorageError> {
        if self.bytes.is_empty() {
            return Ok(None);
        }
        Ok(Some(TextPool {
            pieces: write(&self.bytes.chunks(PIECE_BYTES).collect::<Vec<_>>())?,
            text_bytes: self.text_bytes,
            brought: self.brought,
        }))
    }
}

/// A place that the bytes before it choose, so that it is found again wherever they stand.
#[derive(Clone, Copy)]
struct Anchor {
    hash: u64,
    end: usize,
}

/// So many bytes make the hash: each is shifted out of it after as many more.
const WINDOW: usize = u64::BITS as usize;

/// One place in 64 is an anchor.
const ANCHOR_BELOW: u64 = u64::MAX / 64;

/// Bounds the table of anchors for texts in which all places would be one.
const MIN_DISTANCE: usize = 16;

/// A random number for each byte (a gear hash). It is no part of the format: reading does not depend on it.
static GEAR: [u64; 256] = {
    let (mut table, mut state) = ([0; 256], 0u64);
    let mut rest: &mut [u64] = &mut table;
    while let [first, others @ ..] = rest {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        *first = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        rest = others;
    }
    table
};

fn anchors(text: &[u8]) -> impl Iterator<Item = Anchor> {
    let (mut hash, mut earliest) = (0u64, WINDOW);
    (1..).zip(text).filter_map(move |(end, byte)| {
        hash = (hash << 1).wrapping_add(GEAR.get(usize::from(*byte)).copied().unwrap_or_default());
        if hash >= ANCHOR_BELOW || end < earliest {
            return None;
        }
        earliest = end + MIN_DISTANCE;
        Some(Anchor { hash, end })
    })
}

fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let chunks = a.as_chunks::<64>().0.iter().zip(b.as_chunks::<64>().0);
    let whole = 64 * chunks.take_while(|(a, b)| a == b).count();
    whole + a.iter().zip(b).skip(whole).take_while(|(a, b)| a == b).count()
}

/// A recipe under construction.
#[derive(Default)]
struct Recipe {
    steps: Vec<u8>,
    /// Of the bytes that were named last
    end: usize,
}

impl Recipe {
    fn name(&mut self, bytes: Range<usize>) {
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

    fn hold(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() {
            write_varint(bytes.len() << 1, &mut self.steps);
            self.steps.extend_from_slice(bytes);
        }
    }
}

/// The recipe of a text that has nothing of the pool.
pub(super) fn recipe_holding(text: &[u8]) -> Vec<u8> {
    let mut recipe = Recipe::default();
    recipe.hold(text);
    recipe.steps
}

pub(super) fn write_varint(mut number: usize, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push((number & 0x7f) as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn read_varint(bytes: &mut &[u8]) -> Option<usize> {
    let (mut number, mut shift) = (0, 0);
    loop {
        let byte = *bytes.split_off_first()?;
        number |= usize::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}

/// Where the last of the pool's bytes ends that a recipe names; `None` where it is damaged. The pool only grows: what lies behind the
/// reach of all earlier recipes, this one has brought.
pub fn reach(mut recipe: &[u8]) -> Option<u64> {
    let (mut at, mut reach) = (0usize, 0);
    while !recipe.is_empty() {
        let step = read_varint(&mut recipe)?;
        if step & 1 == 0 {
            recipe.split_off(..step >> 1)?;
            continue;
        }
        let distance = read_varint(&mut recipe)?;
        at = at.wrapping_add(distance >> 1 ^ (distance & 1).wrapping_neg());
        at = at.checked_add(step >> 1)?;
        reach = reach.max(at);
    }
    Some(reach as u64)
}

/// Appends the text of a recipe to `out`, which gets at most `limit` bytes long. `copy` appends some bytes of a piece, if it has them.
pub fn follow(
    mut recipe: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
    mut copy: impl FnMut(u32, Range<usize>, &mut Vec<u8>) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let corrupt = || StorageError::corrupt("page of strings", "invalid reference into the string pool");
    let mut at = 0usize;
    while !recipe.is_empty() {
        let step = read_varint(&mut recipe).ok_or_else(corrupt)?;
        let end = out.len().checked_add(step >> 1).filter(|end| *end <= limit);
        let end = end.ok_or_else(corrupt)?;
        if step & 1 == 0 {
            out.extend_from_slice(recipe.split_off(..step >> 1).ok_or_else(corrupt)?);
            continue;
        }
        let distance = read_varint(&mut recipe).ok_or_else(corrupt)?;
        at = at.wrapping_add(distance >> 1 ^ (distance & 1).wrapping_neg());
        while out.len() < end {
            let (piece, start) = (
                u32::try_from(at / PIECE_BYTES).map_err(|_| corrupt())?,
                at % PIECE_BYTES,
            );
            let (before, length) = (out.len(), (end - out.len()).min(PIECE_BYTES - start));
            copy(piece, start..start + length, out)?;
            if out.len() != before + length {
                return Err(corrupt());
            }
            at += length;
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

    fn text_of(recipe: &[u8], pool: &[u8]) -> Result<Vec<u8>, StorageError> {
        let mut text = Vec::new();
        follow(recipe, 1 << 22, &mut text, |piece, bytes, out| {
            let piece = pool.chunks(PIECE_BYTES).nth(piece as usize);
            out.extend_from_slice(piece.and_then(|piece| piece.get(bytes)).unwrap_or_default());
            Ok(())
        })?;
        Ok(text)
    }

    /// The bytes of the pool and of all recipes.
    fn round_trip(texts: &[Vec<u8>]) -> usize {
        let mut pool = PoolWriter::default();
        let recipes: Vec<_> = texts.iter().map(|text| pool.add(0, text)).collect();
        for (recipe, text) in recipes.iter().zip(texts) {
            assert!(text_of(recipe, &pool.bytes).unwrap() == *text);
        }
        pool.bytes.len() + recipes.concat().len()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn texts_of_stretches_that_repeat_come_back(
            texts in prop::collection::vec(prop::collection::vec((0u64..3, 0usize..300, 0usize..3_000), 0..8), 0..8),
        ) {
            let stretch = |(seed, from, length): (u64, usize, usize)| noise(seed, from + length).split_off(from);
            let texts: Vec<Vec<u8>> = texts.into_iter().map(|of| of.into_iter().flat_map(stretch).collect()).collect();
            round_trip(&texts);
        }

        #[test]
        fn damaged_recipes_are_errors(recipe in prop::collection::vec(any::<u8>(), 0..30)) {
            let _ = text_of(&recipe, &noise(0, 100));
        }
    }

    #[test]
    fn texts_that_grow_take_their_bytes_once_in_any_order() {
        let all = noise(1, 100_000);
        let text = |turn: usize| [b"[", &all[..(turn + 1) * 2_000], b"]"].concat();
        for step in [1, 49, 13] {
            let texts: Vec<_> = (0..50).map(|turn| text(turn * step % 50)).collect();
            let bytes = round_trip(&texts);
            assert!(bytes < all.len() * 11 / 10, "{step}: {bytes}");
        }
    }

    #[test]
    fn a_recipe_that_names_what_the_pool_lacks_or_too_much_is_an_error() {
        let pool = noise(0, 100);
        for bytes in [90..101, 1 << 20..(1 << 20) + 1, 0..1 << 23] {
            let mut recipe = Recipe::default();
            recipe.name(bytes);
            assert!(text_of(&recipe.steps, &pool).is_err());
        }
    }

    #[test]
    fn streams_have_the_share_that_they_brought() {
        let mut writer = PoolWriter::default();
        writer.add(2, &noise(0, 3_000));
        writer.add(5, &noise(0, 4_000));
        let write =
            |pieces: &[&[u8]]| TextStream::encode(pieces, 6, None, &mut super::super::Packer::new()?, &mut Vec::new());
        let pool = writer.finish(write).unwrap().unwrap();
        assert_eq!([2, 3, 5].map(|stream| pool.share_of(stream, 400)), [300, 0, 100]);
        assert_eq!(pool.text_bytes, 7_000);
    }
}
