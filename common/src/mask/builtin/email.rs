//! Mail addresses, also as URLs write them. Much else has an `@`: versions of packages, digests of images, logins at hosts, names of
//! pictures and of Java's objects.

use super::{Found, ends_url, ends_with, escape_length, last, leading, split, trailing};
use std::ops::Range;

/// Ends of names of files and of systemd's units. No country has them as its domain.
const NO_DOMAINS: &str = "png jpg jpeg gif svg webp avif ico bmp tif tiff heic pdf css scss js mjs cjs jsx ts tsx vue map wasm json \
                          html htm xml yaml yml toml txt log csv conf lock jar war tgz gz tar rb go cs kt php exe dll class woff ttf \
                          service socket timer slice scope mount target svc localdomain";

/// Ends of names of hosts in Kubernetes and at AWS.
const OF_HOSTS: [&[u8]; 3] = [b".cluster.local", b".ec2.internal", b".compute.internal"];

/// Bytes before the `@` that are looked at.
const LONGEST_NAME: usize = 128;

pub(super) fn find(text: &str, found: Found<'_>) {
    let bytes = text.as_bytes();
    for at in memchr::memchr2_iter(b'@', b'%', bytes) {
        let sign = match split(bytes, at).1 {
            [b'@', ..] => at..at + 1,
            [b'%', b'4', b'0', ..] => at..at + 3,
            _ => continue,
        };
        if let Some(address) = address(text, &sign) {
            found(address);
        }
    }
}

fn address(text: &str, sign: &Range<usize>) -> Option<Range<usize>> {
    let domain = domain(text.get(sign.end..)?)?;
    let name = name(text.get(..sign.start)?)?;
    let address = sign.start - name.len()..sign.end + domain.len();
    let (before, after) = (
        text.get(..address.start)?.as_bytes(),
        text.get(address.end..)?.as_bytes(),
    );
    let is_of_ssh = name == "git" || before.ends_with(b"ssh ");
    let is_login = is_of_ssh || (sign.len() == 1 && is_user_of_url(before, after)) || has_path_or_port(before, after);
    (!is_login && !after.starts_with(b"(")).then_some(address)
}

/// Latin, Greek and Cyrillic letters. Scripts further on have no spaces, so that a whole sentence would be taken.
fn is_letter_or_digit(it: char) -> bool {
    it < '\u{530}' && it.is_alphanumeric()
}

/// The name that `before` ends with.
fn name(before: &str) -> Option<&str> {
    let mut start = before.len();
    for (at, it) in before.char_indices().rev().take(LONGEST_NAME) {
        let (earlier, rest) = split(before.as_bytes(), at);
        let belongs = match it {
            '.' | '_' | '-' | '+' => true,
            '%' => matches!(rest, [_, b'2', b'B' | b'b', ..]),
            // As in o'brien, and not as in SQL's N'…'.
            '\'' => matches!(
                trailing(last(earlier, 2), |byte| byte.is_ascii_alphanumeric()),
                [b'o' | b'O' | b'd' | b'D']
            ),
            _ => is_letter_or_digit(it),
        };
        if !belongs {
            start = start.max(at + escape_length(rest).unwrap_or(0));
            break;
        }
        start = at;
    }
    let name = before.get(start..)?.trim_start_matches(['.', '-', '+', '\'']);
    name.contains(is_letter_or_digit).then_some(name)
}

/// The domain that `after` begins with.
fn domain(after: &str) -> Option<&str> {
    let end = after.find(|it| !(is_letter_or_digit(it) || it == '.' || it == '-'));
    let mut domain = after.get(..end.unwrap_or(after.len()))?.split("..").next()?;
    if is_version(domain) {
        return None;
    }
    // What follows an address need not be set off from it: `ann@example.com.`, `ann@example.com-2`, `ann@example.com.17`.
    let top = loop {
        let (host, label) = domain.rsplit_once('.').filter(|(host, _)| !host.is_empty())?;
        let is_punycode = label.starts_with("xn--");
        let top = label.split('-').next().filter(|_| !is_punycode).unwrap_or(label);
        if is_punycode || (top.chars().count() >= 2 && top.chars().all(char::is_alphabetic)) {
            domain = domain.get(..host.len() + 1 + top.len())?;
            break top;
        }
        domain = host;
    };
    let is_method = top
        .as_bytes()
        .windows(2)
        .any(|pair| matches!(pair, [b'a'..=b'z', b'A'..=b'Z']));
    let is_host = OF_HOSTS.iter().any(|end| ends_with(domain.as_bytes(), end));
    if NO_DOMAINS.split(' ').any(|end| end.eq_ignore_ascii_case(top)) {
        // A file that is named after an address.
        let stem = domain.get(..domain.len() - top.len() - 1)?;
        return [".com", ".org", ".net"]
            .iter()
            .any(|end| stem.ends_with(end))
            .then_some(stem);
    }
    (!is_method && !is_host).then_some(domain)
}

/// `1.2.3-beta.rc` and `v4.x`, but not `163.com`.
fn is_version(text: &str) -> bool {
    let text = text.strip_prefix('v').unwrap_or(text).as_bytes();
    let major = leading(text, |byte| byte.is_ascii_digit());
    !major.is_empty()
        && matches!(
            split(text, major.len()).1,
            [b'.', b'0'..=b'9', ..] | [b'.', b'x', b'.' | b'-', ..]
        )
}

/// As in `https://ann:secret@example.com`. An address may be the name of the user, though: then another `@` follows.
fn is_user_of_url(before: &[u8], after: &[u8]) -> bool {
    let is_of_authority = |byte: u8| !ends_url(byte) && !b"/?#,;'|".contains(&byte);
    let user = trailing(last(before, 256), is_of_authority);
    split(before, before.len() - user.len()).0.ends_with(b"://")
        && !leading(split(after, 256).0, is_of_authority).contains(&b'@')
}

/// As in `ann@example.com:src/app` and `ann@example.com:22`, but not in the key `tries:ann@example.com:22`.
fn has_path_or_port(before: &[u8], after: &[u8]) -> bool {
    let Some(after) = after.strip_prefix(b":") else {
        return false;
    };
    let word = leading(after, |byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
    let is_port = (2..=5).contains(&word.len()) && word.iter().all(u8::is_ascii_digit);
    let is_path = matches!(after.get(word.len()), Some(b'/' | b'~')) || word.ends_with(b".git");
    (is_path || is_port) && !before.ends_with(b":")
}
