//! What the receivers count, under VictoriaTraces' names where it has them. Handles are made once: the recorder must
//! be installed before the receivers are built.

use crate::otlp::validate::{Reason, Rejections};
use metrics::{Counter, Histogram, Unit, counter, describe_counter, describe_gauge, histogram};
use std::time::Duration;

/// Counts of one protocol.
pub(crate) struct ProtocolMetrics {
    requests: Counter,
    rows: Counter,
    bytes: Counter,
}

/// Counts of one path, whatever the protocol.
pub(crate) struct PathMetrics {
    errors: Counter,
    duration: Histogram,
}

/// Rejected spans by reason.
pub(crate) struct DropMetrics(Vec<(Reason, Counter)>);

impl ProtocolMetrics {
    /// `kind` is the label `type` of rows and bytes; `format` that of requests.
    pub(crate) fn new(path: &'static str, kind: &'static str, format: &'static str) -> Self {
        Self {
            requests: counter!("vt_http_requests_total", "path" => path, "format" => format),
            rows: counter!("vt_rows_ingested_total", "type" => kind),
            bytes: counter!("vt_bytes_ingested_total", "type" => kind),
        }
    }

    pub(crate) fn request(&self) {
        self.requests.increment(1);
    }

    /// `bytes` are those of the request after decompression.
    pub(crate) fn ingested(&self, spans: u64, bytes: u64) {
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

    pub(crate) fn answered(&self, took: Duration, is_error: bool) {
        self.duration.record(took.as_secs_f64());
        self.errors.increment(u64::from(is_error));
    }
}

impl DropMetrics {
    pub(crate) fn new() -> Self {
        let counter = |reason: Reason| (reason, counter!("vt_rows_dropped_total", "reason" => reason.label()));
        Self(Reason::all().map(counter).collect())
    }

    pub(crate) fn add(&self, rejections: &Rejections) {
        for (_, reason, spans) in rejections.iter() {
            if let Some((_, counter)) = self.0.iter().find(|(of, _)| *of == reason) {
                counter.increment(spans);
            }
        }
    }
}

/// Counts the events of a request of logs.
pub(crate) fn count_events(taken: u64, rejected: u64) {
    counter!("vt_genai_events_taken_total").increment(taken);
    counter!("vt_genai_events_rejected_total").increment(rejected);
}

/// Says what the metrics mean.
pub(crate) fn describe() {
    describe_counter!(
        "vt_genai_events_taken_total",
        "gen_ai.* events, sent as log records, that were acknowledged"
    );
    describe_counter!(
        "vt_genai_events_rejected_total",
        "gen_ai.* events rejected because they refer to no span or exceed a limit"
    );
    count_events(0, 0);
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
        "insert requests rejected after waiting for a limit"
    );
}

/// Counts a request that was refused for its tenant's quota of stored bytes. Only tenants that an operator has named have one.
pub(crate) fn over_quota(tenant: common::ids::TenantId) {
    const NAME: &str = "vt_tenant_limit_reached_total";
    metrics::describe_counter!(NAME, "requests rejected because a tenant reached one of its limits");
    metrics::counter!(NAME, "tenant" => tenant.to_string(), "limit" => "stored bytes").increment(1);
}
