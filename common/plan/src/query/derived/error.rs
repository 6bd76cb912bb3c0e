//! The error of a failed span, as one line of text.

use super::{Alternatives, first_text, is_failed, outcome, shorten, span_attributes};
use crate::query::{Column, ColumnAccess, SpanField};

const MAX_MESSAGE_CHARS: usize = 300;
pub const HTTP_STATUS_KEYS: [&str; 2] = ["http.response.status_code", "http.status_code"];
/// Envoy and Micrometer use the key without `rpc.`.
pub(super) const GRPC_STATUS_KEYS: [&str; 4] = [
    "rpc.grpc.status_code",
    "grpc.status_code",
    "rpc.response.status_code",
    "rpc.connect_rpc.error_code",
];
pub(super) const ERROR_TYPE_KEY: &str = "error.type";
/// Micrometer, which Spring Boot uses, records the class of an HTTP status under this key, and the status as `status`.
pub(super) const MICROMETER_OUTCOME_KEY: &str = "outcome";
/// Micrometer gives all spans of an operation the same keys, with this value where there is none.
pub(super) const NO_VALUE: &str = "none";

// The keys with `error.` are those of OpenTracing and Datadog.
static EXCEPTION_TYPE: Alternatives = Alternatives::new(|| {
    vec![
        Column::event("exception.type"),
        Column::span("exception.type"),
        Column::event("error.kind"),
    ]
});
static EXCEPTION_MESSAGE: Alternatives = Alternatives::new(|| {
    vec![
        Column::event("exception.message"),
        Column::span("exception.message"),
        Column::event("error.object"),
    ]
});
static STATUS_MESSAGE: Alternatives = Alternatives::new(|| {
    vec![
        Column::Field(SpanField::StatusMessage),
        Column::span("error.message"),
        Column::span("error.msg"),
        // Bridges from OpenTelemetry and OpenCensus to formats without a status.
        Column::span("otel.status_description"),
        Column::span("opencensus.status_description"),
        Column::span("status.message"),
    ]
});
/// Zipkin's mark of a failure. Its value is a message, a status code or a boolean.
static ERROR_TAG: Alternatives = Alternatives::new(|| span_attributes(&["error"]));
static HTTP_STATUS: Alternatives = Alternatives::new(|| span_attributes(&HTTP_STATUS_KEYS));
static MICROMETER_OUTCOME: Alternatives = Alternatives::new(|| span_attributes(&[MICROMETER_OUTCOME_KEY]));
static MICROMETER_STATUS: Alternatives = Alternatives::new(|| span_attributes(&["status"]));
static GRPC_NUMBER: Alternatives = Alternatives::new(|| span_attributes(&GRPC_STATUS_KEYS[..2]));
static OTHER_STATUS: Alternatives =
    Alternatives::new(|| span_attributes(&[&GRPC_STATUS_KEYS[1..], &["db.response.status_code"]].concat()));
/// `exception` is Micrometer's key.
static ERROR_TYPE: Alternatives = Alternatives::new(|| span_attributes(&[ERROR_TYPE_KEY, "exception"]));

/// The names of gRPC's status codes, from 1.
pub(super) const GRPC_CODES: [&str; 16] = [
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

pub(super) fn inputs() -> Vec<Column> {
    let all = [
        &EXCEPTION_TYPE,
        &EXCEPTION_MESSAGE,
        &STATUS_MESSAGE,
        &ERROR_TAG,
        &MICROMETER_STATUS,
        &OTHER_STATUS,
        &ERROR_TYPE,
    ];
    let mut columns = outcome::inputs();
    columns.extend(all.into_iter().flat_map(|columns| columns.iter().cloned()));
    columns.sort();
    columns.dedup();
    columns
}

/// Describes how a span failed: by its exception, else by its status message, else by the type of its error or its
/// status code, such as `HTTP 503`. Returns `None` if the span did not fail or records none of these.
pub fn error(span: &dyn ColumnAccess) -> Option<String> {
    if !is_failed(span) {
        return None;
    }
    let message = first_line(span, &EXCEPTION_MESSAGE).or_else(|| first_line(span, &STATUS_MESSAGE));
    let is_flag = |tag: &str| {
        ["true", "false", "1", "0"]
            .iter()
            .any(|flag| tag.eq_ignore_ascii_case(flag))
    };
    let tag = first_line(span, &ERROR_TAG).filter(|tag| !is_flag(tag));
    let message = message.or_else(|| tag.clone().filter(|tag| !is_code(tag)));
    with_exception_type(span, message)
        .or_else(|| type_or_code(span))
        .or(tag)
}

/// Returns the first exception that a span recorded, as `type: message`, whether or not the span failed.
pub fn exception(span: &dyn ColumnAccess) -> Option<String> {
    with_exception_type(span, first_line(span, &EXCEPTION_MESSAGE))
}

fn with_exception_type(span: &dyn ColumnAccess, message: Option<String>) -> Option<String> {
    match (first_line(span, &EXCEPTION_TYPE), message) {
        (Some(kind), Some(message)) if !message.starts_with(&kind) => Some(format!("{kind}: {message}")),
        (kind, message) => message.or(kind),
    }
}

pub fn http_status(span: &dyn ColumnAccess) -> Option<u16> {
    let micrometer = || first_text(span, &MICROMETER_OUTCOME).and_then(|_| first_text(span, &MICROMETER_STATUS));
    first_text(span, &HTTP_STATUS).or_else(micrometer)?.parse().ok()
}

fn is_code(text: &str) -> bool {
    text.parse::<i64>().is_ok() || text == "_OTHER" || GRPC_CODES.contains(&text)
}

/// The type tells more, unless it only repeats the code, as the conventions ask where there was no exception.
fn type_or_code(span: &dyn ColumnAccess) -> Option<String> {
    match first_line(span, &ERROR_TYPE).filter(|kind| !kind.eq_ignore_ascii_case(NO_VALUE)) {
        Some(kind) if !is_code(&kind) => Some(kind),
        kind => status_code(span).or(kind),
    }
}

/// Returns the code with which a span failed or was refused, such as `HTTP 401`.
pub fn status_code(span: &dyn ColumnAccess) -> Option<String> {
    let grpc = || {
        let code: usize = first_text(span, &GRPC_NUMBER)?.parse().ok()?;
        Some(format!("gRPC {}", GRPC_CODES.get(code.checked_sub(1)?)?))
    };
    // A call can also fail after a successful status, for example while its body is read.
    let http = http_status(span).filter(|status| *status >= 400);
    http.map(|status| format!("HTTP {status}"))
        .or_else(grpc)
        .or_else(|| first_line(span, &OTHER_STATUS))
}

/// Later lines usually hold a stack trace or a statement.
fn first_line(span: &dyn ColumnAccess, columns: &[Column]) -> Option<String> {
    let text = first_text(span, columns)?;
    Some(shorten(text.trim_start().lines().next()?.trim_end(), MAX_MESSAGE_CHARS))
}
