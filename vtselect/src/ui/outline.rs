//! `outline`: what a timeline needs of all spans of some traces, in columns: about 40 bytes for a span, so that large traces
//! are drawn at once. What else a span has, `spans` gives.

use super::UiApi;
use super::call::Call;
use super::error::ApiError;
use super::tree::{self, TimelineSpan};
use crate::http::json;
use axum::extract::State;
use axum::response::Response;
use common::ids::TraceId;
use common::query::{Column, Filter, Projection, RowPart, RowValues, SpanField};
use common::value::AttrValue;
use hashbrown::HashMap;
use std::sync::Arc;

/// The most traces in one request.
const MAX_TRACES: usize = 100;
/// The most attributes in one request. Each span shows the first of them that it has.
const MAX_ATTRIBUTES: usize = 20;

/// What is read of each span, in the order of [`Outlines::span`].
const FIELDS: [SpanField; 7] = [
    SpanField::SpanId,
    SpanField::ParentSpanId,
    SpanField::Start,
    SpanField::Duration,
    SpanField::Kind,
    SpanField::StatusCode,
    SpanField::Name,
];

/// `GET /select/ui/outline?trace_id=…&column=…`; both may repeat. Unknown traces are left out.
pub(super) async fn outline(State(api): State<Arc<UiApi>>, call: Call) -> Result<Response, ApiError> {
    let traces: Vec<TraceId> = call.ids("trace_id", MAX_TRACES)?;
    let mut columns = Vec::new();
    // Of one trace all spans have the same id, and there may be many.
    if traces.len() > 1 {
        columns.push(Column::Field(SpanField::TraceId));
    }
    columns.extend(FIELDS.map(Column::Field));
    columns.push(Column::service());
    columns.extend(call.params.all("column").take(MAX_ATTRIBUTES).flat_map(attribute));
    let (wanted, projection) = (traces.clone(), Projection::Columns(columns));
    let write = move |parts: Vec<RowPart>, partial| Ok(write(&traces, &parts, partial));
    call.rows(&api, &wanted, Filter::All, projection, write).await
}

/// Where an attribute may stand. It is named as in LogsQL, or by its key alone: then it is one of the span or of its resource.
fn attribute(name: &str) -> Vec<Column> {
    if let Some(key) = name.strip_prefix("span_attr:") {
        return vec![Column::span(key)];
    }
    if let Some(key) = name.strip_prefix("resource_attr:") {
        return vec![Column::resource(key)];
    }
    if let Some(key) = name.strip_prefix("scope_attr:") {
        return vec![Column::scope(key)];
    }
    match name {
        "status_message" => vec![Column::Field(SpanField::StatusMessage)],
        key => vec![Column::span(key), Column::resource(key)],
    }
}

/// Texts, each once.
#[derive(Default)]
struct Texts {
    places: HashMap<Arc<str>, u32>,
    list: Vec<Arc<str>>,
}

impl Texts {
    fn place(&mut self, text: Arc<str>) -> u32 {
        let next = self.list.len() as u32;
        *self.places.entry(text).or_insert_with_key(|text| {
            self.list.push(text.clone());
            next
        })
    }
}

/// The outlines of traces, as they are put together out of rows.
#[derive(Default)]
struct Outlines {
    traces: HashMap<TraceId, Vec<TimelineSpan>>,
    names: Texts,
    services: Texts,
    attributes: Texts,
}

impl Outlines {
    /// Takes spans of the trace `only` or, without it, of those that the first column names.
    fn take(&mut self, columns: &[RowValues], rows: usize, only: Option<TraceId>) {
        for row in 0..rows {
            let mut values = columns.iter().map(|column| column.get(row));
            let trace = only.or_else(|| values.next()??.as_str()?.parse().ok());
            if let (Some(trace), Some(span)) = (trace, self.span(values)) {
                self.traces.entry(trace).or_default().push(span);
            }
        }
    }

