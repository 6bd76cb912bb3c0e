//! Attributes of TraceQL as columns of storage, and as labels of series.

use super::super::plan::value;
use super::super::traceql::ast::Field;
use super::super::traceql::attribute::{Attribute, Intrinsic, Name, Scope};
use super::super::traceql::{Type, kind_name, status_name};
use super::series::LabelValue;
use crate::go::duration;
use common::query::{AttrLevel, Column, EventField, Expr, KeyValue, LinkField, SpanField};
use common::span::{SpanKind, StatusCode};

/// What a span has of an attribute.
pub(super) fn expr_of(attribute: &Attribute) -> Expr {
    value(&Field::Attribute(attribute.clone()))
}

/// The columns of an attribute, of which the first that has a value counts. `None` where the trace must be known, or where a span
/// may have several values.
pub(super) fn columns_of(attribute: &Attribute) -> Option<Vec<Column>> {
    let single = |expr| match expr {
        Expr::Column(column @ (Column::Field(_) | Column::Attr { .. } | Column::Computed(_))) => Some(column),
        _ => None,
    };
    match expr_of(attribute) {
        Expr::First(parts) => parts.into_iter().map(single).collect(),
        expr => single(expr).map(|column| vec![column]),
    }
}

/// Whether a span lacks the attribute, if storage tells its value so.
pub(super) fn is_missing(attribute: &Attribute, value: KeyValue<'_>) -> bool {
    value == KeyValue::Nothing && !is_always_there(attribute)
}

/// A value of an attribute as a label has it: statuses, kinds and durations are texts, as people write them.
pub(super) fn label_value(attribute: &Attribute, value: KeyValue<'_>) -> LabelValue {
    if is_missing(attribute, value) {
        return LabelValue::nil();
    }
    let number = match value {
        KeyValue::Int(number) => number,
        _ => 0,
    };
    let code = i32::try_from(number).unwrap_or_default();
    match (attribute.type_of(), value) {
        (Type::Status, _) => LabelValue::Text(status_name(StatusCode(code)).into()),
        (Type::Kind, _) => LabelValue::Text(kind_name(SpanKind(code)).into()),
        (Type::Duration, _) => LabelValue::Text(duration::format(number).into()),
        (_, KeyValue::Int(number)) => LabelValue::Int(number),
        (_, KeyValue::Double(number)) => LabelValue::Double(number),
        (_, KeyValue::Bool(value)) => LabelValue::Bool(value),
        // The text of an empty one is for people.
        (_, KeyValue::Nothing | KeyValue::Text("")) => LabelValue::Text("".into()),
        (_, value) => LabelValue::Text(value.text().into()),
    }
}

/// Fields that each span has: storage tells their zeros and empty texts as nothing.
fn is_always_there(attribute: &Attribute) -> bool {
    use Intrinsic::{Duration, InstrumentationName, InstrumentationVersion, Kind, Status, StatusMessage};
    let Name::Intrinsic(intrinsic, _) = attribute.name else {
        return false;
    };
    let is_there = matches!(
        intrinsic,
        Duration | Kind | Status | StatusMessage | InstrumentationName | InstrumentationVersion | Intrinsic::Name
    );
    is_there && !attribute.of_parent
}

/// How TraceQL names a column that `compare()` looks at.
pub(crate) fn attribute_of(column: &Column) -> Attribute {
    let field = match column {
        Column::Attr { level, key } => {
            let scope = match level {
                AttrLevel::Resource => Scope::Resource,
                AttrLevel::Scope => Scope::Instrumentation,
                AttrLevel::Span => Scope::Span,
            };
            return Name::Key(scope, key.clone()).into();
        }
        Column::Event {
            field: EventField::Attr(key),
            ..
        } => return Name::Key(Scope::Event, key.clone()).into(),
        Column::Link {
            field: LinkField::Attr(key),
            ..
        } => return Name::Key(Scope::Link, key.clone()).into(),
        Column::Computed(column) => column.name(),
        Column::Event { .. } => "event:name",
        Column::Field(SpanField::Kind) => "kind",
        Column::Field(SpanField::StatusCode) => "status",
        Column::Field(SpanField::StatusMessage) => "statusMessage",
        Column::Field(SpanField::ScopeName) => "instrumentation:name",
        Column::Field(SpanField::ScopeVersion) => "instrumentation:version",
        Column::Field(_) | Column::Link { .. } => "name",
    };
    Attribute::intrinsic(field).unwrap_or_else(|| Attribute::unscoped(field))
}
