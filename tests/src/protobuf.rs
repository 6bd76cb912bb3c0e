//! Protobuf out of JSON, by the numbers of fields alone: the messages that vt itself has would share its mistakes.

use prost::encoding::encode_varint;
use serde_json::Value;

/// A message whose keys are the numbers of its fields. Texts that begin with `0x` are bytes.
///
/// # Panics
/// When it is no such message.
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
