//! Converts search results to Tempo's messages.

use super::message::any_value::Value;
use super::message::{
    AnyValue, KeyValue, MetadataMetrics, SearchMetrics, ServiceStats, Span, SpanSet, TraceSearchMetadata,
};
use common_model::span::{SpanKind, StatusCode};
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{Caveat, CaveatReason, QueryCaveats};
use common_plan::query::ScanStats;
use common_plan::query::traces::{MatchedSpan, MatchedSpanSet, TraceSummary};
use vtselect_go_formats::duration;
use vtselect_traceql::plan::TraceQlSearch;
use vtselect_traceql::{TraceQlType, kind_name, status_name};

/// Placeholder name of a trace whose root span has not arrived yet. Grafana recognizes this string.
const MISSING_ROOT_NAME: &str = "<root span not yet received>";

const NANOS_PER_MILLI: u64 = 1_000_000;

/// Key in `additional_metrics` that marks a response as partial because some data was unreachable.
const PARTIAL_RESPONSE_KEY: &str = "partialResponse";

/// The progress of a query, which is reported in the `metrics` field of a response.
#[derive(Clone, Copy, Debug)]
pub(super) struct TempoQueryProgress {
    pub(super) stats: ScanStats,
    /// Number of time subranges that have been processed, out of `total_parts`.
    pub(super) completed_parts: u32,
    pub(super) total_parts: u32,
    /// True if some data was unreachable.
    pub(super) partial: bool,
}

impl TempoQueryProgress {
    /// Returns the progress of a finished query that ran in one part.
    pub(super) fn complete(stats: ScanStats, partial: bool) -> Self {
        let completed_parts = 1;
        let total_parts = 1;
        Self {
            stats,
            completed_parts,
            total_parts,
            partial,
        }
    }

    /// A search response has no field for messages, and a stream sends its headers first. So the metrics name the reasons.
    pub(super) fn to_search_metrics(self, caveats: &QueryCaveats) -> SearchMetrics {
        // Fragments of traces can give false matches, and Grafana shows only the job counts.
        let is_incomplete = |caveat: &Caveat| caveat.reason == CaveatReason::IncompleteTrace;
        let mut metrics = SearchMetrics::from(self);
        metrics.total_jobs += u32::from(!self.partial && caveats.list().iter().any(is_incomplete));
        for caveat in caveats
            .list()
            .iter()
            .filter(|caveat| caveat.reason != CaveatReason::Partial)
        {
            metrics
                .additional_metrics
                .insert(format!("caveat.{}", caveat.reason.name()), 1);
        }
        metrics
    }

    /// Returns the number of completed jobs and the total. Unreachable data counts as one job that never completes.
    fn job_counts(&self) -> (u32, u32) {
        (self.completed_parts, self.total_parts + u32::from(self.partial))
    }

    fn additional_metrics(&self) -> std::collections::BTreeMap<String, i64> {
        let partial = self.partial.then(|| (PARTIAL_RESPONSE_KEY.to_owned(), 1));
        partial.into_iter().collect()
    }
}

impl From<TempoQueryProgress> for SearchMetrics {
    fn from(progress: TempoQueryProgress) -> Self {
        let (completed_jobs, total_jobs) = progress.job_counts();
        Self {
            inspected_bytes: progress.stats.bytes_read,
            inspected_spans: progress.stats.rows_scanned,
            total_blocks: saturating_u32(progress.stats.blocks_considered),
            completed_jobs,
            total_jobs,
            additional_metrics: progress.additional_metrics(),
            ..Self::default()
        }
    }
}

impl From<TempoQueryProgress> for MetadataMetrics {
    fn from(progress: TempoQueryProgress) -> Self {
        let (completed_jobs, total_jobs) = progress.job_counts();
        Self {
            inspected_bytes: progress.stats.bytes_read,
            total_blocks: saturating_u32(progress.stats.blocks_considered),
            completed_jobs,
            total_jobs,
            additional_metrics: progress.additional_metrics(),
            ..Self::default()
        }
    }
}

