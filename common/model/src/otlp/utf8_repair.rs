//! Repairs a request that contains invalid UTF-8, which the strings of some languages allow, by copying it with
//! replacement characters.

use super::fast_path::is_utf8;
use super::schema::{MessageSchema, OtlpFieldType, REQUEST, RESOURCE_SPANS, number};
use super::view::MAX_VALUE_DEPTH;
use super::wire::{ProtobufReader, ProtobufValue};
use super::write::MessageWriter;

/// Copies an `ExportTraceServiceRequest`, replacing invalid UTF-8 at every level with replacement characters. Spans
/// under the field number of older OTLP versions are moved to the current number. Anything that cannot be parsed is
/// copied unchanged.
pub fn repair_request(request: &[u8]) -> Vec<u8> {
    let mut out = MessageWriter::with_capacity(request.len());
    copy(&REQUEST, request, 0, &mut out);
    out.finish()
}

/// Returns an upper bound on the size of a repaired copy of `bytes`. A replacement character takes three bytes and
/// replaces at least one.
pub fn max_repaired_len(bytes: &[u8]) -> usize {
    bytes.len() + 2 * bytes.iter().filter(|byte| !byte.is_ascii()).count()
}

/// Copies one message. `depth` is the number of enclosing arrays and maps.
fn copy(message: &'static MessageSchema, bytes: &[u8], depth: usize, out: &mut MessageWriter) {
    let mut fields = ProtobufReader::new(bytes);
    loop {
        let before = fields.remaining();
        let Ok(Some(field)) = fields.next_field() else {
            out.raw(before);
            return;
        };
        let is_old = field.number == number::LIBRARY_SPANS && std::ptr::eq(message, &RESOURCE_SPANS);
        let number = if is_old { number::SCOPE_SPANS } else { field.number };
        match (message.kind(number), field.value) {
            (Some(OtlpFieldType::Text | OtlpFieldType::Texts), ProtobufValue::Bytes(text)) if !is_utf8(text) => {
                out.bytes(number, String::from_utf8_lossy(text).as_bytes());
            }
            (Some(OtlpFieldType::Message(inner) | OtlpFieldType::Messages(inner)), ProtobufValue::Bytes(bytes))
                if depth <= MAX_VALUE_DEPTH =>
            {
                let open = out.open(number);
                copy(inner, bytes, depth + usize::from(inner.is_container), out);
                out.close(open);
            }
            _ => out.raw(before.get(..before.len() - fields.remaining().len()).unwrap_or(before)),
        }
    }
}
