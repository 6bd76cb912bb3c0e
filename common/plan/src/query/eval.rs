//! Reference semantics of filters, evaluated on one owned span. Engines may evaluate filters in any way, but must
//! produce the same results.
//!
//! - `And`, `Or` and `Not` combine conditions on the same span. An empty `And` is true and an empty `Or` is false.
//! - If a key is duplicated within a level, its first occurrence counts. A key with an empty value
//!   ([`AttrValue::Empty`]) is present: [`Predicate::Exists`] matches, and its string form is empty.
//! - A dotted key that is not present is looked up in nested maps: see [`find_path`].
//! - Every field has a value, including empty strings. The exceptions are the parent span id of a root span and the ids
//!   of a link if they are all zeros.
//! - An event or link column without an index has the values of all events or links, and a predicate matches if it
//!   matches any of them. Two such predicates may match different events.
//! - [`Predicate::Text`] tests [`AttrValue::to_text`]. Among fields, ids are lowercase hexadecimal, and
//!   kind, status code, flags, counts, times and durations are decimal numbers.
//! - [`Predicate::Is`] compares with [`AttrValue::bitwise_eq`]: strings and ids are `Str`, and numeric fields are `Int`
//!   (a value above `i64::MAX` equals no attribute value).
//! - [`Predicate::Int`] matches ints and numeric fields. [`Predicate::Number`] also matches doubles, and converts an
//!   int to the nearest double. NaN is outside every range.
//! - [`Predicate::Compare`] and [`super::SpanFilter::Compare`] are type-aware: see [`super::CompareOp::evaluate`].
//!   [`Predicate::Like`] and [`Predicate::Unlike`] test strings, strings in lists, and the JSON form of maps and of
//!   lists that contain maps.
//! - [`Predicate::Field`] tests [`super::field_text()`], or the empty string if there is no value (for a column over
//!   all events or links: if none of them has the value).

use super::compare::{is_like, is_unlike};
use super::compute::{ColumnAccess, any_expr_value};
use super::text_filter::CompiledTextFilter;
use super::{
    AttrLevel, Column, CompareOp, EventField, FieldSet, LinkField, Predicate, SpanExpr, SpanField, SpanFilter,
    TextMatcher, attribute_text,
};
use crate::contract::QueryError;
use common_model::span::{Span, SpanEvent, SpanLink};
use common_model::value::{AttrValue, Attribute, find_path};
use std::borrow::Cow;

/// A [`SpanFilter`] with its string matchers compiled, for evaluation on many spans.
#[derive(Clone, Debug)]
pub enum CompiledFilter {
    All,
    None,
    And(Vec<CompiledFilter>),
    Or(Vec<CompiledFilter>),
    Not(Box<CompiledFilter>),
    Test(Column, CompiledPredicate),
    Value(Box<(CompiledExpr, CompiledPredicate)>),
    Compare(Box<(CompiledExpr, CompareOp, CompiledExpr)>),
    AnyField(Box<(FieldSet, CompiledTextFilter)>),
}

/// A [`SpanExpr`] with its nested filters compiled.
pub type CompiledExpr = SpanExpr<CompiledFilter>;

/// A [`Predicate`] with its string matcher compiled.
#[derive(Clone, Debug)]
pub enum CompiledPredicate {
    Exists,
    Is(AttrValue),
    Text(TextMatcher),
    Number { min: f64, max: f64 },
    Int { min: i128, max: i128 },
    Field(CompiledTextFilter),
    Compare(CompareOp, AttrValue),
    Like(TextMatcher),
    Unlike(TextMatcher),
}

impl SpanFilter {
    /// Compiles the filter. Fails on an invalid regular expression.
    pub fn compile(&self) -> Result<CompiledFilter, QueryError> {
        let compile_all = |filters: &[Self]| filters.iter().map(Self::compile).collect::<Result<Vec<_>, _>>();
        Ok(match self {
            Self::All => CompiledFilter::All,
            Self::None => CompiledFilter::None,
            Self::And(filters) => CompiledFilter::And(compile_all(filters)?),
            Self::Or(filters) => CompiledFilter::Or(compile_all(filters)?),
            Self::Not(filter) => CompiledFilter::Not(Box::new(filter.compile()?)),
            Self::Test(column, predicate) => CompiledFilter::Test(column.clone(), predicate.compile()?),
            Self::Value(test) => CompiledFilter::Value(Box::new((test.0.compile()?, test.1.compile()?))),
            Self::Compare(sides) => {
                CompiledFilter::Compare(Box::new((sides.0.compile()?, sides.1, sides.2.compile()?)))
            }
            Self::AnyField(search) => {
                CompiledFilter::AnyField(Box::new((search.fields.clone(), search.filter.compile())))
            }
        })
    }

