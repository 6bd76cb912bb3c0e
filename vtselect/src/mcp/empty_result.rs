//! Explains empty results. Without an explanation, a model would keep guessing or conclude that there is no problem.

use super::render::{self, MAX_NAME_BYTES, MAX_VALUE_BYTES, SECOND_NANOS, format_period, pluralize, quoted};
use super::report::{ToolError, ToolReport, ToolResult};
use super::selection::{ArgumentCondition, ToolSpanSelection, all_of, comparison, conjuncts, format_conjunct};
use super::tool_call::McpToolCall;
use super::tools::list_attributes::{self, count_attributes, top_values};
use crate::tempo::metrics::compile_metrics_filter;
use common_base::similar_names::closest_match;
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::query::{CompareOp, SpanFilter};
use serde_json::{Value, json};
use vtselect_findings::{count_spans_per_filter, newest_start};
use vtselect_traceql::ast::{
    FieldExpr, FieldOperator, SpansetExpr, TraceQlBody, TraceQlLiteral, TraceQlQuery, TraceQlStage,
};
use vtselect_traceql::attribute::{AttributeName, IntrinsicField, TraceQlAttribute};
use vtselect_traceql::{TraceQlType, parse, suggest_query};

/// Maximum number of conditions whose matches are counted, and of conditions without matches that are diagnosed.
const MAX_COUNTED_CONDITIONS: usize = 12;
const MAX_DIAGNOSED_CONDITIONS: usize = 3;
/// Maximum number of stored names or values to search for a "did you mean" suggestion.
const MAX_SUGGESTION_CANDIDATES: usize = 2_000;

/// Explains why a selection yields no result. `extra_conditions` come from other filters of the call. If the selection
/// does match spans, the report starts with `fallback_message`.
pub(super) fn explain(
    call: &McpToolCall,
    selection: &ToolSpanSelection,
    extra_conditions: Vec<ArgumentCondition>,
    fallback_message: &str,
) -> ToolResult {
    call.session.caveats().check_empty_result()?;
    let range = selection.range;
    let from_stages = stage_conditions(selection);
    let selection_filters = with_filters(selection.conditions.clone())?;
    let combined_filter = selection_filters
        .iter()
        .fold(SpanFilter::All, |combined, (_, filter)| combined.and(filter.clone()));
    let mut conditions = selection_filters;
    conditions.extend(with_filters(from_stages.into_iter().chain(extra_conditions).collect())?);
    conditions.truncate(MAX_COUNTED_CONDITIONS);
    let filters = [SpanFilter::All, combined_filter.clone()].into_iter();
    let filters: Vec<SpanFilter> = filters
        .chain(conditions.iter().map(|(_, filter)| filter.clone()))
        .collect();
    let counts = call.run_analysis(&SpanFilter::All, |reader| {
        count_spans_per_filter(reader, range, filters)
    })?;
    let (&[total, matching], counts) = counts.split_first_chunk().unwrap_or((&[0, 0], &[]));
    if total == 0 {
        return explain_empty_range(call, range);
    }
    let mut report = ToolReport::new(match matching {
        0 => format!(
            "Nothing found among the {} {}.",
            pluralize(total, "span"),
            format_period(range)
        ),
        _ => format!("{fallback_message} {}.", format_period(range)),
    });
    let mut corrections: Vec<(&ArgumentCondition, FieldExpr)> = Vec::new();
    let unmatched = conditions.iter().zip(counts).filter(|(_, count)| **count == 0);
    for ((condition, _), _) in unmatched.clone().take(MAX_DIAGNOSED_CONDITIONS) {
        // The diagnosis can fail if an attribute has too many values. The report is still valid without it.
        let (reason, suggestion) = diagnose_condition(call, range, &condition.field).unwrap_or_default();
        report.push_line(format!("No span has {}.{reason}", format_condition(condition)));
        corrections.extend(suggestion.map(|suggestion| (condition, suggestion)));
    }
    if let Some(changes) = corrected_arguments(call, &corrections) {
        return Err(call.suggest_correction(ToolError(report), changes));
    }
    if matching == 0 && unmatched.count() == 0 {
        report.push_line("Each condition matches some spans, but no span matches all of them:");
        let lines = conditions.iter().zip(counts);
        let lines = lines
            .map(|((condition, _), count)| format!("- {}: {}", format_condition(condition), pluralize(*count, "span")));
        report.push_list(lines, conditions.len(), 1_200);
    }
    if matching == 0 {
        // The spans may be rare, so extend the search to a day before the range and up to now. One day is cheap enough.
        let wider_range = TimeRange::new(UnixNanos(range.start.0.saturating_sub(NANOS_PER_DAY)), call.now);
        match call.run_analysis(&combined_filter, |reader| newest_start(reader, wider_range))? {
            Some(newest) => suggest_time_range(&mut report, call, range, newest, "matching span"),
            None => report.suggest_call(
                &list_attributes::TOOL,
                &ToolSpanSelection::all(range).to_arguments(Vec::new(), json!({})),
            ),
        }
    }
    Ok(report)
}

