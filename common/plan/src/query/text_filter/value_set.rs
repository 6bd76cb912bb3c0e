//! A set of strings for exact matching.

use hashbrown::HashSet;

/// Up to this many values are compared one by one.
const MAX_LINEAR_SEARCH_VALUES: usize = 4;

/// A set of strings: a list if it is small, otherwise a hash set.
#[derive(Debug, Clone)]
pub(super) enum ValueSet {
    Few(Vec<Box<str>>),
    Many(HashSet<Box<str>>),
}

impl ValueSet {
    pub(super) fn new(values: &[String]) -> Self {
        let values = values.iter().map(|value| value.as_str().into());
        if values.len() <= MAX_LINEAR_SEARCH_VALUES {
            Self::Few(values.collect())
        } else {
            Self::Many(values.collect())
        }
    }

    pub(super) fn contains(&self, value: &str) -> bool {
        match self {
            Self::Few(values) => values.iter().any(|other| **other == *value),
            Self::Many(values) => values.contains(value),
        }
    }
}
