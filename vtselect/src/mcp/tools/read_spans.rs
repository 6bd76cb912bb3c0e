//! What a few spans have: attributes, events and links. Long texts are cut, and can be read piece by piece.

use super::super::inquiry::Inquiry;
use super::super::report::{Outcome, Refusal, Report};
use super::super::tool::{Parameter, TRACE_ID, Takes, Tool};
use super::super::words::{self, NAME_BYTES, duration, quoted, quoted_start, service_and_name, time};
use super::explain_trace::{self, not_stored, trace_id};
use crate::query::AnswerKind;
use crate::tempo::traceql::attribute::{Attribute, Name, Scope};
use crate::tempo::traceql::{kind_name, parse_attribute, status_name};
use common::ids::{SpanId, TraceId};
use common::span::Span;
use common::value::{self, AttrValue};
use serde_json::{Value, json};

pub(in super::super) static TOOL: Tool = Tool {
    name: "read_spans",
    description: "Returns attributes and events of a few spans named by explain_trace. Long values are truncated.",
    parameters: &[
        TRACE_ID,
        Parameter::new("span_ids", Takes::Texts(10), "").required(),
        Parameter::new(
            "attribute",
            Takes::Text,
            "Read only this one: event.exception.stacktrace",
        ),
        Parameter::new("offset", Takes::Number(0, 1 << 30), "Characters to skip"),
    ],
    budget: 6_000,
    answers: AnswerKind::Traces,
    run,
};

/// Bytes for all spans together, and for a text among others.
const ROOM: usize = 5_300;
const TEXT_BYTES: usize = 300;

pub(super) fn arguments(trace: TraceId, spans: &[SpanId]) -> Value {
    json!({"trace_id": trace.to_string(), "span_ids": spans.iter().map(SpanId::to_string).collect::<Value>()})
}

fn run(inquiry: &Inquiry) -> Outcome {
    let (trace, ids) = (trace_id(inquiry)?, inquiry.arguments.ids::<SpanId>("span_ids")?);
    let attribute = inquiry.arguments.text("attribute").map(str::trim);
    if attribute.is_none() && inquiry.arguments.has("offset") {
        return Err(Refusal::new(
            "offset applies to a single value: select it with the attribute argument.",
        ));
    }
    let mut spans = inquiry.wait(inquiry.traces().spans_by_id(trace, &ids))?;
    if spans.is_empty() {
        return Err(match inquiry.wait(inquiry.traces().is_stored(trace))? {
            true => Refusal::new("The trace has none of these spans.")
                .next(&explain_trace::TOOL, &explain_trace::arguments(trace)),
            false => not_stored(inquiry, trace),
        });
    }
    spans.sort_by_key(|span| ids.iter().position(|id| *id == span.span_id));
    let mut report = Report::default();
    for id in ids.iter().filter(|id| spans.iter().all(|span| span.span_id != **id)) {
        report.line(format!("The trace has no span {id}."));
    }
    for (place, span) in spans.iter().enumerate() {
        // What a span leaves is there for the next ones.
        let end = report.bytes() + ROOM.saturating_sub(report.bytes()) / (spans.len() - place);
        report.line(head(span));
        let room = end.saturating_sub(report.bytes() + 20);
        match attribute {
            Some(name) => read_one(&mut report, inquiry, (span, name), room),
            None => read_all(&mut report, span, spans.get(..place).unwrap_or_default(), room),
        }
    }
    Ok(report)
}

fn head(span: &Span) -> String {
    let parent = span
        .parent_span_id
        .map_or("no parent".to_owned(), |id| format!("parent {id}"));
    format!(
        "Span {}: {} ({}) at {} took {}, status {}, {parent}",
        span.span_id,
        service_and_name(&span.service_name(), &span.name),
        kind_name(span.kind),
        time(span.start),
        duration(span.duration_nanos() as f64),
        status_name(span.status_code)
    )
}

/// A line of a span, which is written only if there is room.
enum Entry<'s> {
    Plain(String),
    Attribute(Scope, &'s value::Attribute),
}

