//! The metrics that are served, as generators of them name them: Tempo's, and those that the Collector makes and Jaeger reads.

use super::genai::{GENAI_METRICS, GenAiSpans};
use common::query::graph::Side;

/// Label with a metric's name.
pub(super) const NAME: &str = "__name__";
/// Label with the upper end of a histogram's bucket.
pub(super) const BUCKET: &str = "le";

/// A metric over stored spans.
#[derive(Debug, PartialEq)]
pub(super) struct Metric {
    pub(super) name: &'static str,
    pub(super) of: Family,
    pub(super) number: Number,
    pub(super) help: &'static str,
}

/// What is counted, and with which labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    /// Spans, with the label `service`
    Spans,
    /// Spans, with the label `service_name`
    CollectorSpans,
    /// Calls between services
    Calls,
    /// Resources
    Resources,
    /// What spans use: see `usage`
    Usage,
    /// The same by the keys of attributes
    UsageByKey,
    /// Spans of models, tools or agents, with the label `service`
    GenAi(GenAiSpans),
}

/// What a metric's number is.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Number {
    Count,
    /// Of calls that failed
    Failures,
    /// Always 1
    One,
    /// The sum of a number that spans have. Windows add up whole numbers: so it is counted in so many parts of one
    Total {
        parts: f64,
    },
    /// Of a histogram, in a unit
    Sum(Unit),
    Buckets(Unit),
}

/// A time as a metric has it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Unit {
    /// Of calls, the side whose span is measured
    pub(super) side: Side,
    /// Nanoseconds in one
    pub(super) nanos: f64,
    /// Upper ends of buckets, as text and in nanoseconds; all that are longer are in a last one
    pub(super) buckets: &'static [(&'static str, u64)],
}

pub(super) const MILLI: u64 = 1_000_000;
pub(super) const SECOND: f64 = 1e9;

/// Tempo's buckets for spans.
const SPAN_SECONDS: Unit = Unit {
    side: Side::Call,
    nanos: SECOND,
    buckets: &[
        ("0.002", 2 * MILLI),
        ("0.004", 4 * MILLI),
        ("0.008", 8 * MILLI),
        ("0.016", 16 * MILLI),
        ("0.032", 32 * MILLI),
        ("0.064", 64 * MILLI),
        ("0.128", 128 * MILLI),
        ("0.256", 256 * MILLI),
        ("0.512", 512 * MILLI),
        ("1.024", 1_024 * MILLI),
        ("2.048", 2_048 * MILLI),
        ("4.096", 4_096 * MILLI),
        ("8.192", 8_192 * MILLI),
        ("16.384", 16_384 * MILLI),
    ],
};

/// The Collector's buckets for spans.
const SPAN_MILLIS: Unit = Unit {
    side: Side::Call,
    nanos: 1e6,
    buckets: &[
        ("2", 2 * MILLI),
        ("4", 4 * MILLI),
        ("6", 6 * MILLI),
        ("8", 8 * MILLI),
        ("10", 10 * MILLI),
        ("50", 50 * MILLI),
        ("100", 100 * MILLI),
        ("200", 200 * MILLI),
        ("400", 400 * MILLI),
        ("800", 800 * MILLI),
        ("1000", 1_000 * MILLI),
        ("1400", 1_400 * MILLI),
        ("2000", 2_000 * MILLI),
        ("5000", 5_000 * MILLI),
        ("10000", 10_000 * MILLI),
        ("15000", 15_000 * MILLI),
    ],
};

/// Tempo's buckets for calls.
pub(super) const CALL_BUCKETS: &[(&str, u64)] = &[
    ("0.1", 100 * MILLI),
    ("0.2", 200 * MILLI),
    ("0.4", 400 * MILLI),
    ("0.8", 800 * MILLI),
    ("1.6", 1_600 * MILLI),
    ("3.2", 3_200 * MILLI),
    ("6.4", 6_400 * MILLI),
    ("12.8", 12_800 * MILLI),
];

const fn call_seconds(side: Side) -> Unit {
    Unit {
        side,
        nanos: SECOND,
        buckets: CALL_BUCKETS,
    }
}

pub(super) const fn metric(name: &'static str, of: Family, number: Number, help: &'static str) -> Metric {
    Metric { name, of, number, help }
}

/// All metrics that are offered.
pub(super) fn offered() -> impl DoubleEndedIterator<Item = &'static Metric> {
    METRICS.iter().chain(GENAI_METRICS)
}

