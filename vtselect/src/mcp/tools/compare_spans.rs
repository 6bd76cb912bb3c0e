//! The `compare_spans` tool. Reports what distinguishes the selected spans from the rest: their own attribute values,
//! values elsewhere in their traces, and where their traces spend time.

use super::explain_trace;
use crate::mcp::empty_result;
use crate::mcp::render::{
    self, MAX_NAME_BYTES, format_duration, format_number, format_percent, format_period, format_service_and_name,
    pluralize, quoted,
};
use crate::mcp::report::{ToolError, ToolReport, ToolResult};
use crate::mcp::selection::ToolSpanSelection;
use crate::mcp::tool::{END, McpTool, OPERATION, SERVICE, START, ToolParameter, ToolParameterType, WHERE};
use crate::mcp::tool_call::McpToolCall;
use crate::tempo::metrics::column_to_attribute;
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{Column, Predicate, SpanFilter, TraceOrder};
use serde_json::json;
use vtselect_findings::{
    OverrepresentedValue, SelectionPreset, SpanDifferences, TimeBreakdownQuery, TraceValueDifference,
};
use vtselect_runner::query::ResultKind;

pub(in crate::mcp) static TOOL: McpTool = McpTool {
    name: "compare_spans",
    description: "Why are some spans slow or failing? Lists attribute values (version, host, customer …) that are more frequent in the \
     selected spans and their traces than in the rest, and where those traces spend more time.",
    parameters: &[
        ToolParameter::new(
            "select",
            ToolParameterType::String,
            "failed, slow (the slowest 5% of each operation), or a filter: { duration > 2s }",
        )
        .required(),
        SERVICE,
        OPERATION,
        WHERE,
        START,
        END,
    ],
    max_response_bytes: 3_000,
    result_kind: ResultKind::Numbers,
    run,
};

const MAX_REPORTED_FIELDS: usize = 8;
/// An operation is reported if its time exceeds the baseline by this fraction of the trace duration.
const MIN_EXTRA_TIME_FRACTION: f64 = 0.05;

/// The spans in the scope of a call, and the selected subset that is compared with the rest.
struct SelectionComparison<'a> {
    call: &'a McpToolCall,
    range: TimeRange,
    scope: SpanFilter,
    selected: SpanFilter,
}

fn run(call: &McpToolCall) -> ToolResult {
    let selection = ToolSpanSelection::from_call(call)?;
    let range = selection.range;
    let scope = selection.filter()?;
    let keyword = call
        .arguments
        .string("select")
        .unwrap_or_default()
        .trim()
        .to_lowercase();
    let by_keyword = match keyword.as_str() {
        "failed" | "failing" | "error" | "errors" => Some(SelectionPreset::Failed),
        "slow" | "slowest" => Some(SelectionPreset::Slow),
        _ => None,
    };
    let mut by_filter = ToolSpanSelection::all(range);
    let selected = match &by_keyword {
        Some(keyword) => call.run_analysis(&scope, |reader| keyword.filter(reader, range))?,
        None => {
            by_filter = by_filter
                .with_filter_argument(call, "select")
                .map_err(add_keyword_hint)?;
            by_filter.filter()?
        }
    };
    let mut found = call.run_analysis(&scope, |reader| {
        vtselect_findings::span_differences(reader, range, &selected)
    })?;
    if found.spans.selection == 0 {
        let reason = match by_keyword {
            Some(SelectionPreset::Failed) => "failed",
            Some(SelectionPreset::Slow) => {
                "is slow for its operation (only operations with at least 20 spans are evaluated)"
            }
            None => "is selected",
        };
        let message = format!("None of the {} {reason}", pluralize(found.spans.rest, "span"));
        return empty_result::explain(call, &selection, by_filter.conditions, &message);
    }
    if by_keyword.is_none() {
        // It is not informative that the spans have the values they were selected by.
        selected.for_each_column(&mut |filtered| found.fields.retain(|(column, _)| column != filtered));
    }
    let comparison = SelectionComparison {
        call,
        range,
        scope,
        selected,
    };
    let mut report = comparison.report_span_values(&found);
    comparison.report_trace_values(&mut report)?;
    if !matches!(by_keyword, Some(SelectionPreset::Failed)) {
        comparison.report_time_breakdown(&mut report)?;
    }
    comparison.suggest_next_calls(&mut report, &found)?;
    Ok(report)
}

fn add_keyword_hint(mut error: ToolError) -> ToolError {
    error.0.push_line("select must be failed, slow, or a filter.");
    error
}

