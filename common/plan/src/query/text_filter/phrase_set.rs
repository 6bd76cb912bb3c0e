//! Matches many phrases at once. Single-word phrases are put in a hash set, in which each word of the value is looked
//! up.

use hashbrown::HashSet;

use super::phrase::{PhraseMatcher, is_word, words};

/// Up to this many phrases are searched one by one.
const MAX_LINEAR_SEARCH_PHRASES: usize = 8;

/// Matches if any of several non-empty phrases does.
#[derive(Debug, Clone)]
pub(super) struct AnyPhrase {
    words: HashSet<Box<str>>,
    phrases: Vec<PhraseMatcher>,
}

/// Matches if all of several non-empty phrases do.
#[derive(Debug, Clone)]
pub(super) struct AllPhrases(Vec<PhraseMatcher>);

impl AnyPhrase {
    pub(super) fn new(phrases: &[String]) -> Self {
        let many = phrases.len() > MAX_LINEAR_SEARCH_PHRASES;
        let (words, phrases): (Vec<_>, Vec<_>) = phrases.iter().partition(|phrase| many && is_word(phrase));
        Self {
            words: words.into_iter().map(|word| word.as_str().into()).collect(),
            phrases: phrases.into_iter().map(|phrase| PhraseMatcher::new(phrase)).collect(),
        }
    }

    pub(super) fn matches(&self, value: &str) -> bool {
        !self.words.is_empty() && words(value).any(|word| self.words.contains(word))
            || self.phrases.iter().any(|phrase| phrase.find(value).is_some())
    }
}

impl AllPhrases {
    /// Ignores empty phrases.
    pub(super) fn new(phrases: &[String]) -> Self {
        let distinct: HashSet<&String> = phrases.iter().filter(|phrase| !phrase.is_empty()).collect();
        let mut distinct: Vec<_> = distinct.into_iter().collect();
        // Try the longest phrase first, because it is the least likely to match.
        distinct.sort_by_key(|phrase| std::cmp::Reverse(phrase.len()));
        Self(distinct.into_iter().map(|phrase| PhraseMatcher::new(phrase)).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn matches(&self, value: &str) -> bool {
        self.0.iter().all(|phrase| phrase.find(value).is_some())
    }
}
