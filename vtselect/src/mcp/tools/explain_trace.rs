//! The `explain_trace` tool. Reports the likely causes, time breakdown, failures and repeated calls of one trace.

use super::{find_traces, read_spans};
use crate::mcp::render::{
    self, MAX_NAME_BYTES, MAX_VALUE_BYTES, format_percent, format_service_and_name, format_time, pluralize, quoted,
};
use crate::mcp::report::{ToolError, ToolReport, ToolResult};
use crate::mcp::tool::{McpTool, TRACE_ID, ToolParameter, ToolParameterType};
use crate::mcp::tool_call::McpToolCall;
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::span::parents::ParentRef;
use common_model::time::UnixNanos;
use common_model::value::find_path;
use common_plan::contract::QueryError;
use common_plan::query::derived::{self, Outcome};
use common_plan::schedule::maybe_yield;
use hashbrown::{HashMap, HashSet};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::sync::Arc;
use vtselect_findings::trace::{
    AnalyzedTrace, QueueCounterpart, QueueWait, RepeatedCallGroup, TraceCause, TraceCauseReason, TraceDiagnosis,
    host_of,
};
use vtselect_runner::query::ResultKind;

pub(in crate::mcp) static TOOL: McpTool = McpTool {
    name: "explain_trace",
    description: "Explains one trace of any size: its time breakdown against the baseline, the first error, and repeated calls. Use it \
     instead of reading spans.",
    parameters: &[
        TRACE_ID,
        ToolParameter::new(
            "usual_before",
            ToolParameterType::String,
            "Incident start: the hour before it is the baseline. Default: the trace's start",
        ),
    ],
    max_response_bytes: 5_000,
    result_kind: ResultKind::Traces,
    run,
};

/// Maximum number of operations listed for the critical path.
const MAX_CRITICAL_PATH_OPERATIONS: usize = 10;

/// Some or all spans of one operation in a trace.
struct OperationGroup {
    /// Index of the span with the largest weight.
    heaviest_span: usize,
    span_count: usize,
    weight: i64,
}

pub(super) fn arguments(trace: TraceId) -> Value {
    json!({"trace_id": trace.to_string()})
}

/// Returns the arguments for a trace from an incident that began at `since`.
pub(super) fn arguments_since(trace: TraceId, since: UnixNanos) -> Value {
    json!({"trace_id": trace.to_string(), "usual_before": format_time(since)})
}

pub(super) fn trace_id_argument(call: &McpToolCall) -> Result<TraceId, ToolError> {
    Ok(call.arguments.ids("trace_id")?.pop().unwrap_or_default())
}

pub(super) fn trace_not_found(call: &McpToolCall, id: TraceId) -> ToolError {
    if let Err(error) = call.session.caveats().check_not_found() {
        return error.into();
    }
    let downsampling_note = call.block_on(call.session.explain_missing_trace(id));
    let downsampling_note = downsampling_note
        .map(|reason| format!(" Also, {reason}."))
        .unwrap_or_default();
    let tool_error = ToolError::new(format!(
        "Tenant {} has no trace {id}. It may belong to another tenant, be unsampled, not have been sent yet, or be past \
         retention.{downsampling_note}",
        call.tenant
    ));
    tool_error.with_suggestion(&find_traces::TOOL, &json!({}))
}

