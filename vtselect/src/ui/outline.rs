//! The `outline` endpoint: the data that a timeline needs for all spans of some traces, in columnar form. It takes
//! about 40 bytes per span, so large traces render immediately. The `spans` endpoint returns the remaining span data.
//! `explain` produces the same output for a trace that is not stored.

use super::UiApi;
use super::baseline::{cause_json, wait_json};
use super::error::UiApiError;
use super::request::{UiRequest, render_json};
use crate::limit_caveat::report_limit;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use common_model::ids::{SpanId, TraceId};
use common_model::span::parents::ParentRef;
use common_model::span::{Span, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::QueryError;
use common_plan::query::derived::{DerivedField, Outcome};
use common_plan::query::{Column, SpanField};
use hashbrown::HashMap;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtselect_findings::trace::{
    AnalyzedTrace, OutlineError, OutlineSpan, OutlineStrings, RepeatedCallGroup, SpanError, TraceOutline,
};
use vtselect_runner::http::{ResponseWriter, json, read_body};

/// Maximum number of traces per request.
const MAX_TRACES: usize = 100;
/// Maximum number of attributes per request. Each span shows the first of them that it has.
const MAX_ATTRIBUTES: usize = 20;
/// Maximum size of a posted outline, enough for about a million spans.
const MAX_BODY_BYTES: usize = 32 << 20;
/// Memory needed to analyze a posted outline, as a multiple of its size.
const MEMORY_PER_BYTE: usize = 16;

/// `GET /select/ui/outline?trace_id=…&column=…`; both parameters may repeat. Unknown traces are omitted. With
/// `explain=1`, clock skew is corrected and each trace includes the analysis that needs no baseline.
pub(super) async fn outline(State(api): State<Arc<UiApi>>, request: UiRequest) -> Result<Response, UiApiError> {
    let ids: Vec<TraceId> = request.ids("trace_id", MAX_TRACES)?;
    let with_analysis = match request.params.get("explain") {
        None | Some("0") => false,
        Some("1") => true,
        Some(other) => {
            return Err(UiApiError::bad_request(format!(
                "explain must be 1 or 0, not {other:?}"
            )));
        }
    };
    if request.params.all("column").count() > MAX_ATTRIBUTES {
        report_limit(&format!("only the first {MAX_ATTRIBUTES} `column` parameters are used"));
    }
    let attributes = request
        .params
        .all("column")
        .take(MAX_ATTRIBUTES)
        .flat_map(attribute_columns);
    let attributes = attributes.collect();
    let session = request.begin_session(&api.runner).await?;
    session.open_traces(&ids);
    let reader = request.reader(&session);
    let mut outlines = reader.outlines(&ids, attributes).await?;
    if with_analysis {
        for outline in std::mem::take(&mut outlines) {
            outlines.push(reader.with_details(outline).await?);
        }
    }
    if outlines.is_empty() {
        session.caveats().check_empty_result()?;
    }
    let truncation = ids.iter().find_map(|id| session.caveats().truncation_warning(*id));
    session.caveats().mark_partial_if_truncated();
    let partial = session.is_partial();
    render_json(&session, move |out| {
        write_response(out, outlines, with_analysis, partial, truncation.as_deref())
    })
    .await
}

/// A trace as posted by the web UI: its spans in columnar form, as in a response.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PostedOutline {
    /// Nanoseconds since the Unix epoch, as a string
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
    #[serde(default)]
    errors: Vec<PostedError>,
    #[serde(default)]
    outcome_inputs: Vec<PostedOutcomeInputs>,
}

/// Spans with the same values of the attributes that decide the outcome. `about` lists their keys.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PostedOutcomeInputs {
    spans: Vec<usize>,
    attributes: BTreeMap<Arc<str>, Arc<str>>,
}

/// What a posted span recorded about an error, without the text.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PostedError {
    span: u64,
    /// Equal for spans that recorded the same exception
    exception: Option<u32>,
    has_status_message: bool,
}

/// Returns the keys of the span attributes that the outcome depends on.
pub(super) fn outcome_attribute_keys() -> Vec<Arc<str>> {
    let key = |column: &Column| match column {
        Column::Attr { key, .. } => Some(key.clone()),
        _ => None,
    };
    DerivedField::Outcome
        .computed()
        .other_columns()
        .iter()
        .filter_map(key)
        .collect()
}

/// The reason why a posted outline is invalid.
#[derive(Debug, thiserror::Error)]
enum PostedOutlineError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("origin: {0}")]
    InvalidOrigin(std::num::ParseIntError),
    #[error("{column} has {length} values, parent has {count}")]
    ColumnLength {
        column: &'static str,
        length: usize,
        count: usize,
    },
    #[error(transparent)]
    Spans(#[from] OutlineError),
}

