//! A membership filter for a group of blocks, which tells which of them may have a [`Token`].
//!
//! It is a sorted set of (token, block) pairs. The set is cut by the token's highest bits into *shards* of a few
//! kilobytes, which are stored separately, so a lookup reads one shard whatever the size of the group.

mod rice;
mod token;

pub use token::{SPAN_NAME_KEY, STATUS_MESSAGE_KEY, Token, WordClass};

use crate::block::BlockId;
use serde::{Deserialize, Serialize};
use token::TOKEN_BITS;
use vtstorage_disk::error::StorageError;

/// Covers the record, the shards and the meaning of tokens. Filters of other versions are rebuilt.
const FORMAT_VERSION: u8 = 2;

/// A pair fits into 32 bits: the token, followed by the block's position in the group.
const POSITION_BITS: u32 = u32::BITS - TOKEN_BITS;

/// Maximum number of blocks in a group.
pub const MAX_GROUP_BLOCKS: usize = 1 << POSITION_BITS;

/// Maximum number of tokens of a block.
pub(super) const MAX_BLOCK_TOKENS: usize = 1 << 17;

/// Shards have up to this many pairs on average.
const PAIRS_PER_SHARD: u32 = 2_048;

/// A set of the blocks of a group: a bit for each position in [`GroupFilter::blocks`].
pub type BlockMask = u64;

/// The part of a filter that stays in memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupFilter {
    pub blocks: Vec<BlockId>,
    /// Filters are merged only with others of the same level.
    pub level: u8,
    pub pairs: u32,
    /// Total size of the shards.
    pub bytes: u64,
    /// A bit for each wildcard, by its lowest bits. Every search asks for several wildcards, which are mostly absent.
    wildcards: [u64; 8],
    /// For each [`WordClass`], the blocks that list all such [words](Token::word). Records of release 0.7.0 end before
    /// it, and that release ignores it.
    #[serde(skip)]
    with_all_words: [BlockMask; WordClass::ALL.len()],
}

/// A filter with its shards, ready to be stored.
#[derive(Debug)]
pub struct EncodedGroupFilter {
    pub filter: GroupFilter,
    pub shards: Vec<Vec<u8>>,
}

impl GroupFilter {
    /// Serializes the format version, followed by the fields.
    pub fn to_bytes(&self) -> Result<Vec<u8>, StorageError> {
        postcard::to_stdvec(&(FORMAT_VERSION, self, self.with_all_words))
            .map_err(|e| StorageError::encode("a group filter", e))
    }

    /// Returns `None` if the record is damaged or of another version.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (mut filter, rest) = postcard::take_from_bytes::<Self>(bytes.strip_prefix(&[FORMAT_VERSION])?).ok()?;
        if !rest.is_empty() {
            filter.with_all_words = postcard::from_bytes(rest).ok()?;
        }
        let is_valid = (1..=MAX_GROUP_BLOCKS).contains(&filter.blocks.len())
            && filter.pairs as usize <= MAX_GROUP_BLOCKS * MAX_BLOCK_TOKENS;
        is_valid.then_some(filter)
    }

    /// Returns the blocks that list all their [words](Token::word) of a class.
    pub fn with_all_words(&self, class: WordClass) -> BlockMask {
        self.with_all_words[class as usize]
    }

    pub fn shard_count(&self) -> u32 {
        self.pairs.div_ceil(PAIRS_PER_SHARD).next_power_of_two()
    }

    /// Returns the blocks that may have `token`. Reads at most one shard.
    pub fn lookup(
        &self,
        token: Token,
        read_shard: impl FnOnce(u32) -> Result<Vec<u8>, StorageError>,
    ) -> Result<BlockMask, StorageError> {
        match self.shard_of(token) {
            Some(shard) => self.search_shard(&read_shard(shard)?, token),
            None => Ok(0),
        }
    }

    /// Returns the number of the shard for `token`, or `None` if no block has the token. It is the same in all filters
    /// with the same number of shards.
    pub fn shard_of(&self, token: Token) -> Option<u32> {
        let (word, bit) = wildcard_bit(token);
        let is_absent = token.is_wildcard() && self.wildcards[word] & bit == 0;
        (!is_absent).then(|| token.0 / self.tokens_per_shard())
    }

    /// Returns the blocks that may have `token`, given [its shard](Self::shard_of).
    pub fn search_shard(&self, shard: &[u8], token: Token) -> Result<BlockMask, StorageError> {
        let first = self.number_in_shard(token, 0);
        let end = u64::from(first) + self.blocks.len() as u64;
        let mut found: BlockMask = 0;
        let decoded = rice::decode(shard, end, |number| {
            if let Some(position) = number.checked_sub(first) {
                found |= 1 << position;
            }
        });
        decoded.map(|()| found).ok_or_else(damaged_shard)
    }

    fn tokens_per_shard(&self) -> u32 {
        (1 << TOKEN_BITS) / self.shard_count()
    }

    /// Numbers the possible pairs of a shard without gaps, so that small groups take no more bits per pair.
    fn number_in_shard(&self, token: Token, position: u32) -> u32 {
        (token.0 & (self.tokens_per_shard() - 1)) * self.blocks.len() as u32 + position
    }
}

