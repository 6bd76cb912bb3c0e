//! The string form of a span's field, which text filters ([`super::Predicate::Field`]) test.
//!
//! | column | string form |
//! |---|---|
//! | ids | lowercase hexadecimal |
//! | durations | decimal |
//! | times, kind, status code, flags, dropped counts | decimal; zero counts as missing |
//! | trace state, names, status message | unchanged; empty counts as missing |
//! | scalar attributes | strings unchanged, or `-` if empty; numbers in decimal; `true` or `false`; bytes in base64 |
//! | array attributes | JSON |
//! | map attributes | none, but their entries have one |
//!
//! A missing value is the empty string.
//!
//! These rules are defined here because stores evaluate text filters themselves, so that only matching rows leave a
//! node. A query language with different rules compares typed values instead ([`super::Predicate::Compare`]).

use super::{Column, EventField, LinkField, SpanField};
use common_model::value::AttrValue;
use std::borrow::Cow;

/// The string form of an attribute whose value is the empty string. It distinguishes that from a missing attribute.
pub const EMPTY: &str = "-";

/// Returns the string form of a value of `column`.
pub fn field_text<'v>(column: &Column, value: &'v AttrValue) -> Cow<'v, str> {
    match value {
        AttrValue::Str(text) if !displays_zero_values(column) => Cow::Borrowed(text),
        AttrValue::Int(0) if !displays_zero_values(column) => Cow::Borrowed(""),
        value => attribute_text(value),
    }
}

/// Returns the string form of an attribute value.
pub fn attribute_text(value: &AttrValue) -> Cow<'_, str> {
    match value {
        AttrValue::Str(text) if text.is_empty() => EMPTY.into(),
        AttrValue::Str(text) => Cow::Borrowed(text),
        AttrValue::Double(number) => double_text(*number).into(),
        AttrValue::Bool(true) => "true".into(),
        AttrValue::Bool(false) => "false".into(),
        AttrValue::Empty | AttrValue::Map(_) => Cow::Borrowed(""),
        value => value.to_text().into(),
    }
}

/// True if the column's values are displayed even if they are zero or empty. This applies to attributes and durations.
pub fn displays_zero_values(column: &Column) -> bool {
    match column {
        Column::Attr { .. } | Column::Computed(_) => true,
        Column::Event { field, .. } => matches!(field, EventField::Attr(_)),
        Column::Link { field, .. } => matches!(field, LinkField::Attr(_)),
        Column::Field(field) => *field == SpanField::Duration,
    }
}

/// Formats a double in the shortest decimal form, without an exponent.
pub fn double_text(number: f64) -> String {
    let mut text = String::new();
    common_model::value::write_double(number, &mut text);
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::value::Attribute;

    #[test]
    fn every_value_type_has_a_string_form() {
        let attr = Column::span("a");
        let kind = Column::Field(SpanField::Kind);
        for (column, value, text) in [
            (&attr, AttrValue::from(""), "-"),
            (&attr, AttrValue::from("x"), "x"),
            (&attr, AttrValue::Int(0), "0"),
            (&attr, AttrValue::Double(72.5), "72.5"),
            (&attr, AttrValue::Double(1e21), "1000000000000000000000"),
            (&attr, AttrValue::Double(1.5e-7), "0.00000015"),
            (&attr, AttrValue::Double(3.0), "3"),
            (&attr, AttrValue::Bool(false), "false"),
            (
                &attr,
                AttrValue::Array(vec![1i64.into(), 3.0.into(), 1e21.into(), "b".into()]),
                "[1,3,1e+21,\"b\"]",
            ),
            (
                &attr,
                AttrValue::Array(vec![AttrValue::Map(vec![
                    Attribute::new("z", 0.5),
                    Attribute::new("a", true),
                ])]),
                "[{\"z\":0.5,\"a\":true}]",
            ),
            (&attr, AttrValue::Map(vec![Attribute::new("z", 0.5)]), ""),
            (&kind, AttrValue::Int(0), ""),
            (&kind, AttrValue::Int(2), "2"),
            (&Column::Field(SpanField::Duration), AttrValue::Int(0), "0"),
        ] {
            assert_eq!(field_text(column, &value), text, "{value:?}");
        }
    }
}
