//! The catalog of served metrics. The names are those of Tempo's metrics-generator, and those that the OpenTelemetry
//! Collector produces and Jaeger reads.

use super::genai::{GENAI_METRICS, GenAiSpans};
use common_plan::query::graph::CallSide;

/// The label that holds the metric name.
pub(super) const NAME_LABEL: &str = "__name__";
/// The label that holds the upper bound of a histogram bucket.
pub(super) const BUCKET_LABEL: &str = "le";
/// The upper bound of the last bucket of a histogram.
pub(super) const INFINITE_BOUND: &str = "+Inf";

/// A metric that is computed from stored spans.
#[derive(Debug, PartialEq)]
pub(super) struct SpanMetricDef {
    pub(super) name: &'static str,
    pub(super) family: SpanMetricFamily,
    pub(super) value_kind: MetricValueKind,
    pub(super) help: &'static str,
}

/// A group of metrics that count the same entities and have the same labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SpanMetricFamily {
    /// Spans, with the label `service`.
    Spans,
    /// Spans, with the label `service_name`.
    CollectorSpans,
    /// Calls between services.
    Calls,
    /// Resources, as in `traces_target_info`.
    Resources,
    /// Storage and CPU usage of spans. See the `usage` module.
    Usage,
    /// Storage usage by attribute key.
    UsageByKey,
    /// Spans of models, tools or agents, with the label `service`.
    GenAi(GenAiSpans),
}

/// The kind of value that a metric has.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum MetricValueKind {
    Count,
    /// The number of failed calls.
    Failures,
    /// Always 1, as in an info metric.
    Info,
    /// The sum of a numeric span field. Windows add up integers, so values are multiplied by `scale` and rounded.
    Total {
        scale: f64,
    },
    /// The `_sum` series of a duration histogram.
    Sum(DurationHistogramSpec),
    Buckets(DurationHistogramSpec),
}

/// The unit and buckets of a duration histogram.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct DurationHistogramSpec {
    /// For service calls, the side whose span is measured.
    pub(super) side: CallSide,
    /// Nanoseconds per unit.
    pub(super) unit_nanos: f64,
    /// Upper bounds of the buckets, as label values and in nanoseconds. Longer durations go into an implicit `+Inf`
    /// bucket.
    pub(super) buckets: &'static [(&'static str, u64)],
}

pub(super) const MILLI_NANOS: u64 = 1_000_000;
pub(super) const SECOND_NANOS: f64 = 1e9;

/// Tempo's buckets for spans.
const SPAN_SECONDS: DurationHistogramSpec = DurationHistogramSpec {
    side: CallSide::Call,
    unit_nanos: SECOND_NANOS,
    buckets: &[
        ("0.002", 2 * MILLI_NANOS),
        ("0.004", 4 * MILLI_NANOS),
        ("0.008", 8 * MILLI_NANOS),
        ("0.016", 16 * MILLI_NANOS),
        ("0.032", 32 * MILLI_NANOS),
        ("0.064", 64 * MILLI_NANOS),
        ("0.128", 128 * MILLI_NANOS),
        ("0.256", 256 * MILLI_NANOS),
        ("0.512", 512 * MILLI_NANOS),
        ("1.024", 1_024 * MILLI_NANOS),
        ("2.048", 2_048 * MILLI_NANOS),
        ("4.096", 4_096 * MILLI_NANOS),
        ("8.192", 8_192 * MILLI_NANOS),
        ("16.384", 16_384 * MILLI_NANOS),
    ],
};

