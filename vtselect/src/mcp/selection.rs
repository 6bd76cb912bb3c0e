//! The spans that a call is about: its arguments as conditions of TraceQL, and as those of the calls that follow it.

use super::inquiry::Inquiry;
use super::report::Refusal;
use super::tools::measure;
use super::words::{self, equals};
use crate::tempo::metrics::filter_of_field;
use crate::tempo::traceql::ast::{Body, Constant, Field, Hint, Operator, Query, Spanset, Stage};
use crate::tempo::traceql::attribute::Attribute;
use crate::tempo::traceql::{corrected, parse};
use common::query::{Comparison, Filter};
use common::span::StatusCode;
use common::time::TimeRange;
use common::value::AttrValue;
use serde_json::{Value, json};
use std::cell::RefCell;

const EXAMPLE: &str = r#"{ resource.service.name = "cart" && span.http.response.status_code >= 500 && duration > 1s }"#;

#[derive(Clone)]
pub(super) struct Selection {
    pub(super) range: TimeRange,
    /// A span meets all of them
    pub(super) conditions: Vec<Condition>,
    /// What stands before them where `where` is more than one filter, such as `{ a } >> { b }`
    pub(super) stages: Vec<Stage>,
    pub(super) hints: Vec<Hint>,
}

#[derive(Clone)]
pub(super) struct Condition {
    /// Where it stands in the call
    pub(super) argument: &'static str,
    pub(super) field: Field,
}

impl Selection {
    /// By those of the usual arguments that the call has.
    pub(super) fn of(inquiry: &Inquiry) -> Result<Self, Refusal> {
        let arguments = &inquiry.arguments;
        let mut selection = Self::all(arguments.range(inquiry.now)?);
        let text = |name| arguments.text(name).map(|text| Constant::Text(text.into()));
        let failed = arguments.flag("failed");
        let (is, status) = (Comparison::Equal, failed.map(|_| Constant::Status(StatusCode::ERROR)));
        let fails = if failed == Some(false) {
            Comparison::NotEqual
        } else {
            is
        };
        let slow = arguments.duration("slower_than")?.map(Constant::Duration);
        for (argument, attribute, how, value) in [
            ("service", Some(Attribute::service()), is, text("service")),
            ("operation", Attribute::intrinsic("name"), is, text("operation")),
            ("failed", Attribute::intrinsic("status"), fails, status),
            (
                "slower_than",
                Attribute::intrinsic("duration"),
                Comparison::Greater,
                slow,
            ),
        ] {
            if let (Some(attribute), Some(value)) = (attribute, value) {
                selection.add(argument, compared(attribute, Operator::Compare(how), value));
            }
        }
        selection.and_filter(inquiry, "where")
    }

