//! A prefilter that finds the candidate positions at which a built-in rule may match. It usually scans a whole request,
//! including its protobuf framing and ids, because one pass is several times faster than scanning each string. A
//! candidate may be a false positive, but every match contains a candidate.

use super::builtin::shape::ShapeMatcher;
use super::builtin::{BuiltinRule, card, command, secret_name};
use regex::bytes::Regex;

/// Searches for the candidate positions of a set of built-in rules.
#[derive(Default)]
pub(super) struct MaskPrefilter {
    at_sign: bool,
    digits: bool,
    options: bool,
    shapes: Option<&'static ShapeMatcher>,
    /// Finds `rule_literals`, and the keywords in the names of credentials.
    literals: Option<Regex>,
    rule_literals: Vec<&'static str>,
}

impl MaskPrefilter {
    pub(super) fn new(builtins: &[BuiltinRule]) -> Result<Self, regex::Error> {
        let rule_literals = builtins.iter().flat_map(|builtin| builtin.prefilter_literals());
        let mut rule_literals: Vec<&str> = rule_literals.copied().collect();
        rule_literals.sort_unstable();
        rule_literals.dedup();
        let mut literals: Vec<String> = rule_literals.iter().map(|literal| regex::escape(literal)).collect();
        if builtins.iter().any(|builtin| builtin.uses_secret_names()) {
            literals.extend(secret_name::keyword_literals());
        }
        let has_named_secret = builtins.contains(&BuiltinRule::NamedSecret);
        Ok(Self {
            at_sign: builtins.contains(&BuiltinRule::Email) || builtins.contains(&BuiltinRule::UrlPassword),
            digits: builtins.contains(&BuiltinRule::CardNumber),
            options: has_named_secret,
            shapes: has_named_secret.then(ShapeMatcher::shared).transpose()?,
            literals: (!literals.is_empty())
                .then(|| Regex::new(&literals.join("|")))
                .transpose()?,
            rule_literals,
        })
    }

    pub(super) fn search<'a>(&'a self, bytes: &'a [u8]) -> PrefilterScan<'a> {
        let next = SEARCHES.map(|search| search(self, bytes, 0).unwrap_or(NO_CANDIDATE));
        PrefilterScan {
            prefilter: self,
            bytes,
            next,
            first: next.into_iter().min().unwrap_or(NO_CANDIDATE),
        }
    }

    fn next_at_sign(&self, bytes: &[u8], from: usize) -> Option<usize> {
        let rest = bytes.get(from..).filter(|_| self.at_sign)?;
        // In protobuf, an `@` (0x40) is often the length of a 64-byte string. It then follows a tag byte, which is not
        // a printable character.
        let follows_text = |offset: &usize| offset.checked_sub(1).and_then(|before| bytes.get(before)) > Some(&b' ');
        memchr::memchr_iter(b'@', rest)
            .map(|offset| from + offset)
            .find(follows_text)
    }

    fn next_digits(&self, bytes: &[u8], from: usize) -> Option<usize> {
        self.digits.then(|| card::next_candidate(bytes, from))?
    }

    fn next_option(&self, bytes: &[u8], from: usize) -> Option<usize> {
        self.options.then(|| command::next_candidate(bytes, from))?
    }

    fn next_shape(&self, bytes: &[u8], from: usize) -> Option<usize> {
        self.shapes?.next_candidate(bytes, from)
    }

    fn next_literal(&self, bytes: &[u8], mut from: usize) -> Option<usize> {
        let literals = self.literals.as_ref()?;
        loop {
            let found = literals.find(bytes.get(from..)?)?;
            let offset = from + found.start();
            let is_rule_literal = self.rule_literals.iter().any(|it| it.as_bytes() == found.as_bytes());
            if is_rule_literal || secret_name::is_keyword_candidate(bytes, offset) {
                return Some(offset);
            }
            from = offset + 1;
        }
    }
}

/// Returns the first candidate of one kind at or after an offset.
type CandidateSearchFn = fn(&MaskPrefilter, &[u8], usize) -> Option<usize>;

const SEARCHES: [CandidateSearchFn; 5] = [
    MaskPrefilter::next_at_sign,
    MaskPrefilter::next_digits,
    MaskPrefilter::next_option,
    MaskPrefilter::next_shape,
    MaskPrefilter::next_literal,
];
const NO_CANDIDATE: usize = usize::MAX;

/// The candidate positions in a buffer, which is scanned lazily as its parts are checked.
pub(super) struct PrefilterScan<'a> {
    prefilter: &'a MaskPrefilter,
    bytes: &'a [u8],
    /// Offset of the next candidate for each of [`SEARCHES`].
    next: [usize; SEARCHES.len()],
    first: usize,
}

impl PrefilterScan<'_> {
    /// True if `part`, a subslice of the buffer, contains a candidate. A part must not start before any part that was
    /// checked earlier.
    #[inline]
    pub(super) fn has_candidate_in(&mut self, part: &[u8]) -> bool {
        let start = part.as_ptr().addr().saturating_sub(self.bytes.as_ptr().addr());
        if self.first < start {
            self.advance(start);
        }
        self.first < start + part.len()
    }

    fn advance(&mut self, to: usize) {
        for (next, search) in self.next.iter_mut().zip(SEARCHES) {
            if *next < to {
                *next = search(self.prefilter, self.bytes, to).unwrap_or(NO_CANDIDATE);
            }
        }
        self.first = self.next.into_iter().min().unwrap_or(NO_CANDIDATE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_keys_and_prose_are_not_candidates() {
        let prefilter = MaskPrefilter::new(&BuiltinRule::ALL).unwrap();
        let has_candidate = |text: &str| prefilter.search(text.as_bytes()).has_candidate_in(text.as_bytes());
        for text in [
            "gen_ai.usage.input_tokens\x12",
            "messaging.kafka.message.key\x12",
            "auth-service",
            "/auth/login",
            "https://shop-api.example.com/webhooks/550e8400-e29b-41d4-a716-44665544000a",
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
            "the token was assigned to the author, who passed the secret test",
        ] {
            assert!(!has_candidate(text), "{text}");
        }
        assert!(has_candidate("db.password\x12"));
    }

    #[test]
    fn all_literals_fit_the_simd_search() {
        let prefilter = MaskPrefilter::new(&BuiltinRule::ALL).unwrap();
        assert!(prefilter.literals.unwrap().as_str().split('|').count() <= 64);
    }
}
