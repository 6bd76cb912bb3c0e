//! The rule that applies by default: it finds only what cannot be anything but a credential. Unlike the other built-in
//! rules, it reads a value only if the attribute's key says that it is a header, a URL or a connection string.

use super::named_secret::{is_flag_or_count, is_word, looks_generated, scheme_length};
use super::percent_encoding::PercentDecoded;
use super::placeholder::is_placeholder;
use super::quoted::{braced_length, quoted_range};
use super::secret_name::{SecretKind, SecretName, is_name_byte, trailing_name};
use super::{MatchCallback, assignment, contains, ends_url, ends_with, leading, password, split};
use memchr::{memchr_iter, memchr3};
use std::ops::Range;

/// What an attribute holds, according to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CredentialCarrier {
    Authorization,
    Cookie,
    ApiKey,
    /// Several headers in one string.
    HeaderList,
    /// A URL, or its query.
    Url,
    ConnectionString,
}

impl CredentialCarrier {
    /// Runs for every attribute that is ingested, so the last three bytes rule out nearly all keys.
    #[inline]
    pub(crate) fn from_key(key: &[u8]) -> Option<Self> {
        let (carrier, endings): (Self, &[&str]) = match &lowercase_tail(key)? {
            b"url" | b"uri" => return Some(Self::Url),
            b"dsn" => return Some(Self::ConnectionString),
            b"ull" => (Self::Url, &["url.full"]),
            b"nal" => (Self::Url, &["url.original"]),
            b"get" => (Self::Url, &["http.target"]),
            b"ery" => (Self::Url, &["url.query", "http.query"]),
            b"rer" => (Self::Url, &["referer", "referrer"]),
            b"int" => (Self::Url, &["endpoint"]),
            b"ing" if has_ending(key, &["query.string", "querystring"]) => return Some(Self::Url),
            b"ing" => (Self::ConnectionString, &["connection.string", "connectionstring"]),
            b"ion" if has_ending(key, &["location"]) => return Some(Self::Url),
            b"ion" => (Self::Authorization, &["authorization"]),
            b"kie" => (Self::Cookie, &["cookie"]),
            b"key" => (
                Self::ApiKey,
                &["api.key", "apikey", "subscription.key", "functions.key"],
            ),
            b"ken" => (Self::ApiKey, &TOKEN_HEADERS),
            b"ers" => (Self::HeaderList, &["headers"]),
            _ => return None,
        };
        has_ending(key, endings).then_some(carrier)
    }

    /// Returns the ranges of the credentials in a value. They may overlap. `is_header` returns the result of
    /// [`is_header_key`] for the key or an enclosing one.
    pub(crate) fn find(self, text: &str, is_header: impl FnOnce() -> bool) -> Vec<Range<usize>> {
        let bytes = text.as_bytes();
        let mut ranges = Vec::new();
        let mut on_match = |range| ranges.push(range);
        match self {
            Self::Authorization | Self::Cookie | Self::ApiKey => self.find_in_header(bytes, is_header(), &mut on_match),
            Self::HeaderList => {
                let kinds = [SecretKind::Authorization, SecretKind::Cookie, SecretKind::Key];
                assignment::find(bytes, &kinds, &mut on_match);
            }
            Self::Url | Self::ConnectionString => self.find_in_address(text, &mut on_match),
        }
        ranges
    }

    /// Unless the key says that it is a header, the value must have the form of one: `payment.authorization` may be a
    /// decision, and `api_key` the name of a key.
    fn find_in_header(self, value: &[u8], is_header: bool, on_match: MatchCallback<'_>) {
        let start = scheme_length(value);
        let secret = split(value, start).1;
        let is_credential = match self {
            _ if is_placeholder(secret) || is_flag_or_count(value) => false,
            _ if is_header => true,
            Self::Authorization => start > 0 && !is_word(secret) && !secret.contains(&b' '),
            Self::Cookie => {
                matches!(leading(value, is_name_byte).len(), length @ 1.. if value.get(length) == Some(&b'='))
            }
            _ => false,
        };
        if is_credential {
            on_match(start..value.len());
        }
    }

    /// False if an address, or a message that contains it, has nothing that could precede or follow a credential.
    pub(crate) fn may_be_in_address(bytes: &[u8]) -> bool {
        memchr3(b'@', b'=', b'%', bytes).is_some()
    }

    fn find_in_address(self, text: &str, on_match: MatchCallback<'_>) {
        let bytes = text.as_bytes();
        self.find_in_decoded_address(bytes, on_match);
        // A parameter may hold another URL.
        let is_separator = |offset| matches!(split(bytes, offset).1, [_, b'3', b'D' | b'd', ..] | [_, b'4', b'0', ..]);
        if memchr_iter(b'%', bytes).any(is_separator)
            && let Some(decoded) = PercentDecoded::new(text)
        {
            self.find_in_decoded_address(decoded.text.as_bytes(), &mut |range| {
                on_match(decoded.encoded_range(&range));
            });
        }
    }