    /// A span out of the values behind that of its trace.
    fn span(&mut self, mut values: impl Iterator<Item = Option<AttrValue>>) -> Option<TimelineSpan> {
        let mut next = || values.next().flatten();
        let id = next()?.as_str()?.parse().ok()?;
        let parent = next().and_then(|parent| parent.as_str()?.parse().ok());
        let (start, duration) = (number(next()), number(next()));
        // Numbers that OTLP does not define count as nothing said.
        let (kind, status) = (number(next()), number(next()));
        let (name, service) = (text(next()), text(next()));
        let attribute = values
            .flatten()
            .map(|value| text(Some(value)))
            .find(|text| !text.is_empty());
        Some(TimelineSpan {
            start,
            id,
            kind: u8::try_from(kind).ok().filter(|kind| *kind <= 5).unwrap_or_default(),
            name: self.names.place(name),
            parent,
            duration,
            status: u8::try_from(status)
                .ok()
                .filter(|status| *status <= 2)
                .unwrap_or_default(),
            service: self.services.place(service),
            attribute: attribute.map(|text| self.attributes.place(text)),
        })
    }
}

/// A number that is not negative; large ones come as texts.
fn number(value: Option<AttrValue>) -> u64 {
    match value {
        Some(AttrValue::Int(number)) => u64::try_from(number).unwrap_or_default(),
        Some(AttrValue::Str(text)) => text.parse().unwrap_or_default(),
        _ => 0,
    }
}

fn text(value: Option<AttrValue>) -> Arc<str> {
    match value {
        None => Arc::default(),
        Some(AttrValue::Str(text)) => text,
        Some(value) => value.to_text().into(),
    }
}

/// The answer, with the traces in the order in which they were asked for.
fn write(ids: &[TraceId], parts: &[RowPart], partial: bool) -> Vec<u8> {
    let mut outlines = Outlines::default();
    let only = ids.first().copied().filter(|_| ids.len() == 1);
    for part in parts {
        if let RowPart::Columns(rows) = part {
            outlines.take(&rows.columns, rows.len, only);
        }
    }
    let mut out = b"{\"traces\":[".to_vec();
    for id in ids {
        if let Some(mut spans) = outlines.traces.remove(id) {
            tree::order(&mut spans);
            write_trace(&mut out, *id, &spans);
            out.push(b',');
        }
    }
    close(&mut out);
    for (name, texts) in [
        ("names", &outlines.names),
        ("services", &outlines.services),
        ("attributes", &outlines.attributes),
    ] {
        list(&mut out, name, &texts.list, |out, text| json::string(out, text));
    }
    out.extend_from_slice(if partial {
        b",\"partial\":true}"
    } else {
        b",\"partial\":false}"
    });
    out
}

fn write_trace(out: &mut Vec<u8>, id: TraceId, spans: &[TimelineSpan]) {
    let start = spans.first().map_or(0, |span| span.start);
    out.extend_from_slice(b"{\"trace_id\":\"");
    json::hex(out, &id.0);
    out.extend_from_slice(b"\",\"start\":\"");
    json::unsigned(out, start);
    out.extend_from_slice(b"\",\"spans\":{\"id\":[");
    for span in spans {
        out.push(b'"');
        json::hex(out, &span.id.0);
        out.extend_from_slice(b"\",");
    }
    close(out);
    list(out, "parent", &tree::parents(spans), |out, parent| {
        json::signed(out, *parent)
    });
    list(out, "start", spans, |out, span| json::unsigned(out, span.start - start));
    list(out, "duration", spans, |out, span| json::unsigned(out, span.duration));
    list(out, "kind", spans, |out, span| json::unsigned(out, span.kind.into()));
    list(out, "status", spans, |out, span| {
        json::unsigned(out, span.status.into())
    });
    list(out, "name", spans, |out, span| json::unsigned(out, span.name.into()));
    list(out, "service", spans, |out, span| {
        json::unsigned(out, span.service.into())
    });
    list(out, "attribute", spans, |out, span| {
        json::signed(out, span.attribute.map_or(-1, i64::from));
    });
    out.extend_from_slice(b"}}");
}

/// Appends another field, whose value is a list.
fn list<T>(out: &mut Vec<u8>, name: &str, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
    out.extend_from_slice(b",\"");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":[");
    for item in items {
        write(out, item);
        out.push(b',');
    }
    close(out);
}

/// Ends a list whose items each end in a comma.
fn close(out: &mut Vec<u8>) {
    if out.last() == Some(&b',') {
        out.pop();
    }
    out.push(b']');
}
