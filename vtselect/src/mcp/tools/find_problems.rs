//! What is worse than usual and since when, which errors there are, and which versions are new.

use super::super::inquiry::Inquiry;
use super::super::nothing;
use super::super::report::{Outcome, Report};
use super::super::selection::Selection;
use super::super::tool::{END, SERVICE, START, Tool, WHERE};
use super::super::words::{
    self, NAME_BYTES, VALUE_BYTES, conditions_of, counted, duration, during, number, percent, quoted, share, time,
};
use super::{compare_spans, explain_trace, find_traces, show_calls};
use crate::findings::{self, Depth, ErrorKind, Errors, ErrorsQuery, Finding, StandingOut, Symptom, Telling};
use crate::logsql::exec::pipes::collapsed;
use crate::query::AnswerKind;
use crate::tempo::metrics::attribute_of;
use common::contract::QueryError;
use common::query::Filter;
use common::time::TimeRange;
use serde_json::json;
use std::time::Duration;

pub(in super::super) static TOOL: Tool = Tool {
    name: "find_problems",
    description: "Start here if something is slow or failing. Lists operations that got worse than in the preceding hours: since when, \
     for which version, host or customer, and the affected callers. Causes come first. Also lists errors and new versions.",
    parameters: &[SERVICE, WHERE, START, END],
    budget: 4_000,
    answers: AnswerKind::Numbers,
    run,
};

/// Findings that are told with all that is known, while the answer has fewer bytes than the second.
const IN_FULL: (usize, usize) = (3, 1_200);
const ERRORS: usize = 5;
const VICTIMS: usize = 3;
/// Where more than this part of the spans is affected, they are compared with those of so much time before.
const NEARLY_ALL: (f64, Duration) = (0.8, Duration::from_secs(600));

fn run(inquiry: &Inquiry) -> Outcome {
    let mut selection = Selection::of(inquiry)?;
    // What has not happened yet would look like a change. Spans of a wrong clock may be asked for, though.
    if selection.range.contains(inquiry.now) {
        selection.range.end = inquiry.now;
    }
    let (filter, range) = (selection.filter()?, selection.range);
    if inquiry
        .find(&filter, |reader| findings::newest_start(reader, range))?
        .is_none()
    {
        return nothing::explain(inquiry, &selection, Vec::new(), "Nothing found");
    }
    let found = inquiry.find(&filter, |reader| findings::standing_out(reader, range, Depth::Full))?;
    let mut report = Report::new(headline(&found, range));
    tell_findings(&mut report, &found);
    let query = ErrorsQuery {
        range,
        step: range.end.0 - range.start.0,
        pattern: |message| collapsed(message).into_owned(),
    };
    let errors = unless_too_many(inquiry.find(&filter, |reader| findings::errors(reader, &query)))?;
    tell_errors(&mut report, errors.as_ref());
    tell_versions(&mut report, inquiry, &filter, range)?;
    let Some((first, others)) = found.findings.split_first() else {
        follow_the_usual(&mut report, inquiry, (&selection, &filter), errors.as_ref())?;
        return Ok(report);
    };
    for finding in std::iter::once(first).chain(others.iter().find(|other| other.is_sure)) {
        follow_finding(&mut report, &selection, finding);
    }
    Ok(report)
}

/// What is told beside the findings must not cost them.
fn unless_too_many<T>(found: Result<T, QueryError>) -> Result<Option<T>, QueryError> {
    match found {
        Err(QueryError::OverBudget { .. }) => Ok(None),
        found => found.map(Some),
    }
}

fn headline(found: &StandingOut, range: TimeRange) -> String {
    let lead = match found.findings.len() + found.more {
        0 if found.judged == 0 => "Too few earlier spans for a baseline".to_owned(),
        0 => "No operation is worse than its baseline".to_owned(),
        count => counted(count, "problem"),
    };
    let unknown = match found.unknown {
        0 => String::new(),
        unknown => format!(", {unknown} with too few spans"),
    };
    let waits = if found.lacks_waits {
        " Queue wait times were not checked."
    } else {
        ""
    };
    let (during, judged) = (during(range), counted(found.judged, "operation"));
    format!("{lead} {during} ({judged} evaluated{unknown}).{waits}")
}