impl PostedOutline {
    /// Returns the outcome of each span.
    fn outcomes(&self) -> Vec<Outcome> {
        // Reused, because a trace can have a million spans.
        let mut span = Span::default();
        let outcome_of = |span: &mut Span, status: u8| {
            span.status_code = StatusCode(status.into());
            Outcome::of(&*span)
        };
        let mut outcomes = Vec::from_iter(self.status.iter().map(|status| outcome_of(&mut span, *status)));
        for inputs in &self.outcome_inputs {
            let attribute = |key: &str| Some(Attribute::new(key, &**inputs.attributes.get(key)?));
            span.attributes = outcome_attribute_keys()
                .iter()
                .filter_map(|key| attribute(key))
                .collect();
            for &index in &inputs.spans {
                if let (Some(outcome), Some(status)) = (outcomes.get_mut(index), self.status.get(index)) {
                    *outcome = outcome_of(&mut span, *status);
                }
            }
        }
        outcomes
    }

    fn parse(body: &[u8]) -> Result<TraceOutline, PostedOutlineError> {
        let posted: Self = serde_json::from_slice(body)?;
        let origin = posted.origin.parse().map_err(PostedOutlineError::InvalidOrigin)?;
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
            return Err(PostedOutlineError::ColumnLength { column, length, count });
        }
        let outcomes = posted.outcomes();
        let span = |index: usize| OutlineSpan {
            id: SpanId((index as u64).to_be_bytes()),
            parent: ParentRef::from_code(posted.parent[index]),
            start: posted.start[index],
            duration: posted.duration[index],
            kind: SpanKind(posted.kind[index].into()),
            status: StatusCode(posted.status[index].into()),
            outcome: outcomes[index],
            name: posted.name[index],
            service: posted.service[index],
            ..OutlineSpan::default()
        };
        let spans = (0..count).map(span).collect();
        let strings = OutlineStrings {
            names: posted.names,
            services: posted.services,
            attributes: Vec::new(),
        };
        let mut outline = TraceOutline::from_spans(UnixNanos(origin), spans, strings)?;
        let errors: HashMap<u64, &PostedError> = posted.errors.iter().map(|error| (error.span, error)).collect();
        for index in 0..count {
            // The outline is sorted, but the id of a span still holds its posted index.
            if let Some(error) = errors.get(&u64::from_be_bytes(outline.spans[index].id.0)) {
                let error = SpanError {
                    text: None,
                    exception: error.exception.map(|code| code.to_string().into()),
                    has_status_message: error.has_status_message,
                };
                outline.set_error(index, error);
            }
        }
        Ok(outline)
    }
}

/// `POST /select/ui/explain`: responds like `outline?explain=1`. The id of a span is its index in the posted data.
/// Nothing is written to or read from storage.
pub(super) async fn explain(
    State(api): State<Arc<UiApi>>,
    request: UiRequest,
    body: Body,
) -> Result<Response, UiApiError> {
    let body = read_body(body, MAX_BODY_BYTES, "outline").await?;
    let session = request.begin_session(&api.runner).await?;
    let memory = body.len().saturating_mul(MEMORY_PER_BYTE);
    session.context().reserve(memory, "explaining a file")?;
    let response = render_json(&session, move |out| {
        let outline =
            PostedOutline::parse(&body).map_err(|reason| QueryError::Invalid(format!("outline: {reason}")))?;
        drop(body);
        write_response(out, vec![outline], true, false, None)
    });
    response.await
}