/// The Collector's buckets for spans.
const SPAN_MILLIS: DurationHistogramSpec = DurationHistogramSpec {
    side: CallSide::Call,
    unit_nanos: 1e6,
    buckets: &[
        ("2", 2 * MILLI_NANOS),
        ("4", 4 * MILLI_NANOS),
        ("6", 6 * MILLI_NANOS),
        ("8", 8 * MILLI_NANOS),
        ("10", 10 * MILLI_NANOS),
        ("50", 50 * MILLI_NANOS),
        ("100", 100 * MILLI_NANOS),
        ("200", 200 * MILLI_NANOS),
        ("400", 400 * MILLI_NANOS),
        ("800", 800 * MILLI_NANOS),
        ("1000", 1_000 * MILLI_NANOS),
        ("1400", 1_400 * MILLI_NANOS),
        ("2000", 2_000 * MILLI_NANOS),
        ("5000", 5_000 * MILLI_NANOS),
        ("10000", 10_000 * MILLI_NANOS),
        ("15000", 15_000 * MILLI_NANOS),
    ],
};

/// Tempo's buckets for calls.
pub(super) const CALL_BUCKETS: &[(&str, u64)] = &[
    ("0.1", 100 * MILLI_NANOS),
    ("0.2", 200 * MILLI_NANOS),
    ("0.4", 400 * MILLI_NANOS),
    ("0.8", 800 * MILLI_NANOS),
    ("1.6", 1_600 * MILLI_NANOS),
    ("3.2", 3_200 * MILLI_NANOS),
    ("6.4", 6_400 * MILLI_NANOS),
    ("12.8", 12_800 * MILLI_NANOS),
];

const fn call_seconds(side: CallSide) -> DurationHistogramSpec {
    DurationHistogramSpec {
        side,
        unit_nanos: SECOND_NANOS,
        buckets: CALL_BUCKETS,
    }
}

pub(super) const fn metric(
    name: &'static str,
    family: SpanMetricFamily,
    value_kind: MetricValueKind,
    help: &'static str,
) -> SpanMetricDef {
    SpanMetricDef {
        name,
        family,
        value_kind,
        help,
    }
}

/// Returns the metrics that are advertised to clients.
pub(super) fn advertised_metrics() -> impl DoubleEndedIterator<Item = &'static SpanMetricDef> {
    SPAN_METRICS.iter().chain(GENAI_METRICS)
}

/// The metrics that cover all spans, as opposed to the GenAI and usage metrics.
pub(super) const SPAN_METRICS: &[SpanMetricDef] = &[
    metric(
        "traces_spanmetrics_calls_total",
        SpanMetricFamily::Spans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "traces_spanmetrics_latency_bucket",
        SpanMetricFamily::Spans,
        MetricValueKind::Buckets(SPAN_SECONDS),
        "durations of spans, in seconds",
    ),
    metric(
        "traces_spanmetrics_latency_sum",
        SpanMetricFamily::Spans,
        MetricValueKind::Sum(SPAN_SECONDS),
        "sum of span durations, in seconds",
    ),
    metric(
        "traces_spanmetrics_latency_count",
        SpanMetricFamily::Spans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "traces_service_graph_request_total",
        SpanMetricFamily::Calls,
        MetricValueKind::Count,
        "calls between services",
    ),
    metric(
        "traces_service_graph_request_failed_total",
        SpanMetricFamily::Calls,
        MetricValueKind::Failures,
        "calls between services with an error on either side",
    ),
    metric(
        "traces_service_graph_request_server_seconds_bucket",
        SpanMetricFamily::Calls,
        MetricValueKind::Buckets(call_seconds(CallSide::Server)),
        "duration of calls as measured by the server, in seconds",
    ),
    metric(
        "traces_service_graph_request_server_seconds_sum",
        SpanMetricFamily::Calls,
        MetricValueKind::Sum(call_seconds(CallSide::Server)),
        "sum of the durations",
    ),
    metric(
        "traces_service_graph_request_server_seconds_count",
        SpanMetricFamily::Calls,
        MetricValueKind::Count,
        "calls between services",
    ),
    metric(
        "traces_service_graph_request_client_seconds_bucket",
        SpanMetricFamily::Calls,
        MetricValueKind::Buckets(call_seconds(CallSide::Client)),
        "duration of calls as measured by the client, in seconds",
    ),
    metric(
        "traces_service_graph_request_client_seconds_sum",
        SpanMetricFamily::Calls,
        MetricValueKind::Sum(call_seconds(CallSide::Client)),
        "sum of the durations",
    ),
    metric(
        "traces_service_graph_request_client_seconds_count",
        SpanMetricFamily::Calls,
        MetricValueKind::Count,
        "calls between services",
    ),
    metric(
        "traces_span_metrics_calls",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "traces_span_metrics_calls_total",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "traces_span_metrics_duration_bucket",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Buckets(SPAN_MILLIS),
        "durations of spans, in milliseconds",
    ),
    metric(
        "traces_span_metrics_duration_sum",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Sum(SPAN_MILLIS),
        "sum of span durations, in milliseconds",
    ),
    metric(
        "traces_span_metrics_duration_count",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "traces_span_metrics_duration_milliseconds_bucket",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Buckets(SPAN_MILLIS),
        "durations of spans, in milliseconds",
    ),
    metric(
        "traces_span_metrics_duration_milliseconds_sum",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Sum(SPAN_MILLIS),
        "sum of span durations, in milliseconds",
    ),
    metric(
        "traces_span_metrics_duration_milliseconds_count",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "traces_span_metrics_duration_seconds_bucket",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Buckets(SPAN_SECONDS),
        "durations of spans, in seconds",
    ),
    metric(
        "traces_span_metrics_duration_seconds_sum",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Sum(SPAN_SECONDS),
        "sum of span durations, in seconds",
    ),
    metric(
        "traces_span_metrics_duration_seconds_count",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "traces_target_info",
        SpanMetricFamily::Resources,
        MetricValueKind::Info,
        "resources of spans, with their attributes",
    ),
];

