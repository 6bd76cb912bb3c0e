//! The names of attributes, and the values of one.

use super::super::inquiry::Inquiry;
use super::super::nothing::{self, is_unknown, meant_name};
use super::super::report::{Outcome, Refusal, Report};
use super::super::selection::{Selection, compared};
use super::super::tool::{END, Parameter, SERVICE, START, Takes, Tool, WHERE};
use super::super::words::{self, VALUE_BYTES, counted, during};
use super::measure::{self, is_missing, label_value};
use crate::query::AnswerKind;
use crate::tempo::metrics::{Intervals, attribute_of};
use crate::tempo::traceql::ast::{Constant, Function, Operator};
use crate::tempo::traceql::attribute::{Attribute, Name};
use crate::tempo::traceql::{Type, corrected_name, parse_attribute};
use common::query::{Answer, Column, Comparison, Filter, Shape};
use common::schedule::give_way;
use common::time::TimeRange;
use common::value::AttrValue;
use serde_json::json;
use std::cmp::Reverse;
use std::collections::BTreeMap;

pub(in super::super) static TOOL: Tool = Tool {
    name: "list_attributes",
    description: "Lists attribute names or, with name, its top values (resource.service.name lists services, name lists operations). \
     Call it before you filter by something you have not seen.",
    parameters: &[
        Parameter::new("name", Takes::Text, ""),
        Parameter::new("match", Takes::Text, "Only names or values containing this"),
        SERVICE,
        WHERE,
        START,
        END,
    ],
    budget: 2_500,
    answers: AnswerKind::Traces,
    run,
};

const TOLD: usize = 50;
const ROOM: usize = 1_850;

fn run(inquiry: &Inquiry) -> Outcome {
    let selection = Selection::of(inquiry)?;
    match inquiry.arguments.text("name") {
        Some(name) => list_values(inquiry, selection, &named("name", name)?),
        None => list_names(inquiry, &selection),
    }
}

/// The attribute that an argument names, with or without its scope.
pub(super) fn named(argument: &str, name: &str) -> Result<Attribute, Refusal> {
    parse_attribute(&corrected_name(name.trim())).map_err(|error| {
        let expected = "expected a name such as resource.service.name, span.http.route or status";
        Refusal::new(format!("{argument}: {expected} ({}).", error.reason))
    })
}

/// The attributes of some spans with the number of those that have each, the most frequent first.
pub(in super::super) fn names(
    inquiry: &Inquiry,
    range: TimeRange,
    filter: Filter,
) -> Result<Vec<(Attribute, u64)>, Refusal> {
    let Answer::Columns { spans, .. } = inquiry.ask(range, filter, Shape::Columns)? else {
        return Ok(Vec::new());
    };
    // Events and links are counted by their places in a span: the most frequent place counts.
    let mut counts: BTreeMap<Column, u64> = BTreeMap::new();
    for (mut column, spans) in spans {
        give_way()?;
        if let Column::Event { index, .. } | Column::Link { index, .. } = &mut column {
            *index = None;
        }
        let known = counts.entry(column).or_default();
        *known = spans.max(*known);
    }
    let names = counts.iter().map(|(column, spans)| (attribute_of(column), *spans));
    let mut names: Vec<_> = names.filter(|(of, _)| matches!(of.name, Name::Key(..))).collect();
    names.sort_by_key(|(_, spans)| Reverse(*spans));
    Ok(names)
}

