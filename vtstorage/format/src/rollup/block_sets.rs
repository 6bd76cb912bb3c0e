//! Sets of blocks that take about a byte per block. Every tenant's rollups list each block several times, and stay in
//! memory.

use super::BlockVersion;
use crate::block::{BlockId, BlockLocation};
use common_model::date::Date;
use serde::{Deserialize, Serialize};

/// Identifies a block within a node.
pub type BlockKey = (Date, BlockLocation);

/// A sparse bitmap of blocks.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BlockBitmap {
    /// The first of 64 consecutive blocks, and a bit for each of them. Sorted, and without empty words.
    words: Vec<(BlockKey, u64)>,
}

/// Returns the key of a block's word, and its bit.
fn word_of((day, mut location): BlockKey) -> (BlockKey, u64) {
    let offset = match &mut location {
        BlockLocation::Local(BlockId(id)) => std::mem::replace(id, *id & !63) % 64,
        BlockLocation::Cold { block, .. } => u64::from(std::mem::replace(block, *block & !63) % 64),
    };
    ((day, location), 1 << offset)
}

fn block_at((day, mut location): BlockKey, offset: u32) -> BlockKey {
    match &mut location {
        BlockLocation::Local(BlockId(id)) => *id |= u64::from(offset),
        BlockLocation::Cold { block, .. } => *block |= offset,
    }
    (day, location)
}

impl BlockBitmap {
    fn position(&self, word: BlockKey) -> Result<usize, usize> {
        self.words.binary_search_by_key(&word, |(key, _)| *key)
    }

    fn bits(&self, word: BlockKey) -> u64 {
        self.position(word).map_or(0, |position| self.words[position].1)
    }

    fn set_bits(&mut self, (word, bits): (BlockKey, u64)) {
        match self.position(word) {
            Ok(position) => self.words[position].1 |= bits,
            Err(position) => self.words.insert(position, (word, bits)),
        }
    }

    fn clear_bits(&mut self, (word, bits): (BlockKey, u64)) {
        if let Ok(position) = self.position(word) {
            self.words[position].1 &= !bits;
            if self.words[position].1 == 0 {
                self.words.remove(position);
            }
        }
    }

    pub fn contains(&self, block: BlockKey) -> bool {
        let (word, bit) = word_of(block);
        self.bits(word) & bit != 0
    }

    pub fn len(&self) -> usize {
        self.words.iter().map(|(_, bits)| bits.count_ones() as usize).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.words.is_empty()
    }

    /// Returns the number of blocks that are in both sets. It is faster if `self` is the smaller one.
    pub fn count_shared(&self, other: &Self) -> usize {
        let shared = self.words.iter().map(|(word, bits)| bits & other.bits(*word));
        shared.map(|bits| bits.count_ones() as usize).sum()
    }

    pub fn union(&mut self, other: &Self) {
        other.words.iter().for_each(|word| self.set_bits(*word));
    }

    pub fn subtract(&mut self, other: &Self) {
        other.words.iter().for_each(|word| self.clear_bits(*word));
    }

    /// Returns the blocks in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = BlockKey> {
        self.words.iter().flat_map(|&(word, bits)| {
            let offsets = (0..u64::BITS).filter(move |offset| bits >> offset & 1 != 0);
            offsets.map(move |offset| block_at(word, offset))
        })
    }

    pub fn heap_bytes(&self) -> usize {
        self.words.capacity() * size_of::<(BlockKey, u64)>()
    }
}

impl FromIterator<BlockKey> for BlockBitmap {
    fn from_iter<I: IntoIterator<Item = BlockKey>>(blocks: I) -> Self {
        let mut set = Self::default();
        blocks.into_iter().for_each(|block| set.set_bits(word_of(block)));
        set
    }
}

/// A set of [`BlockVersion`]s. It has only the sum of their fingerprints, so it can be compared only as a whole.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VersionSet {
    blocks: BlockBitmap,
    fingerprint_sum: u64,
}

impl VersionSet {
    pub fn keys(&self) -> &BlockBitmap {
        &self.blocks
    }

    /// Does nothing if the set has any version of the block.
    pub fn insert(&mut self, version: BlockVersion) {
        if !self.blocks.contains(version.key()) {
            self.blocks.set_bits(word_of(version.key()));
            self.fingerprint_sum = self.fingerprint_sum.wrapping_add(version.fingerprint);
        }
    }

    /// If the set has another version of the block, it is afterward equal to no set of existing versions.
    pub fn remove(&mut self, version: BlockVersion) {
        if self.blocks.contains(version.key()) {
            self.blocks.clear_bits(word_of(version.key()));
            self.fingerprint_sum = self.fingerprint_sum.wrapping_sub(version.fingerprint);
        }
    }
}

impl FromIterator<BlockVersion> for VersionSet {
    fn from_iter<I: IntoIterator<Item = BlockVersion>>(versions: I) -> Self {
        let mut set = Self::default();
        versions.into_iter().for_each(|version| set.insert(version));
        set.blocks.words.shrink_to_fit();
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn keys() -> impl Strategy<Value = BTreeSet<BlockKey>> {
        let location = prop_oneof![
            (0..200u64).prop_map(|id| BlockLocation::Local(BlockId(id))),
            (0..2u32, 0..130u32).prop_map(|(object, block)| BlockLocation::Cold { run: 7, object, block }),
        ];
        proptest::collection::btree_set(((0..2u32).prop_map(Date), location), 0..80)
    }

    proptest! {
        #[test]
        fn bitmaps_behave_like_sets(left in keys(), right in keys()) {
            let mut bitmap: BlockBitmap = left.iter().rev().copied().collect();
            let other: BlockBitmap = right.iter().copied().collect();
            prop_assert_eq!(bitmap.count_shared(&other), left.intersection(&right).count());
            bitmap.union(&other);
            prop_assert!(bitmap.iter().eq(left.union(&right).copied()));
            bitmap.subtract(&other);
            prop_assert_eq!(bitmap, left.difference(&right).copied().collect());
        }
    }

    #[test]
    fn replacing_a_changed_block_does_not_hide_the_change() {
        let version = |id, fingerprint| BlockVersion {
            day: Date(1),
            location: BlockLocation::Local(BlockId(id)),
            fingerprint,
        };
        for (replaced, is_equal) in [(version(1, 10), true), (version(1, 11), false)] {
            let mut set = VersionSet::from_iter([version(1, 10)]);
            set.remove(replaced);
            set.insert(version(100, 20));
            assert_eq!(set == VersionSet::from_iter([version(100, 20)]), is_equal);
        }
    }
}
