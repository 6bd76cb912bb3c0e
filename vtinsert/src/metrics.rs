//! Receiver metrics, named as in VictoriaTraces where it has an equivalent. The handles are created once, so the
//! recorder must be installed before the receivers are built.

use crate::otlp::validate::{SpanRejectReason, SpanRejections};
use metrics::{Counter, Histogram, Unit, counter, describe_counter, describe_gauge, histogram};
use std::time::Duration;
use strum::VariantArray as _;

/// Metrics for one ingestion protocol.
pub(crate) struct ProtocolMetrics {
    requests: Counter,
    rows: Counter,
    bytes: Counter,
}

/// Metrics for one path, across all protocols.
pub(crate) struct PathMetrics {
    errors: Counter,
    duration: Histogram,
}

/// Counters of rejected spans, by reason.
pub(crate) struct DroppedSpanMetrics(Vec<(SpanRejectReason, Counter)>);

impl ProtocolMetrics {
    /// `type_label` is the `type` label of the row and byte counters, and `format` is the `format` label of the request
    /// counter.
    pub(crate) fn new(path: &'static str, type_label: &'static str, format: &'static str) -> Self {
        Self {
            requests: counter!("vt_http_requests_total", "path" => path, "format" => format),
            rows: counter!("vt_rows_ingested_total", "type" => type_label),
            bytes: counter!("vt_bytes_ingested_total", "type" => type_label),
        }
    }

    pub(crate) fn record_request(&self) {
        self.requests.increment(1);
    }

    /// `bytes` is the size of the request after decompression.
    pub(crate) fn record_ingested(&self, spans: u64, bytes: u64) {
        self.rows.increment(spans);
        self.bytes.increment(bytes);
    }
}

impl PathMetrics {
    pub(crate) fn new(path: &'static str) -> Self {
        Self {
            errors: counter!("vt_http_errors_total", "path" => path),
            duration: histogram!("vt_http_request_duration_seconds", "path" => path),
        }
    }

    pub(crate) fn record_response(&self, elapsed: Duration, is_error: bool) {
        self.duration.record(elapsed.as_secs_f64());
        self.errors.increment(u64::from(is_error));
    }
}

impl DroppedSpanMetrics {
    pub(crate) fn new() -> Self {
        let counter =
            |reason: SpanRejectReason| (reason, counter!("vt_rows_dropped_total", "reason" => reason.label()));
        Self(SpanRejectReason::VARIANTS.iter().copied().map(counter).collect())
    }

    pub(crate) fn add(&self, rejections: &SpanRejections) {
        for (_, reason, spans) in rejections.iter() {
            if let Some((_, counter)) = self.0.iter().find(|(counted_reason, _)| *counted_reason == reason) {
                counter.increment(spans);
            }
        }
    }
}

/// Counts the accepted and rejected events of a logs request.
pub(crate) fn record_genai_events(accepted: u64, rejected: u64) {
    counter!("vt_genai_events_taken_total").increment(accepted);
    counter!("vt_genai_events_rejected_total").increment(rejected);
}

/// Registers the descriptions of the metrics.
pub(crate) fn describe() {
    describe_counter!(
        "vt_genai_events_taken_total",
        "gen_ai.* events, sent as log records, that were acknowledged"
    );
    describe_counter!(
        "vt_genai_events_rejected_total",
        "gen_ai.* events rejected because they refer to no span or exceed a limit"
    );
    record_genai_events(0, 0);

    describe_counter!("vt_rows_ingested_total", "spans stored and acknowledged");
    describe_counter!(
        "vt_bytes_ingested_total",
        Unit::Bytes,
        "request bodies stored, after decompression"
    );
    describe_counter!(
        "vt_rows_dropped_total",
        "spans rejected and reported to the client as partial success"
    );
    describe_gauge!("vt_concurrent_insert_current", "insert requests in progress");
    describe_gauge!(
        "vt_concurrent_insert_capacity",
        "maximum number of concurrent insert requests"
    );
    describe_gauge!(
        "vt_insert_bytes_in_flight",
        Unit::Bytes,
        "memory reserved by insert requests"
    );
    describe_counter!(
        "vt_concurrent_insert_limit_reached_total",
        "insert requests that had to wait for a limit"
    );
    describe_counter!(
        "vt_concurrent_insert_limit_timeout_total",
        "insert requests that were rejected after waiting for a limit, or took longer than their senders wait"
    );
}

/// Counts a request rejected because of its tenant's storage quota. Only tenants configured by an operator have a
/// quota.
pub(crate) fn record_over_quota(tenant: common_model::ids::TenantId) {
    const NAME: &str = "vt_tenant_limit_reached_total";
    metrics::describe_counter!(NAME, "requests rejected because a tenant reached one of its limits");
    metrics::counter!(NAME, "tenant" => tenant.to_string(), "limit" => "stored bytes").increment(1);
}
