//! The `find_traces` tool. Lists example traces, one per line.

use super::explain_trace;
use crate::mcp::empty_result;
use crate::mcp::render::{format_duration, format_period, format_service_and_name, format_time, pluralize};
use crate::mcp::report::{ToolError, ToolReport, ToolResult};
use crate::mcp::selection::ToolSpanSelection;
use crate::mcp::tool::{END, McpTool, OPERATION, SERVICE, START, ToolParameter, ToolParameterType};
use crate::mcp::tool_call::McpToolCall;
use crate::tempo::find_trace_summaries;
use common_model::value::AttrValue;
use common_plan::contract::PlanHints;
use common_plan::query::regexp::{self, FilterRegexp};
use common_plan::query::text_filter::TextFilter;
use common_plan::query::traces::{SummariesQuery, TraceSummary};
use common_plan::query::{Column, FieldSearch, SpanFilter, TraceOrder};
use vtselect_runner::query::ResultKind;
use vtselect_traceql::ast::{TraceQlBody, TraceQlLiteral, TraceQlQuery};

pub(in crate::mcp) static TOOL: McpTool = McpTool {
    name: "find_traces",
    description: "Finds example traces with a span that matches all conditions, one line each.",
    parameters: &[
        SERVICE,
        OPERATION,
        ToolParameter::new("text", ToolParameterType::String, "In any field"),
        ToolParameter::new("failed", ToolParameterType::Boolean, ""),
        ToolParameter::new("slower_than", ToolParameterType::String, "500ms"),
        ToolParameter::new(
            "where",
            ToolParameterType::String,
            "TraceQL search: { span.user.id = \"7\" } >> { derived:outcome = \"failed\" }",
        ),
        ToolParameter::new("order", ToolParameterType::Choice(&["newest", "slowest"]), ""),
        ToolParameter::new("limit", ToolParameterType::Integer(1, 30), "Default: 10"),
        START,
        END,
    ],
    max_response_bytes: 4_000,
    result_kind: ResultKind::Traces,
    run,
};

fn run(call: &McpToolCall) -> ToolResult {
    let selection = ToolSpanSelection::from_call(call)?;
    let order_hint = selection.hints.iter().find_map(|hint| match &hint.value {
        TraceQlLiteral::Str(order) if hint.name == "order" => Some(&**order),
        _ => None,
    });
    let (order, order_name) = match call.arguments.string("order").or(order_hint) {
        Some("slowest") => (TraceOrder::Slowest, "slowest"),
        _ => (TraceOrder::Newest, "newest"),
    };
    let limit = call.arguments.number("limit").unwrap_or(10);
    let query = TraceQlQuery {
        body: TraceQlBody::Traces(selection.pipeline()),
        hints: selection.hints.clone(),
    };
    // Request one extra trace to detect whether there are more.
    let summaries_query = SummariesQuery::new(limit + 1, order, 1, vec![Column::service().into()]).counting_failures();
    let scope = (call.tenant, selection.range);
    let text = call.arguments.string("text");
    let mut found = call.block_on(find_trace_summaries(
        call.session.clone(),
        scope,
        query,
        text.map_or(Ok(SpanFilter::All), any_field_contains)?,
        summaries_query,
        PlanHints::for_search(true),
    ))?;
    let Some(example) = found.first().map(|trace| trace.trace_id) else {
        let message = text.map_or("No traces found", |_| "No traces with this text found");
        return empty_result::explain(call, &selection, Vec::new(), message);
    };
    let period = format_period(selection.range);
    let mut report = ToolReport::new(if found.len() > limit {
        format!(
            "The {order_name} {} {period}; there are more:",
            pluralize(limit, "trace")
        )
    } else {
        format!("{} {period}, the {order_name} first:", pluralize(found.len(), "trace"))
    });
    found.truncate(limit);
    report.push_list(found.iter().map(format_trace_line), found.len(), 3_700);
    report.suggest_call(&explain_trace::TOOL, &explain_trace::arguments(example));
    Ok(report)
}

/// Ignores case, like the text search of the web UI.
fn any_field_contains(text: &str) -> Result<SpanFilter, ToolError> {
    let pattern = FilterRegexp::unanchored(&format!("(?i){}", regexp::escape(text)));
    let pattern = pattern.map_err(|_| ToolError::new("text is too long. Search for a part of it."))?;
    let search = FieldSearch::everywhere(TextFilter::from_regexp(&pattern));
    Ok(SpanFilter::AnyField(search.into()))
}

fn format_trace_line(trace: &TraceSummary) -> String {
    let root = trace
        .root
        .as_ref()
        .map(|root| format_service_and_name(&root.service, &root.name));
    let root = root.unwrap_or_else(|| "(root not stored)".to_owned());
    let counts = trace.counts();
    let failed = match counts.errors {
        0 => String::new(),
        failed => format!(", {failed} failed"),
    };
    let matched = trace.sets.first().and_then(|set| set.spans.first()).and_then(|span| {
        let service = span.values.first()?.as_ref().map(AttrValue::to_text);
        let operation = format_service_and_name(&service.unwrap_or_default(), &span.name);
        (operation != root).then(|| format!("; matched {operation} {}", format_duration(span.duration as f64)))
    });
    let elapsed = format_duration(trace.end.0.saturating_sub(trace.start.0) as f64);
    let start = format_time(trace.start);
    let spans = pluralize(counts.spans, "span");
    format!(
        "{} {start} {root} {elapsed}, {spans}{failed}{}",
        trace.trace_id,
        matched.unwrap_or_default()
    )
}
