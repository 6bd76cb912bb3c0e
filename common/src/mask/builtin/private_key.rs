//! Private keys in PEM, of TLS, SSH and PGP: from the line that begins one to the line that ends it, or as far as it goes.

use super::{Found, leading, split};
use memchr::memmem;

const DASHES: &[u8] = b"-----";
const BEGIN: &[u8] = b"-----BEGIN ";
const END: &[u8] = b"-----END ";

pub(super) fn find(bytes: &[u8], found: Found<'_>) {
    let mut from = 0;
    while let Some(at) = memmem::find(split(bytes, from).1, BEGIN).map(|at| from + at) {
        from = at + BEGIN.len();
        let Some(label) = label_length(split(bytes, from).1) else {
            continue;
        };
        if let Some(body) = body_length(split(bytes, from + label).1) {
            from += label + body;
            found(at..from);
        }
    }
}

/// Of `RSA PRIVATE KEY-----` and its like.
fn label_length(bytes: &[u8]) -> Option<usize> {
    let label = leading(bytes, |byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b' '));
    let is_private = label.ends_with(b"PRIVATE KEY") || label.ends_with(b"PRIVATE KEY BLOCK");
    (is_private && split(bytes, label.len()).1.starts_with(DASHES)).then_some(label.len() + DASHES.len())
}

/// With the last line. `None` where a sentence only names the first line.
fn body_length(bytes: &[u8]) -> Option<usize> {
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
    let has_key = |body: &[u8]| body.split(|byte| !is_base64(*byte)).any(|run| run.len() >= 16);
    let (body, rest) = split(bytes, memmem::find(bytes, DASHES).unwrap_or(bytes.len()));
    if let Some(label) = rest.strip_prefix(END) {
        let has_lines = body.contains(&b'\n') || body.starts_with(b"\\n");
        return (has_lines || has_key(body)).then(|| body.len() + END.len() + label_length(label).unwrap_or(0));
    }
    let is_of_lines = |byte: u8| is_base64(byte) || byte.is_ascii_whitespace() || b"\\:,-".contains(&byte);
    let mut body = leading(body, is_of_lines);
    // It may be the escape of a quote that follows.
    while let [start @ .., b'\\'] = body {
        body = start;
    }
    has_key(body).then_some(body.len())
}
