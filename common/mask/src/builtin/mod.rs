//! The built-in rules: their names, and the detectors that find secrets in a string. All detectors run in linear time.

mod assignment;
pub(super) mod card;
pub(super) mod command;
pub(super) mod credential;
mod email;
mod multipart;
mod named_secret;
mod password;
mod percent_encoding;
mod placeholder;
mod private_key;
mod quoted;
mod redis;
pub(super) mod secret_name;
pub(super) mod shape;
mod shape_table;
mod sql_insert;
mod token;
mod user_token;

use super::MaskRulesError;
use percent_encoding::PercentDecoded;
use secret_name::SecretName;
use std::ops::Range;

/// Maximum number of nested levels of URL encoding that are decoded.
const MAX_URL_ENCODING_DEPTH: usize = 3;

/// A built-in detector for one kind of secret or personal data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BuiltinRule {
    PrivateKey,
    BearerToken,
    UrlPassword,
    Email,
    CardNumber,
    NamedSecret,
}

/// A callback that receives the byte range of each match.
type MatchCallback<'a> = &'a mut dyn FnMut(Range<usize>);

/// Hints derived from the keys that enclose a value. With a hint, a detector needs less evidence to treat the value as
/// a secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct KeyHints {
    pub card: bool,
    pub authorization: bool,
    /// Set if the key names a credential.
    pub secret: Option<SecretName>,
    /// Set if the member `value` of this object is a credential.
    pub value_name: Option<SecretName>,
    /// True if the value is a database command.
    pub statement: bool,
    /// The offset of a password, if the value is a command's argument.
    pub password_start: Option<u8>,
}

impl KeyHints {
    pub(super) fn with_key(self, key: &str) -> Self {
        Self {
            card: self.card || contains(key.as_bytes(), b"card"),
            authorization: self.authorization || ends_with(key.as_bytes(), b"authorization"),
            secret: SecretName::parse(key.as_bytes())
                .or_else(|| self.value_name.filter(|_| key.eq_ignore_ascii_case("value")))
                .or_else(|| self.secret.filter(|outer| outer.covers_member(key.as_bytes()))),
            value_name: None,
            statement: matches!(key, "db.statement" | "db.query.text" | "redis.raw_command"),
            password_start: None,
        }
    }

    /// Returns the hints for the members of an object that has the string `text` under `key`. In
    /// `{"name": "DB_PASSWORD", "value": "…"}`, one member names the other.
    pub(super) fn with_sibling(self, key: &[u8], text: &[u8]) -> Self {
        Self {
            value_name: SecretName::parse_label(key, text).or(self.value_name),
            ..self
        }
    }
}

impl BuiltinRule {
    pub(super) const ALL: [Self; 6] = [
        Self::PrivateKey,
        Self::BearerToken,
        Self::UrlPassword,
        Self::Email,
        Self::CardNumber,
        Self::NamedSecret,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::PrivateKey => "private_key",
            Self::BearerToken => "bearer_token",
            Self::UrlPassword => "url_password",
            Self::Email => "email",
            Self::CardNumber => "card_number",
            Self::NamedSecret => "named_secret",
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

    /// Literals for the prefilter. Every match contains one of them, unless it contains an `@` or a long run of digits,
    /// follows the name of a credential or a short option, or has a well-known shape. They are three or four bytes
    /// long, which the `regex` crate searches for using only SIMD instructions as long as there are at most 64. `u004`
    /// is the start of `@` as some JSON encoders escape it.
    ///
    /// Keywords are listed in their usual cases only, so `BeareR` is missed. With every mix of cases, the search is
    /// about five times slower.
    pub(super) fn prefilter_literals(self) -> &'static [&'static str] {
        match self {
            Self::PrivateKey => &["E KE"],
            Self::BearerToken => &["rer ", "rer%", "rer+", "RER ", "RER%", "RER+", "eyJ"],
            // `fied` is the end of SQL's `IDENTIFIED`.
            Self::UrlPassword => &["fied", "FIED", "%40", "%25", "u004"],
            Self::Email => &["%40", "%25", "u004"],
            // Matches the key of a numeric attribute.
            Self::CardNumber => &["card", "Card", "CARD"],
            Self::NamedSecret => &[],
        }
    }

    /// True if the rule finds values by the names of credentials.
    pub(super) fn uses_secret_names(self) -> bool {
        matches!(self, Self::BearerToken | Self::UrlPassword | Self::NamedSecret)
    }

    pub(super) fn find(self, text: &str, hints: KeyHints, on_match: MatchCallback<'_>) {
        if matches!(self, Self::PrivateKey | Self::CardNumber) {
            return self.find_literally(text, hints, on_match);
        }
        // A secret often matches in several forms or at several levels of encoding, but must be counted only once.
        let mut ranges = self.find_at_all_levels(text, hints, MAX_URL_ENCODING_DEPTH);
        ranges.sort_unstable_by_key(|range| range.start);
        ranges.dedup_by(|next, previous| {
            let overlaps = next.start < previous.end;
            if overlaps {
                previous.end = previous.end.max(next.end);
            }
            overlaps
        });
        ranges.into_iter().for_each(on_match);
    }

    /// Returns the matches in `text`, and in what up to `depth` rounds of URL decoding make of it.
    fn find_at_all_levels(self, text: &str, hints: KeyHints, depth: usize) -> Vec<Range<usize>> {
        let mut ranges = Vec::new();
        self.find_literally(text, hints, &mut |range| ranges.push(range));
        if depth > 0
            && let Some(decoded) = PercentDecoded::new(text)
        {
            // An offset does not apply to the decoded text.
            let hints = KeyHints {
                password_start: None,
                ..hints
            };
            let nested = self.find_at_all_levels(&decoded.text, hints, depth - 1);
            ranges.extend(nested.iter().map(|range| decoded.encoded_range(range)));
        }
        ranges
    }

    fn find_literally(self, text: &str, hints: KeyHints, on_match: MatchCallback<'_>) {
        let bytes = text.as_bytes();
        match self {
            Self::PrivateKey => private_key::find(bytes, on_match),
            Self::BearerToken => token::find(bytes, hints, on_match),
            Self::UrlPassword => password::find(bytes, on_match),
            Self::Email => email::find(text, on_match),
            Self::CardNumber => card::find(bytes, hints, on_match),
            Self::NamedSecret => named_secret::find(bytes, hints, on_match),
        }
    }

    /// Normalizes a match before hashing, so that all spellings of an address or card number have the same hash.
    pub(super) fn normalize(self, matched: &str) -> String {
        match self {
            Self::Email => {
                let encoded_once = matched.to_lowercase().replace("%25", "%").replace("%25", "%");
                encoded_once.replace("%40", "@").replace("%2b", "+")
            }
            Self::CardNumber => matched.replace("%20", "").replace(|it: char| !it.is_ascii_digit(), ""),
            Self::PrivateKey | Self::BearerToken | Self::UrlPassword | Self::NamedSecret => matched.to_owned(),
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

/// Like `slice::starts_with`, but ignores ASCII case.
fn starts_with(bytes: &[u8], word: &[u8]) -> bool {
    split(bytes, word.len()).0.eq_ignore_ascii_case(word)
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
