//! Lists the words of all fields of a block, without their keys, so that a search in any field can skip the block.
//! Only a complete list is of use, so a block with too many words lists none.

use super::words::for_each_word;
use crate::block::group_filter::Token;
use common_model::value::AttrValue;
use common_plan::query::attribute_text;
use hashbrown::HashSet;

/// A block may list one word for this many of its bytes, so the words take at most 2 % of its size.
const BLOCK_BYTES_PER_WORD: u64 = 80;

/// A small block may list this many words.
const MIN_WORDS: u64 = 1_024;

pub(super) struct BlockWords {
    /// `None` once a word is missing.
    tokens: Option<HashSet<Token>>,
    allowed: usize,
}

impl BlockWords {
    pub(super) fn new(block_bytes: u64) -> Self {
        Self {
            tokens: Some(HashSet::new()),
            allowed: (block_bytes / BLOCK_BYTES_PER_WORD).max(MIN_WORDS) as usize,
        }
    }

    /// True while no word is missing.
    pub(super) fn is_complete(&self) -> bool {
        self.tokens.is_some()
    }

    /// Notes that some words cannot be listed.
    pub(super) fn give_up(&mut self) {
        self.tokens = None;
    }

    pub(super) fn add_word(&mut self, word: &[u8]) {
        if let Some(tokens) = &mut self.tokens {
            tokens.extend(Token::word(word));
            if tokens.len() > self.allowed {
                self.give_up();
            }
        }
    }

    pub(super) fn add_text(&mut self, text: &[u8]) {
        if self.is_complete() {
            for_each_word(text, |word| self.add_word(word));
        }
    }

    pub(super) fn add_value(&mut self, value: &AttrValue) {
        match value {
            AttrValue::Map(entries) => entries.iter().for_each(|entry| self.add_value(&entry.value)),
            // Their words have no tokens.
            AttrValue::Int(_) | AttrValue::Double(_) | AttrValue::Bool(_) => {}
            value => self.add_text(attribute_text(value).as_bytes()),
        }
    }

    /// Returns the words and [`Token::ALL_WORDS`], or nothing if a word is missing or that is more than `room` tokens.
    pub(super) fn finish(self, room: usize) -> Vec<Token> {
        match self.tokens {
            Some(tokens) if tokens.len() < room => tokens.into_iter().chain([Token::ALL_WORDS]).collect(),
            _ => Vec::new(),
        }
    }
}
