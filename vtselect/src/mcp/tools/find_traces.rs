//! Example traces, a line each.

use super::super::inquiry::Inquiry;
use super::super::nothing;
use super::super::report::{Outcome, Report};
use super::super::selection::Selection;
use super::super::tool::{END, OPERATION, Parameter, SERVICE, START, Takes, Tool};
use super::super::words::{counted, duration, during, service_and_name, time};
use super::explain_trace;
use crate::query::AnswerKind;
use crate::tempo::summaries;
use crate::tempo::traceql::ast::{Body, Constant, Query};
use common::query::traces::{SummariesQuery, TraceSummary};
use common::query::{Column, Order};
use common::value::AttrValue;

pub(in super::super) static TOOL: Tool = Tool {
    name: "find_traces",
    description: "Finds example traces with a span that matches all conditions, one line each.",
    parameters: &[
        SERVICE,
        OPERATION,
        Parameter::new("failed", Takes::Flag, ""),
        Parameter::new("slower_than", Takes::Text, "500ms"),
        Parameter::new(
            "where",
            Takes::Text,
            "TraceQL search: { span.user.id = \"7\" } >> { status = error }",
        ),
        Parameter::new("order", Takes::Choice(&["newest", "slowest"]), ""),
        Parameter::new("limit", Takes::Number(1, 30), "Default: 10"),
        START,
        END,
    ],
    budget: 4_000,
    answers: AnswerKind::Traces,
    run,
};

fn run(inquiry: &Inquiry) -> Outcome {
    let selection = Selection::of(inquiry)?;
    let hinted = selection.hints.iter().find_map(|hint| match &hint.value {
        Constant::Text(order) if hint.name == "order" => Some(&**order),
        _ => None,
    });
    let (order, first) = match inquiry.arguments.text("order").or(hinted) {
        Some("slowest") => (Order::Slowest, "slowest"),
        _ => (Order::Newest, "newest"),
    };
    let limit = inquiry.arguments.number("limit").unwrap_or(10);
    let query = Query {
        body: Body::Traces(selection.pipeline()),
        hints: selection.hints.clone(),
    };
    // One more tells whether these are all.
    let wanted = SummariesQuery::new(limit + 1, order, 1, vec![Column::service().into()]);
    let among = (inquiry.tenant, selection.range);
    let mut found = inquiry.wait(summaries(inquiry.session.clone(), among, query, wanted))?;
    let Some(example) = found.first().map(|trace| trace.trace_id) else {
        return nothing::explain(inquiry, &selection, Vec::new(), "No traces found");
    };
    let during = during(selection.range);
    let mut report = Report::new(match found.len() > limit {
        true => format!("The {first} {} {during}; there are more:", counted(limit, "trace")),
        false => format!("{} {during}, the {first} first:", counted(found.len(), "trace")),
    });
    found.truncate(limit);
    report.list(found.iter().map(line), found.len(), 3_700);
    report.next(&explain_trace::TOOL, &explain_trace::arguments(example));
    Ok(report)
}

fn line(trace: &TraceSummary) -> String {
    let root = trace
        .root
        .as_ref()
        .map(|root| service_and_name(&root.service, &root.name));
    let root = root.unwrap_or_else(|| "(root not stored)".to_owned());
    let counts = trace.counts();
    let failed = match counts.errors {
        0 => String::new(),
        failed => format!(", {failed} failed"),
    };
    let matched = trace.sets.first().and_then(|set| set.spans.first()).and_then(|span| {
        let service = span.values.first()?.as_ref().map(AttrValue::to_text);
        let operation = service_and_name(&service.unwrap_or_default(), &span.name);
        (operation != root).then(|| format!("; matched {operation} {}", duration(span.duration as f64)))
    });
    let took = duration(trace.end.0.saturating_sub(trace.start.0) as f64);
    let (at, spans) = (time(trace.start), counted(counts.spans, "span"));
    format!(
        "{} {at} {root} {took}, {spans}{failed}{}",
        trace.trace_id,
        matched.unwrap_or_default()
    )
}
