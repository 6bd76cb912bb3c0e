//! The facts about a block that a group filter records, as short hashes. They do not include the level of an attribute,
//! so a search in all levels takes one lookup.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The width of a token. A lookup in a block with 65,536 tokens is a false positive once in 1,024 times. All filters
/// use the same width, so they can be merged without reading their blocks.
pub(super) const TOKEN_BITS: u32 = 26;

/// Tokens below this number are wildcards, and all others are not.
const WILDCARDS: u32 = 1 << 18;

/// The key under which span names are recorded. An attribute with the same key only causes false positives.
pub const SPAN_NAME_KEY: &str = "";

/// The same for status messages.
pub const STATUS_MESSAGE_KEY: &str = "\n";

/// A block lists all its words of a class, or none. So one that has too many ids still lists its ordinary words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WordClass {
    Ordinary = 0,
    /// The words that numbers, hexadecimal ids and bools may have.
    Numeric = 1,
}

impl WordClass {
    /// In the order of their discriminants.
    pub(in crate::block) const ALL: [Self; 2] = [Self::Ordinary, Self::Numeric];

    pub fn of(word: &[u8]) -> Self {
        if word.iter().all(u8::is_ascii_hexdigit) || matches!(word, b"true" | b"false" | b"NaN" | b"Inf") {
            Self::Numeric
        } else {
            Self::Ordinary
        }
    }
}

/// A hashed fact about the attributes of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub(super) u32);

impl Token {
    /// The block has too many keys or values to list, so it may contain anything.
    pub const ANYTHING: Self = Self(0);

    /// The block lists all its [words](Self::word) of a class. A filter records this exactly, apart from the other
    /// tokens: see [`super::GroupFilter::with_all_words`].
    pub(in crate::block) fn all_words(class: WordClass) -> Self {
        Self((1 << TOKEN_BITS) + class as u32)
    }

    /// Some field has this word. The *fixed* fields do not count: the ids, times and numbers that are no attributes.
    pub fn word(word: &[u8]) -> Self {
        Self::from_hash(xxh3_64_with_seed(word, 3))
    }

    /// The key has this string as a value or as a word of a value, or the integer that is written like it.
    pub fn string(key: &str, text: &[u8]) -> Self {
        Self::from_hash(xxh3_64_with_seed(text, xxh3_64(key.as_bytes())))
    }

    /// The key has strings that are recorded.
    pub fn any_string(key: &str) -> Self {
        Self::from_hash(xxh3_64(key.as_bytes()))
    }

    /// The key has this integer as a value.
    pub fn int(key: &str, number: i128) -> Self {
        Self::string(key, number.to_string().as_bytes())
    }

    /// The key has integers that are recorded.
    pub fn any_int(key: &str) -> Self {
        Self::from_hash(xxh3_64_with_seed(key.as_bytes(), 1))
    }

    /// The key has strings that are recorded, but not their words.
    pub fn unlisted_words(key: &str) -> Self {
        Self::from_hash(xxh3_64_with_seed(key.as_bytes(), 2))
    }

    /// The key has values that are not recorded. They may have any type, including maps with further keys.
    pub fn wildcard(key: &str) -> Self {
        Self(1 + (xxh3_64(key.as_bytes()) % u64::from(WILDCARDS - 1)) as u32)
    }

    pub(super) fn is_wildcard(self) -> bool {
        self.0 < WILDCARDS
    }

    fn from_hash(hash: u64) -> Self {
        Self(WILDCARDS + (hash % u64::from((1 << TOKEN_BITS) - WILDCARDS)) as u32)
    }
}
