//! Jaeger's filter expressions (`jaeger.expression.v1`) as conditions on one span.
//!
//! A comparison needs a value: `ne` and `not_in` do not hold for a span without one either. Where there are several, as in the
//! events of a span, one that is as asked is enough, and for `ne` and `not_in` none may be among those that are named.

use super::envelope::ApiError;
use super::grpc::message::expression::expression::Term;
use super::grpc::message::expression::{Call, Scalar};
use super::params::go_bool;
use super::service;
use crate::go::duration;
use common::ids::{SpanId, TraceId};
use common::query::regexp::to_regex;
use common::query::scalar::parse_rfc3339;
use common::query::{Column, Comparison, EventField, Expr, Filter, LinkField, Predicate, SpanField, TextMatch};
use common::value::AttrValue;

/// Those that are served. Jaeger also has `some`, which asks for several things of the same event or link.
pub(crate) const OPERATORS: [&str; 13] = [
    "and", "or", "not", "eq", "ne", "gt", "lt", "gte", "lte", "regex", "exists", "in", "not_in",
];
/// Where attributes and fields are.
pub(crate) const LEVELS: [&str; 5] = ["span", "resource", "scope", "event", "link"];

/// As deep as Jaeger's own may be.
const MOST_DEPTH: usize = 20;

/// The condition, or what is wrong with it.
pub(crate) fn filter(call: &Call) -> Result<Filter, ApiError> {
    condition(call, 1).map_err(|why| ApiError::bad_request(format!("filter: {why}")))
}