/// Returns the word and the bit of a token in [`GroupFilter::wildcards`].
fn wildcard_bit(token: Token) -> (usize, u64) {
    ((token.0 / u64::BITS) as usize % 8, 1 << (token.0 % u64::BITS))
}

fn damaged_shard() -> StorageError {
    StorageError::corrupt("group filter", "a shard cannot be decoded")
}

/// Builds a filter from blocks and from other filters.
#[derive(Debug, Default)]
pub struct GroupFilterBuilder {
    blocks: Vec<BlockId>,
    pairs: Vec<u32>,
    with_all_words: [BlockMask; WordClass::ALL.len()],
}

impl GroupFilterBuilder {
    /// Adds a block with its tokens. Fails if the group is full.
    pub fn add_block(&mut self, block: BlockId, tokens: &[Token]) -> Result<(), StorageError> {
        let position = self.add_positions(&[block])?;
        for token in tokens {
            match WordClass::ALL
                .into_iter()
                .find(|class| *token == Token::all_words(*class))
            {
                Some(class) => self.with_all_words[class as usize] |= 1 << position,
                None => self.pairs.push(pack(*token, position)),
            }
        }
        Ok(())
    }

    /// Adds all blocks of a filter. Fails if they do not fit into the group, or a shard is unreadable.
    pub fn add_filter(
        &mut self,
        filter: &GroupFilter,
        mut read_shard: impl FnMut(u32) -> Result<Vec<u8>, StorageError>,
    ) -> Result<(), StorageError> {
        let first_position = self.add_positions(&filter.blocks)?;
        for (blocks, added) in self.with_all_words.iter_mut().zip(filter.with_all_words) {
            *blocks |= added.unbounded_shl(first_position);
        }
        let block_count = filter.blocks.len() as u32;
        let tokens_per_shard = filter.tokens_per_shard();
        let end = u64::from(tokens_per_shard) * u64::from(block_count);
        let expected_pairs = self.pairs.len() + filter.pairs as usize;
        self.pairs.reserve_exact(filter.pairs as usize);
        for shard in 0..filter.shard_count() {
            let decoded = rice::decode(&read_shard(shard)?, end, |number| {
                let token = Token(shard * tokens_per_shard + number / block_count);
                self.pairs.push(pack(token, first_position + number % block_count));
            });
            decoded.ok_or_else(damaged_shard)?;
        }
        if self.pairs.len() != expected_pairs {
            return Err(damaged_shard());
        }
        Ok(())
    }

    /// Returns the position of the first of these blocks.
    fn add_positions(&mut self, blocks: &[BlockId]) -> Result<u32, StorageError> {
        let first = self.blocks.len();
        if first + blocks.len() > MAX_GROUP_BLOCKS {
            return Err(StorageError::encode("a group filter", "too many blocks"));
        }
        self.blocks.extend(blocks);
        Ok(first as u32)
    }