fn run(call: &McpToolCall) -> ToolResult {
    let id = trace_id_argument(call)?;
    call.session.open_traces(&[id]);
    let since = call.arguments.time("usual_before", call.now)?;
    let trace = call.block_on(call.trace_reader().detailed_trace(id))?;
    let trace = trace.ok_or_else(|| trace_not_found(call, id))?;
    let (analysis, baseline_end) = compare_with_baseline(call, trace, since)?;
    call.session.caveats().mark_partial_if_truncated();
    let trace = &*analysis.trace;
    let critical_path = group_by_operation(trace, |span| Some(trace.path.time[span]).filter(|time| *time > 0))?;
    let mut headlines: Vec<(usize, String)> = analysis
        .causes
        .iter()
        .map(|found| (found.span, format_cause(trace, found)))
        .collect();
    if analysis
        .causes
        .iter()
        .all(|cause| cause.reason == TraceCauseReason::Failed)
    {
        headlines.extend(
            critical_path
                .first()
                .map(|heaviest| (heaviest.heaviest_span, format_top_operation(&analysis, heaviest))),
        );
    }
    let mut span_ids: Vec<SpanId> = headlines
        .iter()
        .map(|(span, _)| trace.outline.spans[*span].id)
        .collect();
    let spans = call.block_on(call.trace_reader().spans_by_id(id, &span_ids))?;
    let mut report = ToolReport::default();
    for (index, headline) in headlines {
        report.push_line(headline);
        let outline = &trace.outline.spans[index];
        let span = spans
            .iter()
            .find(|span| (span.span_id, span.kind) == (outline.id, outline.kind));
        if let Some(details) = span.map(format_span_details).filter(|details| !details.is_empty()) {
            report.push_line(format!("   {details}"));
        }
    }
    report.push_line(format_overview(trace));
    if !analysis.medians.is_empty() {
        report.push_line(format!(
            "Baseline (usually): the median of the hour before {}.",
            format_time(baseline_end)
        ));
    }
    report_critical_path(&mut report, &analysis, &critical_path);
    report_failures(&mut report, trace)?;
    report_other_observations(&mut report, &analysis);
    span_ids.push(trace.outline.spans[trace.root].id);
    let mut seen = HashSet::new();
    span_ids.retain(|id| seen.insert(*id));
    report.suggest_call(&read_spans::TOOL, &read_spans::arguments(id, &span_ids));
    Ok(report)
}

/// Compares the trace with a baseline: the hour before `since` or, if that has too few spans, the hour before the
/// trace. Also returns the end of the hour that was used.
fn compare_with_baseline(
    call: &McpToolCall,
    trace: AnalyzedTrace,
    since: Option<UnixNanos>,
) -> Result<(TraceDiagnosis, UnixNanos), QueryError> {
    let origin = trace.outline.origin;
    let trace = Arc::new(trace);
    let compare_before = |before| {
        Ok::<_, QueryError>((
            call.block_on(call.trace_reader().diagnose_with_baseline_before(trace.clone(), before))?,
            before,
        ))
    };
    match since.map(compare_before).transpose()? {
        Some((analysis, since)) if !analysis.medians.is_empty() => Ok((analysis, since)),
        _ => compare_before(origin),
    }
}

/// Groups the spans that have a weight by operation, heaviest group first.
fn group_by_operation(
    trace: &AnalyzedTrace,
    weight_of: impl Fn(usize) -> Option<i64>,
) -> Result<Vec<OperationGroup>, QueryError> {
    let mut groups: HashMap<(u32, u32), OperationGroup> = HashMap::new();
    for span in 0..trace.outline.spans.len() {
        if span % 1024 == 0 {
            maybe_yield()?;
        }
        let Some(weight) = weight_of(span) else { continue };
        let group = groups
            .entry(trace.outline.operation_key(span))
            .or_insert(OperationGroup {
                heaviest_span: span,
                span_count: 0,
                weight: 0,
            });
        group.span_count += 1;
        group.weight = group.weight.saturating_add(weight);
        if Some(weight) > weight_of(group.heaviest_span) {
            group.heaviest_span = span;
        }
    }
    let mut groups: Vec<OperationGroup> = groups.into_values().collect();
    groups.sort_unstable_by_key(|group| (Reverse(group.weight), group.heaviest_span));
    Ok(groups)
}

fn format_nanos(nanos: i64) -> String {
    render::format_duration(nanos as f64)
}

fn format_span_operation(trace: &AnalyzedTrace, span: usize) -> String {
    format_service_and_name(trace.outline.service(span), trace.outline.name(span))
}

fn format_trace_share(trace: &AnalyzedTrace, nanos: i64) -> String {
    format_percent(nanos as f64 / trace.duration().max(1) as f64)
}

