//! `outline`: what a timeline needs of all spans of some traces, in columns: about 40 bytes for a span, so that large traces
//! are drawn at once. What else a span has, `spans` gives. `explain` does the same for a trace that is not stored.

use super::UiApi;
use super::call::{Call, json_response};
use super::error::ApiError;
use super::unusual::{cause_json, wait_json};
use crate::findings::trace::{Explained, Outline, OutlineSpan, OutlineTexts, Parent, Repeats};
use crate::http::{json, read_body};
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use common::ids::{SpanId, TraceId};
use common::query::{Column, SpanField};
use common::span::{SpanKind, StatusCode};
use common::time::UnixNanos;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// The most traces in one request.
const MAX_TRACES: usize = 100;
/// The most attributes in one request. Each span shows the first of them that it has.
const MAX_ATTRIBUTES: usize = 20;
/// The largest outline that is posted: about a million spans.
const MAX_BODY: usize = 32 << 20;
/// How many times its size a posted outline takes while it is explained.
const MEMORY_PER_BYTE: usize = 16;

/// `GET /select/ui/outline?trace_id=…&column=…`; both may repeat. Unknown traces are left out. With `explain=1` clocks are
/// corrected, and each trace has what it says by itself.
pub(super) async fn outline(State(api): State<Arc<UiApi>>, call: Call) -> Result<Response, ApiError> {
    let ids: Vec<TraceId> = call.ids("trace_id", MAX_TRACES)?;
    let explains = match call.params.get("explain") {
        None | Some("0") => false,
        Some("1") => true,
        Some(other) => return Err(ApiError::bad_request(format!("explain must be 1 or 0, not {other:?}"))),
    };
    let attributes = call.params.all("column").take(MAX_ATTRIBUTES).flat_map(attribute);
    let attributes = attributes.collect();
    let session = call.begin(&api).await?;
    let outlines = call.reader(&session).outlines(&ids, attributes).await?;
    if outlines.is_empty() {
        session.partial().check_empty_result()?;
    }
    let partial = session.is_partial();
    let body = session.work(move |_| write(outlines, explains, partial)).await?;
    session.answered();
    Ok(json_response(body, partial))
}

/// A trace as the page posts it: its spans by column, as in an answer.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PostedOutline {
    /// Nanoseconds since 1970, as a text
    origin: String,
    parent: Vec<i64>,
    start: Vec<i64>,
    duration: Vec<i64>,
    kind: Vec<u8>,
    status: Vec<u8>,
    name: Vec<u32>,
    service: Vec<u32>,
    names: Vec<Arc<str>>,
    services: Vec<Arc<str>>,
}

impl PostedOutline {
    fn read(body: &[u8]) -> Result<Outline, String> {
        let posted: Self = serde_json::from_slice(body).map_err(|error| error.to_string())?;
        let origin = posted.origin.parse().map_err(|error| format!("origin: {error}"))?;
        let count = posted.parent.len();
        let lengths = [
            ("start", posted.start.len()),
            ("duration", posted.duration.len()),
            ("kind", posted.kind.len()),
            ("status", posted.status.len()),
            ("name", posted.name.len()),
            ("service", posted.service.len()),
        ];
        if let Some((column, length)) = lengths.into_iter().find(|(_, length)| *length != count) {
            return Err(format!("{column} has {length} values, parent has {count}"));
        }
        let span = |at: usize| OutlineSpan {
            id: SpanId((at as u64).to_be_bytes()),
            parent: Parent::of_number(posted.parent[at]),
            start: posted.start[at],
            duration: posted.duration[at],
            kind: SpanKind(posted.kind[at].into()),
            status: StatusCode(posted.status[at].into()),
            name: posted.name[at],
            service: posted.service[at],
            ..OutlineSpan::default()
        };
        let spans = (0..count).map(span).collect();
        let texts = OutlineTexts {
            names: posted.names,
            services: posted.services,
            attributes: Vec::new(),
        };
        Outline::given(UnixNanos(origin), spans, texts)
    }
}

