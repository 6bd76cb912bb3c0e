//! The answer of a tool: first what was found, then numbers, then the calls that are worth making next. Its budget is kept here,
//! whatever a tool writes. Only whole lines are left out, so that no quote stays open and no call is half written.

use super::tool::Tool;
use super::words::{shortened, visible};
use crate::query::{Failure, PlainText};
use common::contract::QueryError;
use serde_json::Value;

/// Messages may repeat a query.
const MESSAGE_BYTES: usize = 900;
const LEFT_OUT: &str = "(Output truncated.)";

#[derive(Default, Debug)]
pub(super) struct Report {
    lines: Vec<String>,
    next: Vec<String>,
}

/// Why a call has no answer, and how to mend it.
#[derive(Debug)]
pub(super) struct Refusal(pub(super) Report);

pub(super) type Outcome = Result<Report, Refusal>;

impl Report {
    pub(super) fn new(line: impl AsRef<str>) -> Self {
        let mut report = Self::default();
        report.line(line);
        report
    }

    pub(super) fn line(&mut self, line: impl AsRef<str>) {
        self.lines.push(visible(line.as_ref()));
    }

    /// Puts a line before all others.
    pub(super) fn warn(&mut self, line: &str) {
        self.lines.insert(0, line.to_owned());
    }

    /// The first of `all` items that fit into `room` bytes, and how many are left out.
    pub(super) fn list(&mut self, items: impl IntoIterator<Item = String>, all: usize, mut room: usize) {
        let mut shown = 0;
        for item in items {
            let Some(left) = room.checked_sub(item.len() + 1) else {
                break;
            };
            (room, shown) = (left, shown + 1);
            self.line(item);
        }
        if shown < all {
            self.line(format!("({} more)", all - shown));
        }
    }

    /// The bytes of its lines so far.
    pub(super) fn bytes(&self) -> usize {
        self.lines.iter().map(|line| line.len() + 1).sum()
    }

    /// Proposes a call; the best one first.
    pub(super) fn next(&mut self, tool: &Tool, arguments: &Value) {
        let call = visible(&format!("Next: {} {arguments}", tool.name));
        if !self.next.contains(&call) {
            self.next.push(call);
        }
    }

    pub(super) fn into_text(self, budget: usize) -> String {
        let mut room = budget / 2;
        let mut next = self.next;
        next.retain(|call| room.checked_sub(call.len() + 1).map(|left| room = left).is_some());
        room += budget - budget / 2 - LEFT_OUT.len() - 1;
        let fits = |line: &&String| room.checked_sub(line.len() + 1).map(|left| room = left).is_some();
        let mut lines: Vec<&str> = self.lines.iter().take_while(fits).map(String::as_str).collect();
        if lines.len() < self.lines.len() {
            lines.push(LEFT_OUT);
        }
        lines.extend(next.iter().map(String::as_str));
        lines.join("\n")
    }
}

impl Refusal {
    /// With a message that has nothing that an application sent.
    pub(super) fn new(message: impl AsRef<str>) -> Self {
        Self(Report::new(shortened(&visible(message.as_ref()), MESSAGE_BYTES)))
    }

    /// The same with the call that was probably meant.
    pub(super) fn next(mut self, tool: &Tool, arguments: &Value) -> Self {
        self.0.next(tool, arguments);
        self
    }
}

impl From<QueryError> for Refusal {
    fn from(error: QueryError) -> Self {
        Failure::<PlainText>::from(error).into()
    }
}

impl From<Failure<PlainText>> for Refusal {
    fn from(failure: Failure<PlainText>) -> Self {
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
    use super::super::tools::TOOLS;
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn whole_lines_are_left_out_until_it_fits(
            lines in prop::collection::vec(1..400usize, 0..12),
            calls in prop::collection::vec(0..700usize, 0..4),
        ) {
            let mut report = Report::default();
            lines.iter().for_each(|length| report.line("é".repeat(*length)));
            calls.iter().for_each(|length| report.next(TOOLS[0], &"x".repeat(*length).into()));
            let (all, next) = (report.lines.clone(), report.next.clone());
            let text = report.into_text(1_000);
            prop_assert!(text.len() <= 1_000);
            let shown = text.lines().zip(&all).take_while(|(shown, line)| shown == line).count();
            let mut rest = text.lines().skip(shown);
            if shown < all.len() {
                prop_assert_eq!(rest.next(), Some(LEFT_OUT));
            }
            prop_assert!(rest.all(|call| next.iter().any(|whole| whole == call)));
        }
    }
}
