//! A likely typo, which the grammar accepts but the user probably did not intend, and the edit that corrects it.

use super::lexer::LogsqlToken;
use std::ops::Range;

/// The effect of a typo on a query that runs as it is written, from the mildest to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TypoSeverity {
    /// The query can still return rows, as in `name:=x or timeout`.
    CanMatch,
    /// The query requires a field that no span has, as in `service:=x`, or a word in the message.
    UnknownField,
    /// Any other mistake, such as `name = x`.
    Malformed,
}

/// A diagnostic for a likely mistake in a query.
#[derive(Debug, Clone)]
pub(super) struct TypoDiagnostic {
    /// User-facing message that includes the suggested correction.
    pub(super) reason: String,
    /// The byte range to replace and its replacement, or `None` if there are several possible corrections.
    pub(super) edit: Option<(Range<usize>, String)>,
    pub(super) severity: TypoSeverity,
}

impl TypoDiagnostic {
    pub(super) fn with_edit(reason: String, bytes: Range<usize>, text: impl Into<String>) -> Self {
        let edit = Some((bytes, text.into()));
        Self {
            edit,
            ..Self::from(reason)
        }
    }

    pub(super) fn with_severity(self, severity: TypoSeverity) -> Self {
        Self { severity, ..self }
    }

    /// Returns `query` with the edit applied.
    pub(super) fn apply_edit(&self, query: &str) -> Option<String> {
        let (bytes, text) = self.edit.as_ref()?;
        Some([query.get(..bytes.start)?, text, query.get(bytes.end..)?].concat())
    }
}

impl From<String> for TypoDiagnostic {
    fn from(reason: String) -> Self {
        Self {
            reason,
            edit: None,
            severity: TypoSeverity::Malformed,
        }
    }
}

/// Returns the byte range that the tokens occupy in the query.
pub(super) fn byte_range(tokens: &[LogsqlToken<'_>]) -> Range<usize> {
    let start = tokens.first().map_or(0, |first| first.start);
    start..tokens.last().map_or(start, |last| last.start + last.raw.len())
}
