//! Bearer tokens: behind the word of the header `Authorization`, as parameters of URLs, and JSON Web Tokens wherever they stand.

use super::{About, Found, contains, ends_with, ends_word, find_parameters, last, leading, split, trailing};

const BEARER: &[u8] = b"bearer";

pub(super) fn find(bytes: &[u8], about: About, found: Found<'_>) {
    // Mostly a token has two of the three forms, and is to be counted once.
    let mut starts = Vec::new();
    let mut note = |token: std::ops::Range<usize>| {
        starts.push(token.start);
        found(token);
    };
    find_behind_word(bytes, about, &mut note);
    find_parameters(bytes, names_token, |value| value.len() >= 8, &mut note);
    starts.sort_unstable();
    find_web_tokens(bytes, &mut |token| {
        if starts.binary_search(&token.start).is_err() {
            found(token);
        }
    });
}

fn find_behind_word(bytes: &[u8], about: About, found: Found<'_>) {
    let mut done = 0;
    for at in memchr::memchr2_iter(b'b', b'B', bytes) {
        let (before, rest) = split(bytes, at);
        let (word, rest) = split(rest, BEARER.len());
        if at < done || !word.eq_ignore_ascii_case(BEARER) || !ends_word(before) {
            continue;
        }
        let gap = match rest {
            [b'%', b'2', b'0', ..] => 3,
            [b'+', ..] => 1,
            [b' ', ..] => leading(rest, |byte| byte == b' ').len(),
            _ => continue,
        };
        let start = at + BEARER.len() + gap;
        let (run, after) = token_and_rest(split(bytes, start).1);
        done = start + run.len();
        let is_header =
            about.authorization || trailing_name(before).is_some_and(|name| contains(name, b"authorization"));
        // `Bearer realm="api"` asks for a token.
        let name = leading(run, |byte| byte.is_ascii_lowercase() || byte == b'_');
        let is_challenge = split(run, name.len()).1 == b"=" && matches!(after, [b'"' | b'\\', ..]);
        if !is_challenge && (is_header || looks_random(run)) {
            found(start..done);
        }
    }
}

/// The end of a text such as `"Authorization": "`, which gives a name to what follows.
fn trailing_name(before: &[u8]) -> Option<&[u8]> {
    let near = last(before, 24);
    let signs = trailing(near, |byte| !byte.is_ascii_alphanumeric());
    signs.iter().any(|byte| b":=".contains(byte)).then_some(near)
}

/// Without the full stop of a sentence.
fn token_and_rest(bytes: &[u8]) -> (&[u8], &[u8]) {
    let run = leading(bytes, |byte| {
        byte.is_ascii_alphanumeric() || b"-._~+/=%|:!*".contains(&byte)
    });
    split(bytes, run.len() - trailing(run, |byte| b".:!*".contains(&byte)).len())
}

/// Unlike the next word of a sentence about bearer tokens.
fn looks_random(token: &[u8]) -> bool {
    let has_digit = token.iter().any(u8::is_ascii_digit);
    let has_humps = token.windows(2).any(|pair| matches!(pair, [b'a'..=b'z', b'A'..=b'Z']));
    let has_parts = token.split(|byte| *byte == b'.').count() >= 3;
    token.len() >= 16 || (token.len() >= 6 && (has_digit || has_humps || has_parts))
}

/// `page_token` and its like are no credentials.
fn names_token(before: &[u8]) -> bool {
    if !ends_with(before, b"token") {
        return false;
    }
    let kinds: [&[u8]; 7] = [b"access", b"refresh", b"auth", b"id", b"api", b"bearer", b"private"];
    match split(before, before.len() - b"token".len()).0 {
        [] | [.., b'?' | b'&'] => true,
        [kind @ .., b'_' | b'-'] | kind => kinds.iter().any(|it| ends_with(kind, it)),
    }
}

/// Three parts in base64, or five if it is encrypted. The first is an object in JSON, and so begins with `eyJ`. The end may be cut off.
fn find_web_tokens(bytes: &[u8], found: Found<'_>) {
    let mut done = 0;
    for at in memchr::memchr_iter(b'J', bytes).filter_map(|at| at.checked_sub(2)) {
        let (before, rest) = split(bytes, at);
        if at < done || !rest.starts_with(b"eyJ") || !ends_word(before) {
            continue;
        }
        let run = leading(rest, |byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        done = at + run.len() - trailing(run, |byte| byte == b'.').len();
        let mut parts = run.split(|byte| *byte == b'.');
        let (header, claims) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        if header.len() >= 12 && (claims.starts_with(b"ey") || parts.count() >= 3) {
            found(at..done);
        }
    }
}
