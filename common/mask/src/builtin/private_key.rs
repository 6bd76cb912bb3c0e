//! Detects PEM private keys (TLS, SSH and PGP). A match extends from the BEGIN line to the END line, or to the end of a
//! truncated key.

use super::{MatchCallback, leading, split};
use memchr::memmem;

const DASHES: &[u8] = b"-----";
const BEGIN: &[u8] = b"-----BEGIN ";
const END: &[u8] = b"-----END ";

pub(super) fn find(bytes: &[u8], on_match: MatchCallback<'_>) {
    let mut from = 0;
    while let Some(offset) = memmem::find(split(bytes, from).1, BEGIN).map(|offset| from + offset) {
        from = offset + BEGIN.len();
        let Some(label) = label_length(split(bytes, from).1) else {
            continue;
        };
        if let Some(body) = body_length(split(bytes, from + label).1) {
            from += label + body;
            on_match(offset..from);
        }
    }
}

/// Returns the length of a leading label such as `RSA PRIVATE KEY-----`.
fn label_length(bytes: &[u8]) -> Option<usize> {
    let label = leading(bytes, |byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b' '));
    let is_private = label.ends_with(b"PRIVATE KEY") || label.ends_with(b"PRIVATE KEY BLOCK");
    (is_private && split(bytes, label.len()).1.starts_with(DASHES)).then_some(label.len() + DASHES.len())
}

/// Returns the length of the key body, including the END line. Returns `None` if the text only mentions the BEGIN line.
fn body_length(bytes: &[u8]) -> Option<usize> {
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
    let has_key = |body: &[u8]| body.split(|byte| !is_base64(*byte)).any(|run| run.len() >= 16);
    let (body, rest) = split(bytes, memmem::find(bytes, DASHES).unwrap_or(bytes.len()));
    if let Some(label) = rest.strip_prefix(END) {
        let has_lines = body.contains(&b'\n') || body.starts_with(b"\\n");
        return (has_lines || has_key(body)).then(|| body.len() + END.len() + label_length(label).unwrap_or(0));
    }
    let is_body_byte = |byte: u8| is_base64(byte) || byte.is_ascii_whitespace() || b"\\:,-".contains(&byte);
    let mut body = leading(body, is_body_byte);
    // A trailing backslash may escape a quote that follows the key.
    while let [start @ .., b'\\'] = body {
        body = start;
    }
    has_key(body).then_some(body.len())
}
