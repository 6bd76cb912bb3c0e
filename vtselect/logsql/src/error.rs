//! The LogsQL parse error, which reports what was expected, where, and in which query.

use std::fmt;

/// A query could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct LogsqlParseError {
    query: String,
    position: usize,
    reason: String,
}

/// Number of characters of the offending line shown on each side of the error position.
const CONTEXT_CHARS: usize = 60;

impl LogsqlParseError {
    /// Creates an error at a byte offset. The query text is attached later, because parsing creates many errors that
    /// are never shown.
    pub(super) fn at(position: usize, reason: impl Into<String>) -> Self {
        Self {
            query: String::new(),
            position,
            reason: reason.into(),
        }
    }

    /// Attaches the query text, and rounds the position down to a character boundary.
    pub(super) fn with_query(self, query: &str) -> Self {
        Self {
            query: query.to_owned(),
            position: query.floor_char_boundary(self.position),
            ..self
        }
    }

    /// Describes what was expected and what was found instead.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Byte offset in the query.
    pub fn position(&self) -> usize {
        self.position
    }

    /// The text that was parsed.
    pub fn query(&self) -> &str {
        &self.query
    }

    /// Returns the 1-based line and column. The column counts characters.
    pub fn line_column(&self) -> (usize, usize) {
        let before = self.text_before_error();
        let line_start = before.rfind('\n').map_or(0, |i| i + 1);
        (
            before.matches('\n').count() + 1,
            before.get(line_start..).unwrap_or("").chars().count() + 1,
        )
    }

    fn text_before_error(&self) -> &str {
        self.query.get(..self.position).unwrap_or(&self.query)
    }

    /// Returns the part of the offending line around the error, and the caret's column in it.
    fn excerpt(&self) -> (String, usize) {
        let (_, column) = self.line_column();
        let line_start = self.text_before_error().rfind('\n').map_or(0, |i| i + 1);
        let line = self.query.get(line_start..).unwrap_or("").lines().next().unwrap_or("");
        let skipped = (column - 1).saturating_sub(CONTEXT_CHARS);
        let text = line
            .chars()
            .skip(skipped)
            .take(2 * CONTEXT_CHARS)
            .map(|c| if c.is_control() { ' ' } else { c });
        (text.collect(), column - 1 - skipped)
    }
}

impl fmt::Display for LogsqlParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (line, column) = self.line_column();
        let (excerpt, caret) = self.excerpt();
        write!(f, "cannot parse query [{}]: {} ", self.query, self.reason)?;
        write!(
            f,
            "at position {} (line {line}, column {column})\n{excerpt}\n{:caret$}^",
            self.position, ""
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caret_points_at_the_position() {
        let error = LogsqlParseError::at(11, "expected a filter").with_query("a:b |\nfoo:(");
        assert_eq!(error.line_column(), (2, 6));
        let text = error.to_string();
        assert!(
            text.starts_with("cannot parse query [a:b |\nfoo:(]: expected a filter at position 11 (line 2, column 6)")
        );
        assert!(text.ends_with("\nfoo:(\n     ^"), "{text}");
    }

    #[test]
    fn long_lines_are_truncated_and_positions_snap_to_char_boundaries() {
        let query = format!("{}й", "x".repeat(500));
        let error = LogsqlParseError::at(501, "odd").with_query(&query);
        assert_eq!(error.position(), 500);
        let text = error.to_string();
        assert!(
            text.ends_with(&format!("\n{}й\n{}^", "x".repeat(60), " ".repeat(60))),
            "{text}"
        );
        assert_eq!(LogsqlParseError::at(9, "empty").with_query("").line_column(), (1, 1));
    }
}
