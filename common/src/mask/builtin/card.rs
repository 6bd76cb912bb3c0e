//! Numbers of payment cards. A tenth of all numbers have the right check digit, so a card also has to begin as those of an issuer do,
//! have that issuer's length, and stand by itself.

use super::{About, Found, contains, ends_with_escape, ends_word, last, leading, split, trailing};

const FEWEST_DIGITS: usize = 13;
const MOST_DIGITS: usize = 19;

/// How the digits are grouped on cards and in forms.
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

/// The first place from `from` on at which a number may begin. `bytes` may be protobuf.
///
/// Digits and all separators lie between 0x20 and 0x3f, which one comparison tells of eight bytes. Of such windows, one in six is
/// enough to have one within any thirteen bytes.
pub(in crate::mask) fn next_clue(bytes: &[u8], from: usize) -> Option<usize> {
    const WINDOW: usize = 8;
    const HIGH_BITS: u64 = u64::from_ne_bytes([0xe0; WINDOW]);
    const OF_SIGNS: u64 = u64::from_ne_bytes([0x20; WINDOW]);
    let is_sign = |byte: u8| byte & 0xe0 == 0x20;
    let (mut done, mut at) = (from, from);
    loop {
        let window = bytes.get(at..)?.first_chunk::<WINDOW>()?;
        if u64::from_ne_bytes(*window) & HIGH_BITS != OF_SIGNS {
            at += FEWEST_DIGITS + 1 - WINDOW;
            continue;
        }
        let start = at - trailing(bytes.get(done..at)?, is_sign).len();
        // In pieces: a long run would be measured again for each number in it.
        let end = at + WINDOW + leading(split(bytes.get(at + WINDOW..)?, 64).0, is_sign).len();
        if end - start >= FEWEST_DIGITS
            && let Some(clue) = (start..end).find(|place| may_begin(bytes, *place))
        {
            return Some(clue);
        }
        (done, at) = (end, end);
    }
}

/// One digit may stand before it: in protobuf that can be the length of the text.
fn may_begin(bytes: &[u8], at: usize) -> bool {
    let (before, rest) = split(bytes, at);
    if !matches!(rest.first(), Some(b'2'..=b'6')) {
        return false;
    }
    if matches!(before, [.., b'0'..=b'9', b'0'..=b'9']) && !ends_with_escape(before) {
        return false;
    }
    match digits(rest).len() {
        4 => separator(rest).is_some_and(|it| digits(split(rest, 4 + it.len()).1).len() >= 4),
        count => count >= FEWEST_DIGITS,
    }
}

/// The first digits; one more than a card has at most.
fn digits(bytes: &[u8]) -> &[u8] {
    leading(split(bytes, MOST_DIGITS + 1).0, |byte| byte.is_ascii_digit())
}

/// What follows the first group of a number.
fn separator(number: &[u8]) -> Option<&'static [u8]> {
    SEPARATORS.into_iter().find(|it| split(number, 4).1.starts_with(it))
}

pub(super) fn find(bytes: &[u8], about: About, found: Found<'_>) {
    let mut from = 0;
    while let Some(start) = next_clue(bytes, from) {
        let (before, rest) = split(bytes, start);
        let is_named = about.card || contains(last(before, 32), b"card");
        let length =
            card_length(rest, is_named).filter(|length| stands_alone(before, split(rest, *length).1, is_named));
        if let Some(length) = length {
            found(start..start + length);
        }
        from = start + length.unwrap_or(1);
    }
}

/// The bytes of the number that `text` begins with, if it is that of a card.
fn card_length(text: &[u8], is_named: bool) -> Option<usize> {
    let first = digits(text);
    if first.len() >= FEWEST_DIGITS {
        return is_card(first, is_named).then_some(first.len());
    }
    let separator = separator(text)?;
    LAYOUTS.into_iter().find_map(|layout| {
        let (mut number, mut rest) = (Vec::new(), text);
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

/// Rare lengths and issuers count only if something else `is_like_card`: barcodes have 13 digits, and generated ids 17 to 19.
/// So do round numbers, as thirty days are in nanoseconds.
fn is_card(digits: &[u8], is_like_card: bool) -> bool {
    let values = || digits.iter().map(|digit| u32::from(digit & 0x0f));
    let start = values().take(4).fold(0, |start, digit| start * 10 + digit);
    let is_issued = match (digits.len(), start) {
        // Diners Club; American Express; Mir, Mastercard, JCB, Visa, Discover, UnionPay
        (14, 3000..=3059 | 3600..=3699 | 3800..=3999)
        | (15, 3400..=3499 | 3700..=3799)
        | (
            16,
            2200..=2204 | 2221..=2720 | 3528..=3589 | 4000..=4999 | 5100..=5599 | 6011 | 6200..=6299 | 6440..=6599,
        ) => true,
        (13 | 16..=MOST_DIGITS, 3528..=3699 | 4000..=6999) => is_like_card,
        _ => false,
    };
    let by_luhn = |(place, digit): (usize, u32)| match place % 2 {
        0 => digit,
        _ => digit * 2 % 10 + digit / 5,
    };
    let is_round = digits.ends_with(b"000000") && !is_like_card;
    is_issued && !is_round && values().rev().enumerate().map(by_luhn).sum::<u32>() % 10 == 0
}

/// Whether the digits between two texts are no part of a word, a longer number, a fraction or an IBAN, and have no sign.
fn stands_alone(before: &[u8], after: &[u8], is_named: bool) -> bool {
    let begins = match before {
        [.., b'0'..=b'9', b'.' | b'-'] => false,
        [.., b'_'] => is_named,
        [word @ .., b'+' | b'-'] => is_named || !ends_word(word),
        _ => ends_word(before) && !ends_with_iban(before),
    };
    let goes_on =
        matches!(after, [b'.' | b'-', b'0'..=b'9', ..]) || after.first().is_some_and(u8::is_ascii_alphanumeric);
    begins && !goes_on
}

/// Whether the first groups of an IBAN stand there, as in `DE89 3704 `.
fn ends_with_iban(before: &[u8]) -> bool {
    let is_group = |group: &&[u8]| matches!(group, [start @ .., b' '] if start.iter().all(u8::is_ascii_alphanumeric));
    let mut groups = before.rchunks_exact(5).take(4).take_while(is_group);
    groups.any(|group| matches!(group, [b'A'..=b'Z', b'A'..=b'Z', b'0'..=b'9', b'0'..=b'9', _]))
}