    /// True if no further block should be added, because the group is full or has more than `max_pairs` tokens.
    pub fn is_full(&self, max_pairs: usize) -> bool {
        self.blocks.len() == MAX_GROUP_BLOCKS || self.pairs.len() > max_pairs
    }

    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    pub fn finish(self, level: u8) -> EncodedGroupFilter {
        let Self {
            blocks,
            mut pairs,
            with_all_words,
        } = self;
        pairs.sort_unstable();
        let mut filter = GroupFilter {
            blocks,
            level,
            pairs: pairs.len() as u32,
            bytes: 0,
            wildcards: [0; 8],
            with_all_words,
        };
        let tokens = pairs.iter().map(|pair| unpack(*pair).0);
        for (word, bit) in tokens.take_while(|token| token.is_wildcard()).map(wildcard_bit) {
            filter.wildcards[word] |= bit;
        }
        let mut shards = Vec::new();
        let mut remaining = pairs.as_slice();
        for shard in 0..filter.shard_count() {
            let end = Token((shard + 1) * filter.tokens_per_shard());
            let (in_shard, rest) = remaining.split_at(remaining.partition_point(|pair| unpack(*pair).0 < end));
            let numbers = in_shard.iter().map(|pair| {
                let (token, position) = unpack(*pair);
                filter.number_in_shard(token, position)
            });
            shards.push(rice::encode(&numbers.collect::<Vec<_>>()));
            remaining = rest;
        }
        filter.bytes = shards.iter().map(|shard| shard.len() as u64).sum();
        EncodedGroupFilter { filter, shards }
    }
}

fn pack(token: Token, position: u32) -> u32 {
    (token.0 << POSITION_BITS) | position
}

fn unpack(pair: u32) -> (Token, u32) {
    (Token(pair >> POSITION_BITS), pair % (1 << POSITION_BITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKENS_PER_BLOCK: u64 = 2_000;

    fn user(number: u64) -> Token {
        Token::string("user", &number.to_le_bytes())
    }

    /// Returns a full group, merged from the filters of single blocks. The last block has a wildcard, the third lists
    /// its ordinary words, and the fourth its numeric ones.
    fn full_group() -> EncodedGroupFilter {
        let mut group = GroupFilterBuilder::default();
        for block in 0..MAX_GROUP_BLOCKS as u64 {
            let first = block * TOKENS_PER_BLOCK;
            let mut tokens: Vec<Token> = (first..first + TOKENS_PER_BLOCK).map(user).collect();
            tokens.extend((block == 63).then(|| Token::wildcard("user")));
            tokens.extend((block == 2).then(|| Token::all_words(WordClass::Ordinary)));
            tokens.extend((block == 3).then(|| Token::all_words(WordClass::Numeric)));
            let mut single = GroupFilterBuilder::default();
            single.add_block(BlockId(block), &tokens).unwrap();
            let EncodedGroupFilter { filter, shards } = single.finish(0);
            group
                .add_filter(&filter, |shard| Ok(shards[shard as usize].clone()))
                .unwrap();
        }
        assert!(group.add_block(BlockId(64), &[]).is_err());
        group.finish(1)
    }

    #[test]
    fn lookup_finds_the_block_of_a_token_in_one_small_shard() {
        let EncodedGroupFilter { filter, shards } = full_group();
        let lookup = |token| {
            filter
                .lookup(token, |shard| Ok(shards[shard as usize].clone()))
                .unwrap()
        };
        for number in (0..u64::from(filter.pairs) - 1).step_by(331) {
            assert_ne!(lookup(user(number)) & (1 << (number / TOKENS_PER_BLOCK)), 0);
        }
        let absent = (1_000_000..1_001_000).map(user);
        assert!(absent.filter(|token| lookup(*token) != 0).count() < 10);
        assert_eq!(lookup(Token::wildcard("user")), 1 << 63);
        assert!(shards.iter().all(|shard| shard.len() < 6_000));
    }

    #[test]
    fn no_block_of_an_earlier_record_lists_all_words() {
        let filter = full_group().filter;
        assert_eq!(filter.with_all_words, [0b100, 0b1000]);
        let earlier = postcard::to_stdvec(&(FORMAT_VERSION, &filter)).unwrap();
        let expected = GroupFilter {
            with_all_words: [0, 0],
            ..filter
        };
        assert_eq!(GroupFilter::from_bytes(&earlier), Some(expected));
    }

    #[test]
    fn record_of_another_version_is_rejected() {
        let filter = full_group().filter;
        let mut bytes = filter.to_bytes().unwrap();
        assert_eq!(GroupFilter::from_bytes(&bytes), Some(filter));
        assert_eq!(GroupFilter::from_bytes(&bytes[..bytes.len() - 3]), None);
        bytes[0] += 1;
        assert_eq!(GroupFilter::from_bytes(&bytes), None);
    }
}