/// The names that the Collector uses if no namespace is set, which used to be its default. They are aliases for
/// existing dashboards and alerts, and are not advertised.
pub(super) const LEGACY_METRICS: &[SpanMetricDef] = &[
    metric(
        "calls",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "calls_total",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "duration_bucket",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Buckets(SPAN_MILLIS),
        "durations of spans, in milliseconds",
    ),
    metric(
        "duration_sum",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Sum(SPAN_MILLIS),
        "sum of span durations, in milliseconds",
    ),
    metric(
        "duration_count",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "duration_milliseconds_bucket",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Buckets(SPAN_MILLIS),
        "durations of spans, in milliseconds",
    ),
    metric(
        "duration_milliseconds_sum",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Sum(SPAN_MILLIS),
        "sum of span durations, in milliseconds",
    ),
    metric(
        "duration_milliseconds_count",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
    metric(
        "duration_seconds_bucket",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Buckets(SPAN_SECONDS),
        "durations of spans, in seconds",
    ),
    metric(
        "duration_seconds_sum",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Sum(SPAN_SECONDS),
        "sum of span durations, in seconds",
    ),
    metric(
        "duration_seconds_count",
        SpanMetricFamily::CollectorSpans,
        MetricValueKind::Count,
        "spans",
    ),
];

impl DurationHistogramSpec {
    /// Returns the upper bounds of the buckets as `le` label values.
    pub(super) fn upper_bounds(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.buckets.iter().map(|(bound, _)| *bound).chain([INFINITE_BOUND])
    }
}

impl SpanMetricDef {
    /// Returns the bucket layout if this is the `_bucket` series of a histogram.
    pub(super) fn buckets(&self) -> Option<&DurationHistogramSpec> {
        match &self.value_kind {
            MetricValueKind::Buckets(unit) => Some(unit),
            _ => None,
        }
    }

    /// Returns the Prometheus metric type, and the name under which clients look up the metadata.
    pub(super) fn type_and_base_name(&self) -> (&'static str, &'static str) {
        let histogram = ["_bucket", "_sum", "_count"]
            .iter()
            .find_map(|suffix| self.name.strip_suffix(suffix));
        match (histogram, self.value_kind) {
            (Some(name), _) => ("histogram", name),
            (None, MetricValueKind::Info) => ("gauge", self.name),
            (None, _) if self.is_usage_gauge() => ("gauge", self.name),
            (None, _) => ("counter", self.name),
        }
    }
}
