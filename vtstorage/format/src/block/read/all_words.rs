//! Lists the words of all fields of a block, without their keys, so that a search in any field can skip the block.
//! Only a complete list is of use, so a block with too many words of a [`WordClass`] lists none of that class.

use super::words::for_each_word;
use crate::block::group_filter::{Token, WordClass};
use common_model::value::AttrValue;
use common_plan::query::attribute_text;
use hashbrown::HashSet;

/// A small block may list this many words of each class.
const MIN_WORDS: u64 = 1_024;

/// A block may list one word of a class for this many of its bytes, so they take at most 2 % and 4 % of its size.
fn block_bytes_per_word(class: WordClass) -> u64 {
    match class {
        WordClass::Ordinary => 80,
        WordClass::Numeric => 40,
    }
}

pub(super) struct BlockWords {
    /// By class. `None` once a word is missing.
    lists: [Option<WordList>; WordClass::ALL.len()],
}

struct WordList {
    tokens: HashSet<Token>,
    allowed: usize,
}

impl BlockWords {
    pub(super) fn new(block_bytes: u64) -> Self {
        let lists = WordClass::ALL.map(|class| {
            Some(WordList {
                tokens: HashSet::new(),
                allowed: (block_bytes / block_bytes_per_word(class)).max(MIN_WORDS) as usize,
            })
        });
        Self { lists }
    }

    /// True while some class has no missing word.
    pub(super) fn needs_words(&self) -> bool {
        self.lists.iter().any(Option::is_some)
    }

    /// True while the words of numbers are of use.
    pub(super) fn needs_numbers(&self) -> bool {
        self.lists[WordClass::Numeric as usize].is_some()
    }

    /// Notes that some words of any class cannot be listed.
    pub(super) fn give_up(&mut self) {
        self.lists.fill_with(|| None);
    }

    pub(super) fn add_word(&mut self, word: &[u8]) {
        let entry = &mut self.lists[WordClass::of(word) as usize];
        if let Some(list) = entry {
            list.tokens.insert(Token::word(word));
            if list.tokens.len() > list.allowed {
                *entry = None;
            }
        }
    }

    pub(super) fn add_text(&mut self, text: &[u8]) {
        if self.needs_words() {
            for_each_word(text, |word| self.add_word(word));
        }
    }

    pub(super) fn add_value(&mut self, value: &AttrValue) {
        match value {
            AttrValue::Map(entries) => entries.iter().for_each(|entry| self.add_value(&entry.value)),
            AttrValue::Int(_) | AttrValue::Double(_) | AttrValue::Bool(_) if !self.needs_numbers() => {}
            value => self.add_text(attribute_text(value).as_bytes()),
        }
    }

    /// Returns the words and [`Token::all_words`] for each complete class, as far as they fit into `room` tokens.
    pub(super) fn finish(self, room: usize) -> Vec<Token> {
        let mut tokens = Vec::new();
        for (class, list) in WordClass::ALL.into_iter().zip(self.lists) {
            if let Some(list) = list.filter(|list| tokens.len() + list.tokens.len() < room) {
                tokens.extend(list.tokens);
                tokens.push(Token::all_words(class));
            }
        }
        tokens
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether each class is listed.
    fn listed_classes(ordinary: u64, numeric: u64, room: usize) -> [bool; 2] {
        let mut words = BlockWords::new(0);
        (0..ordinary).for_each(|number| words.add_text(format!("n{number}").as_bytes()));
        (0..numeric).for_each(|number| words.add_value(&AttrValue::Int(number.cast_signed())));
        let tokens = words.finish(room);
        assert!(tokens.len() <= room);
        WordClass::ALL.map(|class| tokens.contains(&Token::all_words(class)))
    }

    #[test]
    fn each_class_has_its_own_limit() {
        assert_eq!(listed_classes(MIN_WORDS, MIN_WORDS, usize::MAX), [true, true]);
        assert_eq!(listed_classes(1, 2 * MIN_WORDS, usize::MAX), [true, false]);
        assert_eq!(listed_classes(2 * MIN_WORDS, 1, usize::MAX), [false, true]);
        assert_eq!(listed_classes(10, 10, 21), [true, false]);
    }
}