    pub(super) fn all(range: TimeRange) -> Self {
        Self {
            range,
            conditions: Vec::new(),
            stages: Vec::new(),
            hints: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, argument: &'static str, field: Field) {
        let conditions = parts(&field).into_iter().map(|field| Condition { argument, field });
        self.conditions.extend(conditions);
    }

    /// The same with the query in an argument, if there is one.
    pub(super) fn and_filter(mut self, inquiry: &Inquiry, argument: &'static str) -> Result<Self, Refusal> {
        let Some(text) = inquiry.arguments.text(argument) else {
            return Ok(self);
        };
        let query = parse(text).map_err(|error| {
            let refusal = Refusal::new(format!("{argument}: {error}. A filter looks like {EXAMPLE}"));
            match corrected(text) {
                Some(meant) if is_metrics(&meant) => self.to_measure(refusal, &meant),
                Some(meant) => inquiry.mended(refusal, json!({argument: meant})),
                None => refusal,
            }
        })?;
        let Body::Traces(stages) = query.body else {
            let refusal = Refusal::new(format!("{argument} must be a filter, not a metrics query."));
            return Err(self.to_measure(refusal, text));
        };
        match stages.as_slice() {
            [Stage::Spans(Spanset::Filter(field))] => self.add(argument, field.clone()),
            _ => self.stages = stages,
        }
        self.hints = query.hints;
        Ok(self)
    }

    fn to_measure(&self, refusal: Refusal, query: &str) -> Refusal {
        let [start, end] = words::ends(self.range);
        refusal.next(&measure::TOOL, &json!({"traceql": query, "start": start, "end": end}))
    }

    /// For tools that look at each span by itself.
    pub(super) fn filter(&self) -> Result<Filter, Refusal> {
        let filter = filter_of_field(&self.field())?;
        if filter.needs_trace() || !self.stages.is_empty() {
            return Err(Refusal::new(format!(
                "This tool accepts one filter on the span itself, such as {EXAMPLE}. For conditions on the parent, the root or the \
                 whole trace, for operators between filters and for pipes, use find_traces or measure."
            )));
        }
        Ok(filter)
    }

    fn field(&self) -> Field {
        all_of(self.conditions.iter().map(|of| of.field.clone()).collect())
    }

    /// What chooses the spans in a query.
    pub(super) fn pipeline(&self) -> Vec<Stage> {
        let has_filter = self.stages.is_empty() || !self.conditions.is_empty();
        let filter = has_filter.then(|| Stage::Spans(Spanset::Filter(self.field())));
        self.stages.iter().cloned().chain(filter).collect()
    }

    /// The arguments of a call about those of these spans that meet `more`, with the members of the object `own`.
    pub(super) fn arguments(&self, more: Vec<String>, mut own: Value) -> Value {
        let mut conditions: Vec<String> = self.conditions.iter().map(|of| text_of(&of.field)).collect();
        for condition in more {
            if !conditions.contains(&condition) {
                conditions.push(condition);
            }
        }
        let filter = (!conditions.is_empty()).then(|| format!("{{ {} }}", conditions.join(" && ")));
        let stages: Vec<String> = self.stages.iter().map(Stage::to_string).chain(filter).collect();
        if !stages.is_empty() {
            own["where"] = stages.join(" | ").into();
        }
        let [start, end] = words::ends(self.range);
        (own["start"], own["end"]) = (start.into(), end.into());
        own
    }
}

impl Condition {
    /// Those of all filters in a query.
    pub(super) fn all_in(argument: &'static str, query: &Query) -> Vec<Self> {
        let found = RefCell::new(Vec::new());
        query.with_conditions(&|field| {
            found.borrow_mut().extend(parts(field));
            field.clone()
        });
        let found = found.into_inner().into_iter();
        found.map(|field| Self { argument, field }).collect()
    }
}

fn is_metrics(text: &str) -> bool {
    parse(text).is_ok_and(|query| matches!(query.body, Body::Metrics(_)))
}

pub(super) fn compared(attribute: Attribute, how: Operator, value: Constant) -> Field {
    Field::Binary(how, Box::new((Field::Attribute(attribute), Field::Value(value))))
}

/// The conditions that `&&` joins.
pub(super) fn parts(field: &Field) -> Vec<Field> {
    match field {
        Field::All(fields) => fields.iter().flat_map(parts).collect(),
        Field::Value(Constant::Bool(true)) => Vec::new(),
        field => vec![field.clone()],
    }
}

pub(super) fn all_of(mut fields: Vec<Field>) -> Field {
    match fields.len() {
        0 | 1 => fields.pop().unwrap_or(Field::Value(Constant::Bool(true))),
        _ => Field::All(fields),
    }
}

/// A condition as it may stand beside others.
pub(super) fn text_of(field: &Field) -> String {
    match field {
        Field::Binary(Operator::Compare(Comparison::Equal), sides) => match &**sides {
            (Field::Attribute(of), Field::Value(Constant::Text(text))) => equals(of, &AttrValue::Str(text.clone())),
            _ => None,
        },
        Field::Any(_) | Field::All(_) | Field::Not(_) => Some(format!("({field})")),
        _ => None,
    }
    .unwrap_or_else(|| field.to_string())
}
