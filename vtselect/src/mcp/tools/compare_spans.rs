//! What sets some spans apart: their own values, those elsewhere in their traces, and where their traces spend time.

use super::super::inquiry::Inquiry;
use super::super::nothing;
use super::super::report::{Outcome, Refusal, Report};
use super::super::selection::Selection;
use super::super::tool::{END, OPERATION, Parameter, SERVICE, START, Takes, Tool, WHERE};
use super::super::words::{self, NAME_BYTES, counted, duration, during, number, percent, quoted, service_and_name};
use super::explain_trace;
use crate::findings::{self, FrequentValue, Selected, SpanDifferences, TimeQuery, TraceValue};
use crate::query::AnswerKind;
use crate::tempo::metrics::attribute_of;
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::{Column, Filter, Order, Predicate};
use common::time::{TimeRange, UnixNanos};
use serde_json::json;

pub(in super::super) static TOOL: Tool = Tool {
    name: "compare_spans",
    description: "Why are some spans slow or failing? Lists attribute values (version, host, customer …) that are more frequent in the \
     selected spans and their traces than in the rest, and where those traces spend more time.",
    parameters: &[
        Parameter::new(
            "select",
            Takes::Text,
            "failed, slow (the slowest 5% of each operation), or a filter: { duration > 2s }",
        )
        .required(),
        SERVICE,
        OPERATION,
        WHERE,
        START,
        END,
    ],
    budget: 3_000,
    answers: AnswerKind::Numbers,
    run,
};

const FIELDS: usize = 8;
/// An operation is told if it takes this part of a trace more than usual.
const MORE_TIME: f64 = 0.05;

/// The spans of a call, and those of them that it selects.
struct Comparison<'a> {
    inquiry: &'a Inquiry,
    range: TimeRange,
    among: Filter,
    selected: Filter,
}

fn run(inquiry: &Inquiry) -> Outcome {
    let selection = Selection::of(inquiry)?;
    let (range, among) = (selection.range, selection.filter()?);
    let word = inquiry
        .arguments
        .text("select")
        .unwrap_or_default()
        .trim()
        .to_lowercase();
    let by_word = match word.as_str() {
        "failed" | "failing" | "error" | "errors" => Some(Selected::Failed),
        "slow" | "slowest" => Some(Selected::Slow),
        _ => None,
    };
    let mut by_filter = Selection::all(range);
    let selected = match &by_word {
        Some(word) => inquiry.find(&among, |reader| word.filter(reader, range))?,
        None => {
            by_filter = by_filter.and_filter(inquiry, "select").map_err(with_words)?;
            by_filter.filter()?
        }
    };
    let mut found = inquiry.find(&among, |reader| findings::span_differences(reader, range, &selected))?;
    if found.spans.selection == 0 {
        let reason = match by_word {
            Some(Selected::Failed) => "failed",
            Some(Selected::Slow) => "is slow for its operation (only operations with at least 20 spans are evaluated)",
            None => "is selected",
        };
        let none = format!("None of the {} {reason}", counted(found.spans.rest, "span"));
        return nothing::explain(inquiry, &selection, by_filter.conditions, &none);
    }
    if by_word.is_none() {
        // That they have what they were selected by is no news.
        selected.each_column(&mut |named| found.fields.retain(|(column, _)| column != named));
    }
    let comparison = Comparison {
        inquiry,
        range,
        among,
        selected,
    };
    let mut report = comparison.own_values(&found);
    comparison.tell_traces(&mut report)?;
    if !matches!(by_word, Some(Selected::Failed)) {
        comparison.tell_time(&mut report)?;
    }
    comparison.follow(&mut report, &found)?;
    Ok(report)
}

fn with_words(mut refusal: Refusal) -> Refusal {
    refusal.0.line("select must be failed, slow, or a filter.");
    refusal
}