/// Returns the columns in which to look for an attribute. The name is either a LogsQL field name, or a bare key, which
/// refers to a span or resource attribute.
fn attribute_columns(name: &str) -> Vec<Column> {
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

/// Serializes the response for traces that share their strings. `truncation` says why one of them is incomplete.
fn write_response(
    out: &mut ResponseWriter,
    outlines: Vec<TraceOutline>,
    with_analysis: bool,
    partial: bool,
    truncation: Option<&str>,
) -> Result<(), QueryError> {
    let strings = outlines.first().map(|first| first.strings.clone()).unwrap_or_default();
    out.hold(outlines.iter().map(|outline| size_of_val(&*outline.spans)).sum())?;
    out.append(b"{\"traces\":")?;
    out.array(outlines, |out, outline| {
        if with_analysis {
            let trace = AnalyzedTrace::new(outline)?;
            write_spans(out.buffer(), &trace.outline);
            write_analysis(out, &trace)?;
        } else {
            write_spans(out.buffer(), &outline);
            out.append(b"}")?;
        }
        out.append(b"}")
    })?;
    for (name, strings) in [
        ("names", &strings.names),
        ("services", &strings.services),
        ("attributes", &strings.attributes),
    ] {
        out.append(format!(",\"{name}\":").as_bytes())?;
        out.array(strings, |out, text| {
            json::string(out.buffer(), text);
            Ok(())
        })?;
    }
    if let Some(truncation) = truncation {
        out.append(b",\"truncation\":")?;
        json::string(out.buffer(), truncation);
    }
    out.append(format!(",\"partial\":{partial}}}").as_bytes())
}

/// Writes the start of a trace object and its span columns, leaving both objects open.
fn write_spans(out: &mut Vec<u8>, outline: &TraceOutline) {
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
    json::close_list(out);
    let spans = || outline.spans.iter();
    write_numbers(out, "parent", spans().map(|span| span.parent.to_code()));
    write_numbers(out, "start", spans().map(|span| span.start));
    write_numbers(out, "duration", spans().map(|span| span.duration));
    write_numbers(out, "kind", spans().map(|span| span.kind.0.into()));
    write_numbers(out, "status", spans().map(|span| span.status.0.into()));
    write_numbers(out, "failed", spans().map(|span| span.is_failed().into()));
    write_numbers(out, "name", spans().map(|span| span.name.into()));
    write_numbers(out, "service", spans().map(|span| span.service.into()));
    write_numbers(
        out,
        "attribute",
        spans().map(|span| span.attribute.map_or(-1, i64::from)),
    );
}

/// Writes the additional columns and the analysis of the whole trace. Times are written as their difference from the
/// span's duration: most spans have no children, so this takes a single digit.
fn write_analysis(response: &mut ResponseWriter, trace: &AnalyzedTrace) -> Result<(), QueryError> {
    let out = response.buffer();
    let spans = || trace.outline.spans.iter().enumerate();
    write_numbers(
        out,
        "covered",
        spans().map(|(index, span)| span.duration - trace.self_times[index]),
    );
    let passed =
        |index: usize, span: &OutlineSpan| trace.path.on_path[index].then(|| span.duration - trace.path.time[index]);
    write_numbers(
        out,
        "passed",
        spans().map(|(index, span)| passed(index, span).unwrap_or(-1)),
    );
    let mut groups = vec![-1; trace.outline.spans.len()];
    for (number, call_group) in (0..).zip(&trace.call_groups) {
        for member in &call_group.members {
            groups[*member] = number;
        }
    }
    write_numbers(out, "group", groups.into_iter());
    if !trace.clock_shifts.is_empty() {
        write_numbers(out, "moved", spans().map(|(_, span)| span.clock_shift));
    }
    // Groups and waits repeat the names of their spans, so they are written one by one.
    response.append(b"},\"groups\":")?;
    response.array(&trace.call_groups, |out, call_group| {
        write_call_group(out.buffer(), call_group);
        Ok(())
    })?;
    let clocks = trace.clock_shifts.iter();
    let clocks = clocks.map(|shift| json!({"service": shift.service, "spans": shift.spans, "by": shift.max_shift}));
    let analysis = json!({
        "root": trace.root,
        "first_failure": trace.first_failure(),
        "request_end": trace.request_end(),
        "clocks": Value::from_iter(clocks),
        "causes": Value::from_iter(trace.causes().iter().map(|cause| cause_json(trace, cause))),
    });
    let analysis = analysis.to_string();
    let open_analysis = analysis.strip_suffix('}').unwrap_or(&analysis);
    response.append(format!(",\"explained\":{open_analysis},\"waits\":").as_bytes())?;
    response.array(&trace.waits, |out, wait| out.json(&wait_json(trace, wait)))?;
    response.append(b"}")
}

fn write_call_group(out: &mut Vec<u8>, call_group: &RepeatedCallGroup) {
    out.extend_from_slice(b"{\"service\":");
    json::string(out, &call_group.service);
    out.extend_from_slice(b",\"name\":");
    json::string(out, &call_group.name);
    if let Some(operation) = &call_group.operation {
        out.extend_from_slice(b",\"operation\":");
        json::string(out, operation);
    }
    let RepeatedCallGroup {
        total,
        shortest,
        longest,
        failed,
        is_sequential: is_in_turn,
        ..
    } = call_group;
    let rest = format!(
        r#","total":{total},"shortest":{shortest},"longest":{longest},"failed":{failed},"in_turn":{is_in_turn}}}"#
    );
    out.extend_from_slice(rest.as_bytes());
}

/// Appends a field whose value is a list of numbers.
fn write_numbers(out: &mut Vec<u8>, name: &str, numbers: impl Iterator<Item = i64>) {
    out.extend_from_slice(b",\"");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":[");
    for number in numbers {
        json::signed(out, number);
        out.push(b',');
    }
    json::close_list(out);
}
