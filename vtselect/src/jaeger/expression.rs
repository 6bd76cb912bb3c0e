//! Translates Jaeger's filter expressions (`jaeger.expression.v1`) to filters on a single span.
//!
//! A comparison requires a value, so even `ne` and `not_in` are false for a span that has none. If there are several
//! values, as in the events of a span, one matching value is enough. For `ne` and `not_in`, none of the values may be
//! among those listed.

use super::envelope::JaegerApiError;
use super::grpc::message::expression::expression::Term;
use super::grpc::message::expression::{Call, Scalar};
use super::service;
use crate::tag_match::tag_alternatives;
use common_model::ids::{SpanId, TraceId};
use common_model::pasted::PastedId;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::regexp::{RegexpError, to_regex};
use common_plan::query::scalar::parse_rfc3339;
use common_plan::query::{
    Column, CompareOp, EventField, LinkField, Predicate, SpanExpr, SpanField, SpanFilter, TextMatch,
};
use vtselect_go_formats::duration;
use vtselect_go_formats::go_bool;

/// Supported operators. Jaeger also has `some`, which applies several conditions to the same event or link.
pub(crate) const OPERATORS: [&str; 13] = [
    "and", "or", "not", "eq", "ne", "gt", "lt", "gte", "lte", "regex", "exists", "in", "not_in",
];
/// Levels at which attributes and fields can be addressed.
pub(crate) const LEVELS: [&str; 5] = ["span", "resource", "scope", "event", "link"];

/// Maximum nesting depth, the same as in Jaeger.
const MAX_DEPTH: usize = 20;