fn tell_findings(report: &mut Report, found: &StandingOut) {
    let mut numbered = (1..).zip(&found.findings).peekable();
    while let Some((place, finding)) = numbered.next_if(|(place, _)| *place <= IN_FULL.0 && report.bytes() < IN_FULL.1)
    {
        report.line(format!("{place}. {}", summary(finding)));
        details(finding)
            .iter()
            .for_each(|line| report.line(format!("   {line}")));
    }
    let rest: Vec<String> = numbered
        .map(|(place, of)| format!("{place}. {}", summary(of)))
        .collect();
    let all = rest.len() + found.more;
    report.list(rest, all, 2_300usize.saturating_sub(report.bytes()));
}

fn summary(finding: &Finding) -> String {
    let (now, usual, affected) = (finding.now, finding.usual, share(finding.affected));
    let what = match finding.symptom {
        Symptom::Failing => format!("fails: {affected}, usually {}", percent(usual)),
        Symptom::Slower => format!(
            "is slower: {affected} take about {}, usually {}",
            duration(now),
            duration(usual)
        ),
        Symptom::Repeated => format!(
            "is called more often: {affected} of its parents call it about {} times, usually {}",
            number(now),
            number(usual)
        ),
        Symptom::Waiting => format!(
            "receives messages late: {affected} wait about {}, usually {}",
            duration(now),
            duration(usual)
        ),
    };
    let within = finding.within.as_ref().map_or_else(String::new, |of| {
        let name = words::attribute(&attribute_of(&of.column));
        format!(" with {name} = {}", words::value(&of.value, NAME_BYTES))
    });
    let until = finding
        .until
        .map_or("ongoing".to_owned(), |at| format!("ended at {}", time(at)));
    let doubt = if finding.is_sure { "" } else { " Low confidence." };
    let (operation, since) = (words::operation(&finding.operation), time(finding.since));
    format!("{operation}{within} {what}. Since {since}, {until}.{doubt}")
}

fn details(finding: &Finding) -> Vec<String> {
    let mut lines: Vec<String> = finding.values.iter().take(3).map(telling).collect();
    let texts = [("Message", &finding.message), ("Peer", &finding.peer)].into_iter();
    lines.extend(texts.filter_map(|(what, text)| Some(format!("{what}: {}", quoted(text.as_ref()?, VALUE_BYTES)))));
    lines.extend(finding.repeats.as_ref().map(|repeats| {
        let (operation, now, usual) = (
            words::operation(&repeats.operation),
            number(repeats.now),
            number(repeats.usual),
        );
        format!("Repeated: {operation} {now} times by one parent, usually {usual}")
    }));
    if !finding.victims.is_empty() {
        let named: Vec<String> = finding.victims.iter().take(VICTIMS).map(words::operation).collect();
        let more = match finding.victims.len().saturating_sub(VICTIMS) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        lines.push(format!("Affected callers: {}{more}", named.join(", ")));
    }
    lines.extend(
        finding
            .example
            .map(|of| format!("Example: trace {} span {}", of.trace, of.span)),
    );
    lines
}

fn telling(telling: &Telling) -> String {
    let values: Vec<String> = telling.values.iter().map(|of| words::value(of, NAME_BYTES)).collect();
    format!(
        "Distinguished by {} = {}: {} of the affected spans, {} of other or earlier ones",
        words::attribute(&attribute_of(&telling.column)),
        values.join(" or "),
        percent(telling.affected.part()),
        percent(telling.others.part())
    )
}

fn tell_errors(report: &mut Report, errors: Option<&Errors>) {
    let errors = match errors {
        None => return report.line("Errors: too many distinct messages to group. Filter by one service."),
        Some(errors) if errors.spans == 0 => return report.line("No span failed."),
        Some(errors) => errors,
    };
    let (spans, kinds) = (counted(errors.spans, "failed span"), counted(errors.all_kinds, "kind"));
    let recovered = match errors.succeeded.all > 0.0 {
        true => format!(
            "; {} of the latest such requests succeeded",
            percent(errors.succeeded.part())
        ),
        false => String::new(),
    };
    report.line(format!("Errors: {spans} of {kinds}{recovered}."));
    let room = 3_000usize.saturating_sub(report.bytes()).min(1_200);
    report.list(errors.kinds.iter().take(ERRORS).map(error), errors.all_kinds, room);
}

