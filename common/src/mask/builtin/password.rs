//! Passwords in URLs and in the strings that say how to connect to a database.

use super::{Found, ends_url, ends_with, find_parameters, is_placeholder, last, leading, split, trailing};
use memchr::{memchr, memchr_iter, memmem, memrchr};
use std::ops::Range;

/// A user without a password whose name is so long is a token.
const SHORTEST_TOKEN: usize = 32;
/// How far a password is followed that is not written as URLs demand.
const LONGEST_ODD: usize = 128;

pub(super) fn find(bytes: &[u8], found: Found<'_>) {
    for at in memchr_iter(b':', bytes) {
        if let Some(url) = split(bytes, at).1.strip_prefix(b"://")
            && let Some(secret) = in_authority(url)
        {
            found(at + 3 + secret.start..at + 3 + secret.end);
        }
    }
    for at in memchr_iter(b'@', bytes) {
        if let Some(secret) = before_address(bytes, at) {
            found(secret);
        }
    }
    find_parameters(bytes, names_password, |_| true, found);
    // `PWD=/home` is of a shell.
    find_parameters(
        bytes,
        |name| ends_with(name, b"pwd"),
        |value| !value.starts_with(b"/"),
        found,
    );
}

/// In `user:password@host/…`.
fn in_authority(url: &[u8]) -> Option<Range<usize>> {
    let authority = leading(url, |byte| !ends_url(byte) && !b"/?#".contains(&byte));
    let Some(colon) = memchr(b':', authority) else {
        let user = split(authority, memchr(b'@', authority)?).0;
        let is_token = user.len() >= SHORTEST_TOKEN
            && user
                .iter()
                .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(byte));
        return is_token.then_some(0..user.len());
    };
    let (user, rest) = (split(url, colon).0, split(url, colon + 1).1);
    let port = leading(rest, |byte| byte.is_ascii_digit());
    let is_port = !port.is_empty() && rest.get(port.len()).is_none_or(|byte| b"/?#,;')|".contains(byte));
    if is_port || user.iter().any(|byte| b"[,;'".contains(byte)) {
        return None;
    }
    let length = match memrchr(b'@', split(authority, colon + 1).1) {
        Some(length) => length,
        // People leave `/`, `?` and `#` in passwords as they are. In a template, a variable stands for the port.
        None if user.contains(&b'@') || matches!(rest, [b'$' | b'{' | b'/', ..]) => return None,
        None => memchr(b'@', leading(split(rest, LONGEST_ODD).0, |byte| !ends_url(byte)))?,
    };
    let (password, host) = split(rest, length);
    let is_image = host.starts_with(b"@sha256:");
    (!is_image && !is_placeholder(password)).then_some(colon + 1..colon + 1 + length)
}

/// In `user:password@tcp(host)/database`, as Go's driver of MySQL has it, and in `jdbc:oracle:thin:user/password@host`.
fn before_address(bytes: &[u8], at: usize) -> Option<Range<usize>> {
    let (before, after) = split(bytes, at);
    let login = trailing(last(before, LONGEST_ODD), |byte| !ends_url(byte));
    let separator = match memmem::find(login, b"jdbc:oracle:") {
        Some(url) => url + memchr(b'/', split(login, url).1)?,
        None if after.starts_with(b"@tcp(") || after.starts_with(b"@unix(") => memchr(b':', login)?,
        None => return None,
    };
    let password = split(login, separator + 1).1;
    // Behind a scheme it is found as in any URL.
    (!password.starts_with(b"//") && !is_placeholder(password)).then_some(at - password.len()..at)
}

/// Whether a text ends with the name of a parameter for a password.
fn names_password(before: &[u8]) -> bool {
    let is_parameter = |name: &[u8]| {
        let earlier = split(before, before.len().saturating_sub(name.len())).0;
        ends_with(before, name) && matches!(earlier, [.., b'?' | b'&' | b';'])
    };
    let anywhere: [&[u8]; 3] = [b"password", b"passwd", b"client_secret"];
    anywhere.iter().any(|name| ends_with(before, name)) || is_parameter(b"pass") || is_parameter(b"secret")
}