/// `POST /select/ui/explain`: answers as `outline?explain=1` does. The id of a span is its place in what was posted. Nothing is
/// stored, and nothing that is stored is read.
pub(super) async fn explain(State(api): State<Arc<UiApi>>, call: Call, body: Body) -> Result<Response, ApiError> {
    let body = read_body(body, MAX_BODY, "outline").await?;
    let session = call.begin(&api).await?;
    let memory = body.len().saturating_mul(MEMORY_PER_BYTE);
    session.context().reserve(memory, "explaining a file")?;
    let explained = session.work(move |_| {
        let outline = PostedOutline::read(&body).map_err(|why| ApiError::bad_request(format!("outline: {why}")))?;
        write(vec![outline], true, false)
    });
    let body = explained.await?;
    session.answered();
    Ok(json_response(body, false))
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

/// The answer for traces that share their texts.
fn write(outlines: Vec<Outline>, explains: bool, partial: bool) -> Result<Vec<u8>, ApiError> {
    let texts = outlines.first().map(|first| first.texts.clone()).unwrap_or_default();
    let mut out = b"{\"traces\":[".to_vec();
    for outline in outlines {
        if explains {
            let trace = Explained::new(outline)?;
            write_spans(&mut out, &trace.outline);
            write_explanation(&mut out, &trace);
        } else {
            write_spans(&mut out, &outline);
            out.push(b'}');
        }
        out.extend_from_slice(b"},");
    }
    close(&mut out);
    for (name, texts) in [
        ("names", &texts.names),
        ("services", &texts.services),
        ("attributes", &texts.attributes),
    ] {
        list(&mut out, name, texts, |out, text| json::string(out, text));
    }
    out.extend_from_slice(format!(",\"partial\":{partial}}}").as_bytes());
    Ok(out)
}

/// Opens a trace and its columns, and closes neither.
fn write_spans(out: &mut Vec<u8>, outline: &Outline) {
    out.extend_from_slice(b"{\"trace_id\":\"");
    json::hex(out, &outline.id.0);
    out.extend_from_slice(b"\",\"start\":\"");
    json::unsigned(out, outline.origin.0);
    out.extend_from_slice(b"\",\"spans\":{\"id\":[");
    for span in &outline.spans {
        out.push(b'"');
        json::hex(out, &span.id.0);
        out.extend_from_slice(b"\",");
    }
    close(out);
    let spans = || outline.spans.iter();
    numbers(out, "parent", spans().map(|span| span.parent.number()));
    numbers(out, "start", spans().map(|span| span.start));
    numbers(out, "duration", spans().map(|span| span.duration));
    numbers(out, "kind", spans().map(|span| span.kind.0.into()));
    numbers(out, "status", spans().map(|span| span.status.0.into()));
    numbers(out, "name", spans().map(|span| span.name.into()));
    numbers(out, "service", spans().map(|span| span.service.into()));
    numbers(
        out,
        "attribute",
        spans().map(|span| span.attribute.map_or(-1, i64::from)),
    );
}

/// More columns, and what is said of the trace as a whole. Times are written as what they lack of the duration: most spans have no
/// children, and so take one digit.
fn write_explanation(out: &mut Vec<u8>, trace: &Explained) {
    let spans = || trace.outline.spans.iter().enumerate();
    numbers(
        out,
        "covered",
        spans().map(|(at, span)| span.duration - trace.self_times[at]),
    );
    let passed = |at: usize, span: &OutlineSpan| trace.path.on[at].then(|| span.duration - trace.path.time[at]);
    numbers(out, "passed", spans().map(|(at, span)| passed(at, span).unwrap_or(-1)));
    let mut groups = vec![-1; trace.outline.spans.len()];
    for (number, repeats) in (0..).zip(&trace.repeats) {
        for member in &repeats.members {
            groups[*member] = number;
        }
    }
    numbers(out, "group", groups.into_iter());
    if !trace.clocks.is_empty() {
        numbers(out, "moved", spans().map(|(_, span)| span.moved));
    }
    out.push(b'}');
    list(out, "groups", &trace.repeats, write_repeats);
    let clocks = trace.clocks.iter();
    let clocks = clocks.map(|shift| json!({"service": shift.service, "spans": shift.spans, "by": shift.by}));
    let said = json!({
        "root": trace.root,
        "first_failure": trace.first_failure(),
        "request_end": trace.request_end(),
        "clocks": Value::from_iter(clocks),
        "waits": Value::from_iter(trace.waits.iter().map(|wait| wait_json(trace, wait))),
        "causes": Value::from_iter(trace.causes().iter().map(|cause| cause_json(trace, cause))),
    });
    out.extend_from_slice(format!(",\"explained\":{said}").as_bytes());
}

fn write_repeats(out: &mut Vec<u8>, repeats: &Repeats) {
    out.extend_from_slice(b"{\"service\":");
    json::string(out, &repeats.service);
    out.extend_from_slice(b",\"name\":");
    json::string(out, &repeats.name);
    let Repeats {
        total,
        shortest,
        longest,
        failed,
        is_in_turn,
        ..
    } = repeats;
    let rest = format!(
        r#","total":{total},"shortest":{shortest},"longest":{longest},"failed":{failed},"in_turn":{is_in_turn}}}"#
    );
    out.extend_from_slice(rest.as_bytes());
}

fn numbers(out: &mut Vec<u8>, name: &str, numbers: impl Iterator<Item = i64>) {
    list(out, name, numbers, json::signed);
}

/// Appends another field, whose value is a list.
fn list<T>(out: &mut Vec<u8>, name: &str, items: impl IntoIterator<Item = T>, write: impl Fn(&mut Vec<u8>, T)) {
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
