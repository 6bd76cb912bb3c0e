//! Detects payment card numbers. One in ten numbers has a valid check digit, so a match must also have the prefix and
//! length of a known issuer, and must not be part of a longer token.

use super::{KeyHints, MatchCallback, contains, ends_with_escape, ends_word, last, leading, split, trailing};

const MIN_CARD_DIGITS: usize = 13;
const MAX_CARD_DIGITS: usize = 19;

/// The digit groupings used on cards and in forms.
const LAYOUTS: [&[usize]; 7] = [
    &[4, 4, 4, 4],
    &[4, 4, 4, 4, 3],
    &[4, 6, 5],
    &[4, 6, 4],
    &[4, 4, 4, 3],
    &[4, 4, 4, 2],
    &[4, 4, 4, 1],
];
const SEPARATORS: [&[u8]; 5] = [b" ", b"-", b".", b"+", b"%20"];

/// Returns the first offset at or after `from` at which a card number may start. `bytes` may be raw protobuf.
///
/// Digits and all separators are in the range 0x20 to 0x3f, which a single comparison checks for eight bytes at once.
/// Checking a window at every sixth offset is enough for one window to fall within any run of thirteen bytes.
pub(crate) fn next_candidate(bytes: &[u8], from: usize) -> Option<usize> {
    const WINDOW: usize = 8;
    const HIGH_BITS: u64 = u64::from_ne_bytes([0xe0; WINDOW]);
    const DIGIT_RANGE_BITS: u64 = u64::from_ne_bytes([0x20; WINDOW]);
    let is_in_digit_range = |byte: u8| byte & 0xe0 == 0x20;
    let mut scanned_to = from;
    let mut offset = from;
    loop {
        let window = bytes.get(offset..)?.first_chunk::<WINDOW>()?;
        if u64::from_ne_bytes(*window) & HIGH_BITS != DIGIT_RANGE_BITS {
            offset += MIN_CARD_DIGITS + 1 - WINDOW;
            continue;
        }
        let start = offset - trailing(bytes.get(scanned_to..offset)?, is_in_digit_range).len();
        // Extend the run by at most 64 bytes, because a long run would otherwise be scanned again for each number in
        // it.
        let end = offset + WINDOW + leading(split(bytes.get(offset + WINDOW..)?, 64).0, is_in_digit_range).len();
        if end - start >= MIN_CARD_DIGITS
            && let Some(candidate) = (start..end).find(|position| may_start_at(bytes, *position))
        {
            return Some(candidate);
        }
        (scanned_to, offset) = (end, end);
    }
}

/// True if a card number may start at `offset`. One preceding digit is allowed, because in protobuf it can be the
/// string's length prefix.
fn may_start_at(bytes: &[u8], offset: usize) -> bool {
    let (before, rest) = split(bytes, offset);
    if !matches!(rest.first(), Some(b'2'..=b'6')) {
        return false;
    }
    if matches!(before, [.., b'0'..=b'9', b'0'..=b'9']) && !ends_with_escape(before) {
        return false;
    }
    match digits(rest).len() {
        4 => separator(rest).is_some_and(|it| digits(split(rest, 4 + it.len()).1).len() >= 4),
        count => count >= MIN_CARD_DIGITS,
    }
}

/// Returns the leading digits, up to one more than the longest card number.
fn digits(bytes: &[u8]) -> &[u8] {
    leading(split(bytes, MAX_CARD_DIGITS + 1).0, |byte| byte.is_ascii_digit())
}

/// Returns the separator after the first group of four digits.
fn separator(number: &[u8]) -> Option<&'static [u8]> {
    SEPARATORS.into_iter().find(|it| split(number, 4).1.starts_with(it))
}

