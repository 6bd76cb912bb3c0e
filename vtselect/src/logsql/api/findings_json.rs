//! The JSON responses of the endpoints in [`super::findings`]. Timestamps are Unix nanoseconds encoded as strings,
//! because they exceed the precision of JavaScript numbers.

use common_model::time::UnixNanos;
use serde::Serialize;
use utoipa::ToSchema;

use vtselect_findings::{
    AnomalyFinding, AnomalyReport, ErrorGroup, ErrorSummary, ExampleSpan, FieldValuePair, PerTraceAverages, Proportion,
    SpanOperation, TimeBreakdown, TraceDifferences,
};
use vtselect_logsql::fields::{column_name, value_text};

/// The detected anomalies, and the coverage of the search.
#[derive(Serialize, ToSchema)]
pub(super) struct AnomaliesResponse {
    /// One finding per incident, highest recent impact first.
    findings: Vec<AnomalyJson>,
    /// Number of further root causes that are not listed.
    more: usize,
    /// Start of the baseline, in Unix nanoseconds.
    from: String,
    /// Number of operations that were evaluated.
    judged: usize,
    /// Number of operations with too little data for a baseline.
    unknown: usize,
    /// True if there are consumers, but storage could not report their queue waits.
    lacks_waits: bool,
    /// True if the call graph was not analyzed, because the sample of whole traces exceeded the memory limit.
    lacks_call_graph: bool,
    /// True if callees, queue waits, repeated calls and attribute values were checked in a sample of the spans.
    sampled: bool,
}

/// An operation that is worse than its baseline, and not merely because of another operation.
#[derive(Serialize, ToSchema)]
struct AnomalyJson {
    /// One sentence that names the suspect, the harm and the cause, without the time. Empty in `evidence`.
    summary: String,
    operation: SpanOperationJson,
    /// The way in which the operation got worse. It determines the unit of `now` and `usual`: `failing` (an error rate
    /// from 0 to 1), `refused` (the fraction of requests with a client error),
    /// `slower` (nanoseconds), `repeated` (calls under one parent span), `waiting` (nanoseconds in a
    /// queue), `slow_inbound` and `slow_outbound` (nanoseconds lost between client and server span), `slow_self_time`
    /// (nanoseconds without waiting for a call), `missing_calls` (the fraction of requests that lack them), `unconsumed`
    /// (the fraction of messages), `unreported` (the fraction of calls to the service for which it sent no span) or
    /// `no_spans` (spans per minute; the operation and the suspect are empty).
    symptom: &'static str,
    /// The service that is suspected to be the cause, a peer that sends no spans, such as a database, or a host.
    suspect: String,
    /// If set, the anomaly only shows in spans with this field value, and all numbers refer to those spans.
    #[schema(required)]
    within: Option<FieldValueJson>,
    /// Start of the anomaly, in Unix nanoseconds.
    since: String,
    /// End of the anomaly in Unix nanoseconds, or `null` while it is ongoing.
    #[schema(required)]
    until: Option<String>,
    /// The value of the median affected span.
    now: f64,
    /// The baseline value at the same percentile.
    usual: f64,
    /// The threshold: spans with a higher value are affected.
    border: u64,
    /// The proportion of affected spans since the start.
    affected: ProportionJson,
    /// If false, the anomaly could be due to chance. It is reported because it began together with a confirmed one, or
    /// as the best guess when nothing else is ongoing.
    sure: bool,
    /// The database, queue or address that most affected spans refer to.
    #[schema(required)]
    peer: Option<String>,
    /// The most frequent error of the affected spans.
    #[schema(required)]
    message: Option<String>,
    /// The database statement of most affected or repeated spans, without its literals.
    #[schema(required)]
    statement: Option<String>,
    /// Repeated calls that accompany the anomaly.
    #[schema(required)]
    repeats: Option<RepeatedCallsJson>,
    /// Field values that distinguish the affected spans, most significant first.
    values: Vec<CorrelatedValuesJson>,
    /// Impacted callers, which are slow or fail because of this anomaly.
    victims: Vec<SpanOperationJson>,
    #[schema(required)]
    example: Option<ExampleSpanJson>,
    /// The calls that are no longer made, if the symptom is `missing_calls`.
    missing_calls: Vec<MissingCallJson>,
    /// Other anomalies of the same incident. They have no evidence of their own.
    #[schema(no_recursion)]
    evidence: Vec<AnomalyJson>,
}