fn stage_conditions(selection: &ToolSpanSelection) -> Vec<ArgumentCondition> {
    let query = TraceQlQuery {
        body: TraceQlBody::Traces(selection.stages.clone()),
        hints: Vec::new(),
    };
    ArgumentCondition::from_query("where", &query)
}

/// Pairs conditions with their span filters, and drops those that cannot be counted without reading whole traces.
fn with_filters(conditions: Vec<ArgumentCondition>) -> Result<Vec<(ArgumentCondition, SpanFilter)>, ToolError> {
    let mut found = Vec::new();
    for condition in conditions {
        let filter = compile_metrics_filter(&condition.field)?;
        found.extend((!filter.needs_trace()).then_some((condition, filter)));
    }
    Ok(found)
}

fn format_condition(condition: &ArgumentCondition) -> String {
    match format_conjunct(&condition.field) {
        text if text.len() <= 2 * MAX_VALUE_BYTES => text,
        text => quoted(&text, MAX_VALUE_BYTES),
    }
}

fn explain_empty_range(call: &McpToolCall, range: TimeRange) -> ToolResult {
    let mut report = ToolReport::new(format!("There are no spans {}.", format_period(range)));
    let newest = |range| call.run_analysis(&SpanFilter::All, |reader| newest_start(reader, range));
    // Spans in the future come from a wrong clock, so use them only if there are no others.
    let past = newest(TimeRange::new(UnixNanos(0), call.now))?;
    match past.map_or_else(|| newest(TimeRange::ALL), |start| Ok(Some(start)))? {
        Some(start) => suggest_time_range(&mut report, call, range, start, "span"),
        None => report.push_line(format!(
            "Tenant {} has no spans at any time. The headers in the client's configuration select the tenant.",
            call.tenant
        )),
    }
    Ok(report)
}

fn suggest_time_range(
    report: &mut ToolReport,
    call: &McpToolCall,
    range: TimeRange,
    newest_start: UnixNanos,
    subject: &str,
) {
    let started = render::format_time(newest_start);
    let now = render::format_time(call.now);
    report.push_line(format!("The newest {subject} started at {started}. It is now {now}."));
    let end = newest_start.0.saturating_add(SECOND_NANOS);
    let start = end.saturating_sub((range.end.0 - range.start.0).max(SECOND_NANOS));
    let [start, end] = render::format_bounds(TimeRange::new(UnixNanos(start), UnixNanos(end)));
    report.suggest_call(
        call.tool,
        &call.arguments.with_overrides(json!({"start": start, "end": end})),
    );
}

/// Diagnoses a condition that no span matches. Returns an explanation, and the condition that was probably intended.
fn diagnose_condition(
    call: &McpToolCall,
    range: TimeRange,
    field: &FieldExpr,
) -> Result<(String, Option<FieldExpr>), ToolError> {
    let FieldExpr::Binary(operator, operands) = field else {
        return Ok(Default::default());
    };
    let (FieldExpr::Attribute(attribute), FieldExpr::Value(value)) = &**operands else {
        return Ok(Default::default());
    };
    if is_unknown_attribute(call, range, attribute)? {
        let Some(suggestion) = suggest_attribute(call, range, attribute)? else {
            return Ok((" No span has this attribute.".to_owned(), None));
        };
        let reason = format!(
            " No span has this attribute; did you mean {}?",
            render::format_attribute(&suggestion)
        );
        return Ok((reason, Some(comparison(suggestion, *operator, value.clone()))));
    }
    let is_equal = *operator == FieldOperator::Compare(CompareOp::Equal);
    if !is_equal || !matches!(attribute.static_type(), TraceQlType::Any | TraceQlType::Str) {
        return Ok(Default::default());
    }
    let (known, _) = top_values(
        call,
        &ToolSpanSelection::all(range),
        attribute,
        MAX_SUGGESTION_CANDIDATES,
    )?;
    let texts = known.iter().filter_map(|(value, _)| value.as_str());
    let known = known.iter().map(|(value, _)| value.clone());
    let suggestion = match value {
        TraceQlLiteral::Str(text) => known.clone().find(|known| known.to_text() == **text).or_else(|| {
            // Different digits are not a typo: version 1.3 is no correction of 1.2.
            let digits = |text: &str| text.replace(|ch: char| !ch.is_ascii_digit(), "");
            closest_match(text, texts)
                .filter(|known| digits(text).is_empty() || digits(text) == digits(known))
                .map(AttrValue::from)
        }),
        // Some applications send numbers as strings.
        other => known.clone().find(|known| known.to_text() == other.to_string()),
    };
    let constant = suggestion
        .as_ref()
        .and_then(to_constant)
        .filter(|suggestion| suggestion != value);
    let display = |value: AttrValue| render::format_value(&value, MAX_NAME_BYTES);
    Ok(match (suggestion, constant) {
        (Some(suggestion), Some(constant)) => {
            let field = comparison(attribute.clone(), *operator, constant);
            (format!(" Did you mean {}?", display(suggestion)), Some(field))
        }
        _ => {
            let frequent: Vec<String> = known.take(5).map(display).collect();
            let reason = (!frequent.is_empty()).then(|| format!(" Its most frequent values: {}.", frequent.join(", ")));
            (reason.unwrap_or_default(), None)
        }
    })
}

