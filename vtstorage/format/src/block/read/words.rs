//! Lists the words of a column of texts, such as messages and statements, as tokens.

use super::all_words::BlockWords;
use crate::block::group_filter::Token;
use common_plan::query::text_filter::words;
use hashbrown::HashSet;
use xxhash_rust::xxh3::xxh3_64;

/// Long texts mostly repeat others, except for an id. So they are cut into lines, and those into pieces of about this
/// length. Each distinct piece is split into words once.
const PIECE_BYTES: usize = 128;

/// The words of a column are not listed if its distinct pieces are larger than this in total.
const MAX_DISTINCT_BYTES: usize = 2 << 20;

#[derive(Default)]
pub(super) struct WordCollector {
    piece_hashes: HashSet<u64>,
    distinct_bytes: usize,
    tokens: HashSet<Token>,
}

impl WordCollector {
    /// Also adds the words to `all_words`.
    pub(super) fn add(&mut self, key: &str, mut text: &[u8], all_words: &mut BlockWords) {
        while !text.is_empty() && self.distinct_bytes <= MAX_DISTINCT_BYTES {
            let (piece, rest) = text.split_at(first_piece_length(text));
            text = rest;
            if self.piece_hashes.insert(xxh3_64(piece)) {
                self.distinct_bytes += piece.len();
                for_each_word(piece, |word| {
                    self.tokens.insert(Token::string(key, word));
                    all_words.add_word(word);
                });
            }
        }
        if !text.is_empty() {
            all_words.give_up();
        }
    }

    /// Returns `None` if there was too much text.
    pub(super) fn finish(self) -> Option<Vec<Token>> {
        (self.distinct_bytes <= MAX_DISTINCT_BYTES).then(|| self.tokens.into_iter().collect())
    }
}

pub(super) fn for_each_word(text: &[u8], visit: impl FnMut(&[u8])) {
    if text.is_ascii() {
        let parts = text.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_');
        parts.filter(|word| !word.is_empty()).for_each(visit);
    } else {
        words(&String::from_utf8_lossy(text)).map(str::as_bytes).for_each(visit);
    }
}

/// A piece ends with a line break or a space, so it never ends within a word.
fn first_piece_length(text: &[u8]) -> usize {
    let (start, rest) = text.split_at(PIECE_BYTES.min(text.len()));
    let separator = memchr::memchr(b'\n', start).or_else(|| Some(start.len() + memchr::memchr2(b'\n', b' ', rest)?));
    separator.map_or(text.len(), |position| position + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn pieces_have_the_words_of_their_texts(texts in proptest::collection::vec("(é?[a1_]{0,90}[ .\n]){0,9}a?", 1..5)) {
            let mut collector = WordCollector::default();
            texts.iter().for_each(|text| collector.add("key", text.as_bytes(), &mut BlockWords::new(0)));
            let all = texts.iter().flat_map(|text| words(text));
            let expected: HashSet<Token> = all.map(|word| Token::string("key", word.as_bytes())).collect();
            prop_assert_eq!(collector.tokens, expected);
        }
    }
}