/// A call that an operation used to make.
#[derive(Serialize, ToSchema)]
struct MissingCallJson {
    /// The name of the client or producer span.
    name: String,
    #[schema(required)]
    peer: Option<String>,
}

/// An increase in the number of calls of an operation under one parent span.
#[derive(Serialize, ToSchema)]
struct RepeatedCallsJson {
    operation: SpanOperationJson,
    /// The current number of calls.
    now: f64,
    /// The baseline.
    usual: f64,
}

/// A few values of one field that nearly all affected spans have.
#[derive(Serialize, ToSchema)]
struct CorrelatedValuesJson {
    /// The LogsQL field name.
    field: String,
    values: Vec<String>,
    /// Their proportion among the affected spans.
    affected: ProportionJson,
    /// Their proportion among the unaffected spans in the same period or, if the values are new, just before it.
    others: ProportionJson,
}

impl From<&AnomalyReport> for AnomaliesResponse {
    fn from(report: &AnomalyReport) -> Self {
        Self {
            findings: report.findings.iter().map(Into::into).collect(),
            more: report.omitted,
            from: timestamp_string(report.baseline_start),
            judged: report.evaluated_operations,
            unknown: report.skipped_operations,
            lacks_waits: report.waits_unavailable,
            lacks_call_graph: report.call_graph_unavailable,
            sampled: report.is_sampled,
        }
    }
}

impl From<&AnomalyFinding> for AnomalyJson {
    fn from(found: &AnomalyFinding) -> Self {
        let values = found.correlations.iter().map(|correlated| CorrelatedValuesJson {
            field: column_name(&correlated.column),
            values: correlated
                .values
                .iter()
                .map(|value| value_text(&correlated.column, value).to_string())
                .collect(),
            affected: correlated.affected.into(),
            others: correlated.others.into(),
        });
        let missing_calls = found.missing_calls.iter().map(|call| MissingCallJson {
            name: call.name.to_string(),
            peer: call.peer.as_deref().map(str::to_owned),
        });
        Self {
            summary: found.summary.clone(),
            operation: (&found.operation).into(),
            suspect: found.suspect.to_string(),
            symptom: found.symptom.name(),
            within: found.subgroup.as_ref().map(Into::into),
            since: timestamp_string(found.since),
            until: found.until.map(timestamp_string),
            now: found.current,
            usual: found.baseline,
            border: found.threshold,
            affected: found.affected.into(),
            sure: found.is_confirmed,
            peer: found.peer.clone(),
            message: found.message.clone(),
            statement: found.statement.clone(),
            repeats: found.repeated_calls.as_ref().map(|repeats| RepeatedCallsJson {
                operation: (&repeats.operation).into(),
                now: repeats.current,
                usual: repeats.baseline,
            }),
            values: values.collect(),
            victims: found.impacted_callers.iter().map(Into::into).collect(),
            example: found.example.map(Into::into),
            missing_calls: missing_calls.collect(),
            evidence: found.evidence.iter().map(Into::into).collect(),
        }
    }
}

/// Events with which to annotate a chart.
#[derive(Serialize, ToSchema)]
pub(super) struct ChartAnnotationsResponse {
    /// The annotations, oldest first.
    pub(super) marks: Vec<ChartAnnotationJson>,
}

