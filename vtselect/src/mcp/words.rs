//! How things are written for a model. Whatever an application has sent may hold orders to the reader: it is written by [`quoted`]
//! alone, so that it can neither leave its quotes nor begin a line, and is as long as its place allows.

use crate::findings::{Operation, Share};
use crate::tempo::traceql::attribute::{Attribute, Name};
use crate::tempo::traceql::{kind_name, parse_attribute};
use common::query::scalar::format_rfc3339;
use common::span::SpanKind;
use common::time::{TimeRange, UnixNanos};
use common::value::AttrValue;
use std::borrow::Cow;
use std::fmt::Write as _;

/// What is shown of a name, and of a value among others.
pub(super) const NAME_BYTES: usize = 80;
pub(super) const VALUE_BYTES: usize = 160;
/// Longer texts are not put into the filter of a next call.
const EXACT_BYTES: usize = 300;

pub(super) const SECOND: u64 = 1_000_000_000;

/// What breaks a line, turns the direction of a text, or is read by a model and not seen by who watches it.
fn is_hidden(letter: char) -> bool {
    letter.is_control()
        || matches!(
            letter,
            '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{feff}' | '\u{e0000}'..='\u{e0fff}'
        )
        || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
        || matches!(letter, '\u{fe00}'..='\u{fe0f}' | '\u{fff9}'..='\u{fffb}')
}

/// Whether a letter has to be escaped. `</` and `<|` begin the marks by which clients tell a model where an answer ends.
fn needs_escape(letter: char, next: Option<&char>) -> bool {
    is_hidden(letter) || letter == '<' && matches!(next, Some('/' | '|'))
}

/// The beginning of a text as a literal of TraceQL with at most `most` bytes between its quotes, and how many characters it has.
pub(super) fn quoted_start(text: &str, most: usize) -> (String, usize) {
    let (mut out, mut taken, mut letters) = (String::from('"'), 0, text.chars().peekable());
    while let Some(letter) = letters.next() {
        let before = out.len();
        match letter {
            '"' | '\\' => out.extend(['\\', letter]),
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            _ if !needs_escape(letter, letters.peek()) => out.push(letter),
            '\0'..='\u{ffff}' => _ = write!(out, "\\u{:04x}", u32::from(letter)),
            _ => _ = write!(out, "\\U{:08x}", u32::from(letter)),
        }
        if out.len() > most + 1 {
            out.truncate(before);
            break;
        }
        taken += 1;
    }
    out.push('"');
    (out, taken)
}

/// A text in quotes. Where it is cut, that is said behind them.
pub(super) fn quoted(text: &str, most: usize) -> String {
    match (quoted_start(text, most), text.chars().count()) {
        ((start, taken), all) if taken < all => format!("{start}… (truncated, {all} characters)"),
        ((whole, _), _) => whole,
    }
}

/// A line in which nothing is hidden. The escapes are those of JSON.
pub(super) fn visible(text: &str) -> String {
    let (mut out, mut letters) = (String::with_capacity(text.len()), text.chars().peekable());
    while let Some(letter) = letters.next() {
        if !needs_escape(letter, letters.peek()) {
            out.push(letter);
            continue;
        }
        for unit in letter.encode_utf16(&mut [0; 2]) {
            _ = write!(out, "\\u{unit:04x}");
        }
    }
    out
}

/// The beginning of a text that no application has sent.
pub(super) fn shortened(text: &str, most: usize) -> String {
    let (shown, rest) = text.split_at(text.floor_char_boundary(most));
    format!("{shown}{}", if rest.is_empty() { "" } else { "…" })
}

pub(super) fn value(value: &AttrValue, most: usize) -> String {
    match value {
        AttrValue::Empty => "nil".to_owned(),
        AttrValue::Bool(_) | AttrValue::Int(_) | AttrValue::Double(_) => shortened(&value.to_text(), NAME_BYTES),
        AttrValue::Str(text) => quoted(text, most),
        _ => quoted(&value.to_text(), most),
    }
}

