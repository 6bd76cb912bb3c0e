//! Recognizes regular expressions that are equivalent to a plain string match, such as literals separated by `|`, or a
//! literal followed by `.*`. Such a match is cheap to build and can use an index.

use regex_syntax::hir::{Class, ClassUnicode, Hir, HirKind, Look};

/// A plain string match that is equivalent to a regular expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LiteralMatcher {
    /// Equals one of these strings, which are sorted.
    OneOf(Vec<String>),
    StartsWith(String),
    Contains(String),
}

/// Maximum number of literals. Patterns that expand to more, or to longer ones, use the regex engine, because each part
/// of a pattern copies all literals.
const MAX_LITERALS: usize = 1_000;
/// Maximum total size of the literals.
const MAX_LITERAL_BYTES: usize = 256 << 10;

impl LiteralMatcher {
    /// Returns `None` if the pattern is not a plain string match. An anchored pattern must match the entire string.
    pub(crate) fn from_hir(expression: &Hir, anchored: bool) -> Option<Self> {
        let mut parts = match expression.kind() {
            HirKind::Concat(parts) => parts.as_slice(),
            _ => std::slice::from_ref(expression),
        };
        let mut from_start = anchored;
        let mut to_end = anchored;
        if let [first, rest @ ..] = parts
            && is_assertion(first, Look::Start)
        {
            (from_start, parts) = (true, rest);
        }
        if let [first, rest @ ..] = parts
            && is_dot_star(first)
        {
            (from_start, parts) = (false, rest);
        }
        if let [rest @ .., last] = parts
            && is_assertion(last, Look::End)
        {
            (to_end, parts) = (true, rest);
        }
        if let [rest @ .., last] = parts
            && is_dot_star(last)
        {
            (to_end, parts) = (false, rest);
        }
        let mut texts = expand_concatenation(parts)?;
        match (from_start, to_end) {
            (true, true) => {
                texts.sort_unstable();
                texts.dedup();
                Some(Self::OneOf(texts))
            }
            (true, false) if texts.len() == 1 => texts.pop().map(Self::StartsWith),
            (false, false) if texts.len() == 1 => texts.pop().map(Self::Contains),
            // The pattern is just `.*`.
            (false, true) if texts == [""] => Some(Self::Contains(String::new())),
            _ => None,
        }
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        match self {
            Self::OneOf(texts) => texts.binary_search_by(|one| one.as_str().cmp(text)).is_ok(),
            Self::StartsWith(start) => text.starts_with(start),
            Self::Contains(part) => text.contains(part),
        }
    }
}

fn is_assertion(expression: &Hir, look: Look) -> bool {
    matches!(expression.kind(), HirKind::Look(this) if *this == look)
}

/// True for `.*` where `.` also matches a newline.
fn is_dot_star(expression: &Hir) -> bool {
    let HirKind::Repetition(repetition) = expression.kind() else {
        return false;
    };
    let any = |class: &ClassUnicode| matches!(class.ranges(), [all] if (all.start(), all.end()) == ('\0', char::MAX));
    let is_any = matches!(repetition.sub.kind(), HirKind::Class(Class::Unicode(class)) if any(class));
    (repetition.min, repetition.max) == (0, None) && is_any
}

/// Returns all strings that the pattern matches in full, or `None` if there are too many.
fn expand_literals(expression: &Hir) -> Option<Vec<String>> {
    match expression.kind() {
        HirKind::Empty => Some(vec![String::new()]),
        HirKind::Literal(literal) => Some(vec![str::from_utf8(&literal.0).ok()?.to_owned()]),
        HirKind::Class(Class::Unicode(class)) => {
            let chars = class.ranges().iter().flat_map(|range| range.start()..=range.end());
            collect_within_limits(chars.map(String::from))
        }
        HirKind::Capture(capture) => expand_literals(&capture.sub),
        HirKind::Alternation(alternatives) => {
            let mut all = Vec::new();
            for alternative in alternatives {
                all.extend(expand_literals(alternative)?);
                if all.len() > MAX_LITERALS {
                    return None;
                }
            }
            Some(all)
        }
        HirKind::Concat(parts) => expand_concatenation(parts),
        HirKind::Class(Class::Bytes(_)) | HirKind::Look(_) | HirKind::Repetition(_) => None,
    }
}

