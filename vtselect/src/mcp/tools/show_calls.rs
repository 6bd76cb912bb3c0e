//! The `show_calls` tool. Lists the edges of the service graph.

use super::compare_spans;
use crate::mcp::empty_result;
use crate::mcp::render::{MAX_NAME_BYTES, format_duration, format_percent, format_period, pluralize, quoted};
use crate::mcp::report::{ToolReport, ToolResult};
use crate::mcp::selection::ToolSpanSelection;
use crate::mcp::tool::{END, McpTool, SERVICE, START, ToolParameter, ToolParameterType};
use crate::mcp::tool_call::McpToolCall;
use common_plan::contract::QueryError;
use common_plan::query::graph::{ConnectionType, ServiceEdge, ServiceGraphQuery};
use common_plan::query::{QueryShape, SpanFilter};
use serde_json::json;
use vtselect_findings::service_graph_neighborhood;
use vtselect_runner::query::ResultKind;

pub(in crate::mcp) static TOOL: McpTool = McpTool {
    name: "show_calls",
    description: "Lists a service's callers and dependencies, including databases and queues, with errors and durations. Without a \
     service: all calls.",
    parameters: &[
        SERVICE,
        ToolParameter::new(
            "depth",
            ToolParameterType::Integer(1, 10),
            "Hops from the service. Default: 1",
        ),
        START,
        END,
    ],
    max_response_bytes: 3_000,
    result_kind: ResultKind::Numbers,
    run,
};

const MAX_LISTED_EDGES: usize = 20;

/// The caller's durations are listed if one exceeds the server's by this factor and by this many nanoseconds.
const CLIENT_DURATION_FACTOR: f64 = 1.2;
const MIN_CLIENT_EXCESS_NANOS: f64 = 1e6;

fn run(call: &McpToolCall) -> ToolResult {
    let selection = ToolSpanSelection::from_call(call)?;
    let query_graph = |query| call.run_plan(selection.range, SpanFilter::All, QueryShape::ServiceGraph(query));
    let result = match query_graph(ServiceGraphQuery::details_with_outcomes()) {
        Err(QueryError::OverBucketLimit(_)) => query_graph(ServiceGraphQuery::summary()),
        result => result,
    };
    let mut edges = ServiceEdge::all(&result?.into_groups()?);
    if let Some(service) = call.arguments.string("service") {
        edges = service_graph_neighborhood(edges, service, call.arguments.number("depth").unwrap_or(1) as u64);
    }
    edges.sort_by_cached_key(|edge| {
        let median = edge
            .duration_quantile(0.5)
            .max(edge.client_duration_quantile(0.5).unwrap_or_default());
        std::cmp::Reverse((edge.failed, (median * edge.calls as f64) as u64))
    });
    let Some(first) = edges.first() else {
        return empty_result::explain(
            call,
            &selection,
            Vec::new(),
            "There are spans, but no calls between services",
        );
    };
    let mut report = ToolReport::new(format!(
        "{} {}, sorted by failures and total time:",
        pluralize(edges.len(), "connection"),
        format_period(selection.range)
    ));
    report.push_list(
        edges.iter().take(MAX_LISTED_EDGES).map(format_edge_line),
        edges.len(),
        2_500,
    );
    // Failures propagate up to the callers, so look for the deepest failing edge.
    let propagates_failures = |edge: &ServiceEdge| {
        edges
            .iter()
            .take(MAX_LISTED_EDGES)
            .any(|downstream| downstream.client == edge.server && downstream.failed * 2 > edge.failed)
    };
    let deepest = edges
        .iter()
        .take(MAX_LISTED_EDGES)
        .find(|edge| edge.failed > 0 && !propagates_failures(edge));
    let worst = deepest.unwrap_or(first);
    // A callee that records no spans is only visible in the spans of its caller.
    let service = match worst.connection {
        ConnectionType::Database | ConnectionType::ToOutside => &worst.client,
        _ => &worst.server,
    };
    let arguments = json!({"service": service, "select": if worst.failed > 0 { "failed" } else { "slow" }});
    report.suggest_call(
        &compare_spans::TOOL,
        &ToolSpanSelection::all(selection.range).to_arguments(Vec::new(), arguments),
    );
    Ok(report)
}

fn format_edge_line(edge: &ServiceEdge) -> String {
    let connection = match edge.connection {
        ConnectionType::Direct => "",
        ConnectionType::Messaging | ConnectionType::Linked => " (via a queue)",
        ConnectionType::Database => " (database)",
        ConnectionType::FromOutside => " (from outside)",
        ConnectionType::ToOutside => " (not instrumented)",
    };
    let waits = edge
        .wait_quantile(0.95)
        .map(|wait| format!(", queue wait p95 {}", format_duration(wait)));
    let unanswered = edge
        .address
        .as_ref()
        .map(|_| format!(", {} unanswered", edge.client_only));
    format!(
        "- {} -> {}{connection}: {}, {} failed, p50 {}, p95 {}{}",
        quoted(&edge.client, MAX_NAME_BYTES),
        quoted(&edge.server, MAX_NAME_BYTES),
        pluralize(edge.calls, "call"),
        format_percent(edge.failed as f64 / edge.calls.max(1) as f64),
        format_duration(edge.duration_quantile(0.5)),
        format_duration(edge.duration_quantile(0.95)),
        [format_client_durations(edge), waits, unanswered]
            .into_iter()
            .flatten()
            .collect::<String>()
    )
}

/// Returns `None` if the caller waits about as long as the server works, to save space in the response.
fn format_client_durations(edge: &ServiceEdge) -> Option<String> {
    let p50 = edge.client_duration_quantile(0.5)?;
    let p95 = edge.client_duration_quantile(0.95)?;
    let exceeds = |client: f64, server: f64| {
        client > server * CLIENT_DURATION_FACTOR && client - server > MIN_CLIENT_EXCESS_NANOS
    };
    let differs = exceeds(p50, edge.duration_quantile(0.5)) || exceeds(p95, edge.duration_quantile(0.95));
    differs.then(|| {
        format!(
            " in the server, but the caller waits p50 {}, p95 {}",
            format_duration(p50),
            format_duration(p95)
        )
    })
}