pub(super) fn find(bytes: &[u8], hints: KeyHints, on_match: MatchCallback<'_>) {
    let mut from = 0;
    while let Some(start) = next_candidate(bytes, from) {
        let (before, rest) = split(bytes, start);
        let has_card_hint = hints.card || contains(last(before, 32), b"card");
        let length = card_length(rest, has_card_hint)
            .filter(|length| is_separate_token(before, split(rest, *length).1, has_card_hint));
        if let Some(length) = length {
            on_match(start..start + length);
        }
        from = start + length.unwrap_or(1);
    }
}

/// Returns the length in bytes of the card number at the start of `text`, if there is one.
fn card_length(text: &[u8], has_card_hint: bool) -> Option<usize> {
    let first = digits(text);
    if first.len() >= MIN_CARD_DIGITS {
        return is_card(first, has_card_hint).then_some(first.len());
    }
    let separator = separator(text)?;
    LAYOUTS.into_iter().find_map(|layout| {
        let mut number = Vec::new();
        let mut rest = text;
        for size in layout {
            if !number.is_empty() {
                rest = rest.strip_prefix(separator)?;
            }
            number.extend_from_slice(Some(digits(rest)).filter(|group| group.len() == *size)?);
            rest = split(rest, *size).1;
        }
        is_card(&number, true).then_some(text.len() - rest.len())
    })
}

/// True if `digits` is a plausible card number. Rare lengths and issuers match only if `has_other_evidence` is set,
/// because barcodes have 13 digits and generated ids have 17 to 19. The same applies to round numbers, such as thirty
/// days in nanoseconds.
fn is_card(digits: &[u8], has_other_evidence: bool) -> bool {
    let values = || digits.iter().map(|digit| u32::from(digit & 0x0f));
    let prefix = values().take(4).fold(0, |prefix, digit| prefix * 10 + digit);
    let is_issued = match (digits.len(), prefix) {
        // Diners Club; American Express; Mir, Mastercard, JCB, Visa, Discover, UnionPay
        (14, 3000..=3059 | 3600..=3699 | 3800..=3999)
        | (15, 3400..=3499 | 3700..=3799)
        | (
            16,
            2200..=2204 | 2221..=2720 | 3528..=3589 | 4000..=4999 | 5100..=5599 | 6011 | 6200..=6299 | 6440..=6599,
        ) => true,
        (13 | 16..=MAX_CARD_DIGITS, 3528..=3699 | 4000..=6999) => has_other_evidence,
        _ => false,
    };
    let luhn_term = |(index, digit): (usize, u32)| match index % 2 {
        0 => digit,
        _ => digit * 2 % 10 + digit / 5,
    };
    let is_round = digits.ends_with(b"000000") && !has_other_evidence;
    is_issued && !is_round && values().rev().enumerate().map(luhn_term).sum::<u32>() % 10 == 0
}

/// True if the digits between `before` and `after` are unsigned and are not part of a word, a longer number, a fraction
/// or an IBAN.
fn is_separate_token(before: &[u8], after: &[u8], has_card_hint: bool) -> bool {
    let starts_token = match before {
        [.., b'0'..=b'9', b'.' | b'-'] => false,
        [.., b'_'] => has_card_hint,
        [word @ .., b'+' | b'-'] => has_card_hint || !ends_word(word),
        _ => ends_word(before) && !ends_with_iban(before),
    };
    let continues =
        matches!(after, [b'.' | b'-', b'0'..=b'9', ..]) || after.first().is_some_and(u8::is_ascii_alphanumeric);
    starts_token && !continues
}

/// True if `before` ends with the first groups of an IBAN, such as `DE89 3704 `.
fn ends_with_iban(before: &[u8]) -> bool {
    let is_group = |group: &&[u8]| matches!(group, [start @ .., b' '] if start.iter().all(u8::is_ascii_alphanumeric));
    let mut groups = before.rchunks_exact(5).take(4).take_while(is_group);
    groups.any(|group| matches!(group, [b'A'..=b'Z', b'A'..=b'Z', b'0'..=b'9', b'0'..=b'9', _]))
}