    /// Like [`Self::compile`], for spans of which only the columns that the filter names are read.
    pub(super) fn compile_for_named_columns(&self) -> Result<CompiledFilter, QueryError> {
        if self.searches_fields() {
            return Err(QueryError::Invalid(
                "a condition on several fields cannot be part of an expression or of a condition on the trace".into(),
            ));
        }
        self.compile()
    }
}

impl SpanExpr {
    /// Compiles the nested filters. Fails on an invalid regular expression, and on a search in many fields.
    pub fn compile(&self) -> Result<CompiledExpr, QueryError> {
        self.try_map(&mut SpanFilter::compile_for_named_columns)
    }
}

impl Predicate {
    /// Compiles the predicate. Fails on an invalid regular expression.
    pub fn compile(&self) -> Result<CompiledPredicate, QueryError> {
        Ok(match self {
            Self::Exists => CompiledPredicate::Exists,
            Self::Is(value) => CompiledPredicate::Is(value.clone()),
            Self::Text(text) => CompiledPredicate::Text(text.compile()?),
            Self::Number { min, max } => CompiledPredicate::Number { min: *min, max: *max },
            Self::Int { min, max } => CompiledPredicate::Int { min: *min, max: *max },
            Self::Field(text) => CompiledPredicate::Field(text.compile()),
            Self::Compare(op, value) => CompiledPredicate::Compare(*op, value.clone()),
            Self::Like(text) => CompiledPredicate::Like(text.compile()?),
            Self::Unlike(text) => CompiledPredicate::Unlike(text.compile()?),
        })
    }
}

/// True if the span matches the filter.
pub fn matches(filter: &CompiledFilter, span: &dyn ColumnAccess) -> bool {
    match filter {
        CompiledFilter::All => true,
        CompiledFilter::None => false,
        CompiledFilter::And(filters) => filters.iter().all(|f| matches(f, span)),
        CompiledFilter::Or(filters) => filters.iter().any(|f| matches(f, span)),
        CompiledFilter::Not(filter) => !matches(filter, span),
        CompiledFilter::Test(column, predicate) => predicate.matches_any(|test| span.any_value(column, test)),
        CompiledFilter::Value(test) => test.1.matches_any(|holds| any_expr_value(&test.0, span, holds)),
        CompiledFilter::Compare(sides) => {
            let (left, op, right) = &**sides;
            any_expr_value(left, span, &mut |left| {
                any_expr_value(right, span, &mut |right| op.evaluate(left, right))
            })
        }
        CompiledFilter::AnyField(search) => {
            let (fields, filter) = &**search;
            let whole = span.whole_span();
            whole.is_some_and(|span| fields.any_match(span, &|text| filter.matches(text), &mut |_, _| true))
        }
    }
}

