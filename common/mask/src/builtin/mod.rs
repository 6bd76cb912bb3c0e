//! The built-in rules: their names, and the detectors that find secrets in a string. All detectors run in linear time.

pub(super) mod card;
mod email;
mod password;
mod private_key;
mod token;

use super::MaskRulesError;
use std::ops::Range;

/// A built-in detector for one kind of secret or personal data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BuiltinRule {
    PrivateKey,
    BearerToken,
    UrlPassword,
    Email,
    CardNumber,
}

/// A callback that receives the byte range of each match.
type MatchCallback<'a> = &'a mut dyn FnMut(Range<usize>);

/// Hints derived from the keys that enclose a value. With a hint, a detector needs less evidence to treat the value as
/// a secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct KeyHints {
    pub card: bool,
    pub authorization: bool,
}

impl KeyHints {
    pub(super) fn with_key(self, key: &str) -> Self {
        Self {
            card: self.card || contains(key.as_bytes(), b"card"),
            authorization: self.authorization || ends_with(key.as_bytes(), b"authorization"),
        }
    }
}

impl BuiltinRule {
    pub(super) const ALL: [Self; 5] = [
        Self::PrivateKey,
        Self::BearerToken,
        Self::UrlPassword,
        Self::Email,
        Self::CardNumber,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::PrivateKey => "private_key",
            Self::BearerToken => "bearer_token",
            Self::UrlPassword => "url_password",
            Self::Email => "email",
            Self::CardNumber => "card_number",
        }
    }

    pub(super) fn from_name(name: &str) -> Result<Self, MaskRulesError> {
        Self::ALL.into_iter().find(|rule| rule.name() == name).ok_or_else(|| {
            let known = Self::ALL.map(Self::name).join(", ");
            MaskRulesError::UnknownBuiltin {
                name: name.to_owned(),
                known,
            }
        })
    }

    /// Literals for the prefilter. Every match contains one of them, unless it contains an `@` or a long run of digits.
    /// They are three or four bytes long, which the `regex` crate searches for using only SIMD instructions, and start
    /// with bytes that are rare in spans. `u003` and `u004` are the start of `=` and `@` as some JSON encoders escape
    /// them.
    ///
    /// Keywords are listed in lowercase and uppercase only, so `BeareR` is missed. With every mix of cases, the search
    /// is about five times slower.
    pub(super) fn prefilter_literals(self) -> &'static [&'static str] {
        match self {
            Self::PrivateKey => &["E KE"],
            Self::BearerToken => &[
                "rer ", "rer%", "rer+", "RER ", "RER%", "RER+", "eyJ", "en=", "EN=", "u003",
            ],
            Self::UrlPassword => &["rd=", "RD=", "wd=", "WD=", "ss=", "SS=", "et=", "ET=", "u003", "u004"],
            Self::Email => &["%40", "u004"],
            // Matches the key of a numeric attribute.
            Self::CardNumber => &["card", "Card", "CARD"],
        }
    }

    pub(super) fn find(self, text: &str, hints: KeyHints, on_match: MatchCallback<'_>) {
        let bytes = text.as_bytes();
        match self {
            Self::PrivateKey => private_key::find(bytes, on_match),
            Self::BearerToken => token::find(bytes, hints, on_match),
            Self::UrlPassword => password::find(bytes, on_match),
            Self::Email => email::find(text, on_match),
            Self::CardNumber => card::find(bytes, hints, on_match),
        }
    }

    /// Normalizes a match before hashing, so that all spellings of an address or card number have the same hash.
    pub(super) fn normalize(self, matched: &str) -> String {
        match self {
            Self::Email => matched.to_lowercase().replace("%40", "@").replace("%2b", "+"),
            Self::CardNumber => matched.replace("%20", "").replace(|it: char| !it.is_ascii_digit(), ""),
            Self::PrivateKey | Self::BearerToken | Self::UrlPassword => matched.to_owned(),
        }
    }
}

/// Splits `bytes` at `offset`. The second part is empty if `offset` is out of range.
fn split(bytes: &[u8], offset: usize) -> (&[u8], &[u8]) {
    bytes.split_at_checked(offset).unwrap_or((bytes, &[]))
}

