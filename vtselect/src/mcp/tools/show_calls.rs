//! Which service calls which.

use super::super::inquiry::Inquiry;
use super::super::nothing;
use super::super::report::{Outcome, Report};
use super::super::selection::Selection;
use super::super::tool::{END, Parameter, SERVICE, START, Takes, Tool};
use super::super::words::{NAME_BYTES, counted, duration, during, percent, quoted};
use super::compare_spans;
use crate::findings::calls_near;
use crate::query::AnswerKind;
use common::contract::QueryError;
use common::query::graph::{Connection, GraphQuery, ServiceEdge};
use common::query::{Answer, Filter, Shape};
use serde_json::json;

pub(in super::super) static TOOL: Tool = Tool {
    name: "show_calls",
    description: "Lists a service's callers and dependencies, including databases and queues, with errors and durations. Without a \
     service: all calls.",
    parameters: &[
        SERVICE,
        Parameter::new("depth", Takes::Number(1, 10), "Hops from the service. Default: 1"),
        START,
        END,
    ],
    budget: 3_000,
    answers: AnswerKind::Numbers,
    run,
};

const TOLD: usize = 20;

fn run(inquiry: &Inquiry) -> Outcome {
    let selection = Selection::of(inquiry)?;
    let ask = |what| inquiry.ask(selection.range, Filter::All, Shape::ServiceGraph(what));
    let answer = match ask(GraphQuery::details()) {
        // Storage nodes of an earlier release know neither waits nor addresses.
        Err(QueryError::Invalid(_)) => ask(GraphQuery::summary()),
        answer => answer,
    };
    let mut edges = match answer? {
        Answer::Groups { groups, .. } => ServiceEdge::all(&groups),
        _ => Vec::new(),
    };
    if let Some(service) = inquiry.arguments.text("service") {
        edges = calls_near(edges, service, inquiry.arguments.number("depth").unwrap_or(1) as u64);
    }
    edges.sort_by_cached_key(|edge| std::cmp::Reverse((edge.failed, (edge.time_at(0.5) * edge.calls as f64) as u64)));
    let Some(first) = edges.first() else {
        return nothing::explain(
            inquiry,
            &selection,
            Vec::new(),
            "There are spans, but no calls between services",
        );
    };
    let mut report = Report::new(format!(
        "{} {}, sorted by failures and total time:",
        counted(edges.len(), "connection"),
        during(selection.range)
    ));
    report.list(edges.iter().take(TOLD).map(line), edges.len(), 2_500);
    // Failures come up through the callers.
    let passes_on = |edge: &ServiceEdge| {
        edges
            .iter()
            .take(TOLD)
            .any(|below| below.client == edge.server && below.failed * 2 > edge.failed)
    };
    let deepest = edges.iter().take(TOLD).find(|edge| edge.failed > 0 && !passes_on(edge));
    let worst = deepest.unwrap_or(first);
    // What records no spans is seen in those of its caller.
    let service = match worst.connection {
        Connection::Database | Connection::ToOutside => &worst.client,
        _ => &worst.server,
    };
    let own = json!({"service": service, "select": if worst.failed > 0 { "failed" } else { "slow" }});
    report.next(
        &compare_spans::TOOL,
        &Selection::all(selection.range).arguments(Vec::new(), own),
    );
    Ok(report)
}

fn line(edge: &ServiceEdge) -> String {
    let connection = match edge.connection {
        Connection::Direct => "",
        Connection::Messaging | Connection::Linked => " (via a queue)",
        Connection::Database => " (database)",
        Connection::FromOutside => " (from outside)",
        Connection::ToOutside => " (not instrumented)",
    };
    let waits = edge
        .wait_at(0.95)
        .map(|wait| format!(", queue wait p95 {}", duration(wait)));
    let unanswered = edge
        .address
        .as_ref()
        .map(|_| format!(", {} unanswered", edge.unanswered));
    format!(
        "- {} -> {}{connection}: {}, {} failed, p50 {}, p95 {}{}",
        quoted(&edge.client, NAME_BYTES),
        quoted(&edge.server, NAME_BYTES),
        counted(edge.calls, "call"),
        percent(edge.failed as f64 / edge.calls.max(1) as f64),
        duration(edge.time_at(0.5)),
        duration(edge.time_at(0.95)),
        [waits, unanswered].into_iter().flatten().collect::<String>()
    )
}
