//! Invariants of the OTLP parsers that must hold for arbitrary input. Shared by the fuzz targets and by the test that
//! runs their corpora.

use bytes::Bytes;
use common_model::otlp::decode;
use common_model::otlp::json;
use common_model::time::TimeRange;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;
use vtinsert::otlp::validate::{RequestValidator, SpanLimits, ValidatedRequest};

/// The depth limit is low enough for prost to decode nested maps. The `validate` module lists the intentional
/// differences between prost and the validator.
pub(crate) const LIMITS: SpanLimits = SpanLimits {
    max_attributes: 100,
    max_value_depth: 24,
    max_key_length: 100,
};

/// Checks arbitrary bytes as OTLP protobuf. Output of the validator must be valid, must not change when validated
/// again, and must yield the counted number of spans with both our decoder and prost.
pub(crate) fn protobuf(data: &[u8]) {
    let validator = RequestValidator::new(LIMITS, TimeRange::ALL);
    let Ok(ValidatedRequest { otlp, spans, .. }) = validator.validate(Bytes::copy_from_slice(data)) else {
        return;
    };
    let revalidated = validator.validate(otlp.clone()).expect("a validated message is valid");
    assert_eq!(
        (revalidated.spans, revalidated.rejections.total(), &revalidated.otlp),
        (spans, 0, &otlp)
    );
    let decoded = decode::spans(&otlp).expect("a validated message is readable");
    assert_eq!(decoded.len() as u64, spans);
    match ExportTraceServiceRequest::decode(&otlp[..]) {
        Ok(request) => {
            let scopes = request.resource_spans.iter().flat_map(|group| &group.scope_spans);
            assert_eq!(scopes.map(|scope| scope.spans.len() as u64).sum::<u64>(), spans);
        }
        Err(error) => assert!(
            error.to_string().contains("StartGroup"),
            "prost refuses a validated message: {error}"
        ),
    }
}

/// Checks arbitrary bytes as OTLP/JSON. The converted output must be valid protobuf and not much larger than the input.
pub(crate) fn json(data: &[u8]) {
    let Ok(converted) = json::to_protobuf(data) else { return };
    let message = converted.otlp;
    assert!(
        message.len() <= 8 * data.len() + 16,
        "{} bytes from {}",
        message.len(),
        data.len()
    );
    protobuf(&message);
    RequestValidator::new(LIMITS, TimeRange::ALL)
        .validate(message.into())
        .expect("converted JSON has good frames");
}