/// Those that are of all spans.
pub(super) const METRICS: &[Metric] = &[
    metric("traces_spanmetrics_calls_total", Family::Spans, Number::Count, "spans"),
    metric(
        "traces_spanmetrics_latency_bucket",
        Family::Spans,
        Number::Buckets(SPAN_SECONDS),
        "durations of spans, in seconds",
    ),
    metric(
        "traces_spanmetrics_latency_sum",
        Family::Spans,
        Number::Sum(SPAN_SECONDS),
        "sum of span durations, in seconds",
    ),
    metric(
        "traces_spanmetrics_latency_count",
        Family::Spans,
        Number::Count,
        "spans",
    ),
    metric(
        "traces_service_graph_request_total",
        Family::Calls,
        Number::Count,
        "calls between services",
    ),
    metric(
        "traces_service_graph_request_failed_total",
        Family::Calls,
        Number::Failures,
        "calls between services with an error on either side",
    ),
    metric(
        "traces_service_graph_request_server_seconds_bucket",
        Family::Calls,
        Number::Buckets(call_seconds(Side::Server)),
        "duration of calls as measured by the server, in seconds",
    ),
    metric(
        "traces_service_graph_request_server_seconds_sum",
        Family::Calls,
        Number::Sum(call_seconds(Side::Server)),
        "sum of the durations",
    ),
    metric(
        "traces_service_graph_request_server_seconds_count",
        Family::Calls,
        Number::Count,
        "calls between services",
    ),
    metric(
        "traces_service_graph_request_client_seconds_bucket",
        Family::Calls,
        Number::Buckets(call_seconds(Side::Client)),
        "duration of calls as measured by the client, in seconds",
    ),
    metric(
        "traces_service_graph_request_client_seconds_sum",
        Family::Calls,
        Number::Sum(call_seconds(Side::Client)),
        "sum of the durations",
    ),
    metric(
        "traces_service_graph_request_client_seconds_count",
        Family::Calls,
        Number::Count,
        "calls between services",
    ),
    metric(
        "traces_span_metrics_calls",
        Family::CollectorSpans,
        Number::Count,
        "spans",
    ),
    metric(
        "traces_span_metrics_calls_total",
        Family::CollectorSpans,
        Number::Count,
        "spans",
    ),
    metric(
        "traces_span_metrics_duration_bucket",
        Family::CollectorSpans,
        Number::Buckets(SPAN_MILLIS),
        "durations of spans, in milliseconds",
    ),
    metric(
        "traces_span_metrics_duration_sum",
        Family::CollectorSpans,
        Number::Sum(SPAN_MILLIS),
        "sum of span durations, in milliseconds",
    ),
    metric(
        "traces_span_metrics_duration_count",
        Family::CollectorSpans,
        Number::Count,
        "spans",
    ),
    metric(
        "traces_span_metrics_duration_milliseconds_bucket",
        Family::CollectorSpans,
        Number::Buckets(SPAN_MILLIS),
        "durations of spans, in milliseconds",
    ),
    metric(
        "traces_span_metrics_duration_milliseconds_sum",
        Family::CollectorSpans,
        Number::Sum(SPAN_MILLIS),
        "sum of span durations, in milliseconds",
    ),
    metric(
        "traces_span_metrics_duration_milliseconds_count",
        Family::CollectorSpans,
        Number::Count,
        "spans",
    ),
    metric(
        "traces_span_metrics_duration_seconds_bucket",
        Family::CollectorSpans,
        Number::Buckets(SPAN_SECONDS),
        "durations of spans, in seconds",
    ),
    metric(
        "traces_span_metrics_duration_seconds_sum",
        Family::CollectorSpans,
        Number::Sum(SPAN_SECONDS),
        "sum of span durations, in seconds",
    ),
    metric(
        "traces_span_metrics_duration_seconds_count",
        Family::CollectorSpans,
        Number::Count,
        "spans",
    ),
    metric(
        "traces_target_info",
        Family::Resources,
        Number::One,
        "resources of spans, with their attributes",
    ),
];

/// Names that the Collector gives where no namespace is set, as it did by default once. They stand for the same numbers, so that nobody
/// is offered them: they are for dashboards and alerts that have them.
pub(super) const OLD_METRICS: &[Metric] = &[
    metric("calls", Family::CollectorSpans, Number::Count, "spans"),
    metric("calls_total", Family::CollectorSpans, Number::Count, "spans"),
    metric(
        "duration_bucket",
        Family::CollectorSpans,
        Number::Buckets(SPAN_MILLIS),
        "durations of spans, in milliseconds",
    ),
    metric(
        "duration_sum",
        Family::CollectorSpans,
        Number::Sum(SPAN_MILLIS),
        "sum of span durations, in milliseconds",
    ),
    metric("duration_count", Family::CollectorSpans, Number::Count, "spans"),
    metric(
        "duration_milliseconds_bucket",
        Family::CollectorSpans,
        Number::Buckets(SPAN_MILLIS),
        "durations of spans, in milliseconds",
    ),
    metric(
        "duration_milliseconds_sum",
        Family::CollectorSpans,
        Number::Sum(SPAN_MILLIS),
        "sum of span durations, in milliseconds",
    ),
    metric(
        "duration_milliseconds_count",
        Family::CollectorSpans,
        Number::Count,
        "spans",
    ),
    metric(
        "duration_seconds_bucket",
        Family::CollectorSpans,
        Number::Buckets(SPAN_SECONDS),
        "durations of spans, in seconds",
    ),
    metric(
        "duration_seconds_sum",
        Family::CollectorSpans,
        Number::Sum(SPAN_SECONDS),
        "sum of span durations, in seconds",
    ),
    metric("duration_seconds_count", Family::CollectorSpans, Number::Count, "spans"),
];

impl Unit {
    /// The upper ends of a histogram's buckets.
    pub(super) fn ends(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.buckets.iter().map(|(end, _)| *end).chain(["+Inf"])
    }
}

impl Metric {
    /// How a histogram cuts its numbers.
    pub(super) fn buckets(&self) -> Option<&Unit> {
        match &self.number {
            Number::Buckets(unit) => Some(unit),
            _ => None,
        }
    }

    /// The kind that Prometheus' clients know, and the name under which they look for it.
    pub(super) fn kind(&self) -> (&'static str, &'static str) {
        let histogram = ["_bucket", "_sum", "_count"]
            .iter()
            .find_map(|end| self.name.strip_suffix(end));
        match (histogram, self.number) {
            (Some(name), _) => ("histogram", name),
            (None, Number::One) => ("gauge", self.name),
            (None, _) if self.is_stock() => ("gauge", self.name),
            (None, _) => ("counter", self.name),
        }
    }
}
