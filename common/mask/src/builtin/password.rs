//! Detects passwords in URLs and database connection strings.

use super::{MatchCallback, ends_url, ends_with, find_parameters, is_placeholder, last, leading, split, trailing};
use memchr::{memchr, memchr_iter, memmem, memrchr};
use std::ops::Range;

/// A user name of at least this length without a password is treated as a token.
const MIN_TOKEN_LEN: usize = 32;
/// Maximum number of bytes scanned for a password that does not follow URL syntax.
const MAX_UNESCAPED_PASSWORD_LEN: usize = 128;

pub(super) fn find(bytes: &[u8], on_match: MatchCallback<'_>) {
    for offset in memchr_iter(b':', bytes) {
        if let Some(url) = split(bytes, offset).1.strip_prefix(b"://")
            && let Some(secret) = find_in_authority(url)
        {
            on_match(offset + 3 + secret.start..offset + 3 + secret.end);
        }
    }
    for offset in memchr_iter(b'@', bytes) {
        if let Some(secret) = find_in_dsn(bytes, offset) {
            on_match(secret);
        }
    }
    find_parameters(bytes, ends_with_password_name, |_| true, on_match);
    // `PWD=/home` is a shell variable, not a password.
    find_parameters(
        bytes,
        |name| ends_with(name, b"pwd"),
        |value| !value.starts_with(b"/"),
        on_match,
    );
}

/// Finds the secret in `user:password@host/…`.
fn find_in_authority(url: &[u8]) -> Option<Range<usize>> {
    let authority = leading(url, |byte| !ends_url(byte) && !b"/?#".contains(&byte));
    let Some(colon) = memchr(b':', authority) else {
        let user = split(authority, memchr(b'@', authority)?).0;
        let is_token = user.len() >= MIN_TOKEN_LEN
            && user
                .iter()
                .all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(byte));
        return is_token.then_some(0..user.len());
    };
    let user = split(url, colon).0;
    let rest = split(url, colon + 1).1;
    let port = leading(rest, |byte| byte.is_ascii_digit());
    let is_port = !port.is_empty() && rest.get(port.len()).is_none_or(|byte| b"/?#,;')|".contains(byte));
    if is_port || user.iter().any(|byte| b"[,;'".contains(byte)) {
        return None;
    }
    let length = match memrchr(b'@', split(authority, colon + 1).1) {
        Some(length) => length,
        // Passwords often contain unescaped `/`, `?` and `#`. In a template, a variable can take the place of the port.
        None if user.contains(&b'@') || matches!(rest, [b'$' | b'{' | b'/', ..]) => return None,
        None => memchr(
            b'@',
            leading(split(rest, MAX_UNESCAPED_PASSWORD_LEN).0, |byte| !ends_url(byte)),
        )?,
    };
    let (password, host) = split(rest, length);
    let is_image = host.starts_with(b"@sha256:");
    (!is_image && !is_placeholder(password)).then_some(colon + 1..colon + 1 + length)
}

/// Finds the password in `user:password@tcp(host)/database` (Go's MySQL driver) and in
/// `jdbc:oracle:thin:user/password@host`.
fn find_in_dsn(bytes: &[u8], offset: usize) -> Option<Range<usize>> {
    let (before, after) = split(bytes, offset);
    let login = trailing(last(before, MAX_UNESCAPED_PASSWORD_LEN), |byte| !ends_url(byte));
    let separator = match memmem::find(login, b"jdbc:oracle:") {
        Some(url) => url + memchr(b'/', split(login, url).1)?,
        None if after.starts_with(b"@tcp(") || after.starts_with(b"@unix(") => memchr(b':', login)?,
        None => return None,
    };
    let password = split(login, separator + 1).1;
    // After a URL scheme, the general URL detector finds the password.
    (!password.starts_with(b"//") && !is_placeholder(password)).then_some(offset - password.len()..offset)
}

/// True if `before` ends with the name of a password parameter.
fn ends_with_password_name(before: &[u8]) -> bool {
    let is_parameter = |name: &[u8]| {
        let earlier = split(before, before.len().saturating_sub(name.len())).0;
        ends_with(before, name) && matches!(earlier, [.., b'?' | b'&' | b';'])
    };
    let anywhere: [&[u8]; 3] = [b"password", b"passwd", b"client_secret"];
    anywhere.iter().any(|name| ends_with(before, name)) || is_parameter(b"pass") || is_parameter(b"secret")
}
