//! What the grammar takes and a person hardly means, and the change of the text that mends it.

use super::lexer::Token;
use std::ops::Range;

/// A note on a place in a query.
#[derive(Debug, Clone)]
pub(super) struct Typo {
    /// With the right spelling, for people
    pub(super) reason: String,
    /// Bytes of the query and what shall stand there; `None` where there are several ways to mend it
    pub(super) edit: Option<(Range<usize>, String)>,
}

impl Typo {
    pub(super) fn with_edit(reason: String, bytes: Range<usize>, text: impl Into<String>) -> Self {
        let edit = Some((bytes, text.into()));
        Self { reason, edit }
    }

    /// `query` with the edit made.
    pub(super) fn mended(&self, query: &str) -> Option<String> {
        let (bytes, text) = self.edit.as_ref()?;
        Some([query.get(..bytes.start)?, text, query.get(bytes.end..)?].concat())
    }
}

impl From<String> for Typo {
    fn from(reason: String) -> Self {
        Self { reason, edit: None }
    }
}

/// Where some tokens stand in their query.
pub(super) fn bytes_of(tokens: &[Token<'_>]) -> Range<usize> {
    let start = tokens.first().map_or(0, |first| first.start);
    start..tokens.last().map_or(start, |last| last.start + last.raw.len())
}
