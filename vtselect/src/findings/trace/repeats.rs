//! Repeated calls: siblings of one operation, or of operations that differ only in numbers, as `shard 7` and `shard 8` do.

use super::outline::{Outline, OutlineSpan};
use super::tree::Tree;
use hashbrown::HashMap;
use std::sync::Arc;

/// Fewer siblings are no group.
const LEAST: usize = 5;
/// What stands for a number in a name.
const NUMBER: &str = "<N>";

/// Times are nanoseconds.
#[derive(Clone, Debug)]
pub struct Repeats {
    /// In the order of their start
    pub members: Vec<usize>,
    /// Where those of the members differ, they have `<N>` for numbers
    pub service: Arc<str>,
    pub name: Arc<str>,
    /// Whether all members are of the same operation
    pub is_exact: bool,
    pub total: i64,
    pub shortest: i64,
    pub longest: i64,
    pub failed: usize,
    /// Whether each call waited for the one before
    pub is_in_turn: bool,
}

impl Repeats {
    fn of(outline: &Outline, members: Vec<usize>) -> Self {
        let spans = || members.iter().map(|member| &outline.spans[*member]);
        let first = &outline.spans[members[0]];
        let same_service = spans().all(|span| span.service == first.service);
        let same_name = spans().all(|span| span.name == first.name);
        let label = |text: &Arc<str>, is_same: bool| if is_same { text.clone() } else { pattern(text).into() };
        let (mut end, mut beside) = (0, 0);
        for span in spans() {
            // Clocks and batches let a few calls overlap a little.
            beside += usize::from(span.start < end - span.duration / 10);
            end = end.max(span.end());
        }
        Self {
            service: label(outline.service(members[0]), same_service),
            name: label(outline.name(members[0]), same_name),
            is_exact: same_service && same_name,
            total: spans().fold(0, |total: i64, span| total.saturating_add(span.duration)),
            shortest: spans().map(|span| span.duration).min().unwrap_or_default(),
            longest: spans().map(|span| span.duration).max().unwrap_or_default(),
            failed: spans().filter(|span| span.is_failed()).count(),
            is_in_turn: beside * 10 <= members.len(),
            members,
        }
    }

    /// Whether a span of another trace is a call of this kind.
    pub(super) fn takes(&self, service: &str, name: &str) -> bool {
        let fits = |own: &str, text: &str| own == text || !self.is_exact && own == pattern(text);
        fits(&self.service, service) && fits(&self.name, name)
    }
}

/// All groups of a trace.
pub(super) fn find(outline: &Outline, tree: &Tree) -> Vec<Repeats> {
    let families = (0..outline.spans.len()).map(|span| tree.children(span));
    let (mut services, mut names) = (Patterns::default(), Patterns::default());
    let mut found = Vec::new();
    for siblings in families.chain([&tree.roots[..]]).filter(|spans| spans.len() >= LEAST) {
        // Equal ones first: six calls of `/v1/price` stay that, although there is one of `/v2/price`.
        let (equal, rest) = groups_by(outline, siblings, OutlineSpan::operation);
        let (alike, _) = groups_by(outline, &rest, |span| {
            let service = services.code(&outline.texts.services, span.service);
            (service, names.code(&outline.texts.names, span.name))
        });
        let groups = equal.into_iter().chain(alike);
        found.extend(groups.map(|members| Repeats::of(outline, members)));
    }
    found
}

/// The groups of enough spans with the same key, and the other spans. All are in the order of their start.
fn groups_by(
    outline: &Outline,
    spans: &[usize],
    mut key: impl FnMut(&OutlineSpan) -> (u32, u32),
) -> (Vec<Vec<usize>>, Vec<usize>) {
    let mut keyed: Vec<_> = spans.iter().map(|span| (key(&outline.spans[*span]), *span)).collect();
    keyed.sort_unstable();
    let (mut groups, mut rest) = (Vec::new(), Vec::new());
    for same in keyed.chunk_by(|a, b| a.0 == b.0) {
        let members = same.iter().map(|(_, span)| *span);
        if same.len() >= LEAST {
            groups.push(members.collect());
        } else {
            rest.extend(members);
        }
    }
    (groups, rest)
}

/// Gives texts with the same pattern the same code. Each text is looked at once.
#[derive(Default)]
struct Patterns {
    by_code: HashMap<u32, u32>,
    by_pattern: HashMap<String, u32>,
}

impl Patterns {
    fn code(&mut self, texts: &[Arc<str>], code: u32) -> u32 {
        let first_alike = || *self.by_pattern.entry(pattern(&texts[code as usize])).or_insert(code);
        *self.by_code.entry(code).or_insert_with(first_alike)
    }
}

/// A text without its numbers. Hexadecimal ones count where they stand alone and have a digit: words stay.
fn pattern(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for piece in text.split_inclusive(|letter: char| !letter.is_alphanumeric()) {
        let word = piece.trim_end_matches(|letter: char| !letter.is_alphanumeric());
        let has_digit = word.bytes().any(|letter| letter.is_ascii_digit());
        if has_digit && word.len() >= 4 && word.bytes().all(|letter| letter.is_ascii_hexdigit()) {
            out.push_str(NUMBER);
            out.push_str(&piece[word.len()..]);
            continue;
        }
        let mut in_number = false;
        for letter in piece.chars() {
            match (letter.is_ascii_digit(), in_number) {
                (true, true) => {}
                (true, false) => out.push_str(NUMBER),
                (false, _) => out.push(letter),
            }
            in_number = letter.is_ascii_digit();
        }
    }
    out
}
