//! `findings`, `marks`, `errors`, `trace_differences` and `time_goes`: what [`crate::findings`] finds among the spans of a filter.
//! Moments are nanoseconds since 1970 as texts, as they are too many for numbers in JavaScript.

use axum::extract::{Request, State};
use axum::response::Response;
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::{Column, Filter, Order, Plan, Shape, field_text};
use common::time::{TimeRange, UnixNanos};
use common::value::AttrValue;
use serde_json::{Value as Json, json};
use std::sync::Arc;
use std::time::Duration;

use super::super::ast::Query;
use super::super::exec::ExecError;
use super::super::exec::pipes::collapsed;
use super::super::fields::column_name;
use super::super::run::Engine;
use super::LogsqlApi;
use super::arguments::Call;
use super::differences::{alone, selection};
use super::error::{ApiError, ErrorForm};
use super::traces::order;
use crate::findings::trace::TraceReader;
use crate::findings::{
    self, Depth, ErrorKind, ErrorsQuery, Example, Finding, Operation, PerTrace, Reader, Share, Symptom, TimeQuery,
};

/// The range of a call that names no start.
const RANGE: Duration = Duration::from_secs(3600);
/// Steps of time that errors are counted in.
const STEPS: u64 = 30;

/// What a call is answered of.
struct SpansAsked<'a> {
    reader: &'a Reader<'a>,
    range: TimeRange,
    engine: &'a Engine,
    query: &'a Query,
}

/// Reads the call's own arguments by `read`, and answers with what `find` makes of them.
async fn respond<A: Send + 'static>(
    api: &LogsqlApi,
    request: Request,
    read: fn(&Call) -> Result<A, ApiError>,
    find: fn(&SpansAsked<'_>, A) -> Result<Json, ExecError>,
) -> Response {
    let answered = async {
        let call = Call::read(request).await?.into_filter()?;
        let (own, now) = (read(&call.call)?, UnixNanos(call.call.now.max(0).cast_unsigned()));
        let work = move |engine: &Engine, query: &Query| {
            let all = engine.plan(query, Shape::Columns)?;
            let range = bounded(all.range, now);
            with_reader(engine, all, |reader| {
                let asked = SpansAsked {
                    reader,
                    range,
                    engine,
                    query,
                };
                Ok(find(&asked, own)?.to_string())
            })
        };
        api.answer(&call, None, work).await
    };
    answered.await.unwrap_or_else(|error| error.respond(ErrorForm::Text))
}

fn bounded(range: TimeRange, now: UnixNanos) -> TimeRange {
    // Spans of the future may be asked for: clocks are wrong at times.
    let end = match range.start > now {
        true if range.end.0 < i64::MAX.cast_unsigned() => range.end,
        true => range.start.saturating_add(RANGE),
        false => range.end.min(now),
    };
    match range.start {
        UnixNanos(0) => TimeRange::new(end.saturating_sub(RANGE), end),
        start => TimeRange::new(start, end),
    }
}

/// Has `read` ask about the spans that the filter of `all` holds for.
pub(super) fn with_reader<T>(engine: &Engine, all: Plan, read: impl FnOnce(&Reader<'_>) -> T) -> T {
    read(&Reader {
        ask: &|plan: Plan| engine.whole(plan).map(|(answer, _)| answer).map_err(of_query),
        thinned: engine.limits().thinned(),
        tenant: all.tenant,
        filter: all.filter,
    })
}

fn of_query(error: ExecError) -> QueryError {
    match error {
        ExecError::Source(error) => error,
        ExecError::Cancelled => QueryError::Cancelled,
        ExecError::OverBudget { part, limit_bytes } => QueryError::OverBudget {
            limit_bytes,
            what: format!("reading {part}").into(),
        },
        ExecError::Invalid(_) | ExecError::Unsupported(_) => QueryError::Invalid(error.to_string()),
    }
}

/// The value of an argument that has few; the first where it is missing.
fn one_of<T: Copy>(call: &Call, name: &str, known: &[(&str, T)]) -> Result<T, ApiError> {
    let given = call.get(name);
    let found = known.iter().find(|(text, _)| given.is_none_or(|given| given == *text));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let texts: Vec<&str> = known.iter().map(|(text, _)| *text).collect();
        let (texts, given) = (texts.join(", "), given.unwrap_or_default());
        ApiError::bad_request(format!("{name} must be one of {texts}; got {given:?}"))
    })
}

