//! Decodes protobuf to JSON by field number alone. Using vt's own message types would hide mistakes in them.

use super::schema::{ClientSchema, MessageType, SchemaType};
use prost::encoding::decode_varint;
use serde_json::{Map, Value};

/// Decodes the fields of a message that the schema defines. Bytes become hex strings. Fixed-width numbers become the
/// name of their wire type, `fixed32` or `fixed64`.
pub(super) fn decode(schema: &ClientSchema, message: &MessageType, mut bytes: &[u8]) -> Result<Value, String> {
    let mut fields = Map::new();
    while !bytes.is_empty() {
        let varint = |bytes: &mut &[u8]| decode_varint(bytes).map_err(|error| error.to_string());
        let tag = varint(&mut bytes)?;
        let field = message.fields.iter().find(|field| field.number == Some(tag >> 3));
        let (field_type, is_list) = match field.map(|field| schema.resolve(&field.field_type)) {
            Some(SchemaType::List(items, _)) => (schema.resolve(items), true),
            other => (other.unwrap_or(&SchemaType::Any), false),
        };
        let (length, scalar) = match tag & 7 {
            0 => (0, Some(varint(&mut bytes)?.cast_signed().into())),
            1 => (8, Some("fixed64".into())),
            5 => (4, Some("fixed32".into())),
            2 => (varint(&mut bytes)? as usize, None),
            other => return Err(format!("wire type {other}")),
        };
        let content = bytes.split_off(..length).ok_or("a field goes beyond its message")?;
        let Some(field) = field else { continue };
        let value = match (scalar, field_type) {
            (Some(value), _) => value,
            (None, SchemaType::Message(inner)) => decode(schema, inner, content)?,
            (None, SchemaType::Text) => str::from_utf8(content).map_err(|error| error.to_string())?.into(),
            (None, _) => content
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<String>()
                .into(),
        };
        match fields.entry(&field.name).or_insert_with(|| Value::Array(Vec::new())) {
            Value::Array(items) if is_list => items.push(value),
            single => *single = value,
        }
    }
    Ok(Value::Object(fields))
}
