//! Protobuf as JSON, by the numbers of fields alone: the messages that vt itself has would share its mistakes.

use super::schema::{Message, Schema, Type};
use prost::encoding::decode_varint;
use serde_json::{Map, Value};

/// The fields of a message that the schema knows. Bytes are hexadecimal digits, and numbers of a fixed width say only which they have.
pub(super) fn decode(schema: &Schema, message: &Message, mut bytes: &[u8]) -> Result<Value, String> {
    let mut fields = Map::new();
    while !bytes.is_empty() {
        let varint = |bytes: &mut &[u8]| decode_varint(bytes).map_err(|error| error.to_string());
        let tag = varint(&mut bytes)?;
        let field = message.fields.iter().find(|field| field.number == Some(tag >> 3));
        let (of, is_list) = match field.map(|field| schema.resolved(&field.of)) {
            Some(Type::List(items, _)) => (schema.resolved(items), true),
            other => (other.unwrap_or(&Type::Any), false),
        };
        let (length, plain) = match tag & 7 {
            0 => (0, Some(varint(&mut bytes)?.cast_signed().into())),
            1 => (8, Some("fixed64".into())),
            5 => (4, Some("fixed32".into())),
            2 => (varint(&mut bytes)? as usize, None),
            other => return Err(format!("wire type {other}")),
        };
        let content = bytes.split_off(..length).ok_or("a field goes beyond its message")?;
        let Some(field) = field else { continue };
        let value = match (plain, of) {
            (Some(value), _) => value,
            (None, Type::Message(inner)) => decode(schema, inner, content)?,
            (None, Type::Text) => str::from_utf8(content).map_err(|error| error.to_string())?.into(),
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