/// `GET /select/logsql/findings?query=…&depth=full|first`
pub(super) async fn standing_out(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    let read = |call: &Call| one_of(call, "depth", &[("full", Depth::Full), ("first", Depth::First)]);
    respond(&api, request, read, |asked, depth| {
        let found = findings::standing_out(asked.reader, asked.range, depth)?;
        Ok(json!({
            "findings": Vec::from_iter(found.findings.iter().map(finding)),
            "more": found.more,
            "from": moment(found.from),
            "judged": found.judged,
            "unknown": found.unknown,
            "lacks_waits": found.lacks_waits,
        }))
    })
    .await
}

fn finding(found: &Finding) -> Json {
    let values = found.values.iter().map(|telling| {
        json!({
            "field": column_name(&telling.column),
            "values": Vec::from_iter(telling.values.iter().map(|value| field_text(&telling.column, value))),
            "affected": share(telling.affected),
            "others": share(telling.others),
        })
    });
    let repeats = found.repeats.as_ref();
    json!({
        "operation": operation(&found.operation),
        "symptom": symptom(found.symptom),
        "within": found.within.as_ref().map(|within| value(&within.column, &within.value)),
        "since": moment(found.since),
        "until": found.until.map(moment),
        "now": found.now,
        "usual": found.usual,
        "border": found.border,
        "affected": share(found.affected),
        "sure": found.is_sure,
        "peer": found.peer,
        "message": found.message,
        "repeats": repeats.map(|of| json!({"operation": operation(&of.operation), "now": of.now, "usual": of.usual})),
        "values": Vec::from_iter(values),
        "victims": Vec::from_iter(found.victims.iter().map(operation)),
        "example": found.example.map(example),
    })
}

/// `GET /select/logsql/marks?query=…&of=all|jumps|versions`
pub(super) async fn marks(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    const OF: [(&str, (bool, bool)); 3] = [
        ("all", (true, true)),
        ("jumps", (true, false)),
        ("versions", (false, true)),
    ];
    let read = |call: &Call| one_of(call, "of", &OF);
    respond(&api, request, read, |asked, (jumps, versions)| {
        let mut marks: Vec<(UnixNanos, &str, String, String, String)> = Vec::new();
        if jumps {
            let found = findings::standing_out(asked.reader, asked.range, Depth::Operations)?.findings;
            for found in found.iter().filter(|found| found.is_sure) {
                let (service, name) = (&*found.operation.service, found.operation.name.as_deref());
                let mark = |at, kind| (at, kind, service.into(), name.unwrap_or_default().into(), String::new());
                marks.push(mark(found.since, symptom(found.symptom)));
                marks.extend(found.until.map(|until| mark(until, "recovered")));
            }
        }
        if versions {
            let new = findings::new_versions(asked.reader, asked.range)?.into_iter();
            marks.extend(new.map(|new| (new.at, "version", new.service, String::new(), new.version)));
        }
        marks.retain(|(at, ..)| asked.range.contains(*at));
        marks.sort();
        let marks = marks.into_iter().map(|(at, kind, service, name, version)| {
            json!({"at": moment(at), "kind": kind, "service": service, "name": name, "version": version})
        });
        Ok(json!({"marks": Vec::from_iter(marks)}))
    })
    .await
}