fn condition(call: &Call, depth: usize) -> Result<Filter, String> {
    let op = call.op.as_str();
    let terms: Option<Vec<&Term>> = call.args.iter().map(|arg| arg.term.as_ref()).collect();
    let terms = terms.ok_or_else(|| format!("an argument of {op} is empty"))?;
    let inner = |term: &&Term| match term {
        Term::Call(call) if depth < MOST_DEPTH => condition(call, depth + 1),
        Term::Call(_) => Err(format!("conditions are nested more than {MOST_DEPTH} levels deep")),
        _ => Err(format!("the arguments of {op} must be conditions")),
    };
    match (op, terms.as_slice(), comparison(op)) {
        ("and", [_, _, ..], _) => terms
            .iter()
            .try_fold(Filter::All, |all, term| Ok(all.and(inner(term)?))),
        ("or", [_, _, ..], _) => Ok(Filter::any(terms.iter().map(inner).collect::<Result<_, _>>()?)),
        ("not", [term], _) => Ok(!inner(term)?),
        ("exists", [of], _) => Ok(Subject::of(of)?.exists()),
        ("in", [of, Term::List(list)], _) => Subject::of(of)?.is_among(&list.values, &list.r#type),
        ("not_in", [of, Term::List(list)], _) => {
            let of = Subject::of(of)?;
            Ok(of.exists().and(!of.is_among(&list.values, &list.r#type)?))
        }
        ("regex", [of, Term::Scalar(pattern)], _) => Subject::of(of)?.matches(&pattern.value),
        (_, [Term::Scalar(value), of], Some(how)) => compare(of, how.mirrored(), value),
        (_, [of, Term::Scalar(value)], Some(how)) => compare(of, how, value),
        (_, [left, right], Some(how)) => compare_two(&Subject::of(left)?, how, &Subject::of(right)?),
        _ if OPERATORS.contains(&op) => Err(format!("invalid arguments for {op}")),
        _ => Err(format!("operator {op:?} is not supported")),
    }
}

fn comparison(op: &str) -> Option<Comparison> {
    Some(match op {
        "eq" => Comparison::Equal,
        "ne" => Comparison::NotEqual,
        "gt" => Comparison::Greater,
        "lt" => Comparison::Less,
        "gte" => Comparison::AtLeast,
        "lte" => Comparison::AtMost,
        _ => return None,
    })
}

fn compare(of: &Term, how: Comparison, with: &Scalar) -> Result<Filter, String> {
    let of = Subject::of(of)?;
    let is_equal = || of.is_among(std::slice::from_ref(&with.value), &with.r#type);
    match how {
        Comparison::Equal => is_equal(),
        Comparison::NotEqual => Ok(of.exists().and(!is_equal()?)),
        _ => of.is_ordered(how, with),
    }
}

/// Two values of the same span.
fn compare_two(left: &Subject, how: Comparison, right: &Subject) -> Result<Filter, String> {
    let kinds = [left.kind, right.kind];
    let is_text = |kind: &ValueType| {
        matches!(
            kind,
            ValueType::Text | ValueType::Service | ValueType::TraceId | ValueType::SpanId
        )
    };
    let is_word = |kind: &ValueType| matches!(kind, ValueType::SpanKind | ValueType::Status);
    let with_attribute = kinds.contains(&ValueType::Attribute) && !kinds.iter().any(is_word);
    if left.kind != right.kind && !with_attribute && !kinds.iter().all(is_text) {
        return Err("cannot compare values of different types".to_owned());
    }
    Ok(match how {
        Comparison::NotEqual => {
            let equal = Filter::compare(left.expr(), Comparison::Equal, right.expr());
            left.exists().and(right.exists()).and(!equal)
        }
        _ => Filter::compare(left.expr(), how, right.expr()),
    })
}

/// What a constant beside it is read as.
#[derive(Clone, Copy, PartialEq, Debug)]
enum ValueType {
    /// Of any type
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

/// Something of a span that an expression names.
struct Subject {
    columns: Vec<Column>,
    kind: ValueType,
}

impl Subject {
    fn of(term: &Term) -> Result<Self, String> {
        let (columns, kind) = match term {
            Term::Attr(of) if of.key.is_empty() => return Err("an attribute has no key".to_owned()),
            Term::Attr(of) => (attribute(&of.key, &of.level)?, ValueType::Attribute),
            Term::Field(of) => {
                let (column, kind) = field(&of.level, &of.name)
                    .ok_or_else(|| format!("field {:?} of level {:?} is not supported", of.name, of.level))?;
                (vec![column], kind)
            }
            _ => return Err("an attribute or a field is missing".to_owned()),
        };
        Ok(Self { columns, kind })
    }

    fn any(&self, predicate: &Predicate) -> Filter {
        let test = |column: &Column| Filter::Test(column.clone(), predicate.clone());
        Filter::any(self.columns.iter().map(test).collect())
    }

    fn expr(&self) -> Expr {
        match self.columns.as_slice() {
            [column] => Expr::Column(column.clone()),
            columns => Expr::Any(columns.iter().cloned().map(Expr::Column).collect()),
        }
    }

    fn exists(&self) -> Filter {
        match self.kind {
            // It is shown under some name in any case.
            ValueType::Service => Filter::All,
            ValueType::Text => self.any(&Predicate::Unlike(TextMatch::Equals("".into()))),
            _ => self.any(&Predicate::Exists),
        }
    }

    fn is_among(&self, values: &[String], declared: &str) -> Result<Filter, String> {
        if self.kind == ValueType::Attribute && declared.is_empty() {
            let texts = values.iter().map(|value| value.as_str().into()).collect();
            return Ok(self.any(&Predicate::Text(TextMatch::In(texts))));
        }
        let is = |value: &String| {
            Ok(match self.constant(value, declared)? {
                AttrValue::Str(name) if self.kind == ValueType::Service => service::is(&name),
                AttrValue::Str(text) if self.kind != ValueType::Attribute => {
                    self.any(&Predicate::Text(TextMatch::Equals(text)))
                }
                value => self.any(&Predicate::Compare(Comparison::Equal, value)),
            })
        };
        Ok(Filter::any(values.iter().map(is).collect::<Result<_, String>>()?))
    }

    fn is_ordered(&self, how: Comparison, with: &Scalar) -> Result<Filter, String> {
        let value = match (self.kind, with.r#type.as_str()) {
            (ValueType::SpanKind | ValueType::Status, _) | (_, "bool") => {
                return Err("these values do not support ordering comparisons".to_owned());
            }
            // The text of a number is compared with numbers.
            (ValueType::Attribute, "") => {
                let text = with.value.as_str();
                let number = text.parse().map(AttrValue::Int);
                number
                    .or_else(|_| text.parse().map(AttrValue::Double))
                    .unwrap_or_else(|_| text.into())
            }
            (_, declared) => self.constant(&with.value, declared)?,
        };
        Ok(self.any(&Predicate::Compare(how, value)))
    }

    fn matches(&self, pattern: &str) -> Result<Filter, String> {
        let pattern = to_regex(pattern).map_err(|error| error.to_string())?;
        let pattern = TextMatch::Regex(pattern.into());
        let compiled = pattern.compile().map_err(|error| error.to_string())?;
        let words: &[&str] = match self.kind {
            ValueType::Duration | ValueType::Time => return Err("timestamps cannot be matched as strings".to_owned()),
            ValueType::SpanKind => &KINDS,
            ValueType::Status => &STATUSES,
            _ => return Ok(self.any(&Predicate::Text(pattern))),
        };
        let words = words.iter().filter(|word| compiled.matches(word));
        self.is_among(&words.map(|word| (*word).to_owned()).collect::<Vec<_>>(), "")
    }

    /// A constant as the value that it is compared with. Only attributes have types other than texts.
    fn constant(&self, text: &str, declared: &str) -> Result<AttrValue, String> {
        let value = match (self.kind, declared) {
            (ValueType::Attribute, "int") => text.parse().ok().map(AttrValue::Int),
            (ValueType::Attribute, "double") => text.parse().ok().map(AttrValue::Double),
            (ValueType::Attribute, "bool") => go_bool(text).map(AttrValue::Bool),
            (ValueType::Duration, "") => duration::parse(text).ok().map(AttrValue::Int),
            (ValueType::Time, "") => parse_rfc3339(text).map(AttrValue::Int),
            (ValueType::SpanKind, "" | "string") => place(&KINDS, text),
            (ValueType::Status, "" | "string") => place(&STATUSES, text),
            // Ids are stored with all their digits.
            (ValueType::TraceId, "" | "string") => {
                Some(text.parse().map_or(text.into(), |id: TraceId| id.to_string().into()))
            }
            (ValueType::SpanId, "" | "string") => {
                Some(text.parse().map_or(text.into(), |id: SpanId| id.to_string().into()))
            }
            (ValueType::Text | ValueType::Service | ValueType::Attribute, "" | "string") => Some(text.into()),
            _ => None,
        };
        value.ok_or_else(|| {
            let shown: String = text.chars().take(80).collect();
            let what = if declared.is_empty() { "value" } else { declared };
            format!("cannot compare {:?} with the {what} {shown:?}", self.kind)
        })
    }
}

/// By their numbers.
const KINDS: [&str; 6] = ["unspecified", "internal", "server", "client", "producer", "consumer"];
const STATUSES: [&str; 3] = ["unset", "ok", "error"];

fn place(words: &[&str], word: &str) -> Option<AttrValue> {
    let place = words.iter().position(|known| *known == word)?;
    i64::try_from(place).ok().map(AttrValue::Int)
}

fn attribute(key: &str, level: &str) -> Result<Vec<Column>, String> {
    Ok(match level {
        "" => vec![Column::span(key), Column::resource(key)],
        "span" => vec![Column::span(key)],
        "resource" => vec![Column::resource(key)],
        "scope" => vec![Column::scope(key)],
        "event" => vec![Column::event(key)],
        "link" => vec![Column::link(key)],
        _ => return Err(format!("unknown level {level:?}")),
    })
}

fn field(level: &str, name: &str) -> Option<(Column, ValueType)> {
    let span = |field, kind| Some((Column::Field(field), kind));
    let event = |field, kind| Some((Column::Event { field, index: None }, kind));
    let link = |field, kind| Some((Column::Link { field, index: None }, kind));
    match (level, name) {
        ("span", "traceID") => span(SpanField::TraceId, ValueType::TraceId),
        ("span", "spanID") => span(SpanField::SpanId, ValueType::SpanId),
        ("span", "parentSpanID") => span(SpanField::ParentSpanId, ValueType::SpanId),
        ("span", "traceState") => span(SpanField::TraceState, ValueType::Text),
        ("span", "name") => span(SpanField::Name, ValueType::Text),
        ("span", "kind") => span(SpanField::Kind, ValueType::SpanKind),
        ("span", "startTime") => span(SpanField::Start, ValueType::Time),
        ("span", "endTime") => span(SpanField::End, ValueType::Time),
        ("span", "duration") => span(SpanField::Duration, ValueType::Duration),
        ("span", "status") => span(SpanField::StatusCode, ValueType::Status),
        ("span", "statusMessage") => span(SpanField::StatusMessage, ValueType::Text),
        ("resource", "service") => Some((Column::service(), ValueType::Service)),
        ("scope", "name") => span(SpanField::ScopeName, ValueType::Text),
        ("scope", "version") => span(SpanField::ScopeVersion, ValueType::Text),
        ("event", "name") => event(EventField::Name, ValueType::Text),
        ("event", "time") => event(EventField::Time, ValueType::Time),
        ("link", "traceID") => link(LinkField::TraceId, ValueType::TraceId),
        ("link", "spanID") => link(LinkField::SpanId, ValueType::SpanId),
        ("link", "traceState") => link(LinkField::TraceState, ValueType::Text),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::query::eval::matches;
    use common::span::{Event, Link, Resource, Scope, Span, StatusCode};
    use common::time::UnixNanos;
    use common::value::Attribute;
    use serde_json::{Value, json};

    fn span() -> Span {
        Span {
            trace_id: TraceId([7; 16]),
            name: "GET /".into(),
            kind: common::span::SpanKind::SERVER,
            status_code: StatusCode::ERROR,
            start: UnixNanos(1_767_225_600_000_000_000),
            end: UnixNanos(1_767_225_603_000_000_000),
            attributes: vec![Attribute::new("code", 500i64), Attribute::new("zone", "a")],
            resource: Resource {
                attributes: vec![Attribute::new("service.name", "shop"), Attribute::new("zone", "b")],
                ..Resource::default()
            }
            .into(),
            scope: Scope {
                name: "lib".into(),
                ..Scope::default()
            }
            .into(),
            events: ["retry", "give up"]
                .map(|name| Event {
                    name: name.into(),
                    attributes: vec![Attribute::new("cause", name)],
                    ..Event::default()
                })
                .into(),
            links: vec![Link {
                trace_id: TraceId([9; 16]),
                ..Link::default()
            }],
            ..Span::default()
        }
    }

    fn read(call: Value) -> Result<Filter, String> {
        let call: Call = serde_json::from_value(call).map_err(|error| error.to_string())?;
        filter(&call).map_err(|error| error.message)
    }

    fn holds(call: &Value) -> bool {
        let filter = read(call.clone()).unwrap_or_else(|why| panic!("{call}: {why}"));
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
    fn errors_that_take_longer_than_two_seconds() {
        let error = call("eq", &[field("span.status"), scalar("error")]);
        let long = call("gt", &[field("span.duration"), scalar("2s")]);
        let longer = call("gt", &[field("span.duration"), scalar("4s")]);
        assert!(holds(&call("and", &nested(&[&error, &long]))));
        assert!(!holds(&call("and", &nested(&[&error, &longer]))));
        assert!(holds(&call("or", &nested(&[&longer, &error]))));
        assert!(holds(&call("not", &nested(&[&longer]))));
    }

    #[test]
    fn constants_are_read_as_what_they_are_compared_with() {
        for (of, op, value) in [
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
            assert!(holds(&call(op, &[of.clone(), scalar(value)])), "{of} {op} {value}");
        }
        assert!(holds(&call("lt", &[scalar("99"), attr("span", "code")])));
        let typed = |value: &str, kind: &str| json!({"scalar": {"value": value, "type": kind}});
        for (value, kind, found) in [("500", "int", true), ("5e2", "double", true), ("500", "string", false)] {
            assert_eq!(
                holds(&call("eq", &[attr("", "code"), typed(value, kind)])),
                found,
                "{kind}"
            );
        }
    }

    #[test]
    fn what_a_span_lacks_compares_with_nothing() {
        for (op, values, found) in [
            ("in", json!(["a", "x"]), true),
            ("in", json!(["x"]), false),
            ("not_in", json!(["x"]), true),
            // One of the two zones
            ("not_in", json!(["b"]), false),
        ] {
            let list = json!({"list": {"values": values}});
            assert_eq!(
                holds(&call(op, &[attr("", "zone"), list.clone()])),
                found,
                "{op} {list}"
            );
            assert!(!holds(&call(op, &[attr("", "none"), list])), "{op}");
        }
        let different = call("ne", &[attr("", "none"), scalar("a")]);
        assert!(!holds(&different) && holds(&call("not", &nested(&[&different]))));
        assert!(holds(&call("exists", &[attr("", "zone")])) && !holds(&call("exists", &[attr("scope", "zone")])));
        assert!(holds(&call("exists", &[field("event.name")])) && !holds(&call("exists", &[field("scope.version")])));
    }

    #[test]
    fn values_of_a_span_compare_with_each_other() {
        assert!(holds(&call("lt", &[field("span.startTime"), field("span.endTime")])));
        assert!(holds(&call("ne", &[attr("span", "zone"), attr("resource", "zone")])));
        assert!(holds(&call("eq", &[attr("event", "cause"), field("event.name")])));
        assert!(read(call("eq", &[field("span.name"), field("span.duration")])).is_err());
    }

    #[test]
    fn mistakes_are_named() {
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
            let error = read(filter.clone()).unwrap_err();
            assert!(error.contains(message), "{filter}: {error}");
        }
    }
}
