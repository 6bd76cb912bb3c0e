//! Detects passwords in URLs, connection strings, SQL and other text.

use super::placeholder::is_placeholder;
use super::quoted::quoted_range;
use super::secret_name::SecretKind;
use super::user_token::is_token_login;
use super::{MatchCallback, assignment, contains, ends_url, ends_with, last, leading, split, trailing};
use memchr::{memchr, memchr_iter, memchr2_iter, memmem, memrchr};
use std::ops::Range;

/// Parts of the schemes whose paths name only a database or a virtual host, and thus have no `@`.
const DATABASE_SCHEMES: [&[u8]; 6] = [b"postgres", b"sql", b"mariadb", b"mongodb", b"redis", b"amqp"];
const MAX_SCHEME_LEN: usize = 32;
/// Maximum number of bytes scanned for a password that does not follow URL syntax.
const MAX_UNESCAPED_PASSWORD_LEN: usize = 128;

pub(super) fn find(bytes: &[u8], on_match: MatchCallback<'_>) {
    find_in_logins(bytes, on_match);
    assignment::find(bytes, &[SecretKind::Password], on_match);
    find_in_sql_clauses(bytes, on_match);
}

/// Finds the passwords that precede the `@` of an address.
pub(super) fn find_in_logins(bytes: &[u8], on_match: MatchCallback<'_>) {
    for offset in memchr_iter(b':', bytes) {
        let (before, rest) = split(bytes, offset);
        if let Some(url) = rest.strip_prefix(b"://")
            && let Some(secret) = find_in_authority(before, url)
        {
            on_match(offset + 3 + secret.start..offset + 3 + secret.end);
        }
    }
    for offset in memchr_iter(b'@', bytes) {
        if let Some(secret) = find_in_dsn(bytes, offset) {
            on_match(secret);
        }
    }
}

/// Finds the literals in `PASSWORD '…'`, `PASSWORD('…')`, `IDENTIFIED BY '…'` and `IDENTIFIED WITH plugin BY '…'`.
fn find_in_sql_clauses(bytes: &[u8], on_match: MatchCallback<'_>) {
    let mut scanned_to = 0;
    for offset in memchr2_iter(b'\'', b'"', bytes) {
        let (before, rest) = split(bytes, offset);
        let is_literal = match before {
            _ if offset <= scanned_to => false,
            // In prose, a double quote after the word more often ends a quotation.
            [clause @ .., b' '] if rest.starts_with(b"'") => ends_with(clause, b"password") || is_identified_by(clause),
            [clause @ .., b' '] => is_identified_by(clause),
            [function @ .., b'('] => function.ends_with(b"PASSWORD"),
            _ => false,
        };
        if is_literal && let Some(literal) = quoted_range(rest) {
            scanned_to = offset + literal.end;
            if !rest.get(literal.clone()).is_some_and(is_placeholder) {
                on_match(offset + literal.start..scanned_to);
            }
        }
    }
}

fn is_identified_by(clause: &[u8]) -> bool {
    let mut words = last(clause, 64).rsplit(|byte| *byte == b' ');
    let mut next_is = |word: &[u8]| words.next().is_some_and(|it| it.eq_ignore_ascii_case(word));
    next_is(b"by") && (next_is(b"identified") || (next_is(b"with") && next_is(b"identified")))
}

/// Finds the secret in `user:password@host/…`. `before` ends with the scheme.
fn find_in_authority(before: &[u8], url: &[u8]) -> Option<Range<usize>> {
    let authority = leading(url, |byte| !ends_url(byte) && !b"/?#".contains(&byte));
    let Some(colon) = memchr(b':', authority) else {
        let user = split(authority, memchr(b'@', authority)?).0;
        return is_token_login(user, b"").then_some(0..user.len());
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
    let length = length + password_remainder(before, split(rest, length + 1).1).map_or(0, |more| more + 1);
    let (password, host) = split(rest, length);
    if host.starts_with(b"@sha256:") {
        return None;
    }
    if is_token_login(user, password) {
        return Some(0..colon);
    }
    (!is_placeholder(password)).then_some(colon + 1..colon + 1 + length)
}

/// Returns the number of bytes after an `@` that still belong to the password, as in `p@ss/w0rd@db`. By URL syntax
/// these are a host and a path, so there must be evidence that the later `@` is not part of a path or a query.
fn password_remainder(before: &[u8], rest: &[u8]) -> Option<usize> {
    let rest = leading(split(rest, MAX_UNESCAPED_PASSWORD_LEN).0, |byte| {
        !ends_url(byte) && !b",|".contains(&byte)
    });
    let rest = split(rest, memmem::find(rest, b"://").unwrap_or(rest.len())).0;
    let (path, parameters) = split(rest, leading(rest, |byte| !b"?;".contains(&byte)).len());
    let first_value = memchr(b'=', parameters).map_or(rest.len(), |offset| path.len() + offset);
    let length = memrchr(b'@', split(rest, first_value).0)?;
    let (remainder, after) = split(rest, length);

    let apparent_host = leading(remainder, |byte| !b"/?#".contains(&byte));
    let scheme = trailing(last(before, MAX_SCHEME_LEN), |byte| {
        byte.is_ascii_alphanumeric() || byte == b'+'
    });
    let is_database = DATABASE_SCHEMES.iter().any(|name| contains(scheme, name));
    let has_fragment = remainder.get(apparent_host.len()) == Some(&b'#');
    let has_later_port = has_port(leading(after, |byte| !b"/?#,;')|".contains(&byte)));
    let is_password = is_database || (!apparent_host.contains(&b'.') && (has_fragment || has_later_port));
    (is_password && !has_port(apparent_host)).then_some(length)
}

fn has_port(host: &[u8]) -> bool {
    let port = trailing(host, |byte| byte.is_ascii_digit());
    (1..=5).contains(&port.len()) && split(host, host.len() - port.len()).0.ends_with(b":")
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