/// How TraceQL names an attribute. Keys are sent by applications, too: only what is one word goes without quotes.
pub(super) fn attribute(attribute: &Attribute) -> String {
    let is_of_word = |letter: u8| letter.is_ascii_alphanumeric() || b"._-".contains(&letter);
    match &attribute.name {
        Name::Key(scope, key) if key.is_empty() || key.len() > NAME_BYTES || !key.bytes().all(is_of_word) => {
            let parent = if attribute.of_parent { "parent." } else { "" };
            format!("{parent}{}.{}", scope.name(), quoted(key, NAME_BYTES))
        }
        _ => attribute.to_string(),
    }
}

/// The condition that an attribute has a value, where TraceQL can say that in a few words.
pub(super) fn equals(of: &Attribute, value: &AttrValue) -> Option<String> {
    let name = Some(attribute(of)).filter(|name| parse_attribute(name).is_ok_and(|read| read == *of))?;
    let literal = match value {
        AttrValue::Str(text) => {
            let (literal, taken) = quoted_start(text, EXACT_BYTES);
            (taken == text.chars().count()).then_some(literal)?
        }
        AttrValue::Bool(_) | AttrValue::Int(_) => value.to_text(),
        _ => return None,
    };
    Some(format!("{name} = {literal}"))
}

pub(super) fn service_and_name(service: &str, name: &str) -> String {
    format!("{} {}", quoted(service, NAME_BYTES), quoted(name, NAME_BYTES))
}

pub(super) fn operation(operation: &Operation) -> String {
    let named = match &operation.name {
        Some(name) => service_and_name(&operation.service, name),
        None => quoted(&operation.service, NAME_BYTES),
    };
    match operation.kind.name() {
        "" => named,
        kind => format!("{named} ({kind})"),
    }
}

/// The conditions that the spans of an operation meet.
pub(super) fn conditions_of(operation: &Operation) -> Vec<String> {
    let named = [
        (Some(Attribute::service()), Some(&operation.service)),
        (Attribute::intrinsic("name"), operation.name.as_ref()),
    ];
    let named = named.into_iter().filter_map(|(attribute, text)| {
        // A span without a name has no empty one.
        let text = text.filter(|text| !text.is_empty())?;
        equals(&attribute?, &AttrValue::Str(text.clone()))
    });
    let has_kind = operation.kind != SpanKind::UNSPECIFIED && !operation.kind.name().is_empty();
    let kind = has_kind.then(|| format!("kind = {}", kind_name(operation.kind)));
    named.chain(kind).collect()
}

/// With three digits that matter, or as a whole number.
pub(super) fn number(number: f64) -> String {
    let size = number.abs();
    if size != 0.0 && !(1e-6..1e15).contains(&size) {
        return format!("{number:.2e}");
    }
    let decimals = (2.0 - size.log10().floor()).clamp(0.0, 8.0) as usize;
    let text = format!("{number:.decimals$}");
    match decimals {
        0 => text,
        _ => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
    }
}

/// As TraceQL reads it.
pub(super) fn duration(nanos: f64) -> String {
    // Each with the least duration that is written in it.
    const UNITS: [(f64, f64, &str); 5] = [
        (72e11, 36e11, "h"),
        (3e11, 6e10, "m"),
        (1e9, 1e9, "s"),
        (1e6, 1e6, "ms"),
        (1e3, 1e3, "us"),
    ];
    let unit = UNITS.into_iter().find(|(least, ..)| nanos.abs() >= *least);
    let (_, size, unit) = unit.unwrap_or((0.0, 1.0, "ns"));
    format!("{}{unit}", number(nanos / size))
}