fn to_constant(value: &AttrValue) -> Option<TraceQlLiteral> {
    match value {
        AttrValue::Str(text) => Some(TraceQlLiteral::Str(text.clone())),
        AttrValue::Int(number) => Some(TraceQlLiteral::Int(*number)),
        AttrValue::Bool(value) => Some(TraceQlLiteral::Bool(*value)),
        _ => None,
    }
}

/// True if `attribute` is a keyed attribute that no span in `range` has.
pub(super) fn is_unknown_attribute(
    call: &McpToolCall,
    range: TimeRange,
    attribute: &TraceQlAttribute,
) -> Result<bool, ToolError> {
    if !matches!(attribute.name, AttributeName::Key(..)) || attribute.on_parent {
        return Ok(false);
    }
    let exists = comparison(
        attribute.clone(),
        FieldOperator::Compare(CompareOp::NotEqual),
        TraceQlLiteral::Nil,
    );
    let found = call.run_analysis(&compile_metrics_filter(&exists)?, |reader| newest_start(reader, range))?;
    Ok(found.is_none())
}

/// Returns the stored attribute or intrinsic field, in any scope, whose name is closest to that of `unknown`.
pub(super) fn suggest_attribute(
    call: &McpToolCall,
    range: TimeRange,
    unknown: &TraceQlAttribute,
) -> Result<Option<TraceQlAttribute>, ToolError> {
    let stored = count_attributes(call, range, SpanFilter::All)?
        .into_iter()
        .map(|(name, _)| name);
    let fields = IntrinsicField::suggested_names().filter(|name| !name.contains(':'));
    let known = stored
        .take(MAX_SUGGESTION_CANDIDATES)
        .chain(fields.filter_map(TraceQlAttribute::intrinsic));
    let known = Vec::from_iter(known);
    let key = closest_match(&unknown.key(), known.iter().map(|known| known.key().to_string()));
    Ok(known.into_iter().find(|known| key.as_deref() == Some(&*known.key())))
}

/// Returns the changed arguments of the call, with the corrected conditions substituted.
fn corrected_arguments(call: &McpToolCall, corrections: &[(&ArgumentCondition, FieldExpr)]) -> Option<Value> {
    let correct = |field: FieldExpr| {
        let found = corrections.iter().find(|(condition, _)| condition.field == field);
        found.map_or(field, |(_, replacement)| replacement.clone())
    };
    let mut changes = json!({});
    for (condition, field) in corrections {
        changes[condition.argument] = match (condition.argument, field) {
            ("service" | "operation", FieldExpr::Binary(_, operands)) => match &operands.1 {
                FieldExpr::Value(TraceQlLiteral::Str(text)) => text.to_string(),
                _ => return None,
            },
            (argument, _) => {
                let query = parse(call.arguments.string(argument)?).ok()?;
                let query = query.map_conditions(&|field| all_of(conjuncts(field).into_iter().map(correct).collect()));
                // An intrinsic field that replaces an attribute may need its value in another form, as in
                // `status = error`.
                let text = format_query(&query);
                parse(&text).map_or_else(|_| suggest_query(&text), |_| Some(text.clone()))?
            }
        }
        .into();
    }
    (!corrections.is_empty()).then_some(changes)
}

fn format_query(query: &TraceQlQuery) -> String {
    match &query.body {
        TraceQlBody::Traces(stages) if query.hints.is_empty() => match stages.as_slice() {
            [TraceQlStage::Spans(SpansetExpr::Filter(field))] => {
                let conditions: Vec<String> = conjuncts(field).iter().map(format_conjunct).collect();
                format!("{{ {} }}", conditions.join(" && "))
            }
            _ => query.to_string(),
        },
        _ => query.to_string(),
    }
}