fn error(kind: &ErrorKind) -> String {
    let texts = [&kind.exception, &kind.message]
        .into_iter()
        .filter(|text| !text.is_empty());
    let texts: Vec<String> = texts.map(|text| quoted(text, VALUE_BYTES)).collect();
    let said = if texts.is_empty() {
        "no message".to_owned()
    } else {
        texts.join(" ")
    };
    let new = kind.is_new.then(|| format!(", new since {}", time(kind.first)));
    let example = kind.example.map(|of| format!(", trace {}", of.trace));
    let (operation, rest) = (words::operation(&kind.operation), [new, example].into_iter().flatten());
    format!("- {}x {operation}: {said}{}", kind.spans, rest.collect::<String>())
}

fn tell_versions(report: &mut Report, inquiry: &Inquiry, filter: &Filter, range: TimeRange) -> Result<(), QueryError> {
    let new = unless_too_many(inquiry.find(filter, |reader| findings::new_versions(reader, range)))?;
    if let Some(new) = new.filter(|new| !new.is_empty()) {
        report.line("New versions:");
        let lines = new.iter().rev().map(|new| {
            let (service, version) = (quoted(&new.service, NAME_BYTES), quoted(&new.version, NAME_BYTES));
            format!("- {service} runs {version} since {}", time(new.at))
        });
        report.list(lines, new.len(), 300);
    }
    Ok(())
}

fn follow_finding(report: &mut Report, selection: &Selection, finding: &Finding) {
    let start = match finding.affected.part() > NEARLY_ALL.0 && finding.within.is_none() {
        true => finding.since.saturating_sub(NEARLY_ALL.1),
        false => finding.since,
    };
    let affected = Selection {
        range: TimeRange::new(start, finding.until.unwrap_or(selection.range.end)),
        ..selection.clone()
    };
    let select = match finding.symptom {
        Symptom::Failing => Some("failed".to_owned()),
        Symptom::Slower => Some(format!("{{ duration > {} }}", duration(finding.border as f64))),
        // No filter on a single span finds them.
        Symptom::Repeated | Symptom::Waiting => None,
    };
    if let Some(select) = select {
        let arguments = affected.arguments(conditions_of(&finding.operation), json!({"select": select}));
        report.next(&compare_spans::TOOL, &arguments);
    }
    if let Some(example) = finding.example {
        report.next(
            &explain_trace::TOOL,
            &explain_trace::arguments_since(example.trace, finding.since),
        );
    }
    if finding.symptom == Symptom::Waiting {
        let service = json!({"service": &*finding.operation.service});
        report.next(
            &show_calls::TOOL,
            &Selection::all(affected.range).arguments(Vec::new(), service),
        );
    }
}

/// What has not changed may have been bad all along.
fn follow_the_usual(
    report: &mut Report,
    inquiry: &Inquiry,
    (selection, filter): (&Selection, &Filter),
    errors: Option<&Errors>,
) -> Result<(), QueryError> {
    if let Some(kind) = errors.and_then(|errors| errors.kinds.first()) {
        let arguments = selection.arguments(conditions_of(&kind.operation), json!({"select": "failed"}));
        report.next(&compare_spans::TOOL, &arguments);
    }
    let all = unless_too_many(inquiry.find(filter, |reader| findings::durations(reader, selection.range)))?;
    let mut all = all.unwrap_or_default();
    if all.iter().any(|of| of.operation.is_request()) {
        all.retain(|of| of.operation.is_request());
    }
    all.sort_by(|a, b| b.p95.total_cmp(&a.p95));
    let Some(slowest) = all.first() else { return Ok(()) };
    report.line("Slowest:");
    let lines = all.iter().take(5).map(|of| {
        let (operation, spans) = (words::operation(&of.operation), counted(of.spans, "span"));
        format!(
            "- {operation}: p50 {}, p95 {}, {spans}",
            duration(of.median),
            duration(of.p95)
        )
    });
    report.list(lines, all.len(), 800);
    let about = |own| selection.arguments(conditions_of(&slowest.operation), own);
    report.next(&find_traces::TOOL, &about(json!({"order": "slowest", "limit": 3})));
    if slowest.tells_slow() {
        report.next(&compare_spans::TOOL, &about(json!({"select": "slow"})));
    }
    Ok(())
}