/// What tells most comes first: failures, then what the span has, then what all spans of its sender have.
fn entries<'s>(span: &'s Span, same_resource: Option<SpanId>) -> Vec<Entry<'s>> {
    let of = |scope, attributes: &'s [value::Attribute]| attributes.iter().map(move |one| Entry::Attribute(scope, one));
    let events = |are_exceptions: bool| {
        let events = span
            .events
            .iter()
            .filter(move |event| (&*event.name == "exception") == are_exceptions);
        events.flat_map(move |event| {
            let after = duration(event.time.0 as f64 - span.start.0 as f64);
            let head = Entry::Plain(format!("event {} after {after}:", quoted(&event.name, NAME_BYTES)));
            std::iter::once(head).chain(of(Scope::Event, &event.attributes))
        })
    };
    let message = Some(&span.status_message).filter(|message| !message.is_empty());
    let message = message.map(|text| Entry::Plain(format!("statusMessage = {}", quoted(text, TEXT_BYTES))));
    let mut entries: Vec<Entry<'s>> = message.into_iter().chain(events(true)).collect();
    entries.extend(of(Scope::Span, &span.attributes).chain(events(false)));
    for link in &span.links {
        entries.push(Entry::Plain(format!(
            "link to trace {} span {}",
            link.trace_id, link.span_id
        )));
        entries.extend(of(Scope::Link, &link.attributes));
    }
    match same_resource {
        Some(id) => entries.push(Entry::Plain(format!("same resource as span {id}"))),
        None => entries.extend(of(Scope::Resource, &span.resource.attributes)),
    }
    entries.extend(of(Scope::Instrumentation, &span.scope.attributes));
    entries
}

fn name_of(scope: Scope, attribute: &value::Attribute) -> Attribute {
    Name::Key(scope, attribute.key.clone()).into()
}

fn read_all(report: &mut Report, span: &Span, earlier: &[Span], room: usize) {
    let same = earlier.iter().find(|other| other.resource == span.resource);
    let entries = entries(span, same.map(|same| same.span_id));
    // A few long texts shall not take the room of all that follows.
    let most = (room / 4).clamp(40, TEXT_BYTES);
    let lines = entries.iter().map(|entry| match entry {
        Entry::Plain(line) => format!("  {line}"),
        Entry::Attribute(scope, of) => {
            format!(
                "  {} = {}",
                words::attribute(&name_of(*scope, of)),
                words::value(&of.value, most)
            )
        }
    });
    report.list(lines, entries.len(), room);
}

fn read_one(report: &mut Report, inquiry: &Inquiry, (span, name): (&Span, &str), room: usize) {
    let wanted = parse_attribute(name).unwrap_or_else(|_| Attribute::unscoped(name));
    let of_entry = |entry: Entry<'_>| match entry {
        Entry::Attribute(scope, of) if wanted.may_be(&name_of(scope, of)) => Some(of.value.clone()),
        _ => None,
    };
    let value = match &*wanted.key() {
        "statusMessage" => Some(AttrValue::Str(span.status_message.clone())),
        "name" if !matches!(wanted.name, Name::Key(..)) => Some(AttrValue::Str(span.name.clone())),
        _ => entries(span, None).into_iter().find_map(of_entry),
    };
    let (name, offset) = (
        words::attribute(&wanted),
        inquiry.arguments.number("offset").unwrap_or(0),
    );
    let Some(text) = value.map(|value| value.to_text()) else {
        return report.line(format!("  has no {name}"));
    };
    let rest = text.char_indices().nth(offset).and_then(|(at, _)| text.get(at..));
    let (piece, taken) = quoted_start(rest.unwrap_or_default(), room.saturating_sub(name.len() + 60));
    let (end, all) = (offset + taken, text.chars().count());
    report.line(format!(
        "  {name}, characters {} to {} of {all} = {piece}",
        offset.min(all),
        end.min(all)
    ));
    if end < all {
        let changes = json!({"span_ids": [span.span_id.to_string()], "offset": end});
        report.next(&TOOL, &inquiry.arguments.with(changes));
    }
}