    fn find_in_decoded_address(self, bytes: &[u8], on_match: MatchCallback<'_>) {
        if bytes.contains(&b'@') {
            password::find_in_logins(bytes, on_match);
        }
        let mut scanned_to = 0;
        for offset in memchr_iter(b'=', bytes) {
            let before = split(bytes, offset).0.trim_ascii_end();
            if offset < scanned_to || !may_name_credential(before) {
                continue;
            }
            let name = trailing_name(before);
            let Some(meaning) = parameter_meaning(name, split(bytes, offset + 1).1) else {
                continue;
            };
            let preceding = split(before, before.len() - name.len()).0;
            let rest = split(bytes, offset + 1).1;
            // In `password= user=ann`, the value is empty.
            let rest = if before.len() < offset {
                rest.trim_ascii_start()
            } else {
                rest
            };
            let start = bytes.len() - rest.len();
            let value = self.parameter_value(preceding, rest);
            scanned_to = start + value.end;
            if is_credential_parameter(name, meaning, rest.get(value.clone()).unwrap_or_default()) {
                on_match(start + value.start..scanned_to);
            }
        }
    }

    /// Returns the range of the value at the start of `rest`. The separator before its name tells what ends it.
    fn parameter_value(self, preceding: &[u8], rest: &[u8]) -> Range<usize> {
        if let Some(range) = quoted_range(rest).or_else(|| braced_length(rest).map(|length| 0..length)) {
            return range;
        }
        let until = |separator: u8| 0..leading(rest, |byte| byte != separator).len();
        match preceding {
            [.., b';'] | [.., b';', b' '] if self == Self::ConnectionString => until(b';'),
            [.., b';'] | [.., b';', b' '] => 0..leading(rest, |byte| !b";?".contains(&byte)).len(),
            [.., b','] if self == Self::ConnectionString => until(b','),
            [] if self == Self::ConnectionString && rest.contains(&b';') => until(b';'),
            [] | [.., b' '] if self == Self::ConnectionString => until(b' '),
            _ => 0..leading(rest, |byte| !ends_url(byte) && !b"&#".contains(&byte)).len(),
        }
    }
}

/// The endings of the headers in which services expect a token.
const TOKEN_HEADERS: [&str; 7] = [
    "auth.token",
    "api.token",
    "access.token",
    "session.token",
    "security.token",
    "private.token",
    "vault.token",
];

/// Returns the last three bytes, with letters in lowercase.
#[inline]
fn lowercase_tail(name: &[u8]) -> Option<[u8; 3]> {
    let [a, b, c] = name.last_chunk()?;
    Some([a | 0x20, b | 0x20, c | 0x20])
}

/// True if `key` has one of the lowercase `endings`, in any case. A dot in an ending also matches `-` and `_`.
#[inline]
fn has_ending(key: &[u8], endings: &[&str]) -> bool {
    let is_equal = |(byte, expected): (&u8, u8)| match byte {
        b'-' | b'_' => expected == b'.',
        _ => byte.to_ascii_lowercase() == expected,
    };
    endings.iter().any(|ending| {
        let tail = key.len().checked_sub(ending.len()).and_then(|start| key.get(start..));
        tail.is_some_and(|tail| tail.iter().zip(ending.bytes()).all(is_equal))
    })
}

/// True if the key is that of an HTTP header or of gRPC metadata.
pub(crate) fn is_header_key(key: &[u8]) -> bool {
    let name = key.rsplit(|byte| *byte == b'.').next().unwrap_or_default();
    let is_metadata = contains(key, b"rpc") && contains(key, b"metadata");
    contains(key, b"header") || is_metadata || matches!(name, [b'x' | b'X', b'-', ..])
}

/// A fast test that rules out most parameters.
fn may_name_credential(name: &[u8]) -> bool {
    matches!(
        lowercase_tail(name).as_ref(),
        Some(b"ord" | b"swd" | b"pwd" | b"ret" | b"ken" | b"key" | b"ure" | b"sig")
    )
}

/// Classifies a parameter whose value starts `rest`. Google's APIs call their key just `key`, so its prefix decides.
fn parameter_meaning(name: &[u8], rest: &[u8]) -> Option<SecretName> {
    if name == b"key" && rest.starts_with(b"AIza") {
        return Some(SecretName {
            kind: SecretKind::Key,
            is_ambiguous: false,
        });
    }
    SecretName::parse(name)
}

fn is_credential_parameter(name: &[u8], meaning: SecretName, value: &[u8]) -> bool {
    let is_named = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
    let is_directory = ends_with(name, b"pwd") && (value.starts_with(b"/") || value.starts_with(b"%2F"));
    if is_placeholder(value) || is_directory {
        false
    } else if meaning.is_ambiguous {
        // With an unknown prefix, a token may be a cursor or a currency.
        (meaning.kind == SecretKind::Signature || is_named("token")) && (looks_generated(value) || value.len() >= 16)
    } else {
        is_named("password") || !is_flag_or_count(value)
    }
}
