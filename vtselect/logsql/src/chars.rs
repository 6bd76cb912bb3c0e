//! Character classes for the words of a query.

pub(super) use common_plan::query::chars::is_printable;
use common_plan::query::chars::is_word_char;

/// True if `c` may appear in a word token: a word character or `.`.
pub(super) fn is_token_char(c: char) -> bool {
    c == '.' || is_word_char(c)
}