impl Comparison<'_> {
    fn own_values(&self, found: &SpanDifferences) -> Report {
        let (selected, rest) = (counted(found.spans.selection, "selected span"), found.spans.rest);
        let during = during(self.range);
        let mut report = Report::new(match (found.fields.is_empty(), rest) {
            (_, 0) => format!("There are {selected} and no others to compare them with {during}."),
            (true, _) => format!(
                "No attribute value significantly distinguishes the {selected} from the {rest} others {during}."
            ),
            (false, _) => format!("More frequent among the {selected} than among the {rest} others {during}:"),
        });
        let lines = found
            .fields
            .iter()
            .take(FIELDS)
            .map(|(column, values)| field(column, values));
        report.list(lines, found.fields.len(), 1_300);
        if found.huge_traces > 0 {
            let traces = counted(found.huge_traces, "trace");
            report.line(format!(
                "Excluded: {traces} with far more of these spans than other traces."
            ));
        }
        report
    }

    fn tell_traces(&self, report: &mut Report) -> Result<(), QueryError> {
        let found = self.inquiry.find(&self.among, |reader| {
            findings::trace_differences(reader, self.range, &self.selected)
        })?;
        if !found.values.is_empty() {
            let (selected, rest) = (counted(found.selected, "trace"), found.rest);
            report.line(format!(
                "In other spans of their traces (a sample of {selected} vs. {rest}):"
            ));
            report.list(found.values.iter().take(4).map(in_traces), found.values.len(), 650);
        }
        Ok(())
    }

    fn tell_time(&self, report: &mut Report) -> Result<(), QueryError> {
        let inquiry = self.inquiry;
        let query = TimeQuery {
            range: self.range,
            selection: self.selected.clone(),
            order: Order::Newest,
            explain: &|ids: &[TraceId]| inquiry.wait(inquiry.traces().explained(ids, Vec::new())),
        };
        let mut found = inquiry.find(&self.among, |reader| findings::time_goes(reader, &query))?;
        let least = found.time * MORE_TIME;
        found
            .operations
            .retain(|spent| spent.now.time - spent.usual.time > least);
        if found.usual_traces == 0 || found.operations.is_empty() {
            return Ok(());
        }
        let (traces, time) = (counted(found.traces, "trace"), duration(found.time));
        let usual = if found.is_usual_before { "earlier" } else { "unselected" };
        report.line(format!(
            "Time breakdown (mean of {traces} of {time}, vs. {} {usual}):",
            found.usual_traces
        ));
        let lines = found.operations.iter().take(3).map(|spent| {
            let [now, usual] =
                [spent.now, spent.usual].map(|of| format!("{} (calls: {})", duration(of.time), number(of.calls)));
            format!(
                "- {}: {now}, vs. {usual}",
                service_and_name(&spent.service, &spent.name)
            )
        });
        report.list(lines, found.operations.len(), 550);
        Ok(())
    }

    /// Proposes a trace that has what sets the spans apart.
    fn follow(&self, report: &mut Report, found: &SpanDifferences) -> Result<(), QueryError> {
        let (inquiry, range) = (self.inquiry, self.range);
        let first = found
            .fields
            .first()
            .and_then(|(column, values)| Some((column, values.first()?)));
        let telling = first.map(|(column, of)| Filter::Test(column.clone(), Predicate::Is(of.value.clone())));
        for filter in telling.into_iter().chain([Filter::All]) {
            let filter = self.selected.clone().and(filter);
            if let Some(example) = inquiry.find(&self.among, |reader| findings::example(reader, range, filter))? {
                report.next(
                    &explain_trace::TOOL,
                    &explain_trace::arguments_since(example.trace, range.start),
                );
                break;
            }
        }
        if found.spans.rest == 0 {
            let earlier = UnixNanos(range.start.0.saturating_sub(range.end.0 - range.start.0));
            report.next(&TOOL, &inquiry.arguments.with(json!({"start": words::time(earlier)})));
        }
        Ok(())
    }
}

fn field(column: &Column, values: &[FrequentValue]) -> String {
    let value = |of: &FrequentValue| {
        let (selected, rest) = (percent(of.selected.part()), percent(of.rest.part()));
        format!("{}: {selected} vs. {rest}", words::value(&of.value, NAME_BYTES))
    };
    let values: Vec<String> = values.iter().map(value).collect();
    format!("- {} = {}", words::attribute(&attribute_of(column)), values.join("; "))
}

fn in_traces(found: &TraceValue) -> String {
    let also = match found.also {
        0 => String::new(),
        also => format!(" and {also} more"),
    };
    format!(
        "- in {}{also}, {} = {}: {} vs. {}",
        quoted(&found.service, NAME_BYTES),
        words::attribute(&attribute_of(&found.value.column)),
        words::value(&found.value.value, NAME_BYTES),
        percent(found.selected.part()),
        percent(found.rest.part())
    )
}
