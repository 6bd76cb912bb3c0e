//! Character classes: word characters, and printable characters that need no escaping.

use std::sync::LazyLock;

use regex_syntax::hir::{Class, HirKind};

/// Sorted, disjoint ranges of characters.
type CharRanges = Vec<(char, char)>;

static WORD_CHARS: LazyLock<CharRanges> = LazyLock::new(|| parse_char_class(r"[\p{L}\p{Nd}_]"));
static PRINTABLE_CHARS: LazyLock<CharRanges> = LazyLock::new(|| parse_char_class(r"[\p{L}\p{M}\p{N}\p{P}\p{S}]"));

/// True for a word character: a letter, a decimal digit or `_`. A word boundary is where this property changes.
pub fn is_word_char(c: char) -> bool {
    if c.is_ascii() {
        c.is_ascii_alphanumeric() || c == '_'
    } else {
        contains(&WORD_CHARS, c)
    }
}

/// True for a character that needs no escaping in a quoted string.
pub fn is_printable(c: char) -> bool {
    if c.is_ascii() {
        (' '..='~').contains(&c)
    } else {
        contains(&PRINTABLE_CHARS, c)
    }
}

fn contains(ranges: &CharRanges, c: char) -> bool {
    let after = ranges.partition_point(|&(first, _)| first <= c);
    after
        .checked_sub(1)
        .and_then(|i| ranges.get(i))
        .is_some_and(|&(_, last)| c <= last)
}

fn parse_char_class(class: &str) -> CharRanges {
    let hir = regex_syntax::parse(class);
    match hir.as_ref().map(|hir| hir.kind()) {
        Ok(HirKind::Class(Class::Unicode(class))) => class.ranges().iter().map(|r| (r.start(), r.end())).collect(),
        _ => CharRanges::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_letters_digits_and_underscore() {
        assert!("aZ09_йЦ語µé٣".chars().all(is_word_char));
        assert!(!" .-:$/\u{301}½Ⅷ²".chars().any(is_word_char));
    }

    #[test]
    fn control_characters_and_special_spaces_are_not_printable() {
        assert!("a ~ЙЦ語½²€\u{301}".chars().all(is_printable));
        assert!(!"\n\t\u{7f}\u{a0}\u{2028}\u{200b}\u{e000}".chars().any(is_printable));
    }
}
