//! The text response of a tool: findings first, then numbers, then suggested next calls. The size budget is enforced
//! here, whatever a tool writes. Only whole lines are dropped, so no quote is left open and no suggested call is cut
//! off.

use super::render::{escape_hidden, truncate_trusted};
use super::tool::McpTool;
use crate::api_error::{PlainTextFormat, QueryApiError};
use common_plan::contract::QueryError;
use serde_json::Value;

/// Maximum size of an error message, which may echo a query.
const MAX_ERROR_MESSAGE_BYTES: usize = 900;
const TRUNCATION_NOTICE: &str = "(Output truncated.)";

/// The lines of a tool response, and the next calls that it suggests.
#[derive(Default, Debug)]
pub(super) struct ToolReport {
    lines: Vec<String>,
    suggested_calls: Vec<String>,
}

/// A failed tool call: the reason, and how to correct the call.
#[derive(Debug)]
pub(super) struct ToolError(pub(super) ToolReport);

pub(super) type ToolResult = Result<ToolReport, ToolError>;

impl ToolReport {
    pub(super) fn new(line: impl AsRef<str>) -> Self {
        let mut report = Self::default();
        report.push_line(line);
        report
    }

    pub(super) fn push_line(&mut self, line: impl AsRef<str>) {
        self.lines.push(escape_hidden(line.as_ref()));
    }

    /// Inserts a line at the top of the report.
    pub(super) fn prepend_warning(&mut self, line: &str) {
        self.lines.insert(0, line.to_owned());
    }

    /// Appends as many items as fit into `remaining_bytes`, followed by the number omitted out of `total`.
    pub(super) fn push_list(
        &mut self,
        items: impl IntoIterator<Item = String>,
        total: usize,
        mut remaining_bytes: usize,
    ) {
        let mut shown = 0;
        for item in items {
            let Some(left) = remaining_bytes.checked_sub(item.len() + 1) else {
                break;
            };
            (remaining_bytes, shown) = (left, shown + 1);
            self.push_line(item);
        }
        if shown < total {
            self.push_line(format!("({} more)", total - shown));
        }
    }

    /// Size of the lines so far, in bytes.
    pub(super) fn byte_len(&self) -> usize {
        self.lines.iter().map(|line| line.len() + 1).sum()
    }

    /// Suggests a next call. Add the best suggestion first.
    pub(super) fn suggest_call(&mut self, tool: &McpTool, arguments: &Value) {
        let call = escape_hidden(&format!("Next: {} {arguments}", tool.name));
        if !self.suggested_calls.contains(&call) {
            self.suggested_calls.push(call);
        }
    }

    /// Renders the report in at most `budget` bytes, of which suggested calls may use half.
    pub(super) fn into_text(self, budget: usize) -> String {
        let mut remaining_bytes = budget / 2;
        let mut calls = self.suggested_calls;
        calls.retain(|call| {
            remaining_bytes
                .checked_sub(call.len() + 1)
                .map(|left| remaining_bytes = left)
                .is_some()
        });
        remaining_bytes += budget - budget / 2 - TRUNCATION_NOTICE.len() - 1;
        let fits = |line: &&String| {
            remaining_bytes
                .checked_sub(line.len() + 1)
                .map(|left| remaining_bytes = left)
                .is_some()
        };
        let mut lines: Vec<&str> = self.lines.iter().take_while(fits).map(String::as_str).collect();
        if lines.len() < self.lines.len() {
            lines.push(TRUNCATION_NOTICE);
        }
        lines.extend(calls.iter().map(String::as_str));
        lines.join("\n")
    }
}

impl ToolError {
    /// Creates an error. `message` must not contain data sent by an application.
    pub(super) fn new(message: impl AsRef<str>) -> Self {
        Self(ToolReport::new(truncate_trusted(
            &escape_hidden(message.as_ref()),
            MAX_ERROR_MESSAGE_BYTES,
        )))
    }

    /// Adds the call that was probably intended.
    pub(super) fn with_suggestion(mut self, tool: &McpTool, arguments: &Value) -> Self {
        self.0.suggest_call(tool, arguments);
        self
    }
}

impl From<QueryError> for ToolError {
    fn from(error: QueryError) -> Self {
        QueryApiError::<PlainTextFormat>::from(error).into()
    }
}

impl From<QueryApiError<PlainTextFormat>> for ToolError {
    fn from(failure: QueryApiError<PlainTextFormat>) -> Self {
        let advice = match failure.status.as_u16() {
            422 | 503 => " Use a shorter time range or a narrower filter.",
            429 | 502 => " Try again in a few seconds.",
            _ => "",
        };
        Self::new(format!("Failed: {}.{advice}", failure.message.trim_end_matches('.')))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mcp::tools::TOOLS;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn truncation_drops_whole_lines_to_fit_the_budget(
            lines in prop::collection::vec(1..400usize, 0..12),
            calls in prop::collection::vec(0..700usize, 0..4),
        ) {
            let mut report = ToolReport::default();
            lines.iter().for_each(|length| report.push_line("é".repeat(*length)));
            calls.iter().for_each(|length| report.suggest_call(TOOLS[0], &"x".repeat(*length).into()));
            let (all, next) = (report.lines.clone(), report.suggested_calls.clone());
            let text = report.into_text(1_000);
            prop_assert!(text.len() <= 1_000);
            let shown = text.lines().zip(&all).take_while(|(shown, line)| shown == line).count();
            let mut rest = text.lines().skip(shown);
            if shown < all.len() {
                prop_assert_eq!(rest.next(), Some(TRUNCATION_NOTICE));
            }
            prop_assert!(rest.all(|call| next.iter().any(|whole| whole == call)));
        }
    }
}
