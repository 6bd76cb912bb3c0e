//! Parses the levels of a request above its spans. If their framing is corrupt, span boundaries cannot be determined,
//! and the whole message is rejected with the offset at which parsing stopped.

use common_model::otlp::wire::{ProtobufError, ProtobufField, ProtobufReader};

/// `ExportTraceServiceRequest.resource_spans`
pub(super) const RESOURCE_SPANS: u32 = 1;
/// `ResourceSpans.resource`, `ScopeSpans.scope`
pub(super) const RESOURCE_OR_SCOPE: u32 = 1;
/// `ResourceSpans.scope_spans`, `ScopeSpans.spans`
pub(super) const ITEMS: u32 = 2;
/// `ResourceSpans.schema_url`, `ScopeSpans.schema_url`
pub(super) const SCHEMA_URL: u32 = 3;
/// The predecessor of `ResourceSpans.scope_spans` in old OTLP versions.
pub(super) const LEGACY_ITEMS: u32 = 1000;

/// Error for bytes that are not an OTLP trace request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{error} at byte {offset}")]
pub struct MalformedRequest {
    /// Byte offset in the decompressed message.
    pub offset: usize,
    pub error: ProtobufError,
}

/// Iterates over the fields of a request or of a nested message, tracking their offsets.
pub(super) struct FramingReader<'a> {
    fields: ProtobufReader<'a>,
    body: &'a [u8],
}

/// One field returned by a `FramingReader`.
pub(super) struct FramedField<'a> {
    pub number: u32,
    /// The whole encoded field, including its tag and any unknown group that precedes it.
    pub raw: &'a [u8],
    field: ProtobufField<'a>,
    offset: usize,
}

impl<'a> FramingReader<'a> {
    /// `message` must be a subslice of `body`.
    pub(super) fn new(message: &'a [u8], body: &'a [u8]) -> Self {
        Self {
            fields: ProtobufReader::new(message),
            body,
        }
    }

    #[inline(always)]
    pub(super) fn next_item(&mut self) -> Result<Option<FramedField<'a>>, MalformedRequest> {
        let before = self.fields.remaining();
        match self.fields.next_field() {
            Ok(None) => Ok(None),
            Ok(Some(field)) => {
                let len = before.len() - self.fields.remaining().len();
                let raw = before.get(..len).unwrap_or(before);
                Ok(Some(FramedField {
                    number: field.number,
                    raw,
                    field,
                    offset: offset_within(before, self.body),
                }))
            }
            Err(error) => Err(MalformedRequest {
                offset: offset_within(self.fields.remaining(), self.body),
                error,
            }),
        }
    }
}

impl<'a> FramedField<'a> {
    #[inline]
    pub(super) fn bytes(&self) -> Result<&'a [u8], MalformedRequest> {
        self.field.bytes().map_err(|error| MalformedRequest {
            offset: self.offset,
            error,
        })
    }
}

/// Returns the offset of the subslice `part` within `whole`.
fn offset_within(part: &[u8], whole: &[u8]) -> usize {
    part.as_ptr().addr().saturating_sub(whole.as_ptr().addr())
}
