//! Shared code for translating other protocols to OTLP protobuf: an incremental request builder, and attributes that
//! borrow from the request body. This keeps memory use within a small multiple of the body size.

mod request_builder;
mod tag;

pub(crate) use request_builder::OtlpRequestBuilder;
pub(crate) use tag::{BorrowedTag, BorrowedTagValue, dedup_keep_last, write_attributes};

use crate::otlp::validate::SpanRejections;
use crate::thrift::ThriftError;
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::json::SkippedFields;
use common_model::otlp::wire::{ProtobufError, ProtobufField, ProtobufReader};

/// Placeholder service name that the Collector uses for a resource without attributes, in formats that only have a
/// service name.
pub(crate) const NO_SERVICE_NAME: &[u8] = b"OTLPResourceNoServiceName";

/// Translates one format of another protocol to OTLP.
pub struct OtlpTranslator {
    /// Description of the format, for error messages.
    pub(crate) name: &'static str,
    /// Translates a body to OTLP. Spans with more than `max_attributes` are rejected, so their remaining attributes
    /// need not be decoded.
    ///
    /// # Errors
    /// Fails if no span of the body can be decoded.
    pub translate: fn(body: &[u8], max_attributes: usize) -> Result<TranslatedRequest, TranslateError>,
}

/// The reason why a request body cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum TranslateError {
    #[error(transparent)]
    Thrift(#[from] ThriftError),
    #[error(transparent)]
    Protobuf(#[from] ProtobufError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Utf8(#[from] std::str::Utf8Error),
    #[error("unknown call {0:?}")]
    UnknownCall(String),
}

/// The result of translating a request.
#[derive(Debug)]
pub struct TranslatedRequest {
    pub otlp: Vec<u8>,
    /// Spans that were dropped because they could not be decoded.
    pub rejections: SpanRejections,
    /// Details on why those spans were dropped.
    pub(crate) skipped_fields: SkippedFields,
}

/// Converts bytes to a trace ID. An 8-byte ID becomes the low half. Any length other than 8 or 16 yields the invalid
/// all-zero ID.
pub(crate) fn trace_id(bytes: &[u8]) -> TraceId {
    TraceId(match (<[u8; 16]>::try_from(bytes), <[u8; 8]>::try_from(bytes)) {
        (Ok(id), _) => id,
        (_, Ok(low_half)) => u128::from(u64::from_be_bytes(low_half)).to_be_bytes(),
        _ => [0; 16],
    })
}

/// Builds a trace ID from its two halves, as Thrift encodes it.
pub(crate) fn trace_id_from_halves(high: i64, low: i64) -> TraceId {
    let number = u128::from(high.cast_unsigned()) << 64 | u128::from(low.cast_unsigned());
    TraceId(number.to_be_bytes())
}

/// Builds a span ID from an integer, as Thrift encodes it.
pub(crate) fn span_id_from_i64(number: i64) -> SpanId {
    SpanId(number.to_be_bytes())
}

/// Calls `visit` with each field of a protobuf message.
pub(crate) fn for_each_field<'a>(
    message: &'a [u8],
    mut visit: impl FnMut(ProtobufField<'a>) -> Result<(), ProtobufError>,
) -> Result<(), ProtobufError> {
    let mut fields = ProtobufReader::new(message);
    while let Some(field) = fields.next_field()? {
        visit(field)?;
    }
    Ok(())
}
