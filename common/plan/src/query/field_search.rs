//! A condition on all fields of a span, or on a set of them, that does not name their keys.

use super::eval::{any_value, attributes};
use super::parts::{RestrictedQuery, TraceGrouping};
use super::text_filter::TextFilter;
use super::traces::{SpanGroupsQuery, SpanSetStage, SummariesQuery};
use super::{
    AttrLevel, Column, EVENT_FIELDS, LINK_FIELDS, QueryPlan, QueryShape, SPAN_FIELDS, SpanFilter, attribute_text,
};
use common_model::span::Span;
use common_model::value::{AttrValue, Attribute, find_path};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Matches a span if the [string form](super::field_text()) of one of `fields` is not empty and matches `filter`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FieldSearch {
    pub fields: FieldSet,
    pub filter: TextFilter,
}

/// A set of stored columns.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FieldSet {
    /// Single columns. None of them is computed.
    pub columns: Vec<Column>,
    /// The attributes of an owner whose keys start with a prefix. The keys of nested maps are joined with dots.
    pub key_prefixes: Vec<(AttrOwner, Arc<str>)>,
}

/// What an attribute is attached to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttrOwner {
    Level(AttrLevel),
    Event,
    Link,
}

impl AttrOwner {
    pub const SPAN: Self = Self::Level(AttrLevel::Span);

    pub const ALL: [Self; 5] = [
        Self::Level(AttrLevel::Resource),
        Self::Level(AttrLevel::Scope),
        Self::SPAN,
        Self::Event,
        Self::Link,
    ];

    /// Returns the column of an attribute. That of an event or link has no index.
    pub fn column(self, key: impl Into<Arc<str>>) -> Column {
        match self {
            Self::Level(level) => Column::Attr { level, key: key.into() },
            Self::Event => Column::event(key),
            Self::Link => Column::link(key),
        }
    }

    /// True if `test` accepts the attributes of this level of the span, or those of one of its events or links.
    fn any_list(self, span: &Span, mut test: impl FnMut(&[Attribute]) -> bool) -> bool {
        match self {
            Self::Level(level) => test(attributes(level, span)),
            Self::Event => span.events.iter().any(|event| test(&event.attributes)),
            Self::Link => span.links.iter().any(|link| test(&link.attributes)),
        }
    }
}

impl FieldSearch {
    /// Searches every stored field.
    pub fn everywhere(filter: TextFilter) -> Self {
        let fields = FieldSet::all();
        Self { fields, filter }
    }
}

impl QueryPlan {
    /// True if one of its conditions on single spans [searches fields](SpanFilter::searches_fields).
    pub fn searches_fields(&self) -> bool {
        let has_search = match &self.shape {
            QueryShape::Aggregate(query) => {
                let mut conditions = query
                    .functions
                    .iter()
                    .filter_map(|function| function.condition.as_ref());
                conditions.any(SpanFilter::searches_fields)
            }
            QueryShape::Differences(query)
            | QueryShape::DifferencesOverTime(query, _)
            | QueryShape::DifferencesOf(query, _) => query.selection.searches_fields(),
            QueryShape::Summaries(SummariesQuery { stages, .. })
            | QueryShape::SpanGroups(SpanGroupsQuery { stages, .. })
            | QueryShape::Restricted(RestrictedQuery {
                grouping: TraceGrouping::Spans(SpanGroupsQuery { stages, .. }),
                ..
            }) => {
                let mut conditions = stages.iter().flat_map(SpanSetStage::span_filters);
                conditions.any(SpanFilter::searches_fields)
            }
            _ => false,
        };
        has_search || self.filter.searches_fields()
    }
}

impl FieldSet {
    /// Every stored field.
    pub fn all() -> Self {
        let mut columns = SPAN_FIELDS.map(Column::Field).to_vec();
        columns.extend(EVENT_FIELDS.map(|field| Column::Event { field, index: None }));
        columns.extend(LINK_FIELDS.map(|field| Column::Link { field, index: None }));
        let key_prefixes = AttrOwner::ALL.map(|owner| (owner, Arc::from(""))).to_vec();
        Self { columns, key_prefixes }
    }

    /// Calls `visit` with the column and the string form of each value that the span has in these fields. Empty
    /// strings are left out. The columns of events and links have no index, so they may be visited several times.
    pub fn for_each_text(&self, span: &Span, visit: &mut dyn FnMut(&Column, &str)) {
        self.any_match(span, &|_| true, &mut |column, text| {
            visit(column, text);
            false
        });
    }

