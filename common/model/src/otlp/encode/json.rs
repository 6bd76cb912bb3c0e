//! Converts a protobuf message to JSON, using the same schema tables as the JSON parser.

use super::complete::{complete, non_finite_name};
use crate::otlp::schema::{FieldSchema, MessageSchema, OtlpFieldType, REQUEST};
use crate::otlp::view::MAX_VALUE_DEPTH;
use crate::otlp::wire::{self, ProtobufError, ProtobufReader, ProtobufValue};
use crate::value::write_js_double;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::fmt::Write as _;

/// Selects how ids, enums and default values are written. Everything else is the same in all styles.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OtlpJsonStyle {
    /// OTLP/JSON: hexadecimal ids and numeric enums.
    Otlp,
    /// OTLP/JSON for readers that reject anything outside their schema: all keys, values, times and ids are present and
    /// have the declared type of their field.
    Complete,
    /// The standard protobuf JSON mapping: base64 ids and enums by name.
    Protobuf,
}

/// Returns the `ResourceSpans` list of a `TracesData` message as a JSON array. Callers put it under the key that their
/// response uses (`resourceSpans`, `batches`). Fields with default values are omitted.
///
/// # Errors
/// Fails if the bytes are not such a message.
pub fn resource_spans_json(traces_data: &[u8], style: OtlpJsonStyle) -> Result<String, ProtobufError> {
    let mut writer = OtlpJsonWriter {
        out: String::with_capacity(traces_data.len() * 2),
        style,
    };
    let Some(list) = REQUEST.fields.first() else {
        return Ok("[]".to_owned());
    };
    let items = sorted_fields(traces_data)?;
    writer.list(list.kind, &items, MAX_MESSAGE_DEPTH)?;
    Ok(writer.out)
}

/// Maximum message nesting: the messages around the outermost value, plus three for each level of maps.
const MAX_MESSAGE_DEPTH: usize = 8 + 3 * MAX_VALUE_DEPTH;

struct OtlpJsonWriter {
    out: String,
    style: OtlpJsonStyle,
}

/// Returns the fields of a message sorted by number, so that repeated fields are adjacent.
fn sorted_fields(message: &[u8]) -> Result<Vec<wire::ProtobufField<'_>>, ProtobufError> {
    let mut fields = ProtobufReader::new(message);
    let mut all = Vec::new();
    while let Some(field) = fields.next_field()? {
        all.push(field);
    }
    all.sort_by_key(|field| field.number);
    Ok(all)
}

impl OtlpJsonWriter {
    fn message(&mut self, schema: &'static MessageSchema, message: &[u8], depth: usize) -> Result<(), ProtobufError> {
        let depth = depth.checked_sub(1).ok_or(ProtobufError::TooDeep)?;
        let mut fields = sorted_fields(message)?;
        let writes_defaults = schema.is_union || self.style == OtlpJsonStyle::Complete;
        if self.style == OtlpJsonStyle::Complete {
            complete(schema, &mut fields);
        }
        self.out.push('{');
        let mut is_first = true;
        for values in fields.chunk_by(|a, b| a.number == b.number) {
            let Some(last) = values.last() else { continue };
            let Some(field) = schema.fields.iter().find(|field| field.number == last.number) else {
                continue;
            };
            if !writes_defaults
                && is_default(last.value)
                && !matches!(field.kind, OtlpFieldType::Message(_) | OtlpFieldType::Messages(_))
            {
                continue;
            }
            if !std::mem::take(&mut is_first) {
                self.out.push(',');
            }
            self.text(field.json);
            self.out.push(':');
            match field.kind {
                OtlpFieldType::Messages(_) | OtlpFieldType::Texts => self.list(field.kind, values, depth)?,
                _ => self.value(field, last, depth)?,
            }
        }
        self.out.push('}');
        Ok(())
    }