/// Like `expand_literals`, for a concatenation of patterns.
fn expand_concatenation(parts: &[Hir]) -> Option<Vec<String>> {
    parts.iter().try_fold(vec![String::new()], |before, part| {
        let after = expand_literals(part)?;
        collect_within_limits(
            before
                .iter()
                .flat_map(|before| after.iter().map(move |after| format!("{before}{after}"))),
        )
    })
}

fn collect_within_limits(texts: impl Iterator<Item = String>) -> Option<Vec<String>> {
    let mut literals = Vec::new();
    let mut bytes = 0;
    for text in texts {
        bytes += text.len();
        if literals.len() == MAX_LITERALS || bytes > MAX_LITERAL_BYTES {
            return None;
        }
        literals.push(text);
    }
    Some(literals)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn simple(expression: &str, anchored: bool) -> Option<LiteralMatcher> {
        let mut parser = regex_syntax::ParserBuilder::new().dot_matches_new_line(true).build();
        LiteralMatcher::from_hir(&parser.parse(expression).unwrap(), anchored)
    }

    fn one_of(texts: &[&str]) -> Option<LiteralMatcher> {
        Some(LiteralMatcher::OneOf(
            texts.iter().map(|text| (*text).to_owned()).collect(),
        ))
    }

    #[test]
    fn typical_dashboard_patterns_become_literal_matches() {
        assert_eq!(
            simple("cart-service|ad-service", true),
            one_of(&["ad-service", "cart-service"])
        );
        assert_eq!(
            simple("(cart|ad)-service", true),
            one_of(&["ad-service", "cart-service"])
        );
        assert_eq!(simple("node-[0-2]", true), one_of(&["node-0", "node-1", "node-2"]));
        assert_eq!(simple("", true), one_of(&[""]));
        assert_eq!(simple("^GET$", false), one_of(&["GET"]));
        let starts = |text: &str| Some(LiteralMatcher::StartsWith(text.into()));
        assert_eq!(
            (simple("c.*", true), simple("^GET", false)),
            (starts("c"), starts("GET"))
        );
        let contains = |text: &str| Some(LiteralMatcher::Contains(text.into()));
        for (expression, anchored) in [
            (".*err.*", true),
            ("^.*err.*$", false),
            ("err", false),
            (".*err", false),
        ] {
            assert_eq!(simple(expression, anchored), contains("err"));
        }
        assert_eq!((simple(".*", true), simple("", false)), (contains(""), contains("")));
    }

    #[test]
    fn complex_or_large_patterns_are_not_simplified() {
        for expression in [".+", "a.c", "a+", ".*a", r"a\b", "(a.*|b)", "[a-z]{3}", r"\w"] {
            assert_eq!(simple(expression, true), None, "{expression}");
        }
        assert_eq!((simple("a|b", false), simple("^a|b$", false)), (None, None));
        let few = "(a|bc)".repeat(3);
        let many = "(a|bc)".repeat(9);
        let long = "(x)".repeat(1_000);
        assert!(simple(&format!("{few}{long}"), true).is_some() && simple(&many, true).is_some());
        assert_eq!(simple(&format!("{many}{long}"), true), None);
    }

    proptest! {
        #[test]
        fn literal_matcher_agrees_with_the_regex(
            expression in r"[\^]?(\.\*)?[ab|().*\[\]]{0,6}(\.\*)?[$]?",
            text in "[ab\n]{0,4}",
            anchored: bool,
        ) {
            let parsed = regex_syntax::ParserBuilder::new().dot_matches_new_line(true).build().parse(&expression);
            if let Some(simple) = parsed.ok().and_then(|parsed| LiteralMatcher::from_hir(&parsed, anchored)) {
                let whole = format!("^(?:{expression})$");
                let regex = crate::query::regexp::build(if anchored { &whole } else { &expression }).unwrap();
                prop_assert_eq!(simple.matches(&text), regex.is_match(&text));
            }
        }
    }
}
