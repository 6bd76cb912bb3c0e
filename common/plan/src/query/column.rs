//! References to columns: the intrinsic fields of a span and the attributes of each level.

use super::ComputedColumn;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The level at which an attribute is attached to a span.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum AttrLevel {
    Resource,
    Scope,
    Span,
}

impl AttrLevel {
    /// All levels, for iteration. A new variant must be added here too.
    pub const ALL: [Self; 3] = [Self::Resource, Self::Scope, Self::Span];
}

/// Fields that every span has, with or without a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum SpanField {
    TraceId,
    SpanId,
    ParentSpanId,
    TraceState,
    Flags,
    Name,
    /// `SpanKind` as its number
    Kind,
    /// Start in nanoseconds since the epoch
    Start,
    /// End in nanoseconds since the epoch
    End,
    /// End minus start in nanoseconds
    Duration,
    DroppedAttributesCount,
    DroppedEventsCount,
    DroppedLinksCount,
    /// `StatusCode` as its number
    StatusCode,
    StatusMessage,
    ScopeName,
    ScopeVersion,
}

/// Fields of a span's events.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum EventField {
    Name,
    /// Nanoseconds since the epoch
    Time,
    DroppedAttributesCount,
    Attr(Arc<str>),
}

/// Fields of a span's links.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum LinkField {
    TraceId,
    SpanId,
    TraceState,
    Flags,
    DroppedAttributesCount,
    Attr(Arc<str>),
}

/// A column of the span table. An event or link column refers to the item at `index`, or to all items if `index` is
/// `None`. In that case a predicate matches if it matches at least one item.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Column {
    Field(SpanField),
    /// A dotted key also refers to values nested in maps: see [`common_model::value::find_path`].
    Attr {
        level: AttrLevel,
        key: Arc<str>,
    },
    Event {
        field: EventField,
        index: Option<u32>,
    },
    Link {
        field: LinkField,
        index: Option<u32>,
    },
    Computed(ComputedColumn),
}

impl Column {
    pub fn span(key: impl Into<Arc<str>>) -> Self {
        Self::Attr {
            level: AttrLevel::Span,
            key: key.into(),
        }
    }

    pub fn resource(key: impl Into<Arc<str>>) -> Self {
        Self::Attr {
            level: AttrLevel::Resource,
            key: key.into(),
        }
    }

    pub fn scope(key: impl Into<Arc<str>>) -> Self {
        Self::Attr {
            level: AttrLevel::Scope,
            key: key.into(),
        }
    }

    /// The name of the service: resource attribute `service.name`.
    pub fn service() -> Self {
        Self::resource(common_model::span::SERVICE_NAME)
    }

    /// The weight that downsampling gave a span: see [`common_model::span::weight`].
    pub fn weight() -> Self {
        Self::span(common_model::span::weight::WEIGHT_KEY)
    }

    /// An attribute of any event.
    pub fn event(key: impl Into<Arc<str>>) -> Self {
        Self::Event {
            field: EventField::Attr(key.into()),
            index: None,
        }
    }

    /// An attribute of any link.
    pub fn link(key: impl Into<Arc<str>>) -> Self {
        Self::Link {
            field: LinkField::Attr(key.into()),
            index: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_attribute_is_not_the_weight() {
        use common_model::value::{AttrValue, Attribute};

        let nested = AttrValue::Map(vec![Attribute::new("stands_for", 20i64)]);
        let span = common_model::span::Span {
            attributes: vec![Attribute::new("vt", nested)],
            ..Default::default()
        };
        assert!(crate::query::eval::first_value(&Column::weight(), &span).is_none());
    }
}