/// One value of a column.
#[derive(Clone, Debug)]
pub enum ColumnValue<'a> {
    Attr(&'a AttrValue),
    Text(Cow<'a, str>),
    /// A numeric field.
    Int(i128),
    /// A numeric field that is displayed even if it is zero.
    Duration(u64),
    /// An owned value: the result of an expression, or converted from a store's own representation.
    Computed(AttrValue),
}

impl ColumnValue<'_> {
    /// Returns the string that [`Predicate::Text`] tests.
    pub fn to_text(&self) -> Cow<'_, str> {
        match self {
            Self::Attr(AttrValue::Str(text)) => Cow::Borrowed(text),
            Self::Attr(value) => Cow::Owned(value.to_text()),
            Self::Computed(value) => Cow::Owned(value.to_text()),
            Self::Text(text) => Cow::Borrowed(text),
            Self::Int(number) => Cow::Owned(number.to_string()),
            Self::Duration(number) => Cow::Owned(number.to_string()),
        }
    }

    /// Returns the string that [`Predicate::Field`] tests: see [`super::field_text()`].
    pub fn field_text(&self) -> Cow<'_, str> {
        match self {
            Self::Attr(value) => attribute_text(value),
            Self::Computed(value) => attribute_text(value),
            Self::Int(0) => Cow::Borrowed(""),
            value => value.to_text(),
        }
    }

    /// Converts to an attribute value. A number that does not fit in an `i64` becomes a decimal string.
    pub fn to_value(&self) -> AttrValue {
        match self {
            Self::Attr(value) => (*value).clone(),
            Self::Computed(value) => value.clone(),
            Self::Text(text) => text.as_ref().into(),
            Self::Int(number) => i64::try_from(*number).map_or_else(|_| number.to_string().into(), AttrValue::Int),
            Self::Duration(number) => Self::Int((*number).into()).to_value(),
        }
    }

    fn equals(&self, expected: &AttrValue) -> bool {
        match (self, expected) {
            (Self::Attr(value), expected) => value.bitwise_eq(expected),
            (Self::Computed(value), expected) => value.bitwise_eq(expected),
            (Self::Text(text), AttrValue::Str(expected)) => **text == **expected,
            (value, AttrValue::Int(expected)) => value.as_int() == Some(i128::from(*expected)),
            _ => false,
        }
    }

    /// Returns the value if it has an integer type.
    pub fn as_int(&self) -> Option<i128> {
        match self {
            Self::Attr(AttrValue::Int(number)) | Self::Computed(AttrValue::Int(number)) => Some(i128::from(*number)),
            Self::Int(number) => Some(*number),
            Self::Duration(number) => Some(i128::from(*number)),
            Self::Attr(_) | Self::Text(_) | Self::Computed(_) => None,
        }
    }

    fn as_f64(&self) -> Option<f64> {
        match self {
            Self::Attr(AttrValue::Double(number)) | Self::Computed(AttrValue::Double(number)) => Some(*number),
            _ => self.as_int().map(|number| number as f64),
        }
    }
}

impl CompiledPredicate {
    /// True if the predicate matches a value that is present.
    pub fn matches(&self, value: &ColumnValue<'_>) -> bool {
        match self {
            Self::Exists => true,
            Self::Is(expected) => value.equals(expected),
            Self::Text(text) => text.matches(&value.to_text()),
            Self::Number { min, max } => value.as_f64().is_some_and(|n| *min <= n && n <= *max),
            Self::Int { min, max } => value.as_int().is_some_and(|n| *min <= n && n <= *max),
            Self::Field(text) => text.matches(&value.field_text()),
            Self::Compare(op, expected) => op.evaluate(value, &ColumnValue::Attr(expected)),
            Self::Like(text) => is_like(value, &|found| text.matches(found)),
            Self::Unlike(text) => is_unlike(value, &|found| text.matches(found)),
        }
    }

    /// True if the predicate matches any value of a span or, if the span has none, a missing value. `any_value` calls
    /// the given test with each value until the test returns true.
    fn matches_any(&self, any_value: impl FnOnce(&mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool) -> bool {
        let mut missing = true;
        let found = any_value(&mut |value| {
            missing = false;
            self.matches(value)
        });
        found || missing && self.matches_missing()
    }

    /// True if the predicate matches a missing value.
    pub fn matches_missing(&self) -> bool {
        matches!(self, Self::Field(text) if text.matches_missing())
    }
}

/// Returns the first value of `column` in `span`.
pub fn first_value<'s>(column: &Column, span: &'s Span) -> Option<ColumnValue<'s>> {
    let mut first = None;
    any_value(column, span, &mut |value| {
        first = Some(value);
        true
    });
    first
}

