//! Renders Jaeger tags, each a key with a typed value.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common_model::value::{AttrValue, Attribute};
use vtselect_runner::http::json;

/// Larger integers lose precision in JavaScript, so they are written as strings.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

/// Appends `{"key":…,"type":…,"value":…},`.
pub(crate) fn write_tag(out: &mut Vec<u8>, attribute: &Attribute) {
    write_key(out, &attribute.key);
    match &attribute.value {
        AttrValue::Str(text) => write_string_value(out, text),
        AttrValue::Empty => write_string_value(out, ""),
        AttrValue::Bool(true) => out.extend_from_slice(b"bool\",\"value\":true"),
        AttrValue::Bool(false) => out.extend_from_slice(b"bool\",\"value\":false"),
        AttrValue::Int(number) => write_int_value(out, *number),
        AttrValue::Double(number) => {
            out.extend_from_slice(b"float64\",\"value\":");
            json::double(out, *number);
        }
        AttrValue::Bytes(bytes) => {
            out.extend_from_slice(b"binary\",\"value\":\"");
            out.extend_from_slice(STANDARD.encode(bytes).as_bytes());
            out.push(b'"');
        }
        AttrValue::Array(_) | AttrValue::Map(_) => write_string_value(out, &attribute.value.to_text()),
    }
    out.extend_from_slice(b"},");
}

/// Appends a tag with a string value.
pub(crate) fn write_string_tag(out: &mut Vec<u8>, name: &str, text: &str) {
    write_key(out, name);
    write_string_value(out, text);
    out.extend_from_slice(b"},");
}

fn write_key(out: &mut Vec<u8>, name: &str) {
    out.extend_from_slice(b"{\"key\":\"");
    json::escaped(out, name);
    out.extend_from_slice(b"\",\"type\":\"");
}

fn write_string_value(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(b"string\",\"value\":\"");
    json::escaped(out, text);
    out.push(b'"');
}

fn write_int_value(out: &mut Vec<u8>, number: i64) {
    out.extend_from_slice(b"int64\",\"value\":");
    let safe = number.unsigned_abs() <= MAX_SAFE_INTEGER;
    if !safe {
        out.push(b'"');
    }
    json::signed(out, number);
    if !safe {
        out.push(b'"');
    }
}
