//! Determines which columns are present in a span: those with a non-empty string form ([`super::field_text()`]).

use super::eval::{attributes, first_value};
use super::{AttrLevel, Column, EventField, LinkField, SpanField};
use common_model::span::Span;
use common_model::value::{AttrValue, Attribute, find_path};
use hashbrown::HashSet;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The fields of a span itself.
pub const SPAN_FIELDS: [SpanField; 17] = [
    SpanField::TraceId,
    SpanField::SpanId,
    SpanField::ParentSpanId,
    SpanField::TraceState,
    SpanField::Flags,
    SpanField::Name,
    SpanField::Kind,
    SpanField::Start,
    SpanField::End,
    SpanField::Duration,
    SpanField::DroppedAttributesCount,
    SpanField::DroppedEventsCount,
    SpanField::DroppedLinksCount,
    SpanField::StatusCode,
    SpanField::StatusMessage,
    SpanField::ScopeName,
    SpanField::ScopeVersion,
];

/// The fields of an event besides its attributes.
pub const EVENT_FIELDS: [EventField; 3] = [EventField::Name, EventField::Time, EventField::DroppedAttributesCount];

/// The fields of a link besides its attributes.
pub const LINK_FIELDS: [LinkField; 5] = [
    LinkField::TraceId,
    LinkField::SpanId,
    LinkField::TraceState,
    LinkField::Flags,
    LinkField::DroppedAttributesCount,
];

/// True if an attribute with this value has a non-empty string form, and so counts as present.
pub fn has_text(value: &AttrValue) -> bool {
    match value {
        AttrValue::Empty | AttrValue::Map(_) => false,
        AttrValue::Bytes(bytes) => !bytes.is_empty(),
        _ => true,
    }
}

/// Calls `visit` once for each column that is present. Event and link columns have an index.
pub fn present_columns(span: &Span, visit: &mut dyn FnMut(Column)) {
    let fields = SPAN_FIELDS.map(Column::Field).into_iter();
    fields.filter(|column| is_present(span, column)).for_each(&mut *visit);
    for level in AttrLevel::ALL {
        present_keys(attributes(level, span), &mut |key| visit(Column::Attr { level, key }));
    }
    for (index, event) in (0..).zip(&span.events) {
        let column = |field| Column::Event {
            field,
            index: Some(index),
        };
        let fields = EVENT_FIELDS.map(column).into_iter();
        fields.filter(|column| is_present(span, column)).for_each(&mut *visit);
        present_keys(&event.attributes, &mut |key| visit(column(EventField::Attr(key))));
    }
    for (index, link) in (0..).zip(&span.links) {
        let column = |field| Column::Link {
            field,
            index: Some(index),
        };
        let fields = LINK_FIELDS.map(column).into_iter();
        fields.filter(|column| is_present(span, column)).for_each(&mut *visit);
        present_keys(&link.attributes, &mut |key| visit(column(LinkField::Attr(key))));
    }
}

/// Returns the attribute columns that are present in the span itself, in any of its events, or in any of its links.
pub fn span_event_and_link_attributes(span: &Span) -> BTreeSet<Column> {
    let mut found = BTreeSet::new();
    let mut add = |attributes: &[Attribute], column: fn(Arc<str>) -> Column| {
        present_keys(attributes, &mut |key| _ = found.insert(column(key)));
    };
    add(&span.attributes, Column::span);
    span.events
        .iter()
        .for_each(|event| add(&event.attributes, Column::event));
    span.links.iter().for_each(|link| add(&link.attributes, Column::link));
    found
}

fn is_present(span: &Span, column: &Column) -> bool {
    first_value(column, span).is_some_and(|value| !value.field_text().is_empty())
}

/// Calls `visit` once for each key that is present, including keys nested in maps.
pub fn present_keys(attributes: &[Attribute], visit: &mut dyn FnMut(Arc<str>)) {
    let mut nested = Vec::new();
    let mut seen: HashSet<&str> = HashSet::with_capacity(attributes.len());
    for Attribute { key, value } in attributes {
        let is_first = seen.insert(&**key);
        if is_first && has_text(value) {
            visit(key.clone());
        }
        if is_first && let AttrValue::Map(entries) = value {
            collect_nested_keys(key, entries, &mut nested);
        }
    }
    nested.sort_unstable();
    nested.dedup();
    for key in nested {
        if !seen.contains(key.as_str()) && find_path(attributes, &key).is_some_and(has_text) {
            visit(key.into());
        }
    }
}

/// Appends the keys nested in a map, each prefixed with the map's own key.
pub fn collect_nested_keys(map_key: &str, entries: &[Attribute], keys: &mut Vec<String>) {
    for entry in entries {
        let key = format!("{map_key}.{}", entry.key);
        match &entry.value {
            AttrValue::Map(entries) => collect_nested_keys(&key, entries, keys),
            _ => keys.push(key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::span::SpanEvent;

    #[test]
    fn columns_with_an_empty_string_form_are_not_present() {
        let map = |key: &str, value: AttrValue| AttrValue::Map(vec![Attribute::new(key, value)]);
        let span = Span {
            name: "work".into(),
            attributes: vec![
                Attribute::new("a", map("b", 1i64.into())),
                Attribute::new("a", "later"),
                Attribute::new("empty", ""),
                Attribute::new("none", AttrValue::Empty),
                Attribute::new("none", "hidden"),
                Attribute::new("c", map("d", map("e", true.into()))),
                Attribute::new("c.d", "first"),
            ],
            events: vec![
                SpanEvent::default(),
                SpanEvent {
                    attributes: vec![Attribute::new("x", 0i64)],
                    ..SpanEvent::default()
                },
            ],
            ..Span::default()
        };
        let mut found = Vec::new();
        present_columns(&span, &mut |column| found.push(column));
        let event = Column::Event {
            field: EventField::Attr("x".into()),
            index: Some(1),
        };
        let expected = [
            Column::Field(SpanField::TraceId),
            Column::Field(SpanField::SpanId),
            Column::Field(SpanField::Name),
            Column::Field(SpanField::Duration),
            Column::span("empty"),
            Column::span("c.d"),
            Column::span("a.b"),
            Column::span("c.d.e"),
            event,
        ];
        found.sort();
        let mut expected = expected.to_vec();
        expected.sort();
        assert_eq!(found, expected);
    }
}
