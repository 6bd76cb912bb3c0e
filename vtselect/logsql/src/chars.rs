//! Character classes for the words of a query, and the search for delimiters.

pub(super) use common_plan::query::chars::is_printable;
use common_plan::query::chars::is_word_char;

/// True if `c` may appear in a word token: a word character or `.`.
pub(super) fn is_token_char(c: char) -> bool {
    c == '.' || is_word_char(c)
}

/// Returns the offset of the first `delimiter` that no backslash escapes.
pub(super) fn find_unescaped(text: &str, delimiter: u8) -> Option<usize> {
    let mut is_escaped = false;
    text.bytes().position(|byte| {
        let is_found = byte == delimiter && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_found
    })
}
