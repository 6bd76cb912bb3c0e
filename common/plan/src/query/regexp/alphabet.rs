//! Decides whether a pattern can match a text that has only certain characters, such as a number.

use regex_syntax::hir::{Class, Hir, HirKind};

/// False only if `pattern` matches no string that consists of the ASCII characters in `alphabet`.
pub(super) fn may_match_text_of(pattern: &Hir, alphabet: &str) -> bool {
    let may_match = |part: &Hir| may_match_text_of(part, alphabet);
    match pattern.kind() {
        HirKind::Empty | HirKind::Look(_) | HirKind::Class(Class::Bytes(_)) => true,
        HirKind::Literal(literal) => literal.0.iter().all(|byte| alphabet.as_bytes().contains(byte)),
        HirKind::Class(Class::Unicode(class)) => class
            .iter()
            .any(|range| alphabet.chars().any(|c| (range.start()..=range.end()).contains(&c))),
        HirKind::Repetition(repetition) => repetition.min == 0 || may_match(&repetition.sub),
        HirKind::Capture(capture) => may_match(&capture.sub),
        HirKind::Concat(parts) => parts.iter().all(may_match),
        HirKind::Alternation(parts) => parts.iter().any(may_match),
    }
}

#[cfg(test)]
mod tests {
    use crate::query::regexp::FilterRegexp;

    #[test]
    fn a_pattern_that_needs_another_character_matches_no_id() {
        let may_match_id = |pattern| {
            let regexp = FilterRegexp::unanchored(pattern).unwrap();
            regexp.may_match_text_of("0123456789abcdef")
        };
        for pattern in ["(?i)C0FFEE", r"^\d+$", "x?1", "(x|1)2", ".", ""] {
            assert!(may_match_id(pattern), "{pattern}");
        }
        for pattern in ["(?i)timeout", "C0FFEE", r"1\.2", "(x|y)+2"] {
            assert!(!may_match_id(pattern), "{pattern}");
        }
    }
}