/// The start or end of an anomaly, or the first appearance of a service version.
#[derive(Serialize, ToSchema)]
pub(super) struct ChartAnnotationJson {
    /// Unix nanoseconds.
    pub(super) at: String,
    /// The symptom of an anomaly that starts, such as `failing` or `slower`, `recovered` for its end, or `version`.
    pub(super) kind: &'static str,
    pub(super) service: String,
    /// The span name. Empty for a version, or for all operations of the service together.
    pub(super) name: String,
    /// The new version. Empty for other kinds.
    pub(super) version: String,
}

/// A summary of the failed spans in a time range.
#[derive(Serialize, ToSchema)]
pub(super) struct ErrorGroupsResponse {
    /// The error groups: new ones first, then the most frequent.
    kinds: Vec<ErrorGroupJson>,
    /// Total number of error groups, including those not listed.
    all_kinds: usize,
    /// Total number of failed spans.
    spans: u64,
    /// Among recent traces with a failure and a root span, the proportion whose root span did not fail.
    succeeded: ProportionJson,
}

/// Failures that are identical except for numbers in the message.
#[derive(Serialize, ToSchema)]
struct ErrorGroupJson {
    operation: SpanOperationJson,
    /// The span kind, as in the field `kind`.
    kind: i32,
    /// The exception type in the span's first event. May be empty.
    exception: String,
    /// The `derived:error` of the latest failure, without the exception type.
    message: String,
    /// The `derived:error` of the failures, with `<N>` for its numbers. Empty if there are too many groups to tell them apart by it.
    pattern: String,
    /// True if other failures in the group have a different message. Unless there are too many groups, only numbers differ.
    varies: bool,
    spans: u64,
    /// Time of the first failure, in Unix nanoseconds.
    first: String,
    /// Time of the latest failure, in Unix nanoseconds.
    last: String,
    /// True if the error first occurred at `first`, although the operation had spans before.
    new: bool,
    /// Number of spans per time step. A step is a thirtieth of the time range, and starts at a multiple of its length.
    steps: Vec<u64>,
    /// The latest failure.
    #[schema(required)]
    example: Option<ExampleSpanJson>,
}

impl From<&ErrorSummary> for ErrorGroupsResponse {
    fn from(summary: &ErrorSummary) -> Self {
        Self {
            kinds: summary.groups.iter().map(Into::into).collect(),
            all_kinds: summary.total_groups,
            spans: summary.spans,
            succeeded: summary.succeeded.into(),
        }
    }
}

impl From<&ErrorGroup> for ErrorGroupJson {
    fn from(group: &ErrorGroup) -> Self {
        Self {
            operation: (&group.operation).into(),
            kind: group.operation.kind.0,
            exception: group.exception.clone(),
            message: group.message.clone(),
            pattern: group.pattern.clone(),
            varies: group.message_varies,
            spans: group.spans,
            first: timestamp_string(group.first),
            last: timestamp_string(group.last),
            new: group.is_new,
            steps: group.steps.clone(),
            example: group.example.map(Into::into),
        }
    }
}

/// How the traces of the selected spans differ from other traces.
#[derive(Serialize, ToSchema)]
pub(super) struct TraceDifferencesResponse {
    /// Number of selected traces that were read.
    selected: usize,
    /// Number of other traces that were read.
    rest: usize,
    /// Largest difference first.
    values: Vec<TraceValueDifferenceJson>,
}

/// A field value in one service that is more frequent in the selected traces.
#[derive(Serialize, ToSchema)]
struct TraceValueDifferenceJson {
    service: String,
    /// Number of further services with the same difference.
    also: usize,
    /// The field and its value.
    of: FieldValueJson,
    /// Its proportion among the selected traces.
    selected: ProportionJson,
    /// Its proportion among the other traces.
    rest: ProportionJson,
}

impl From<&TraceDifferences> for TraceDifferencesResponse {
    fn from(differences: &TraceDifferences) -> Self {
        let values = differences.values.iter().map(|found| TraceValueDifferenceJson {
            service: found.service.clone(),
            also: found.more_services,
            of: (&found.value).into(),
            selected: found.selected.into(),
            rest: found.rest.into(),
        });
        Self {
            selected: differences.selected,
            rest: differences.rest,
            values: values.collect(),
        }
    }
}

