//! The built-in rules: what they are called, and what finds their secrets in a text. None takes more than linear time.

pub(super) mod card;
mod email;
mod password;
mod private_key;
mod token;

use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Builtin {
    PrivateKey,
    BearerToken,
    UrlPassword,
    Email,
    CardNumber,
}

/// Is told where in a text something is.
type Found<'a> = &'a mut dyn FnMut(Range<usize>);

/// What the names that a text stands under say of it. Then less is needed to take it for a secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct About {
    pub card: bool,
    pub authorization: bool,
}

impl About {
    pub(super) fn and(self, name: &str) -> Self {
        Self {
            card: self.card || contains(name.as_bytes(), b"card"),
            authorization: self.authorization || ends_with(name.as_bytes(), b"authorization"),
        }
    }
}

impl Builtin {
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

    pub(super) fn named(name: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|it| it.name() == name).ok_or_else(|| {
            let known = Self::ALL.map(Self::name).join(", ");
            format!("unknown built-in rule {name:?}: the built-in rules are {known}")
        })
    }

    /// What it finds has one of these, unless it has an `@` or many digits. They have three or four bytes, which the crate `regex`
    /// searches for with vector instructions alone, and begin with what is rare in spans. `u003` and `u004` are of `=` and `@` as some
    /// write them in JSON.
    pub(super) fn clues(self) -> &'static [&'static str] {
        match self {
            Self::PrivateKey => &["E KE"],
            Self::BearerToken => &["rer ", "rer%", "rer+", "RER ", "eyJ", "en=", "EN=", "u003"],
            Self::UrlPassword => &["rd=", "RD=", "wd=", "WD=", "ss=", "et=", "ET=", "u003", "u004"],
            Self::Email => &["%40", "u004"],
            // In the key of a number
            Self::CardNumber => &["card", "Card", "CARD"],
        }
    }

    pub(super) fn find(self, text: &str, about: About, found: Found<'_>) {
        let bytes = text.as_bytes();
        match self {
            Self::PrivateKey => private_key::find(bytes, found),
            Self::BearerToken => token::find(bytes, about, found),
            Self::UrlPassword => password::find(bytes, found),
            Self::Email => email::find(text, found),
            Self::CardNumber => card::find(bytes, about, found),
        }
    }

    /// What is hashed of a finding: one address or card has one hash, however it is written.
    pub(super) fn in_one_spelling(self, found: &str) -> String {
        match self {
            Self::Email => found.to_lowercase().replace("%40", "@").replace("%2b", "+"),
            Self::CardNumber => found.replace("%20", "").replace(|it: char| !it.is_ascii_digit(), ""),
            Self::PrivateKey | Self::BearerToken | Self::UrlPassword => found.to_owned(),
        }
    }
}

/// The bytes before and from a place.
fn split(bytes: &[u8], at: usize) -> (&[u8], &[u8]) {
    bytes.split_at_checked(at).unwrap_or((bytes, &[]))
}

/// The first bytes, as long as they are so.
fn leading(bytes: &[u8], is_so: impl Fn(u8) -> bool) -> &[u8] {
    split(bytes, bytes.iter().take_while(|byte| is_so(**byte)).count()).0
}

/// The same of the last ones.
fn trailing(bytes: &[u8], is_so: impl Fn(u8) -> bool) -> &[u8] {
    last(bytes, bytes.iter().rev().take_while(|byte| is_so(**byte)).count())
}

fn last(bytes: &[u8], most: usize) -> &[u8] {
    split(bytes, bytes.len().saturating_sub(most)).1
}

/// In capitals or not.
pub(super) fn ends_with(bytes: &[u8], word: &[u8]) -> bool {
    last(bytes, word.len()).eq_ignore_ascii_case(word)
}

/// In capitals or not.
fn contains(bytes: &[u8], word: &[u8]) -> bool {
    bytes.windows(word.len()).any(|part| part.eq_ignore_ascii_case(word))
}

/// The length of the escape that `bytes` begin with: `\n`, `\u003c`, or a sign in a URL, as `%20`. Its letters and digits are no part of
/// the next word.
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

/// Whether a word can begin behind these bytes.
fn ends_word(before: &[u8]) -> bool {
    !before.last().is_some_and(u8::is_ascii_alphanumeric) || ends_with_escape(before)
}

/// Ends a URL, or a value in it, where that stands in a text.
fn ends_url(byte: u8) -> bool {
    byte <= b' ' || b"\"<>\\`".contains(&byte)
}

/// Tells of the values of parameters, as in `?name=value&` and `;name='value'`, for which `is_secret` says so of the text before `=`
/// and the value.
fn find_parameters(bytes: &[u8], is_named: fn(&[u8]) -> bool, is_secret: fn(&[u8]) -> bool, found: Found<'_>) {
    let mut done = 0;
    for at in memchr::memchr_iter(b'=', bytes) {
        if at < done || !is_named(split(bytes, at).0) {
            continue;
        }
        let (start, value) = match split(bytes, at + 1).1 {
            [quote @ (b'"' | b'\''), rest @ ..] => (at + 2, leading(rest, |byte| byte != *quote && byte >= b' ')),
            rest => (at + 1, leading(rest, |byte| !ends_url(byte) && !b"&;'".contains(&byte))),
        };
        done = start + value.len();
        if is_secret(value) && !is_placeholder(value) {
            found(start..done);
        }
    }
}

/// What stands in the place of a secret in templates and in SQL, or where somebody else has masked it.
fn is_placeholder(value: &[u8]) -> bool {
    const WORDS: [&[u8]; 7] = [b"redacted", b"[redacted]", b"true", b"false", b"null", b"none", b"%s"];
    let punctuation = trailing(value, |byte| b",)".contains(&byte));
    match split(value, value.len() - punctuation.len()).0 {
        [b'$', b'{', .., b'}'] | [b'{', .., b'}'] | [b'$', b'1'..=b'9'] | [b'$', b'1'..=b'9', b'0'..=b'9'] => true,
        word => word.iter().all(|byte| b"*?x".contains(byte)) || WORDS.iter().any(|it| word.eq_ignore_ascii_case(it)),
    }
}