/// The `most` most frequent values of an attribute with their numbers of spans, and whether there are more.
pub(in super::super) fn values(
    inquiry: &Inquiry,
    selection: &Selection,
    attribute: &Attribute,
    most: usize,
) -> Result<(Vec<(AttrValue, u64)>, bool), Refusal> {
    let mut selection = selection.clone();
    let is_attribute = attribute.type_of() == Type::Any;
    if is_attribute {
        let is_there = compared(
            attribute.clone(),
            Operator::Compare(Comparison::NotEqual),
            Constant::Nil,
        );
        selection.add("name", is_there);
    }
    let query = measure::query(&selection, Function::CountOverTime, std::slice::from_ref(attribute));
    let found = inquiry.numbers(
        query,
        Intervals::instant(selection.range.start.0, selection.range.end.0),
        most,
    )?;
    let values = found.series.into_iter();
    let values = values.filter_map(|mut series| Some((series.labels.pop()?.1, *series.values.first()? as u64)));
    let mut values: Vec<_> = values
        .filter(|(value, spans)| *spans > 0 && (is_attribute || !is_missing(value)))
        .collect();
    values.sort_by_key(|(_, spans)| Reverse(*spans));
    Ok((values, found.is_cut))
}

fn list_names(inquiry: &Inquiry, selection: &Selection) -> Outcome {
    let mut names = names(inquiry, selection.range, selection.filter()?)?;
    if let Some(part) = inquiry.arguments.text("match").map(str::to_lowercase) {
        names.retain(|(name, _)| name.to_string().to_lowercase().contains(&part));
    }
    let Some((first, _)) = names.first() else {
        return nothing::explain(inquiry, selection, Vec::new(), "The spans have no such attribute");
    };
    let (all, during) = (counted(names.len(), "attribute"), during(selection.range));
    let mut report = Report::new(format!("{all} {during}, with span counts:"));
    let lines = names
        .iter()
        .map(|(name, spans)| format!("{} {spans}", words::attribute(name)));
    report.list(lines.take(TOLD), names.len(), ROOM);
    report.line("Spans also have name, kind, status, statusMessage and duration.");
    let first = if inquiry.arguments.has("match") {
        first
    } else {
        &Attribute::service()
    };
    report.next(
        &TOOL,
        &selection.arguments(Vec::new(), json!({"name": first.to_string()})),
    );
    Ok(report)
}

fn list_values(inquiry: &Inquiry, selection: Selection, attribute: &Attribute) -> Outcome {
    let mut matching = selection.clone();
    if let Some(part) = inquiry.arguments.text("match") {
        let pattern = Constant::Text(format!("(?i).*{}.*", regex::escape(part)).into());
        matching.add("match", compared(attribute.clone(), Operator::Like, pattern));
    }
    let (values, has_more) = values(inquiry, &matching, attribute, TOLD)?;
    let name = words::attribute(attribute);
    if values.is_empty() {
        refuse_unknown(inquiry, selection.range, attribute, |meant| json!({"name": meant}))?;
        return nothing::explain(inquiry, &selection, Vec::new(), &format!("{name} has no such value"));
    }
    let which = match has_more {
        true => "The most frequent values".to_owned(),
        false => counted(values.len(), "value"),
    };
    let mut report = Report::new(format!(
        "{which} of {name} {}, with span counts:",
        during(selection.range)
    ));
    let line = |(value, spans): &(AttrValue, u64)| format!("{} {spans}", label_value(attribute, value, VALUE_BYTES));
    report.list(values.iter().map(line), values.len(), ROOM);
    let by = json!({"what": "errors", "by": [attribute.to_string()]});
    report.next(&measure::TOOL, &selection.arguments(Vec::new(), by));
    Ok(report)
}

/// Refuses an attribute that no span has, if there is one that was probably meant. `changes` puts that into the call.
pub(super) fn refuse_unknown(
    inquiry: &Inquiry,
    range: TimeRange,
    attribute: &Attribute,
    changes: impl FnOnce(String) -> serde_json::Value,
) -> Result<(), Refusal> {
    if !is_unknown(inquiry, range, attribute)? {
        return Ok(());
    }
    let Some(meant) = meant_name(inquiry, range, attribute)? else {
        return Ok(());
    };
    let [name, other] = [attribute, &meant].map(words::attribute);
    let refusal = Refusal(Report::new(format!(
        "No span has {name} {}; did you mean {other}?",
        during(range)
    )));
    Err(inquiry.mended(refusal, changes(meant.to_string())))
}