fn format_cause(trace: &AnalyzedTrace, cause: &TraceCause) -> String {
    let span = &trace.outline.spans[cause.span];
    let operation = format_span_operation(trace, cause.span);
    let elapsed = format_nanos(span.duration);
    let description = match &cause.reason {
        TraceCauseReason::Slow { baseline } => {
            let outside = format_time_outside_server(trace, cause.span).unwrap_or_default();
            format!(
                "Slow: {operation} took {elapsed}, usually {}{outside}",
                format_nanos(*baseline)
            )
        }
        TraceCauseReason::Repeated {
            group_index: repeats,
            baseline,
            ..
        } => {
            let baseline = baseline.map_or_else(String::new, |baseline| format!(", usually {baseline} times"));
            format!("Repeated: {}{baseline}", format_repeats(&trace.call_groups[*repeats]))
        }
        TraceCauseReason::Waited(wait) => format!("Waited: {}", format_wait(wait)),
        TraceCauseReason::Failed if span.outcome == Outcome::Refused => {
            return format!("Refused by: {operation} after {elapsed} (span {}).", span.id);
        }
        TraceCauseReason::Failed => return format!("First failure: {operation} after {elapsed} (span {}).", span.id),
    };
    let failed = if cause.is_first_failure {
        " It is also the first failure."
    } else {
        ""
    };
    format!("{description} (span {}).{failed}", span.id)
}

/// Returns `None` unless most of a call passed outside its server span.
fn format_time_outside_server(trace: &AnalyzedTrace, client: usize) -> Option<String> {
    let (server, outside) = trace.time_outside_server(client)?;
    (outside > trace.outline.spans[server].duration).then(|| {
        let service = quoted(trace.outline.service(server), MAX_NAME_BYTES);
        format!("; {} of it passed outside the server {service}", format_nanos(outside))
    })
}

fn format_top_operation(analysis: &TraceDiagnosis, heaviest: &OperationGroup) -> String {
    let trace = &*analysis.trace;
    let verdict = if analysis.medians.is_empty() {
        "Too few earlier spans for a baseline."
    } else {
        "No duration is anomalous."
    };
    format!(
        "Most time goes to {}: {}, {} of the trace (span {}). {verdict}",
        format_span_operation(trace, heaviest.heaviest_span),
        format_nanos(heaviest.weight),
        format_trace_share(trace, heaviest.weight),
        trace.outline.spans[heaviest.heaviest_span].id
    )
}

fn format_repeats(repeats: &RepeatedCallGroup) -> String {
    let mode = if repeats.is_sequential {
        "sequentially"
    } else {
        "concurrently"
    };
    let name = repeats.operation.as_ref().unwrap_or(&repeats.name);
    let operation = format_service_and_name(&repeats.service, name);
    let total = format_nanos(repeats.total);
    format!("{operation} {} times {mode}, {total} in total", repeats.members.len())
}

fn format_wait(wait: &QueueWait) -> String {
    let baseline = wait
        .baseline
        .map_or_else(String::new, |baseline| format!(", usually {}", format_nanos(baseline)));
    let other = match wait.other_end {
        QueueCounterpart::Parent => String::new(),
        QueueCounterpart::Producer(trace, _) => format!(", sent in trace {trace}"),
        QueueCounterpart::Consumer(trace, _) => format!(", consumed in trace {trace}"),
    };
    let consumer = format_service_and_name(&wait.consumer.0, &wait.consumer.1);
    let waited = format_nanos(wait.waited);
    format!("a message for {consumer} waited {waited} in its queue{baseline}{other}")
}

fn format_span_details(span: &Span) -> String {
    let error = derived::error(span).or_else(|| derived::exception(span));
    let message = Some(span.status_message.to_string())
        .filter(|message| !error.as_deref().unwrap_or_default().contains(message.as_str()));
    let status = derived::http_status(span).filter(|_| error.is_none());
    let texts = [
        ("error", error),
        ("statusMessage", message),
        ("statement", derived::statement(span)),
        ("peer", derived::peer(span)),
    ];
    let mut details: Vec<String> = texts
        .into_iter()
        .filter_map(|(key, text)| Some(format!("{key} = {}", quoted(&text?, MAX_VALUE_BYTES))))
        .collect();
    details.extend(status.map(|status| format!("HTTP status {status}")));
    if let Some(version) = find_path(&span.resource.attributes, "service.version") {
        let version = render::format_value(version, MAX_VALUE_BYTES);
        details.push(format!("resource.service.version = {version}"));
    }
    details.truncate(4);
    details.extend(host_of(span).map(|host| format!("on host {}", quoted(&host, MAX_NAME_BYTES))));
    details.join(", ")
}