/// Returns the longest prefix whose bytes all satisfy `predicate`.
fn leading(bytes: &[u8], predicate: impl Fn(u8) -> bool) -> &[u8] {
    split(bytes, bytes.iter().take_while(|byte| predicate(**byte)).count()).0
}

/// Returns the longest suffix whose bytes all satisfy `predicate`.
fn trailing(bytes: &[u8], predicate: impl Fn(u8) -> bool) -> &[u8] {
    last(bytes, bytes.iter().rev().take_while(|byte| predicate(**byte)).count())
}

fn last(bytes: &[u8], max_len: usize) -> &[u8] {
    split(bytes, bytes.len().saturating_sub(max_len)).1
}

/// Like `slice::ends_with`, but ignores ASCII case.
pub(super) fn ends_with(bytes: &[u8], word: &[u8]) -> bool {
    last(bytes, word.len()).eq_ignore_ascii_case(word)
}

/// True if `bytes` contains `word`, ignoring ASCII case.
fn contains(bytes: &[u8], word: &[u8]) -> bool {
    bytes.windows(word.len()).any(|part| part.eq_ignore_ascii_case(word))
}

/// Returns the length of the escape sequence at the start of `bytes`: `\n`, `\u003c`, or URL-encoded punctuation such
/// as `%20`. Its letters and digits are not part of the following word.
fn escape_length(bytes: &[u8]) -> Option<usize> {
    match bytes {
        [b'\\', b'n' | b'r' | b't', ..] => Some(2),
        [b'\\', b'u', rest @ ..] if rest.get(..4)?.iter().all(u8::is_ascii_hexdigit) => Some(6),
        [b'%', b'0' | b'2' | b'3' | b'5' | b'7', low, ..] if low.is_ascii_hexdigit() => Some(3),
        _ => None,
    }
}

fn ends_with_escape(bytes: &[u8]) -> bool {
    let mut lengths = [2, 3, 6].into_iter();
    lengths.any(|length| escape_length(last(bytes, length)) == Some(length))
}

/// True if a new word can start after these bytes.
fn ends_word(before: &[u8]) -> bool {
    !before.last().is_some_and(u8::is_ascii_alphanumeric) || ends_with_escape(before)
}

/// True if `byte` terminates a URL, or a value in a URL, that is embedded in other text.
fn ends_url(byte: u8) -> bool {
    byte <= b' ' || b"\"<>\\`".contains(&byte)
}

/// Reports the values of parameters such as `?name=value&` and `;name='value'`, if `is_secret_name` accepts the bytes
/// before the `=` and `is_secret` accepts the value.
fn find_parameters(
    bytes: &[u8],
    is_secret_name: fn(&[u8]) -> bool,
    is_secret: fn(&[u8]) -> bool,
    on_match: MatchCallback<'_>,
) {
    let mut scanned_to = 0;
    for offset in memchr::memchr_iter(b'=', bytes) {
        if offset < scanned_to || !is_secret_name(split(bytes, offset).0) {
            continue;
        }
        let (start, value) = match split(bytes, offset + 1).1 {
            [quote @ (b'"' | b'\''), rest @ ..] => (offset + 2, leading(rest, |byte| byte != *quote && byte >= b' ')),
            rest => (
                offset + 1,
                leading(rest, |byte| !ends_url(byte) && !b"&;'".contains(&byte)),
            ),
        };
        scanned_to = start + value.len();
        if is_secret(value) && !is_placeholder(value) {
            on_match(start..scanned_to);
        }
    }
}

/// True if `value` is a placeholder, as used in templates and SQL, or was already masked elsewhere.
fn is_placeholder(value: &[u8]) -> bool {
    const PLACEHOLDER_WORDS: [&[u8]; 7] = [b"redacted", b"[redacted]", b"true", b"false", b"null", b"none", b"%s"];
    let punctuation = trailing(value, |byte| b",)".contains(&byte));
    match split(value, value.len() - punctuation.len()).0 {
        [b'$', b'{', .., b'}'] | [b'{', .., b'}'] | [b'$', b'1'..=b'9'] | [b'$', b'1'..=b'9', b'0'..=b'9'] => true,
        word => {
            word.iter().all(|byte| b"*?x".contains(byte))
                || PLACEHOLDER_WORDS.iter().any(|it| word.eq_ignore_ascii_case(it))
        }
    }
}
