//! Writes the protobuf wire format into a single growing buffer. Nested messages are written in place, without building
//! them first. The writer has no schema.

use crate::invariant::DebugUnwrap;

/// Writes one message. Nested messages are opened and closed like brackets.
#[derive(Debug, Default)]
pub struct MessageWriter {
    buf: Vec<u8>,
}

/// A handle for an open nested message. Pass it to [`MessageWriter::close`], innermost message first.
#[derive(Debug)]
#[must_use]
pub struct OpenMessage {
    /// Offset of the content, directly after the single byte reserved for its length.
    content_start: usize,
}

impl MessageWriter {
    pub fn with_capacity(bytes: usize) -> Self {
        Self {
            buf: Vec::with_capacity(bytes),
        }
    }

    /// Begins a nested message.
    pub fn open(&mut self, field: u32) -> OpenMessage {
        self.tag(field, 2);
        self.buf.push(0);
        OpenMessage {
            content_start: self.buf.len(),
        }
    }

    /// Ends a nested message. Content of 128 bytes or more is shifted by the one to four additional bytes that its
    /// length needs.
    pub fn close(&mut self, open: OpenMessage) {
        let len = self.buf.len().saturating_sub(open.content_start);
        if len < 0x80
            && let Some(prefix) = self.buf.get_mut(open.content_start.saturating_sub(1))
        {
            *prefix = (len & 0x7f) as u8;
            return;
        }
        let (prefix, prefix_len) = varint(len as u64);
        let extra = prefix_len.saturating_sub(1);
        if extra > 0 {
            let end = self.buf.len();
            self.buf.resize(end + extra, 0);
            self.buf
                .copy_within(open.content_start..end, open.content_start + extra);
        }
        let prefix_start = open.content_start.saturating_sub(1);
        if let (Some(to), Some(from)) = (
            self.buf.get_mut(prefix_start..prefix_start + prefix_len),
            prefix.get(..prefix_len),
        ) {
            to.copy_from_slice(from);
        }
    }

    /// Begins a nested message of `len` bytes, which must then be added with [`Self::raw`]. Unlike a message that is
    /// opened and closed, it is never shifted.
    pub fn begin(&mut self, field: u32, len: usize) {
        self.tag(field, 2);
        self.raw_varint(len as u64);
    }

    /// `bytes`, `string` or a finished message.
    pub fn bytes(&mut self, field: u32, value: &[u8]) {
        self.begin(field, value.len());
        self.buf.extend_from_slice(value);
    }

    /// `uint32`, `uint64`, `bool` and enums; `int64` after a cast, and `int32` after sign extension.
    pub fn varint(&mut self, field: u32, value: u64) {
        self.tag(field, 0);
        self.raw_varint(value);
    }

    /// `fixed64`, or the bits of a `double`.
    pub fn fixed64(&mut self, field: u32, value: u64) {
        self.tag(field, 1);
        self.buf.extend_from_slice(&value.to_le_bytes());
    }

    pub fn fixed32(&mut self, field: u32, value: u32) {
        self.tag(field, 5);
        self.buf.extend_from_slice(&value.to_le_bytes());
    }

    /// An OTLP `KeyValue` with a string value.
    pub fn string_attribute(&mut self, field: u32, key: &str, value: &[u8]) {
        let attribute = self.open(field);
        self.bytes(1, key.as_bytes());
        let any_value = self.open(2);
        self.bytes(1, value);
        self.close(any_value);
        self.close(attribute);
    }

    /// Appends already encoded bytes: complete fields, including their tags.
    pub fn raw(&mut self, fields: &[u8]) {
        self.buf.extend_from_slice(fields);
    }

    /// Number of bytes written so far.
    pub fn len(&self) -> usize {
        self.buf.len()
    }

    pub fn is_empty(&self) -> bool {
        self.buf.is_empty()
    }

    /// Returns the encoded message. All nested messages must be closed.
    pub fn finish(self) -> Vec<u8> {
        self.buf
    }

    #[inline]
    fn tag(&mut self, field: u32, wire: u32) {
        self.raw_varint(u64::from(field) << 3 | u64::from(wire));
    }

    #[inline]
    fn raw_varint(&mut self, value: u64) {
        // Fast path for nearly all tags and lengths.
        if value < 0x80 {
            return self.buf.push((value & 0x7f) as u8);
        }
        let (bytes, len) = varint(value);
        self.buf.extend_from_slice(bytes.get(..len).debug_unwrap_or_default());
    }
}

/// Encodes `value` as a varint. Returns a buffer and the number of bytes used.
fn varint(mut value: u64) -> ([u8; 10], usize) {
    let mut out = [0u8; 10];
    let mut len = 0;
    for byte in &mut out {
        len += 1;
        *byte = (value & 0x7f) as u8;
        value >>= 7;
        if value == 0 {
            break;
        }
        *byte |= 0x80;
    }
    (out, len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::otlp::wire::{ProtobufField, ProtobufReader, ProtobufValue};

    #[test]
    fn every_wire_type_round_trips() {
        let mut writer = MessageWriter::default();
        writer.varint(1, u64::MAX);
        writer.fixed64(2, 7);
        writer.fixed32(300, 8);
        writer.bytes(4, b"abc");
        writer.raw(&[0x08, 0x05]);
        let message = writer.finish();
        let mut fields = ProtobufReader::new(&message);
        for (number, value) in [
            (1, ProtobufValue::Varint(u64::MAX)),
            (2, ProtobufValue::Fixed64(7)),
            (300, ProtobufValue::Fixed32(8)),
            (4, ProtobufValue::Bytes(b"abc")),
            (1, ProtobufValue::Varint(5)),
        ] {
            assert_eq!(fields.next_field().unwrap(), Some(ProtobufField { number, value }));
        }
        assert_eq!(fields.next_field().unwrap(), None);
    }

    #[test]
    fn nested_messages_of_any_size_get_a_minimal_length_prefix() {
        for size in [0, 1, 127 - 2, 128, 300, 16_383, 16_384, 3 << 20] {
            let content = vec![b'x'; size];
            let mut writer = MessageWriter::default();
            let outer = writer.open(1);
            let inner = writer.open(2);
            writer.bytes(3, &content);
            writer.close(inner);
            writer.varint(4, 1);
            writer.close(outer);
            let mut parts = MessageWriter::default();
            parts.bytes(3, &content);
            let mut middle = MessageWriter::default();
            middle.bytes(2, &parts.finish());
            middle.varint(4, 1);
            let mut expected = MessageWriter::default();
            let middle = middle.finish();
            expected.begin(1, middle.len());
            expected.raw(&middle);
            assert!(writer.finish() == expected.finish(), "{size}");
        }
    }
}