    /// Like [`Self::for_each_text`] for the strings that `accepts` selects. Stops and returns true when `found` does.
    pub fn any_match(
        &self,
        span: &Span,
        accepts: &dyn Fn(&str) -> bool,
        found: &mut dyn FnMut(&Column, &str) -> bool,
    ) -> bool {
        let is_in_column = self.columns.iter().any(|column| {
            any_value(column, span, &mut |value| {
                let text = value.field_text();
                !text.is_empty() && accepts(&text) && found(column, &text)
            })
        });
        is_in_column
            || self.key_prefixes.iter().any(|(owner, prefix)| {
                owner.any_list(span, |list| {
                    any_attribute_match(list, prefix, accepts, &mut |key, text| found(&owner.column(key), text))
                })
            })
    }
}

/// [`FieldSet::any_match`] for the keys with a prefix in one list of attributes.
pub fn any_attribute_match(
    list: &[Attribute],
    key_prefix: &str,
    accepts: &dyn Fn(&str) -> bool,
    found: &mut dyn FnMut(&str, &str) -> bool,
) -> bool {
    any_leaf(list, None, &mut |key, value| {
        if !key.starts_with(key_prefix) {
            return false;
        }
        let text = attribute_text(value);
        // Another attribute with the same key may hide this one. That is checked last, because it searches the list.
        let is_visible = || find_path(list, key).is_some_and(|visible| std::ptr::eq(visible, value));
        !text.is_empty() && accepts(&text) && is_visible() && found(key, &text)
    })
}

/// True if `test` accepts the full key and the value of an attribute that is not a map, at any depth.
fn any_leaf(list: &[Attribute], map_key: Option<&str>, test: &mut dyn FnMut(&str, &AttrValue) -> bool) -> bool {
    list.iter().any(|attribute| {
        let joined = map_key.map(|map_key| format!("{map_key}.{}", attribute.key));
        let key: &str = joined.as_deref().unwrap_or(&attribute.key);
        match &attribute.value {
            AttrValue::Map(entries) => any_leaf(entries, Some(key), test),
            value => test(key, value),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::{SpanField, eval};
    use common_model::span::SpanEvent;

    fn span() -> Span {
        let map = |key: &str, value: &str| AttrValue::Map(vec![Attribute::new(key, value)]);
        let event = |text: &str| SpanEvent {
            attributes: vec![Attribute::new("message", text)],
            ..SpanEvent::default()
        };
        Span {
            name: "checkout".into(),
            attributes: vec![
                Attribute::new("user.id", 7i64),
                Attribute::new("user.id", "repeated"),
                Attribute::new("user", map("name", "ann")),
                Attribute::new("order", map("id", "shadowed")),
                Attribute::new("order.id", ""),
                Attribute::new("none", AttrValue::Empty),
            ],
            events: vec![event("first"), event("second try")],
            ..Span::default()
        }
    }

    #[test]
    fn a_set_covers_the_visible_values_of_its_columns_and_key_prefixes() {
        let fields = FieldSet {
            columns: vec![Column::Field(SpanField::Name), Column::Field(SpanField::Kind)],
            key_prefixes: vec![(AttrOwner::SPAN, "user.".into()), (AttrOwner::Event, "".into())],
        };
        let mut found = Vec::new();
        fields.for_each_text(&span(), &mut |column, text| {
            found.push((column.clone(), text.to_owned()))
        });
        let expected = [
            (Column::Field(SpanField::Name), "checkout"),
            (Column::span("user.id"), "7"),
            (Column::span("user.name"), "ann"),
            (Column::event("message"), "first"),
            (Column::event("message"), "second try"),
        ];
        assert_eq!(found, expected.map(|(column, text)| (column, text.to_owned())));
    }

    #[test]
    fn hidden_and_missing_values_do_not_match() {
        let has = |text: &str| {
            let search = FieldSearch::everywhere(TextFilter::Phrase(text.into()));
            eval::matches(&SpanFilter::AnyField(search.into()).compile().unwrap(), &span())
        };
        for text in ["checkout", "7", "ann", "try", "-"] {
            assert!(has(text), "{text}");
        }
        for text in ["repeated", "shadowed", "user", ""] {
            assert!(!has(text), "{text}");
        }
    }
}
