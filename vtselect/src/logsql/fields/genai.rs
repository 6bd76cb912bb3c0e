//! The fields of GenAI spans. Rows of whole spans have them only where a query asks for them.

use crate::genai::{Field, PREFIX, Prices};
use common::query::attribute_text;
use common::span::Span;

use super::super::exec::{Rows, Text};

/// Adds the fields to the rows of these spans.
pub fn add_genai_fields(rows: &mut Rows, spans: &[Span], prices: &Prices) {
    for field in Field::ALL {
        let column = prices.column(field);
        let text = |span: &Span| {
            let value = column.value_of(span);
            value.map_or_else(Text::default, |value| attribute_text(&value).into())
        };
        rows.set(field.name(), spans.iter().map(text).collect());
    }
}

/// What is expected instead of a name that only looks like that of such a field.
pub fn no_genai_field(name: &str) -> Option<String> {
    (name.starts_with(PREFIX) && Field::named(name).is_none()).then(|| {
        let known = Field::ALL.map(Field::name).join(", ");
        format!("expected a span field, found '{name}'; write one of {known}")
    })
}
