//! Normalization for [`OtlpJsonStyle::Complete`](super::OtlpJsonStyle::Complete): fills in missing fields, and replaces
//! values that strict readers would reject.

use crate::otlp::schema::{ANY_VALUE, LINK, MessageSchema, OtlpFieldType, number};
use crate::otlp::wire::{ProtobufField, ProtobufValue};

/// Default ids for a link that has none.
const DEFAULT_LINK_IDS: [ProtobufField<'static>; 2] = [bytes(1, &[0; 16]), bytes(2, &[0; 8])];

/// Normalizes the fields of a message for readers with a strict schema.
///
/// A missing value becomes an empty string, and non-finite doubles become strings. Links always have ids. Enum values
/// without a name are omitted, which means "unspecified".
pub(super) fn complete(schema: &'static MessageSchema, fields: &mut Vec<ProtobufField<'_>>) {
    fields.retain(|field| match field.value {
        ProtobufValue::Varint(value) => match schema.kind(field.number) {
            Some(OtlpFieldType::Enum(names)) => usize::try_from(value).is_ok_and(|index| index < names.len()),
            _ => true,
        },
        _ => true,
    });
    if std::ptr::eq(schema, &ANY_VALUE) {
        fields.iter_mut().for_each(stringify_non_finite);
        if fields.is_empty() {
            fields.push(bytes(number::STRING_VALUE, b""));
        }
    } else if std::ptr::eq(schema, &LINK) {
        for id in DEFAULT_LINK_IDS {
            if fields.iter().all(|field| field.number != id.number) {
                fields.push(id);
            }
        }
    }
}

fn stringify_non_finite(field: &mut ProtobufField<'_>) {
    if let (number::DOUBLE_VALUE, ProtobufValue::Fixed64(bits)) = (field.number, field.value)
        && let Some(name) = non_finite_name(f64::from_bits(bits))
    {
        *field = bytes(number::STRING_VALUE, name.as_bytes());
    }
}

/// Returns the name of a non-finite number, which JSON cannot represent.
pub(super) fn non_finite_name(number: f64) -> Option<&'static str> {
    match number {
        _ if number.is_finite() => None,
        _ if number.is_nan() => Some("NaN"),
        _ if number > 0.0 => Some("Infinity"),
        _ => Some("-Infinity"),
    }
}

const fn bytes(number: u32, value: &[u8]) -> ProtobufField<'_> {
    ProtobufField {
        number,
        value: ProtobufValue::Bytes(value),
    }
}

#[cfg(test)]
mod tests {
    use crate::otlp::encode::{OtlpJsonStyle, protobuf, resource_spans_json};
    use crate::otlp::view::MAX_VALUE_DEPTH;
    use crate::span::Span;
    use crate::value::{AttrValue, Attribute};

    #[test]
    fn value_at_the_maximum_depth_is_encoded() {
        let deeper = |value, _| AttrValue::Map(vec![Attribute::new("k", value)]);
        let value = (0..MAX_VALUE_DEPTH).fold(AttrValue::Empty, deeper);
        let span = Span {
            attributes: vec![Attribute::new("deep", value)],
            ..Span::default()
        };
        for (form, end) in [
            (OtlpJsonStyle::Otlp, "{}"),
            (OtlpJsonStyle::Complete, r#"{"stringValue":""}"#),
        ] {
            let json = resource_spans_json(&protobuf([&span]), form).unwrap();
            assert_eq!(json.matches("kvlistValue").count(), MAX_VALUE_DEPTH, "{form:?}");
            assert!(
                json.contains(&format!(r#""key":"k","value":{end}}}"#)),
                "{form:?}: {json}"
            );
        }
    }
}
