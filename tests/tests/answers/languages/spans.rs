//! The spans that the examples query, parsed from the table in `tests/languages/spans.md`.

use super::examples::{pairs, read_repo_file};
use common_model::span::{Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use std::sync::Arc;

/// The start of January 5, 2026, in seconds.
const DAY_START: u64 = 1_767_571_200;
/// The time at which the examples run: 11:00.
pub const NOW: u64 = DAY_START + 11 * 3_600;
const NANOS_PER_MILLI: u64 = 1_000_000;

pub fn spans() -> Vec<Span> {
    read_repo_file("tests/languages/spans.md")
        .lines()
        .skip(2)
        .map(span)
        .collect()
}

fn span(row: &str) -> Span {
    let cells: Vec<&str> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
    let [
        _,
        name,
        trace,
        id,
        parent,
        service,
        kind,
        start,
        millis,
        status,
        extra_fields,
        _,
    ] = cells[..]
    else {
        panic!("unexpected columns: {row}");
    };
    let seconds = start.split(':').fold(0.0, |sum, part| sum * 60.0 + number(part));
    let start = (DAY_START * 1_000 + (seconds * 1e3).round() as u64) * NANOS_PER_MILLI;
    let mut span = Span {
        trace_id: padded(trace, 32),
        span_id: padded(id, 16),
        parent_span_id: (!parent.is_empty()).then(|| padded(parent, 16)),
        name: name.into(),
        kind: SpanKind::from_name(kind).expect("a kind"),
        start: UnixNanos(start),
        end: UnixNanos(start + number(millis) as u64 * NANOS_PER_MILLI),
        status_code: match status {
            "" => StatusCode::UNSET,
            "ok" => StatusCode::OK,
            "error" => StatusCode::ERROR,
            other => panic!("unknown status {other}"),
        },
        ..Span::default()
    };
    set_field(&mut span, "resource.service.name", service);
    pairs(extra_fields)
        .iter()
        .for_each(|(name, value)| set_field(&mut span, name, value));
    span
}

fn set_field(span: &mut Span, name: &str, value: &str) {
    let (level, key) = name.split_once('.').unwrap_or((name, ""));
    let attribute = match value.parse::<i64>() {
        Ok(number) => Attribute::new(key, number),
        Err(_) => Attribute::new(key, value),
    };
    match (level, key) {
        ("message", "") => span.status_message = value.into(),
        ("trace_state", "") => span.trace_state = value.into(),
        ("scope", "") => Arc::make_mut(&mut span.scope).name = value.into(),
        ("scope_version", "") => Arc::make_mut(&mut span.scope).version = value.into(),
        ("event", "") => span.events.push(SpanEvent {
            name: value.into(),
            ..SpanEvent::default()
        }),
        ("event_ms", "") => span.events[0].time = UnixNanos(span.start.0 + number(value) as u64 * NANOS_PER_MILLI),
        ("link_trace", "") => span.links.push(SpanLink {
            trace_id: padded(value, 32),
            ..SpanLink::default()
        }),
        ("link_span", "") => span.links[0].span_id = padded(value, 16),
        ("span", _) => span.attributes.push(attribute),
        ("resource", _) => Arc::make_mut(&mut span.resource).attributes.push(attribute),
        ("scope", _) => Arc::make_mut(&mut span.scope).attributes.push(attribute),
        ("event", _) => span.events[0].attributes.push(attribute),
        ("link", _) => span.links[0].attributes.push(attribute),
        _ => panic!("unknown span field {name}"),
    }
}

fn padded<I: std::str::FromStr<Err: std::fmt::Debug>>(id: &str, digits: usize) -> I {
    format!("{id:0>digits$}").parse().expect("an id")
}

fn number(text: &str) -> f64 {
    text.parse().expect("a number")
}