impl SelectionComparison<'_> {
    fn report_span_values(&self, found: &SpanDifferences) -> ToolReport {
        let selected = pluralize(found.spans.selection, "selected span");
        let rest = found.spans.rest;
        let period = format_period(self.range);
        let mut report = ToolReport::new(match (found.fields.is_empty(), rest) {
            (_, 0) => format!("There are {selected} and no others to compare them with {period}."),
            (true, _) => format!(
                "No attribute value significantly distinguishes the {selected} from the {rest} others {period}."
            ),
            (false, _) => format!("More frequent among the {selected} than among the {rest} others {period}:"),
        });
        let lines = found
            .fields
            .iter()
            .take(MAX_REPORTED_FIELDS)
            .map(|(column, values)| format_field(column, values));
        report.push_list(lines, found.fields.len(), 1_300);
        if found.huge_traces > 0 {
            let traces = pluralize(found.huge_traces, "trace");
            report.push_line(format!(
                "Excluded: {traces} with far more of these spans than other traces."
            ));
        }
        report
    }

    fn report_trace_values(&self, report: &mut ToolReport) -> Result<(), QueryError> {
        let found = self.call.run_analysis(&self.scope, |reader| {
            vtselect_findings::trace_differences(reader, self.range, &self.selected)
        })?;
        if !found.values.is_empty() {
            let selected = pluralize(found.selected, "trace");
            let rest = found.rest;
            report.push_line(format!(
                "In other spans of their traces (a sample of {selected} vs. {rest}):"
            ));
            report.push_list(
                found.values.iter().take(4).map(format_trace_value),
                found.values.len(),
                650,
            );
        }
        Ok(())
    }

    fn report_time_breakdown(&self, report: &mut ToolReport) -> Result<(), QueryError> {
        let call = self.call;
        let query = TimeBreakdownQuery {
            range: self.range,
            selection: self.selected.clone(),
            order: TraceOrder::Newest,
            analyze: &|ids: &[TraceId]| call.block_on(call.trace_reader().analyzed_traces(ids, Vec::new())),
        };
        let mut found = call.run_analysis(&self.scope, |reader| vtselect_findings::break_down_time(reader, &query))?;
        let min_extra_time = found.time * MIN_EXTRA_TIME_FRACTION;
        found
            .operations
            .retain(|spent| spent.current.time - spent.baseline.time > min_extra_time);
        if found.baseline_traces == 0 || found.operations.is_empty() {
            return Ok(());
        }
        let traces = pluralize(found.traces, "trace");
        let time = format_duration(found.time);
        let baseline = if found.is_baseline_earlier {
            "earlier"
        } else {
            "unselected"
        };
        report.push_line(format!(
            "Time breakdown (mean of {traces} of {time}, vs. {} {baseline}):",
            found.baseline_traces
        ));
        let lines = found.operations.iter().take(3).map(|spent| {
            let [now, baseline] = [spent.current, spent.baseline].map(|timing| {
                format!(
                    "{} (calls: {})",
                    format_duration(timing.time),
                    format_number(timing.calls)
                )
            });
            format!(
                "- {}: {now}, vs. {baseline}",
                format_service_and_name(&spent.service, &spent.name)
            )
        });
        report.push_list(lines, found.operations.len(), 550);
        Ok(())
    }

    /// Suggests explaining an example trace, preferably one with the most distinguishing value.
    fn suggest_next_calls(&self, report: &mut ToolReport, found: &SpanDifferences) -> Result<(), QueryError> {
        let call = self.call;
        let range = self.range;
        let first = found
            .fields
            .first()
            .and_then(|(column, values)| Some((column, values.first()?)));
        let distinguishing =
            first.map(|(column, frequent)| SpanFilter::Test(column.clone(), Predicate::Is(frequent.value.clone())));
        for filter in distinguishing.into_iter().chain([SpanFilter::All]) {
            let filter = self.selected.clone().and(filter);
            if let Some(example) = call.run_analysis(&self.scope, |reader| {
                vtselect_findings::find_example(reader, range, filter)
            })? {
                report.suggest_call(
                    &explain_trace::TOOL,
                    &explain_trace::arguments_since(example.trace, range.start),
                );
                break;
            }
        }
        if found.spans.rest == 0 {
            let earlier = UnixNanos(range.start.0.saturating_sub(range.end.0 - range.start.0));
            report.suggest_call(
                &TOOL,
                &call
                    .arguments
                    .with_overrides(json!({"start": render::format_time(earlier)})),
            );
        }
        Ok(())
    }
}

fn format_field(column: &Column, values: &[OverrepresentedValue]) -> String {
    let format_entry = |frequent: &OverrepresentedValue| {
        let selected = format_percent(frequent.selected.fraction());
        let rest = format_percent(frequent.rest.fraction());
        format!(
            "{}: {selected} vs. {rest}",
            render::format_value(&frequent.value, MAX_NAME_BYTES)
        )
    };
    let values: Vec<String> = values.iter().map(format_entry).collect();
    format!(
        "- {} = {}",
        render::format_attribute(&column_to_attribute(column)),
        values.join("; ")
    )
}

fn format_trace_value(found: &TraceValueDifference) -> String {
    let also = match found.more_services {
        0 => String::new(),
        also => format!(" and {also} more"),
    };
    format!(
        "- in {}{also}, {} = {}: {} vs. {}",
        quoted(&found.service, MAX_NAME_BYTES),
        render::format_attribute(&column_to_attribute(&found.value.column)),
        render::format_value(&found.value.value, MAX_NAME_BYTES),
        format_percent(found.selected.fraction()),
        format_percent(found.rest.fraction())
    )
}