/// True if `test` accepts any value of `column` in `span`.
pub fn any_value<'s>(column: &Column, span: &'s Span, test: &mut dyn FnMut(ColumnValue<'s>) -> bool) -> bool {
    match column {
        Column::Field(field) => span_field(*field, span).is_some_and(test),
        Column::Attr { level, key } => {
            find_path(attributes(*level, span), key).is_some_and(|v| test(ColumnValue::Attr(v)))
        }
        Column::Event { field, index } => select_items(&span.events, *index)
            .iter()
            .any(|event| event_field(field, event).is_some_and(&mut *test)),
        Column::Link { field, index } => select_items(&span.links, *index)
            .iter()
            .any(|link| link_field(field, link).is_some_and(&mut *test)),
        Column::Computed(column) => column.evaluate(span).map(ColumnValue::Computed).is_some_and(test),
    }
}

/// Returns all items, or only the one at `index`.
fn select_items<T>(items: &[T], index: Option<u32>) -> &[T] {
    match index {
        None => items,
        Some(index) => items.get(index as usize).map(std::slice::from_ref).unwrap_or_default(),
    }
}

/// Returns the attributes of a level, in the order in which they were received.
pub fn attributes(level: AttrLevel, span: &Span) -> &[Attribute] {
    match level {
        AttrLevel::Resource => &span.resource.attributes,
        AttrLevel::Scope => &span.scope.attributes,
        AttrLevel::Span => &span.attributes,
    }
}

fn text(text: &str) -> Option<ColumnValue<'_>> {
    Some(ColumnValue::Text(Cow::Borrowed(text)))
}

fn id(id: impl std::fmt::Display) -> Option<ColumnValue<'static>> {
    Some(ColumnValue::Text(Cow::Owned(id.to_string())))
}

fn int<'a>(number: impl Into<i128>) -> Option<ColumnValue<'a>> {
    Some(ColumnValue::Int(number.into()))
}

fn span_field(field: SpanField, span: &Span) -> Option<ColumnValue<'_>> {
    match field {
        SpanField::TraceId => id(span.trace_id),
        SpanField::SpanId => id(span.span_id),
        SpanField::ParentSpanId => span.parent_span_id.and_then(id),
        SpanField::TraceState => text(&span.trace_state),
        SpanField::Flags => int(span.flags),
        SpanField::Name => text(&span.name),
        SpanField::Kind => int(span.kind.0),
        SpanField::Start => int(span.start.0),
        SpanField::End => int(span.end.0),
        SpanField::Duration => Some(ColumnValue::Duration(span.duration_nanos())),
        SpanField::DroppedAttributesCount => int(span.dropped_attributes_count),
        SpanField::DroppedEventsCount => int(span.dropped_events_count),
        SpanField::DroppedLinksCount => int(span.dropped_links_count),
        SpanField::StatusCode => int(span.status_code.0),
        SpanField::StatusMessage => text(&span.status_message),
        SpanField::ScopeName => text(&span.scope.name),
        SpanField::ScopeVersion => text(&span.scope.version),
    }
}

fn event_field<'a>(field: &EventField, event: &'a SpanEvent) -> Option<ColumnValue<'a>> {
    match field {
        EventField::Name => text(&event.name),
        EventField::Time => int(event.time.0),
        EventField::DroppedAttributesCount => int(event.dropped_attributes_count),
        EventField::Attr(key) => find_path(&event.attributes, key).map(ColumnValue::Attr),
    }
}