/// `GET /select/logsql/errors?query=…`
pub(super) async fn errors(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    let read = |_: &Call| Ok(());
    respond(&api, request, read, |&SpansAsked { reader, range, .. }, ()| {
        let query = ErrorsQuery {
            range,
            step: range.end.0.saturating_sub(range.start.0).div_ceil(STEPS),
            pattern: |message| collapsed(message).into_owned(),
        };
        let found = findings::errors(reader, &query)?;
        Ok(json!({
            "kinds": Vec::from_iter(found.kinds.iter().map(error_kind)),
            "all_kinds": found.all_kinds,
            "spans": found.spans,
            "succeeded": share(found.succeeded),
        }))
    })
    .await
}

fn error_kind(kind: &ErrorKind) -> Json {
    json!({
        "operation": operation(&kind.operation),
        "exception": kind.exception,
        "message": kind.message,
        "varies": kind.varies,
        "spans": kind.spans,
        "first": moment(kind.first),
        "last": moment(kind.last),
        "new": kind.is_new,
        "steps": kind.steps,
        "example": kind.example.map(example),
    })
}

/// `GET /select/logsql/trace_differences?query=…&selection=…&per=…`, as `differences`.
pub(super) async fn trace_differences(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    respond(&api, request, super::differences::Selection::of, |asked, selection| {
        let selection = selection.filter(asked.engine, asked.query)?;
        let found = findings::trace_differences(asked.reader, asked.range, &selection)?;
        let values = found.values.iter().map(|found| {
            json!({
                "service": found.service,
                "also": found.also,
                "of": value(&found.value.column, &found.value.value),
                "selected": share(found.selected),
                "rest": share(found.rest),
            })
        });
        Ok(json!({"selected": found.selected, "rest": found.rest, "values": Vec::from_iter(values)}))
    })
    .await
}

/// `GET /select/logsql/time_goes?query=…&selection=…&order=newest|slowest`
pub(super) async fn time_goes(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    let read = |call: &Call| {
        let selection = call.get("selection").map(|text| selection(call, text));
        Ok((selection.transpose()?, order(call)?))
    };
    respond(&api, request, read, |asked, (selection, order): (Option<Query>, Order)| {
        let selection = selection.map(|query| asked.engine.plan(&query, Shape::Columns));
        let traces = TraceReader {
            session: asked.engine.session(),
            tenant: asked.reader.tenant,
        };
        let query = TimeQuery {
            range: asked.range,
            selection: selection.transpose()?.map_or(Filter::All, alone),
            order,
            explain: &|ids: &[TraceId]| asked.engine.wait(traces.explained(ids, Vec::new())).map_err(of_query)?,
        };
        let found = findings::time_goes(asked.reader, &query)?;
        let numbers = |of: PerTrace| json!({"time": of.time, "calls": of.calls, "traces": of.traces});
        let operations = found.operations.iter().map(|spent| {
            json!({"service": &*spent.service, "name": &*spent.name, "now": numbers(spent.now), "usual": numbers(spent.usual)})
        });
        Ok(json!({
            "traces": found.traces,
            "too_large": found.too_large,
            "usual_traces": found.usual_traces,
            "usual_before": found.is_usual_before,
            "time": found.time,
            "operations": Vec::from_iter(operations),
        }))
    })
    .await
}

fn symptom(symptom: Symptom) -> &'static str {
    match symptom {
        Symptom::Failing => "failing",
        Symptom::Slower => "slower",
        Symptom::Repeated => "repeated",
        Symptom::Waiting => "waiting",
    }
}

fn operation(operation: &Operation) -> Json {
    json!({"service": &*operation.service, "name": operation.name.as_deref(), "request": operation.is_request()})
}

fn value(column: &Column, value: &AttrValue) -> Json {
    json!({"field": column_name(column), "value": field_text(column, value)})
}

fn share(share: Share) -> Json {
    json!({"hits": share.hits as u64, "all": share.all as u64})
}

fn example(example: Example) -> Json {
    json!({"trace_id": example.trace.to_string(), "span_id": example.span.to_string()})
}

fn moment(at: UnixNanos) -> String {
    at.0.to_string()
}
