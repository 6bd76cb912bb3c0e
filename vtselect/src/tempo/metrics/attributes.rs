//! Maps TraceQL attributes to storage columns and to series labels.

use super::series::SeriesLabelValue;
use common_model::span::{SpanKind, StatusCode};
use common_plan::query::{AttrLevel, Column, EventField, GroupKeyValue, LinkField, SpanExpr, SpanField};
use vtselect_go_formats::duration;
use vtselect_traceql::ast::FieldExpr;
use vtselect_traceql::attribute::{AttributeName, AttributeScope, IntrinsicField, TraceQlAttribute};
use vtselect_traceql::plan::compile_value;
use vtselect_traceql::{TraceQlType, kind_name, status_name};

/// Returns the expression that evaluates to a span's value of `attribute`.
pub(super) fn attribute_to_expr(attribute: &TraceQlAttribute) -> SpanExpr {
    compile_value(&FieldExpr::Attribute(attribute.clone()))
}

/// Returns the columns of an attribute. The first one that has a value is used. Returns `None` if the attribute depends
/// on the whole trace, or if a span can have several values.
pub(super) fn attribute_to_columns(attribute: &TraceQlAttribute) -> Option<Vec<Column>> {
    let single_valued = |expr| match expr {
        SpanExpr::Column(column @ (Column::Field(_) | Column::Attr { .. } | Column::Computed(_))) => Some(column),
        _ => None,
    };
    match attribute_to_expr(attribute) {
        SpanExpr::First(parts) => parts.into_iter().map(single_valued).collect(),
        expr => single_valued(expr).map(|column| vec![column]),
    }
}

/// Returns true if the group key `value` means that the span does not have the attribute.
pub(super) fn is_missing(attribute: &TraceQlAttribute, value: GroupKeyValue<'_>) -> bool {
    value == GroupKeyValue::Missing && !is_always_present(attribute)
}

/// Converts an attribute value to a label value. Statuses, kinds and durations become human-readable strings.
pub(super) fn label_value(attribute: &TraceQlAttribute, value: GroupKeyValue<'_>) -> SeriesLabelValue {
    if is_missing(attribute, value) {
        return SeriesLabelValue::nil();
    }
    let number = match value {
        GroupKeyValue::Int(number) => number,
        _ => 0,
    };
    let code = i32::try_from(number).unwrap_or_default();
    match (attribute.static_type(), value) {
        (TraceQlType::Status, _) => SeriesLabelValue::Str(status_name(StatusCode(code)).into()),
        (TraceQlType::Kind, _) => SeriesLabelValue::Str(kind_name(SpanKind(code)).into()),
        (TraceQlType::Duration, _) => SeriesLabelValue::Str(duration::format(number).into()),
        (_, GroupKeyValue::Int(number)) => SeriesLabelValue::Int(number),
        (_, GroupKeyValue::Double(number)) => SeriesLabelValue::Double(number),
        (_, GroupKeyValue::Bool(value)) => SeriesLabelValue::Bool(value),
        // The string form of an empty key is meant for display, so it is not used here.
        (_, GroupKeyValue::Missing | GroupKeyValue::Text("")) => SeriesLabelValue::Str("".into()),
        (_, value) => SeriesLabelValue::Str(value.text().into()),
    }
}

/// Returns true for fields that every span has. Storage reports their zeros and empty strings as missing values.
fn is_always_present(attribute: &TraceQlAttribute) -> bool {
    use IntrinsicField::{Duration, InstrumentationName, InstrumentationVersion, Kind, Status, StatusMessage};
    let AttributeName::Intrinsic(intrinsic, _) = attribute.name else {
        return false;
    };
    let is_present = matches!(
        intrinsic,
        Duration | Kind | Status | StatusMessage | InstrumentationName | InstrumentationVersion | IntrinsicField::Name
    );
    is_present && !attribute.on_parent
}

/// Returns the TraceQL attribute for a column that `compare()` examines.
pub(crate) fn column_to_attribute(column: &Column) -> TraceQlAttribute {
    let field = match column {
        Column::Attr { level, key } => {
            let scope = match level {
                AttrLevel::Resource => AttributeScope::Resource,
                AttrLevel::Scope => AttributeScope::Instrumentation,
                AttrLevel::Span => AttributeScope::Span,
            };
            return AttributeName::Key(scope, key.clone()).into();
        }
        Column::Event {
            field: EventField::Attr(key),
            ..
        } => return AttributeName::Key(AttributeScope::Event, key.clone()).into(),
        Column::Link {
            field: LinkField::Attr(key),
            ..
        } => return AttributeName::Key(AttributeScope::Link, key.clone()).into(),
        Column::Computed(column) => column.name(),
        Column::Event { .. } => "event:name",
        Column::Field(SpanField::Kind) => "kind",
        Column::Field(SpanField::StatusCode) => "status",
        Column::Field(SpanField::StatusMessage) => "statusMessage",
        Column::Field(SpanField::ScopeName) => "instrumentation:name",
        Column::Field(SpanField::ScopeVersion) => "instrumentation:version",
        Column::Field(_) | Column::Link { .. } => "name",
    };
    TraceQlAttribute::intrinsic(field).unwrap_or_else(|| TraceQlAttribute::unscoped(field))
}