    fn list(
        &mut self,
        kind: OtlpFieldType,
        items: &[wire::ProtobufField<'_>],
        depth: usize,
    ) -> Result<(), ProtobufError> {
        self.out.push('[');
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                self.out.push(',');
            }
            match kind {
                OtlpFieldType::Messages(schema) => self.message(schema, item.bytes()?, depth)?,
                _ => self.text(&String::from_utf8_lossy(item.bytes()?)),
            }
        }
        self.out.push(']');
        Ok(())
    }

    fn value(
        &mut self,
        field: &FieldSchema,
        value: &wire::ProtobufField<'_>,
        depth: usize,
    ) -> Result<(), ProtobufError> {
        match (field.kind, value.value) {
            (OtlpFieldType::Message(schema), ProtobufValue::Bytes(message)) => self.message(schema, message, depth)?,
            (OtlpFieldType::HexId, ProtobufValue::Bytes(id)) if self.style != OtlpJsonStyle::Protobuf => {
                self.out.push('"');
                self.out.push_str(&hex::encode(id));
                self.out.push('"');
            }
            (OtlpFieldType::HexId | OtlpFieldType::Base64, ProtobufValue::Bytes(bytes)) => {
                self.out.push('"');
                STANDARD.encode_string(bytes, &mut self.out);
                self.out.push('"');
            }
            (_, ProtobufValue::Bytes(text)) => self.text(&String::from_utf8_lossy(text)),
            (OtlpFieldType::Double, ProtobufValue::Fixed64(bits)) => self.double(f64::from_bits(bits)),
            (_, ProtobufValue::Fixed64(number)) => self.quoted(number),
            (_, ProtobufValue::Fixed32(number)) => self.plain(number),
            (OtlpFieldType::Bool, ProtobufValue::Varint(number)) => self.plain(number != 0),
            (OtlpFieldType::Int64, ProtobufValue::Varint(number)) => self.quoted(number.cast_signed()),
            (OtlpFieldType::Enum(names), ProtobufValue::Varint(number)) => {
                let name = usize::try_from(number).ok().and_then(|number| names.get(number));
                match name.filter(|_| self.style == OtlpJsonStyle::Protobuf) {
                    Some(name) => self.text(name),
                    None => self.plain(number as i32),
                }
            }
            (_, ProtobufValue::Varint(number)) => self.plain(number),
        }
        Ok(())
    }

    /// JSON can only represent finite numbers, so the others are written as strings.
    fn double(&mut self, number: f64) {
        match non_finite_name(number) {
            Some(name) => self.text(name),
            // Use an exponent for extreme values, because some readers reject numbers with hundreds of digits.
            None => write_js_double(number, &mut self.out),
        }
    }

    fn plain(&mut self, value: impl std::fmt::Display) {
        let _ = write!(self.out, "{value}");
    }

    /// Writes a 64-bit integer as a string, because many readers parse all numbers as doubles.
    fn quoted(&mut self, value: impl std::fmt::Display) {
        let _ = write!(self.out, "\"{value}\"");
    }

    fn text(&mut self, text: &str) {
        self.out.push('"');
        for char in text.chars() {
            match char {
                '"' => self.out.push_str("\\\""),
                '\\' => self.out.push_str("\\\\"),
                '\n' => self.out.push_str("\\n"),
                '\r' => self.out.push_str("\\r"),
                '\t' => self.out.push_str("\\t"),
                char if char < ' ' => {
                    let _ = write!(self.out, "\\u{:04x}", u32::from(char));
                }
                char => self.out.push(char),
            }
        }
        self.out.push('"');
    }
}

/// True for protobuf default values. Encoders normally omit such fields, but some senders include them.
fn is_default(value: ProtobufValue<'_>) -> bool {
    match value {
        ProtobufValue::Varint(number) | ProtobufValue::Fixed64(number) => number == 0,
        ProtobufValue::Fixed32(number) => number == 0,
        ProtobufValue::Bytes(bytes) => bytes.is_empty(),
    }
}