/// Critical path time by operation, for the selected traces and for their baseline.
#[derive(Serialize, ToSchema)]
pub(super) struct TimeBreakdownResponse {
    /// Number of traces that were read.
    traces: usize,
    /// Number of traces that were skipped as too large.
    too_large: usize,
    /// Number of baseline traces.
    usual_traces: usize,
    /// True if the baseline is from before the time range. Otherwise it consists of the unselected traces in the range.
    usual_before: bool,
    /// Mean duration of a trace, in nanoseconds.
    time: f64,
    /// Largest increase over the baseline first.
    operations: Vec<OperationTimeJson>,
}

/// One operation's contribution to the critical path.
#[derive(Serialize, ToSchema)]
struct OperationTimeJson {
    service: String,
    name: String,
    /// In the selected traces.
    now: PerTraceAveragesJson,
    /// In the baseline traces.
    usual: PerTraceAveragesJson,
}

/// Averages over all traces, including those without the operation.
#[derive(Serialize, ToSchema)]
struct PerTraceAveragesJson {
    /// Nanoseconds on the critical path, excluding the time of children.
    time: f64,
    calls: f64,
    /// Fraction of the traces that contain the operation.
    traces: f64,
}

impl From<&TimeBreakdown> for TimeBreakdownResponse {
    fn from(breakdown: &TimeBreakdown) -> Self {
        let averages = |PerTraceAverages { time, calls, traces }| PerTraceAveragesJson { time, calls, traces };
        let operations = breakdown.operations.iter().map(|operation| OperationTimeJson {
            service: operation.service.to_string(),
            name: operation.name.to_string(),
            now: averages(operation.current),
            usual: averages(operation.baseline),
        });
        Self {
            traces: breakdown.traces,
            too_large: breakdown.too_large,
            usual_traces: breakdown.baseline_traces,
            usual_before: breakdown.is_baseline_earlier,
            time: breakdown.time,
            operations: operations.collect(),
        }
    }
}

/// Identifies the spans of one service that have the same name and kind.
#[derive(Serialize, ToSchema)]
struct SpanOperationJson {
    service: String,
    /// The span name. `null` stands for all names together, if there are too many to group by name or no single one
    /// dominates.
    #[schema(required)]
    name: Option<String>,
    /// True for server and consumer spans.
    request: bool,
}

impl From<&SpanOperation> for SpanOperationJson {
    fn from(operation: &SpanOperation) -> Self {
        Self {
            service: operation.service.to_string(),
            name: operation.name.as_deref().map(str::to_owned),
            request: operation.is_request(),
        }
    }
}

/// A field together with one of its values.
#[derive(Serialize, ToSchema)]
struct FieldValueJson {
    /// The LogsQL field name.
    field: String,
    value: String,
}

impl From<&FieldValuePair> for FieldValueJson {
    fn from(pair: &FieldValuePair) -> Self {
        Self {
            field: column_name(&pair.column),
            value: value_text(&pair.column, &pair.value).to_string(),
        }
    }
}

/// A proportion: `hits` out of `all`.
#[derive(Serialize, ToSchema)]
struct ProportionJson {
    hits: u64,
    all: u64,
}

impl From<Proportion> for ProportionJson {
    fn from(proportion: Proportion) -> Self {
        Self {
            hits: proportion.hits as u64,
            all: proportion.total as u64,
        }
    }
}

/// The ids of a span that serves as an example, in hexadecimal.
#[derive(Serialize, ToSchema)]
struct ExampleSpanJson {
    trace_id: String,
    span_id: String,
}

impl From<ExampleSpan> for ExampleSpanJson {
    fn from(example: ExampleSpan) -> Self {
        Self {
            trace_id: example.trace.to_string(),
            span_id: example.span.to_string(),
        }
    }
}

pub(super) fn timestamp_string(time: UnixNanos) -> String {
    time.0.to_string()
}
