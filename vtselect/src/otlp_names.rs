//! The names of span kinds and status codes in OTLP, which Tempo's responses and the labels of span metrics use.

use common_model::span::{SpanKind, StatusCode};

pub(crate) fn otlp_kind_name(kind: SpanKind) -> &'static str {
    match kind {
        SpanKind::INTERNAL => "SPAN_KIND_INTERNAL",
        SpanKind::SERVER => "SPAN_KIND_SERVER",
        SpanKind::CLIENT => "SPAN_KIND_CLIENT",
        SpanKind::PRODUCER => "SPAN_KIND_PRODUCER",
        SpanKind::CONSUMER => "SPAN_KIND_CONSUMER",
        _ => "SPAN_KIND_UNSPECIFIED",
    }
}

pub(crate) fn otlp_status_name(status: StatusCode) -> &'static str {
    match status {
        StatusCode::OK => "STATUS_CODE_OK",
        StatusCode::ERROR => "STATUS_CODE_ERROR",
        _ => "STATUS_CODE_UNSET",
    }
}
