//! Phrase matching. A phrase needs a word boundary at each end that is a word character.

use memchr::memmem::Finder;

use crate::query::chars::is_word_char;

/// Matches a non-empty phrase.
#[derive(Debug, Clone)]
pub(super) struct PhraseMatcher {
    prefix: PrefixMatcher,
    ends_with_word: bool,
}

/// Matches a non-empty phrase prefix, which needs no word boundary at its end.
#[derive(Debug, Clone)]
pub(super) struct PrefixMatcher {
    finder: Finder<'static>,
    starts_with_word: bool,
}

impl PhraseMatcher {
    pub(super) fn new(phrase: &str) -> Self {
        Self {
            prefix: PrefixMatcher::new(phrase),
            ends_with_word: phrase.chars().next_back().is_some_and(is_word_char),
        }
    }

    /// Length in bytes.
    pub(super) fn len(&self) -> usize {
        self.prefix.finder.needle().len()
    }

    /// True if `text` contains the phrase, with or without word boundaries.
    pub(super) fn occurs_in(&self, text: &[u8]) -> bool {
        self.prefix.occurs_in(text)
    }

    /// Returns the byte offset of the first match in `value`.
    pub(super) fn find(&self, value: &str) -> Option<usize> {
        self.prefix.find_where(value, |offset| {
            let after = value.get(offset + self.len()..).unwrap_or("");
            !self.ends_with_word || !after.chars().next().is_some_and(continues_word)
        })
    }
}

impl PrefixMatcher {
    pub(super) fn new(prefix: &str) -> Self {
        Self {
            finder: Finder::new(prefix).into_owned(),
            starts_with_word: prefix.chars().next().is_some_and(is_word_char),
        }
    }

    pub(super) fn matches(&self, value: &str) -> bool {
        self.find_where(value, |_| true).is_some()
    }

    /// True if `text` contains the prefix, with or without a word boundary.
    pub(super) fn occurs_in(&self, text: &[u8]) -> bool {
        self.finder.find(text).is_some()
    }

    /// Returns the offset of the first occurrence that starts at a word boundary and that `accept` accepts.
    fn find_where(&self, value: &str, accept: impl Fn(usize) -> bool) -> Option<usize> {
        let bytes = value.as_bytes();
        let mut from = 0;
        while let Some(found) = self.finder.find(bytes.get(from..)?) {
            let offset = from + found;
            let before = value.get(..offset).unwrap_or("");
            let bounded = !self.starts_with_word || !before.chars().next_back().is_some_and(continues_word);
            if bounded && accept(offset) {
                return Some(offset);
            }
            from = offset + 1;
        }
        None
    }
}

/// The replacement character counts too: it marks lost text, which may have been part of the word.
fn continues_word(c: char) -> bool {
    is_word_char(c) || c == char::REPLACEMENT_CHARACTER
}

/// True if the phrase has only word characters, so that it can only match an entire word.
pub(super) fn is_word(phrase: &str) -> bool {
    phrase
        .chars()
        .all(|c| is_word_char(c) && c != char::REPLACEMENT_CHARACTER)
}

/// Splits a string into words.
pub fn words(value: &str) -> impl Iterator<Item = &str> {
    value.split(|c| !continues_word(c)).filter(|word| !word.is_empty())
}