fn link_field<'a>(field: &LinkField, link: &'a SpanLink) -> Option<ColumnValue<'a>> {
    match field {
        LinkField::TraceId => Some(link.trace_id).filter(|id| !id.is_zero()).and_then(id),
        LinkField::SpanId => Some(link.span_id).filter(|id| !id.is_zero()).and_then(id),
        LinkField::TraceState => text(&link.trace_state),
        LinkField::Flags => int(link.flags),
        LinkField::DroppedAttributesCount => int(link.dropped_attributes_count),
        LinkField::Attr(key) => find_path(&link.attributes, key).map(ColumnValue::Attr),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::TextMatch;
    use common_model::ids::SpanId;
    use common_model::span::{Resource, SpanKind};
    use common_model::time::UnixNanos;

    fn span() -> Span {
        Span {
            name: "GET /".into(),
            kind: SpanKind::SERVER,
            start: UnixNanos(1_000),
            end: UnixNanos(3_500),
            attributes: vec![
                Attribute::new("code", 200i64),
                Attribute::new("code", 500i64),
                Attribute::new("load", 0.5),
                Attribute::new("nan", f64::NAN),
                Attribute {
                    key: "none".into(),
                    value: AttrValue::Empty,
                },
            ],
            events: vec![
                SpanEvent {
                    name: "a".into(),
                    attributes: vec![Attribute::new("x", "1")],
                    ..SpanEvent::default()
                },
                SpanEvent {
                    name: "b".into(),
                    attributes: vec![Attribute::new("x", "2")],
                    ..SpanEvent::default()
                },
            ],
            links: vec![SpanLink {
                span_id: SpanId([0, 0, 0, 0, 0, 0, 0, 0xab]),
                ..SpanLink::default()
            }],
            resource: Resource {
                attributes: vec![Attribute::new("service.name", "shop")],
                ..Resource::default()
            }
            .into(),
            ..Span::default()
        }
    }

    fn holds(column: Column, predicate: Predicate) -> bool {
        matches(&SpanFilter::Test(column, predicate).compile().unwrap(), &span())
    }

    fn equals(text: &str) -> Predicate {
        Predicate::Text(TextMatch::Equals(text.into()))
    }

    #[test]
    fn text_predicate_matches_every_type_and_the_first_duplicate_key() {
        assert!(holds(Column::span("code"), equals("200")));
        assert!(!holds(Column::span("code"), equals("500")));
        assert!(holds(Column::span("load"), equals("0.5")));
        assert!(holds(Column::span("nan"), equals("NaN")));
        assert!(holds(Column::service(), equals("shop")));
        assert!(!holds(Column::span("service.name"), equals("shop")));
    }

    #[test]
    fn an_empty_value_exists_and_a_missing_key_does_not() {
        assert!(holds(Column::span("none"), Predicate::Exists));
        assert!(holds(Column::span("none"), equals("")));
        assert!(!holds(Column::span("missing"), Predicate::Exists));
        assert!(!holds(Column::span("missing"), equals("")));
    }

    #[test]
    fn typed_predicates_respect_value_types() {
        assert!(holds(Column::span("code"), Predicate::Is(AttrValue::Int(200))));
        assert!(!holds(Column::span("code"), Predicate::Is("200".into())));
        assert!(!holds(Column::span("code"), Predicate::Is(AttrValue::Double(200.0))));
        assert!(holds(Column::span("nan"), Predicate::Is(AttrValue::Double(f64::NAN))));
        assert!(holds(
            Column::span("code"),
            Predicate::Number { min: 199.5, max: 200.0 }
        ));
        assert!(!holds(
            Column::span("nan"),
            Predicate::Number {
                min: f64::NEG_INFINITY,
                max: f64::INFINITY
            }
        ));
        assert!(!holds(Column::span("load"), Predicate::Int { min: 0, max: 1 }));
    }

    #[test]
    fn fields_are_numbers_strings_and_hexadecimal_ids() {
        assert!(holds(Column::Field(SpanField::Kind), equals("2")));
        assert!(holds(
            Column::Field(SpanField::Duration),
            Predicate::Int { min: 2_500, max: 2_500 }
        ));
        assert!(holds(Column::Field(SpanField::StatusMessage), equals("")));
        assert!(!holds(Column::Field(SpanField::ParentSpanId), Predicate::Exists));
        let link = |field| Column::Link { field, index: None };
        assert!(holds(link(LinkField::SpanId), equals("00000000000000ab")));
        assert!(!holds(link(LinkField::TraceId), Predicate::Exists));
    }

    #[test]
    fn events_match_by_any_or_by_index() {
        let event_column = |index| Column::Event {
            field: EventField::Attr("x".into()),
            index,
        };
        assert!(holds(event_column(None), equals("2")));
        assert!(holds(event_column(Some(1)), equals("2")));
        assert!(!holds(event_column(Some(0)), equals("2")));
        assert!(!holds(event_column(Some(2)), Predicate::Exists));
        let both = SpanFilter::And(vec![
            SpanFilter::Test(Column::event("x"), equals("1")),
            SpanFilter::Test(Column::event("x"), equals("2")),
        ]);
        assert!(matches(&both.compile().unwrap(), &span()));
        assert!(!matches(&(!both).compile().unwrap(), &span()));
    }
}