/// Neither none nor all where it is nearly so.
pub(super) fn percent(part: f64) -> String {
    match part * 100.0 {
        percent if percent > 0.0 && percent < 0.1 => "<0.1%".to_owned(),
        percent if percent > 99.0 && percent < 100.0 => ">99%".to_owned(),
        percent if percent > 0.0 && percent < 10.0 => format!("{percent:.1}%"),
        percent => format!("{percent:.0}%"),
    }
}

pub(super) fn share(share: Share) -> String {
    format!("{} ({:.0} of {:.0})", percent(share.part()), share.hits, share.all)
}

/// `1 span`, `2 spans`.
pub(super) fn counted(count: impl TryInto<u64>, thing: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

/// To the second, in UTC.
pub(super) fn time(at: UnixNanos) -> String {
    format_rfc3339(i64::try_from(at.0 / SECOND * SECOND).unwrap_or(i64::MAX))
}

/// Both ends, with all of the range between them.
pub(super) fn ends(range: TimeRange) -> [String; 2] {
    [range.start, UnixNanos(range.end.0.saturating_add(SECOND - 1))].map(time)
}

pub(super) fn during(range: TimeRange) -> String {
    let [start, end] = ends(range);
    format!("from {start} to {end}")
}

/// What is probably meant by a name that none of `known` has: one with a typing error, or with more or fewer words.
pub(super) fn nearest<T>(
    name: &str,
    known: impl IntoIterator<Item = T>,
    name_of: impl Fn(&T) -> Cow<'_, str>,
) -> Option<T> {
    const SIMILAR: f64 = 0.65;
    let words = |name: &str| -> Vec<String> {
        let words = name.split(|letter: char| !letter.is_alphanumeric());
        words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
    };
    // Comparing takes the product of both lengths.
    let own = Some(name).filter(|name| name.len() <= VALUE_BYTES).map(words)?;
    let similarity = |other: &str| {
        let other = words(other);
        let (letters, others) = (own.concat(), other.concat());
        let typed = strsim::normalized_damerau_levenshtein(&letters, &others);
        let has_all = letters.len() >= 3 && (others.contains(&letters) || own.iter().all(|word| other.contains(word)));
        let is_part = !other.is_empty() && other.iter().all(|word| own.contains(word));
        typed.max(if has_all || is_part {
            SIMILAR + typed / 10.0
        } else {
            0.0
        })
    };
    let short = known.into_iter().filter(|one| name_of(one).len() <= VALUE_BYTES);
    let rated = short.map(|one| (similarity(&name_of(&one)), one));
    // Of equally near ones the first.
    let nearest = rated.min_by(|a, b| b.0.total_cmp(&a.0))?;
    (nearest.0 >= SIMILAR).then_some(nearest.1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::go::quote::unquote_prefix;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_text_stays_within_its_quotes_and_its_line(text in "(?s)([\"\\\\\n</|\u{e0041}\u{2028}]|.){0,60}", most in 0..90usize) {
            let (literal, taken) = quoted_start(&text, most);
            prop_assert!(literal.len() <= most + 2);
            prop_assert_eq!(visible(&literal), literal.as_str());
            prop_assert_eq!(unquote_prefix(&literal), Some((text.chars().take(taken).collect(), literal.len())));
            let json = visible(&serde_json::to_string(&text).unwrap());
            prop_assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
        }
    }

    #[test]
    fn numbers_have_few_digits() {
        let numbers = [0.0, 7.0, 0.012_34, 12.34, 100.0, 123_456.7, -2.5, 1e300].map(number);
        assert_eq!(
            numbers,
            ["0", "7", "0.0123", "12.3", "100", "123457", "-2.5", "1.00e300"]
        );
        let durations = [0.0, 1_500.0, 268_435_456.0, 9e10, 9e11].map(duration);
        assert_eq!(durations, ["0ns", "1.5us", "268ms", "90s", "15m"]);
        let parts = [0.0, 1e-6, 0.031, 0.5, 0.999, 1.0].map(percent);
        assert_eq!(parts, ["0%", "<0.1%", "3.1%", "50%", ">99%", "100%"]);
    }
}