/// Converts a trace summary to a search result.
pub(super) fn to_search_metadata(search: &TraceQlSearch, trace: TraceSummary, with_rank: bool) -> TraceSearchMetadata {
    let sets = trace.sets.into_iter().filter(|set| !set.spans.is_empty());
    let span_sets: Vec<SpanSet> = sets.map(|set| to_span_set(search, set)).collect();
    let services = trace.services.into_iter().map(|(service, counts)| {
        let stats = ServiceStats {
            span_count: saturating_u32(counts.spans),
            error_count: saturating_u32(counts.errors),
        };
        (service.to_string(), stats)
    });
    let (root_service_name, root_trace_name) = match trace.root {
        Some(root) => (root.service.to_string(), root.name.to_string()),
        None => (MISSING_ROOT_NAME.to_owned(), MISSING_ROOT_NAME.to_owned()),
    };
    TraceSearchMetadata {
        trace_id: trace.trace_id.to_string(),
        root_service_name,
        root_trace_name,
        start_time_unix_nano: trace.start.0,
        duration_ms: saturating_u32(trace.end.0.saturating_sub(trace.start.0) / NANOS_PER_MILLI),
        span_set: span_sets.first().cloned(),
        span_sets,
        service_stats: services.collect(),
        rank: if with_rank { trace.rank } else { 0 },
    }
}

fn to_span_set(search: &TraceQlSearch, set: MatchedSpanSet) -> SpanSet {
    let attributes = set.attributes.into_iter();
    SpanSet {
        attributes: attributes
            .map(|attribute| to_set_attribute(search, attribute))
            .collect(),
        spans: set.spans.into_iter().map(|span| to_span(search, span)).collect(),
        matched: saturating_u32(set.matched),
    }
}

fn to_set_attribute(search: &TraceQlSearch, Attribute { key, value }: Attribute) -> KeyValue {
    key_value(key.to_string(), to_any_value(search.result_type(&key), &value))
}

fn to_span(search: &TraceQlSearch, span: MatchedSpan) -> Span {
    let projected = search
        .projection
        .iter()
        .zip(&span.values)
        .filter_map(|(projected, value)| {
            let value = to_any_value(projected.value_type, value.as_ref()?);
            Some(key_value(projected.key.to_string(), value))
        });
    Span {
        attributes: projected.collect(),
        span_id: span.span_id.to_string(),
        name: span.name.to_string(),
        start_time_unix_nano: span.start.0,
        duration_nanos: span.duration,
    }
}

/// Converts to the 32-bit counters that Tempo uses, saturating at `u32::MAX`.
fn saturating_u32(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn key_value(key: String, value: AnyValue) -> KeyValue {
    let value = Some(value);
    KeyValue { key, value }
}

/// Formats statuses, kinds and durations as human-readable strings. Arrays, maps and bytes also become strings, because
/// Grafana's table columns only hold strings, numbers and booleans.
fn to_any_value(value_type: TraceQlType, value: &AttrValue) -> AnyValue {
    let code = |number: &i64| i32::try_from(*number).unwrap_or_default();
    let value = match (value_type, value) {
        (TraceQlType::Status, AttrValue::Int(number)) => {
            Value::StringValue(status_name(StatusCode(code(number))).to_owned())
        }
        (TraceQlType::Kind, AttrValue::Int(number)) => Value::StringValue(kind_name(SpanKind(code(number))).to_owned()),
        (TraceQlType::Duration, AttrValue::Int(nanos)) => Value::StringValue(duration::format(*nanos)),
        (TraceQlType::Duration, AttrValue::Double(nanos)) => Value::StringValue(duration::format(nanos.round() as i64)),
        (_, AttrValue::Empty) => Value::StringValue("nil".to_owned()),
        (_, AttrValue::Str(text)) => Value::StringValue(text.to_string()),
        (_, AttrValue::Bool(value)) => Value::BoolValue(*value),
        (_, AttrValue::Int(number)) => Value::IntValue(*number),
        (_, AttrValue::Double(number)) => Value::DoubleValue(*number),
        (_, value @ (AttrValue::Bytes(_) | AttrValue::Array(_) | AttrValue::Map(_))) => {
            Value::StringValue(value.to_text())
        }
    };
    AnyValue { value: Some(value) }
}
