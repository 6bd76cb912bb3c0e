//! Encodes protobuf from JSON using only field numbers. Using vt's own message types would hide mistakes in them.

use prost::encoding::encode_varint;
use serde_json::Value;

/// Encodes a JSON object whose keys are field numbers. Strings that start with `0x` are encoded as bytes.
///
/// # Panics
/// If the JSON does not have this form.
pub fn encode(message: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    for (number, value) in message.as_object().unwrap() {
        let number: u64 = number.parse().unwrap();
        let content = match value {
            Value::Number(value) => {
                encode_varint(number << 3, &mut out);
                encode_varint(value.as_u64().unwrap(), &mut out);
                continue;
            }
            Value::String(text) => match text.strip_prefix("0x") {
                Some(id) => u128::from_str_radix(id, 16).unwrap().to_be_bytes().to_vec(),
                None => text.clone().into_bytes(),
            },
            inner => encode(inner),
        };
        encode_varint(number << 3 | 2, &mut out);
        encode_varint(content.len() as u64, &mut out);
        out.extend(content);
    }
    out
}
