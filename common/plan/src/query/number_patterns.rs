//! Replaces the numbers in a text with a placeholder, so that texts that differ only in numbers become equal. Rollups
//! of errors store such patterns, so a change here needs a new version of their format.

use super::chars::is_word_char;
use std::borrow::Cow;

pub const NUMBER_PLACEHOLDER: &str = "<N>";

/// Replaces decimal and hexadecimal numbers with `<N>`.
pub fn collapse_numbers(text: &str) -> Cow<'_, str> {
    let mut out = String::new();
    let mut copied = 0;
    let mut offset = 0;
    while let Some(start) = number_start(text, offset) {
        let digits = text.get(start..).unwrap_or("");
        let length = digits
            .bytes()
            .position(|b| !b.is_ascii_hexdigit())
            .unwrap_or(digits.len());
        offset = start + length;
        let head = text.get(..start).unwrap_or("");
        let tail = text.get(offset..).unwrap_or("");
        if is_number(head, digits.get(..length).unwrap_or(""), tail) {
            out.push_str(text.get(copied..start).unwrap_or(""));
            out.push_str(NUMBER_PLACEHOLDER);
            copied = offset;
        }
    }
    if copied == 0 {
        return Cow::Borrowed(text);
    }
    out.push_str(text.get(copied..).unwrap_or(""));
    Cow::Owned(out)
}

/// Finds the next hex digit at or after `from` that starts a word or follows a letter that often precedes numbers.
fn number_start(text: &str, from: usize) -> Option<usize> {
    let mut before = text.get(..from)?.bytes().next_back();
    for (offset, byte) in text.bytes().enumerate().skip(from) {
        let starts = before.is_none_or(|b| !is_word_byte(b) || b"_TXxvshm".contains(&b));
        if byte.is_ascii_hexdigit() && starts {
            return Some(offset);
        }
        before = Some(byte);
    }
    None
}

/// True if `digits`, found between `head` and `tail`, is a number. The letters `a` to `f` also occur in words such as
/// `dead`, `exceeded` and `sha256`, so digit runs that contain them must meet stricter conditions.
fn is_number(head: &str, digits: &str, tail: &str) -> bool {
    let after = tail.bytes().next();
    if digits.bytes().all(|b| b.is_ascii_digit()) {
        return after.is_none_or(|b| !is_word_byte(b) || b"_TZsmhun".contains(&b));
    }
    if digits.len() < MIN_HEX_LEN || !digits.len().is_multiple_of(2) || after.is_some_and(|b| b.is_ascii_alphabetic()) {
        return false;
    }
    if head.ends_with("0x") || head.ends_with("0X") {
        return true;
    }
    if head.ends_with(|c: char| c.is_ascii_alphabetic()) {
        return digits.starts_with(|c: char| c.is_ascii_digit());
    }
    digits.len() >= MIN_LETTERS_ONLY_HEX_LEN
        || digits.bytes().any(|b| b.is_ascii_digit())
        || is_between_numbers(head, tail)
}

/// Minimum length of a hexadecimal number. It excludes `be`, `add` and `a1`.
const MIN_HEX_LEN: usize = 4;
/// From this length on, hex letters alone count as a number. The longest such words are `decade` and `defaced`.
const MIN_LETTERS_ONLY_HEX_LEN: usize = 8;

/// True if there are hexadecimal groups on both sides, joined by dashes as in a UUID. About one in 25 UUIDs has a group
/// of letters only.
fn is_between_numbers(head: &str, tail: &str) -> bool {
    let is_hex = |part: Option<&str>| {
        part.is_some_and(|part| part.len() >= MIN_HEX_LEN && part.bytes().all(|b| b.is_ascii_hexdigit()))
    };
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    is_hex(head.strip_suffix('-').and_then(|head| head.rsplit(is_separator).next()))
        && is_hex(tail.strip_prefix('-').and_then(|tail| tail.split(is_separator).next()))
}

/// Bytes of non-ASCII characters do not count as word characters here.
fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii() && is_word_char(char::from(byte))
}
