//! Where in some bytes a built-in rule may find something. The bytes are those of a whole request as a rule, with its framing and its
//! ids: searching them in one go is several times faster than going from text to text. So a clue may be false, but nothing that a rule
//! finds is without one.

use super::builtin::{Builtin, card};
use regex::bytes::Regex;

/// Looks for the clues of some built-in rules.
pub(super) struct ClueFinder {
    at_sign: bool,
    digits: bool,
    words: Option<Regex>,
}

impl ClueFinder {
    pub(super) fn new(builtins: &[Builtin]) -> Result<Self, regex::Error> {
        let words = builtins.iter().flat_map(|builtin| builtin.clues());
        let words: Vec<String> = words.map(|word| regex::escape(word)).collect();
        Ok(Self {
            at_sign: builtins.contains(&Builtin::Email) || builtins.contains(&Builtin::UrlPassword),
            digits: builtins.contains(&Builtin::CardNumber),
            words: (!words.is_empty()).then(|| Regex::new(&words.join("|"))).transpose()?,
        })
    }

    pub(super) fn search<'a>(&'a self, bytes: &'a [u8]) -> Clues<'a> {
        let next = SEARCHES.map(|search| search(self, bytes, 0).unwrap_or(NONE));
        Clues {
            finder: self,
            bytes,
            next,
            first: next.into_iter().min().unwrap_or(NONE),
        }
    }

    fn next_at_sign(&self, bytes: &[u8], from: usize) -> Option<usize> {
        let rest = bytes.get(from..).filter(|_| self.at_sign)?;
        // In protobuf, many are the length of a text of 64 bytes, behind a tag that is no letter or sign.
        let follows_text = |at: &usize| at.checked_sub(1).and_then(|before| bytes.get(before)) > Some(&b' ');
        memchr::memchr_iter(b'@', rest).map(|at| from + at).find(follows_text)
    }

    fn next_digits(&self, bytes: &[u8], from: usize) -> Option<usize> {
        self.digits.then(|| card::next_clue(bytes, from))?
    }

    fn next_word(&self, bytes: &[u8], from: usize) -> Option<usize> {
        Some(from + self.words.as_ref()?.find(bytes.get(from..)?)?.start())
    }
}

/// Gives the first clue of one kind from a place on.
type Search = fn(&ClueFinder, &[u8], usize) -> Option<usize>;

const SEARCHES: [Search; 3] = [ClueFinder::next_at_sign, ClueFinder::next_digits, ClueFinder::next_word];
const NONE: usize = usize::MAX;

/// The clues in some bytes, which are searched as far as they are asked about.
pub(super) struct Clues<'a> {
    finder: &'a ClueFinder,
    bytes: &'a [u8],
    /// Of each of [`SEARCHES`]
    next: [usize; 3],
    first: usize,
}

impl Clues<'_> {
    /// Whether there is one in `part` of the bytes. A part must not begin before one that was asked about.
    #[inline]
    pub(super) fn are_in(&mut self, part: &[u8]) -> bool {
        let start = part.as_ptr().addr().saturating_sub(self.bytes.as_ptr().addr());
        if self.first < start {
            self.advance(start);
        }
        self.first < start + part.len()
    }

    fn advance(&mut self, to: usize) {
        for (next, search) in self.next.iter_mut().zip(SEARCHES) {
            if *next < to {
                *next = search(self.finder, self.bytes, to).unwrap_or(NONE);
            }
        }
        self.first = self.next.into_iter().min().unwrap_or(NONE);
    }
}