/// The reason why an expression cannot be translated.
#[derive(Debug, thiserror::Error)]
enum ExpressionError {
    #[error("an argument of {0} is empty")]
    EmptyArgument(String),
    #[error("conditions are nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    #[error("the arguments of {0} must be conditions")]
    NotConditions(String),
    #[error("invalid arguments for {0}")]
    InvalidArguments(String),
    #[error("operator {0:?} is not supported")]
    UnknownOperator(String),
    #[error("unknown level {0:?}")]
    UnknownLevel(String),
    #[error("field {name:?} of level {level:?} is not supported")]
    UnknownField { name: String, level: String },
    #[error("{0}")]
    InvalidOperand(&'static str),
    #[error("cannot compare {kind:?} with the {type_name} {excerpt:?}")]
    InvalidConstant {
        kind: JaegerOperandType,
        type_name: String,
        excerpt: String,
    },
    #[error(transparent)]
    Regexp(#[from] RegexpError),
    #[error(transparent)]
    Query(#[from] QueryError),
}

/// Translates an expression to a filter. An invalid expression is a bad request.
pub(crate) fn to_filter(call: &Call) -> Result<SpanFilter, JaegerApiError> {
    translate_call(call, 1).map_err(|reason| JaegerApiError::bad_request(format!("filter: {reason}")))
}

fn translate_call(call: &Call, depth: usize) -> Result<SpanFilter, ExpressionError> {
    let op = call.op.as_str();
    let terms: Option<Vec<&Term>> = call.args.iter().map(|arg| arg.term.as_ref()).collect();
    let terms = terms.ok_or_else(|| ExpressionError::EmptyArgument(op.to_owned()))?;
    let inner = |term: &&Term| match term {
        Term::Call(call) if depth < MAX_DEPTH => translate_call(call, depth + 1),
        Term::Call(_) => Err(ExpressionError::TooDeep),
        _ => Err(ExpressionError::NotConditions(op.to_owned())),
    };
    match (op, terms.as_slice(), parse_comparison(op)) {
        ("and", [_, _, ..], _) => terms
            .iter()
            .try_fold(SpanFilter::All, |all, term| Ok(all.and(inner(term)?))),
        ("or", [_, _, ..], _) => Ok(SpanFilter::any(terms.iter().map(inner).collect::<Result<_, _>>()?)),
        ("not", [term], _) => Ok(!inner(term)?),
        ("exists", [operand], _) => Ok(JaegerOperand::from_term(operand)?.exists()),
        ("in", [operand, Term::List(list)], _) => JaegerOperand::from_term(operand)?.is_in(&list.values, &list.r#type),
        ("not_in", [operand, Term::List(list)], _) => {
            let operand = JaegerOperand::from_term(operand)?;
            Ok(operand.exists().and(!operand.is_in(&list.values, &list.r#type)?))
        }
        ("regex", [operand, Term::Scalar(pattern)], _) => JaegerOperand::from_term(operand)?.matches(&pattern.value),
        (_, [Term::Scalar(value), operand], Some(operator)) => {
            compare_with_constant(operand, operator.mirrored(), value)
        }
        (_, [operand, Term::Scalar(value)], Some(operator)) => compare_with_constant(operand, operator, value),
        (_, [left, right], Some(operator)) => compare_operands(
            &JaegerOperand::from_term(left)?,
            operator,
            &JaegerOperand::from_term(right)?,
        ),
        _ if OPERATORS.contains(&op) => Err(ExpressionError::InvalidArguments(op.to_owned())),
        _ => Err(ExpressionError::UnknownOperator(op.to_owned())),
    }
}

fn parse_comparison(op: &str) -> Option<CompareOp> {
    Some(match op {
        "eq" => CompareOp::Equal,
        "ne" => CompareOp::NotEqual,
        "gt" => CompareOp::Greater,
        "lt" => CompareOp::Less,
        "gte" => CompareOp::AtLeast,
        "lte" => CompareOp::AtMost,
        _ => return None,
    })
}

fn compare_with_constant(
    operand: &Term,
    operator: CompareOp,
    constant: &Scalar,
) -> Result<SpanFilter, ExpressionError> {
    let operand = JaegerOperand::from_term(operand)?;
    let is_equal = || operand.is_in(std::slice::from_ref(&constant.value), &constant.r#type);
    match operator {
        CompareOp::Equal => is_equal(),
        CompareOp::NotEqual => Ok(operand.exists().and(!is_equal()?)),
        _ => operand.compare_ordered(operator, constant),
    }
}

/// Compares two values of the same span.
fn compare_operands(
    left: &JaegerOperand,
    operator: CompareOp,
    right: &JaegerOperand,
) -> Result<SpanFilter, ExpressionError> {
    let kinds = [left.kind, right.kind];
    let is_text = |kind: &JaegerOperandType| {
        matches!(
            kind,
            JaegerOperandType::Text
                | JaegerOperandType::Service
                | JaegerOperandType::TraceId
                | JaegerOperandType::SpanId
        )
    };
    let is_enum = |kind: &JaegerOperandType| matches!(kind, JaegerOperandType::SpanKind | JaegerOperandType::Status);
    let with_attribute = kinds.contains(&JaegerOperandType::Attribute) && !kinds.iter().any(is_enum);
    if left.kind != right.kind && !with_attribute && !kinds.iter().all(is_text) {
        return Err(ExpressionError::InvalidOperand(
            "cannot compare values of different types",
        ));
    }
    Ok(match operator {
        CompareOp::NotEqual => {
            let equal = SpanFilter::compare(left.expr(), CompareOp::Equal, right.expr());
            left.exists().and(right.exists()).and(!equal)
        }
        _ => SpanFilter::compare(left.expr(), operator, right.expr()),
    })
}

/// The type of an operand, which determines how a constant compared with it is parsed.
#[derive(Clone, Copy, PartialEq, Debug)]
enum JaegerOperandType {
    /// An attribute, which can have any type.
    Attribute,
    Text,
    Service,
    TraceId,
    SpanId,
    Duration,
    Time,
    SpanKind,
    Status,
}

/// A span attribute or field that an expression refers to.
struct JaegerOperand {
    columns: Vec<Column>,
    kind: JaegerOperandType,
}

impl JaegerOperand {
    fn from_term(term: &Term) -> Result<Self, ExpressionError> {
        let (columns, kind) = match term {
            Term::Attr(reference) if reference.key.is_empty() => {
                return Err(ExpressionError::InvalidOperand("an attribute has no key"));
            }
            Term::Attr(reference) => (
                attribute_columns(&reference.key, &reference.level)?,
                JaegerOperandType::Attribute,
            ),
            Term::Field(reference) => {
                let (column, kind) =
                    field_column(&reference.level, &reference.name).ok_or_else(|| ExpressionError::UnknownField {
                        name: reference.name.clone(),
                        level: reference.level.clone(),
                    })?;
                (vec![column], kind)
            }
            _ => return Err(ExpressionError::InvalidOperand("an attribute or a field is missing")),
        };
        Ok(Self { columns, kind })
    }

    fn any_column_matches(&self, predicate: &Predicate) -> SpanFilter {
        let test = |column: &Column| SpanFilter::Test(column.clone(), predicate.clone());
        SpanFilter::any(self.columns.iter().map(test).collect())
    }

    fn matches_text(&self, text: &TextMatch) -> SpanFilter {
        let alternatives = self.columns.iter().flat_map(|column| tag_alternatives(column, text));
        SpanFilter::any(alternatives.collect())
    }

    fn expr(&self) -> SpanExpr {
        match self.columns.as_slice() {
            [column] => SpanExpr::Column(column.clone()),
            columns => SpanExpr::Any(columns.iter().cloned().map(SpanExpr::Column).collect()),
        }
    }

    fn exists(&self) -> SpanFilter {
        match self.kind {
            // Every span is displayed with a service name, even if it has none.
            JaegerOperandType::Service => SpanFilter::All,
            JaegerOperandType::Text => self.any_column_matches(&Predicate::Unlike(TextMatch::Equals("".into()))),
            _ => self.any_column_matches(&Predicate::Exists),
        }
    }

    fn is_in(&self, values: &[String], declared_type: &str) -> Result<SpanFilter, ExpressionError> {
        if self.kind == JaegerOperandType::Attribute && declared_type.is_empty() {
            let strings = values.iter().map(|value| value.as_str().into()).collect();
            return Ok(self.matches_text(&TextMatch::In(strings)));
        }
        let equals = |value: &String| {
            Ok(match self.parse_constant(value, declared_type)? {
                AttrValue::Str(name) if self.kind == JaegerOperandType::Service => service::name_filter(&name),
                AttrValue::Str(text) if self.kind != JaegerOperandType::Attribute => {
                    self.any_column_matches(&Predicate::Text(TextMatch::Equals(text)))
                }
                value => self.any_column_matches(&Predicate::Compare(CompareOp::Equal, value)),
            })
        };
        Ok(SpanFilter::any(
            values.iter().map(equals).collect::<Result<_, ExpressionError>>()?,
        ))
    }

    fn compare_ordered(&self, operator: CompareOp, constant: &Scalar) -> Result<SpanFilter, ExpressionError> {
        let value = match (self.kind, constant.r#type.as_str()) {
            (JaegerOperandType::SpanKind | JaegerOperandType::Status, _) | (_, "bool") => {
                return Err(ExpressionError::InvalidOperand(
                    "these values do not support ordering comparisons",
                ));
            }
            // An untyped constant that parses as a number is compared numerically.
            (JaegerOperandType::Attribute, "") => {
                let text = constant.value.as_str();
                let number = text.parse().map(AttrValue::Int);
                number
                    .or_else(|_| text.parse().map(AttrValue::Double))
                    .unwrap_or_else(|_| text.into())
            }
            (_, declared_type) => self.parse_constant(&constant.value, declared_type)?,
        };
        Ok(self.any_column_matches(&Predicate::Compare(operator, value)))
    }

    fn matches(&self, pattern: &str) -> Result<SpanFilter, ExpressionError> {
        let pattern = to_regex(pattern)?;
        let pattern = TextMatch::Regex(pattern.into());
        let compiled = pattern.compile()?;
        let names: &[&str] = match self.kind {
            JaegerOperandType::Duration | JaegerOperandType::Time => {
                return Err(ExpressionError::InvalidOperand(
                    "timestamps cannot be matched as strings",
                ));
            }
            JaegerOperandType::SpanKind => &KINDS,
            JaegerOperandType::Status => &STATUSES,
            _ => return Ok(self.matches_text(&pattern)),
        };
        let names = names.iter().filter(|word| compiled.matches(word));
        self.is_in(&names.map(|word| (*word).to_owned()).collect::<Vec<_>>(), "")
    }

    /// Parses a constant as the type of this operand. A declared type other than string is valid only for attributes.
    fn parse_constant(&self, text: &str, declared_type: &str) -> Result<AttrValue, ExpressionError> {
        let value = match (self.kind, declared_type) {
            (JaegerOperandType::Attribute, "int") => text.parse().ok().map(AttrValue::Int),
            (JaegerOperandType::Attribute, "double") => text.parse().ok().map(AttrValue::Double),
            (JaegerOperandType::Attribute, "bool") => go_bool(text).map(AttrValue::Bool),
            (JaegerOperandType::Duration, "") => duration::parse(text).ok().map(AttrValue::Int),
            (JaegerOperandType::Time, "") => parse_rfc3339(text).map(AttrValue::Int),
            (JaegerOperandType::SpanKind, "" | "string") => enum_value(&KINDS, text),
            (JaegerOperandType::Status, "" | "string") => enum_value(&STATUSES, text),
            (JaegerOperandType::TraceId, "" | "string") => stored_id::<TraceId>(text),
            (JaegerOperandType::SpanId, "" | "string") => stored_id::<SpanId>(text),
            (JaegerOperandType::Text | JaegerOperandType::Service | JaegerOperandType::Attribute, "" | "string") => {
                Some(text.into())
            }
            _ => None,
        };
        value.ok_or_else(|| {
            let excerpt: String = text.chars().take(80).collect();
            let type_name = if declared_type.is_empty() {
                "value"
            } else {
                declared_type
            };
            ExpressionError::InvalidConstant {
                kind: self.kind,
                type_name: type_name.to_owned(),
                excerpt,
            }
        })
    }
}

/// Span kind names, indexed by their numeric value.
const KINDS: [&str; 6] = ["unspecified", "internal", "server", "client", "producer", "consumer"];
const STATUSES: [&str; 3] = ["unset", "ok", "error"];

/// Returns an id in the form in which spans store it. An empty string stands for no id.
fn stored_id<I: PastedId>(text: &str) -> Option<AttrValue> {
    if text.is_empty() {
        return Some(text.into());
    }
    I::from_pasted_in_filter(text).ok().map(|id| id.to_string().into())
}

fn enum_value(names: &[&str], name: &str) -> Option<AttrValue> {
    let index = names.iter().position(|candidate| *candidate == name)?;
    i64::try_from(index).ok().map(AttrValue::Int)
}

fn attribute_columns(key: &str, level: &str) -> Result<Vec<Column>, ExpressionError> {
    Ok(match level {
        "" => vec![Column::span(key), Column::resource(key)],
        "span" => vec![Column::span(key)],
        "resource" => vec![Column::resource(key)],
        "scope" => vec![Column::scope(key)],
        "event" => vec![Column::event(key)],
        "link" => vec![Column::link(key)],
        _ => return Err(ExpressionError::UnknownLevel(level.to_owned())),
    })
}

fn field_column(level: &str, name: &str) -> Option<(Column, JaegerOperandType)> {
    let span = |field, kind| Some((Column::Field(field), kind));
    let event = |field, kind| Some((Column::Event { field, index: None }, kind));
    let link = |field, kind| Some((Column::Link { field, index: None }, kind));
    match (level, name) {
        ("span", "traceID") => span(SpanField::TraceId, JaegerOperandType::TraceId),
        ("span", "spanID") => span(SpanField::SpanId, JaegerOperandType::SpanId),
        ("span", "parentSpanID") => span(SpanField::ParentSpanId, JaegerOperandType::SpanId),
        ("span", "traceState") => span(SpanField::TraceState, JaegerOperandType::Text),
        ("span", "name") => span(SpanField::Name, JaegerOperandType::Text),
        ("span", "kind") => span(SpanField::Kind, JaegerOperandType::SpanKind),
        ("span", "startTime") => span(SpanField::Start, JaegerOperandType::Time),
        ("span", "endTime") => span(SpanField::End, JaegerOperandType::Time),
        ("span", "duration") => span(SpanField::Duration, JaegerOperandType::Duration),
        ("span", "status") => span(SpanField::StatusCode, JaegerOperandType::Status),
        ("span", "statusMessage") => span(SpanField::StatusMessage, JaegerOperandType::Text),
        ("resource", "service") => Some((Column::service(), JaegerOperandType::Service)),
        ("scope", "name") => span(SpanField::ScopeName, JaegerOperandType::Text),
        ("scope", "version") => span(SpanField::ScopeVersion, JaegerOperandType::Text),
        ("event", "name") => event(EventField::Name, JaegerOperandType::Text),
        ("event", "time") => event(EventField::Time, JaegerOperandType::Time),
        ("link", "traceID") => link(LinkField::TraceId, JaegerOperandType::TraceId),
        ("link", "spanID") => link(LinkField::SpanId, JaegerOperandType::SpanId),
        ("link", "traceState") => link(LinkField::TraceState, JaegerOperandType::Text),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanLink, StatusCode};
    use common_model::time::UnixNanos;
    use common_model::value::Attribute;
    use common_plan::query::eval::matches;
    use serde_json::{Value, json};

    fn span() -> Span {
        Span {
            trace_id: TraceId([7; 16]),
            name: "GET /".into(),
            kind: common_model::span::SpanKind::SERVER,
            status_code: StatusCode::ERROR,
            start: UnixNanos(1_767_225_600_000_000_000),
            end: UnixNanos(1_767_225_603_000_000_000),
            attributes: vec![Attribute::new("code", 500i64), Attribute::new("zone", "a")],
            resource: Resource {
                attributes: vec![Attribute::new("service.name", "shop"), Attribute::new("zone", "b")],
                ..Resource::default()
            }
            .into(),
            scope: InstrumentationScope {
                name: "lib".into(),
                ..InstrumentationScope::default()
            }
            .into(),
            events: ["retry", "give up"]
                .map(|name| SpanEvent {
                    name: name.into(),
                    attributes: vec![Attribute::new("cause", name)],
                    ..SpanEvent::default()
                })
                .into(),
            links: vec![SpanLink {
                trace_id: TraceId([9; 16]),
                ..SpanLink::default()
            }],
            ..Span::default()
        }
    }

    fn parse_filter(call: Value) -> Result<SpanFilter, String> {
        let call: Call = serde_json::from_value(call).map_err(|error| error.to_string())?;
        to_filter(&call).map_err(|error| error.message)
    }

    fn matches_test_span(call: &Value) -> bool {
        let filter = parse_filter(call.clone()).unwrap_or_else(|reason| panic!("{call}: {reason}"));
        matches(&filter.compile().unwrap(), &span())
    }

    fn call(op: &str, args: &[Value]) -> Value {
        json!({"op": op, "args": args})
    }

    fn attr(level: &str, key: &str) -> Value {
        json!({"attr": {"key": key, "level": level}})
    }

    fn field(name: &str) -> Value {
        let (level, name) = name.split_once('.').unwrap();
        json!({"field": {"name": name, "level": level}})
    }

    fn scalar(value: &str) -> Value {
        json!({"scalar": {"value": value}})
    }

    fn nested(calls: &[&Value]) -> Vec<Value> {
        calls.iter().map(|call| json!({"call": call})).collect()
    }

    #[test]
    fn boolean_operators_combine_conditions() {
        let error = call("eq", &[field("span.status"), scalar("error")]);
        let long = call("gt", &[field("span.duration"), scalar("2s")]);
        let longer = call("gt", &[field("span.duration"), scalar("4s")]);
        assert!(matches_test_span(&call("and", &nested(&[&error, &long]))));
        assert!(!matches_test_span(&call("and", &nested(&[&error, &longer]))));
        assert!(matches_test_span(&call("or", &nested(&[&longer, &error]))));
        assert!(matches_test_span(&call("not", &nested(&[&longer]))));
    }

    #[test]
    fn constants_are_parsed_as_the_type_of_the_operand() {
        for (operand, op, value) in [
            (attr("", "code"), "eq", "500"),
            (attr("", "code"), "gt", "99"),
            (attr("", "code"), "lte", "500.5"),
            (attr("", "zone"), "gte", "b"),
            (attr("", "zone"), "eq", "b"),
            (attr("event", "cause"), "eq", "retry"),
            (field("span.kind"), "ne", "client"),
            (field("span.startTime"), "eq", "2026-01-01T00:00:00Z"),
            (field("span.endTime"), "gt", "2026-01-01T02:00:02+02:00"),
            (field("span.traceID"), "eq", "07070707070707070707070707070707"),
            (field("span.name"), "regex", "G.T"),
            (field("span.kind"), "regex", "^s"),
            (field("resource.service"), "eq", "shop"),
            (field("scope.name"), "eq", "lib"),
            (field("event.name"), "eq", "give up"),
            (field("link.traceID"), "ne", "1"),
        ] {
            assert!(
                matches_test_span(&call(op, &[operand.clone(), scalar(value)])),
                "{operand} {op} {value}"
            );
        }
        assert!(matches_test_span(&call("lt", &[scalar("99"), attr("span", "code")])));
        let typed = |value: &str, kind: &str| json!({"scalar": {"value": value, "type": kind}});
        for (value, kind, found) in [("500", "int", true), ("5e2", "double", true), ("500", "string", false)] {
            assert_eq!(
                matches_test_span(&call("eq", &[attr("", "code"), typed(value, kind)])),
                found,
                "{kind}"
            );
        }
    }

    #[test]
    fn comparisons_with_missing_values_are_false() {
        for (op, values, found) in [
            ("in", json!(["a", "x"]), true),
            ("in", json!(["x"]), false),
            ("not_in", json!(["x"]), true),
            // The span is in zone `a`, but its resource is in zone `b`.
            ("not_in", json!(["b"]), false),
        ] {
            let list = json!({"list": {"values": values}});
            assert_eq!(
                matches_test_span(&call(op, &[attr("", "zone"), list.clone()])),
                found,
                "{op} {list}"
            );
            assert!(!matches_test_span(&call(op, &[attr("", "none"), list])), "{op}");
        }
        let different = call("ne", &[attr("", "none"), scalar("a")]);
        assert!(!matches_test_span(&different) && matches_test_span(&call("not", &nested(&[&different]))));
        assert!(
            matches_test_span(&call("exists", &[attr("", "zone")]))
                && !matches_test_span(&call("exists", &[attr("scope", "zone")]))
        );
        assert!(
            matches_test_span(&call("exists", &[field("event.name")]))
                && !matches_test_span(&call("exists", &[field("scope.version")]))
        );
    }

    #[test]
    fn two_values_of_a_span_can_be_compared() {
        assert!(matches_test_span(&call(
            "lt",
            &[field("span.startTime"), field("span.endTime")]
        )));
        assert!(matches_test_span(&call(
            "ne",
            &[attr("span", "zone"), attr("resource", "zone")]
        )));
        assert!(matches_test_span(&call(
            "eq",
            &[attr("event", "cause"), field("event.name")]
        )));
        assert!(parse_filter(call("eq", &[field("span.name"), field("span.duration")])).is_err());
    }

    #[test]
    fn invalid_expressions_have_descriptive_errors() {
        let mut deep = call("exists", &[attr("", "a")]);
        for _ in 0..20 {
            deep = call("not", &nested(&[&deep]));
        }
        let duration = |value| call("gt", &[field("span.duration"), scalar(value)]);
        for (filter, message) in [
            (duration("banana"), "cannot compare Duration with the value \"banana\""),
            (
                call("gt", &[field("span.kind"), scalar("server")]),
                "do not support ordering",
            ),
            (
                call("eq", &[field("span.kind"), scalar("waiter")]),
                "cannot compare SpanKind",
            ),
            (
                call("eq", &[field("span.color"), scalar("red")]),
                "field \"color\" of level \"span\"",
            ),
            (call("eq", &[attr("", ""), scalar("a")]), "no key"),
            (
                call("eq", &[attr("galaxy", "a"), scalar("a")]),
                "unknown level \"galaxy\"",
            ),
            (
                call("eq", &[scalar("a"), scalar("a")]),
                "an attribute or a field is missing",
            ),
            (call("and", &nested(&[&duration("1s")])), "invalid arguments for and"),
            (
                call("and", &[scalar("a"), scalar("a")]),
                "the arguments of and must be conditions",
            ),
            (call("and", &[json!(null), scalar("a")]), "an argument of and is empty"),
            (
                call("some", &[json!({"nested": {"level": "event"}})]),
                "\"some\" is not supported",
            ),
            (
                call("regex", &[field("span.name"), scalar("(")]),
                "invalid regular expression",
            ),
            (deep, "more than 20 levels deep"),
        ] {
            let error = parse_filter(filter.clone()).unwrap_err();
            assert!(error.contains(message), "{filter}: {error}");
        }
    }
}