fn format_overview(trace: &AnalyzedTrace) -> String {
    let outline = &trace.outline;
    let root = &trace.outline.spans[trace.root];
    let services: HashSet<u32> = outline.spans.iter().map(|span| span.service).collect();
    format!(
        "The trace: {} at {} took {} and {}. {} in {}, {} failed.",
        format_span_operation(trace, trace.root),
        format_time(outline.origin),
        format_nanos(root.duration),
        match root.outcome {
            Outcome::Failed => "failed",
            Outcome::Refused => "was refused",
            Outcome::Ok => "did not fail",
        },
        pluralize(outline.spans.len(), "span"),
        pluralize(services.len(), "service"),
        outline.spans.iter().filter(|span| span.is_failed()).count()
    )
}

fn report_critical_path(report: &mut ToolReport, analysis: &TraceDiagnosis, critical_path: &[OperationGroup]) {
    let trace = &*analysis.trace;
    if critical_path.is_empty() {
        return;
    }
    report.push_line("Critical path, by self time:");
    let lines = critical_path.iter().take(MAX_CRITICAL_PATH_OPERATIONS).map(|group| {
        let span = &trace.outline.spans[group.heaviest_span];
        let baseline = analysis.medians.get(&trace.outline.operation_key(group.heaviest_span));
        let baseline = baseline.map_or_else(String::new, |baseline| format!(", usually {}", format_nanos(*baseline)));
        let calls = if group.span_count > 1 {
            format!(" in {} calls", group.span_count)
        } else {
            String::new()
        };
        format!(
            "- {} ({}) {}{calls}; span {} took {}{baseline}",
            format_nanos(group.weight),
            format_trace_share(trace, group.weight),
            format_span_operation(trace, group.heaviest_span),
            span.id,
            format_nanos(span.duration)
        )
    });
    report.push_list(lines, critical_path.len(), 1_500);
}

fn report_failures(report: &mut ToolReport, trace: &AnalyzedTrace) -> Result<(), QueryError> {
    let failed = group_by_operation(trace, |span| trace.outline.spans[span].is_failed().then_some(1))?;
    if failed.iter().map(|group| group.span_count).sum::<usize>() > 1 {
        report.push_line("Failed:");
        let lines = failed.iter().take(6).map(|group| {
            let id = trace.outline.spans[group.heaviest_span].id;
            format!(
                "- {}x {} (span {id})",
                group.span_count,
                format_span_operation(trace, group.heaviest_span)
            )
        });
        report.push_list(lines, failed.len(), 600);
    }
    Ok(())
}

/// Reports repeated calls and queue waits that are not among the causes, and caveats that could mislead: missing
/// parents and clock skew.
fn report_other_observations(report: &mut ToolReport, analysis: &TraceDiagnosis) {
    let trace = &*analysis.trace;
    let is_reported = |span: usize| {
        analysis
            .causes
            .iter()
            .any(|cause| cause.span == span && cause.reason != TraceCauseReason::Failed)
    };
    let mut repeats: Vec<&RepeatedCallGroup> = trace
        .call_groups
        .iter()
        .filter(|group| !is_reported(group.members[0]))
        .collect();
    repeats.sort_by_key(|repeats| Reverse(repeats.total));
    let lines = repeats
        .iter()
        .take(3)
        .map(|group| format!("Repeated: {}.", format_repeats(group)));
    report.push_list(lines, repeats.len(), 500);
    if let Some(wait) = analysis.waits.first().filter(|wait| !is_reported(wait.span)) {
        report.push_line(format!("Longest wait: {}.", format_wait(wait)));
    }
    let orphans = trace
        .outline
        .spans
        .iter()
        .filter(|span| span.parent == ParentRef::Missing);
    if let orphans @ 1.. = orphans.count() {
        let orphans = pluralize(orphans, "span");
        report.push_line(format!("The trace is incomplete: {orphans} without a stored parent."));
    }
    if let Some(shift) = trace
        .clock_shifts
        .iter()
        .max_by_key(|shift| shift.max_shift.unsigned_abs())
    {
        let service = quoted(&shift.service, MAX_NAME_BYTES);
        let offset = format_nanos(shift.max_shift);
        report.push_line(format!(
            "Clock skew: spans of {service} were shifted by up to {offset}."
        ));
    }
}
