//! One trace: what is to blame, where its time went, what failed and what repeats.

use super::super::inquiry::Inquiry;
use super::super::report::{Outcome, Refusal, Report};
use super::super::tool::{Parameter, TRACE_ID, Takes, Tool};
use super::super::words::{self, NAME_BYTES, VALUE_BYTES, counted, percent, quoted, service_and_name, time};
use super::{find_traces, read_spans};
use crate::findings::trace::{Cause, Explained, Judged, OtherEnd, Parent, Reason, Repeats, Wait};
use crate::query::AnswerKind;
use common::contract::QueryError;
use common::ids::{SpanId, TraceId};
use common::schedule::give_way;
use common::span::Span;
use common::time::UnixNanos;
use common::value::{AttrValue, find_path};
use hashbrown::{HashMap, HashSet};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::sync::Arc;

pub(in super::super) static TOOL: Tool = Tool {
    name: "explain_trace",
    description: "Explains one trace of any size: its time breakdown against the baseline, the first error, and repeated calls. Use it \
     instead of reading spans.",
    parameters: &[
        TRACE_ID,
        Parameter::new(
            "usual_before",
            Takes::Text,
            "Incident start: the hour before it is the baseline. Default: the trace's start",
        ),
    ],
    budget: 5_000,
    answers: AnswerKind::Traces,
    run,
};

/// Operations of the critical path that are told.
const ON_PATH: usize = 10;

/// What says most of a span in few words; of each list the first that it has.
const TELLING: [&[&str]; 3] = [
    &[
        "db.query.text",
        "db.statement",
        "url.full",
        "http.url",
        "messaging.destination.name",
    ],
    &["http.response.status_code", "http.status_code", "error.type"],
    &["server.address", "peer.service", "net.peer.name"],
];

/// The spans of an operation, or some of them.
struct Group {
    /// The one with most of the weight
    span: usize,
    spans: usize,
    weight: i64,
}

pub(super) fn arguments(trace: TraceId) -> Value {
    json!({"trace_id": trace.to_string()})
}

/// For a trace of trouble that began at `since`.
pub(super) fn arguments_since(trace: TraceId, since: UnixNanos) -> Value {
    json!({"trace_id": trace.to_string(), "usual_before": time(since)})
}

pub(super) fn trace_id(inquiry: &Inquiry) -> Result<TraceId, Refusal> {
    Ok(inquiry.arguments.ids("trace_id")?.pop().unwrap_or_default())
}

pub(super) fn not_stored(inquiry: &Inquiry, id: TraceId) -> Refusal {
    if let Err(error) = inquiry.session.partial().check_not_found() {
        return error.into();
    }
    let thinned = inquiry.wait(inquiry.session.why_missing(id));
    let thinned = thinned.map(|why| format!(" Also, {why}.")).unwrap_or_default();
    let refusal = Refusal::new(format!(
        "Tenant {} has no trace {id}. It may belong to another tenant, be unsampled, not have been sent yet, or be past \
         retention.{thinned}",
        inquiry.tenant
    ));
    refusal.next(&find_traces::TOOL, &json!({}))
}

fn run(inquiry: &Inquiry) -> Outcome {
    let (id, since) = (trace_id(inquiry)?, inquiry.arguments.time("usual_before", inquiry.now)?);
    let trace = inquiry.wait(inquiry.traces().explained(&[id], Vec::new()))?.pop();
    let trace = trace.ok_or_else(|| not_stored(inquiry, id))?;
    let (judged, before) = judge(inquiry, trace, since)?;
    let trace = &*judged.trace;
    let on_path = groups(trace, |span| Some(trace.path.time[span]).filter(|time| *time > 0))?;
    let mut leads: Vec<(usize, String)> = judged.causes.iter().map(|of| (of.span, cause(trace, of))).collect();
    if judged.causes.iter().all(|cause| cause.reason == Reason::Failed) {
        leads.extend(on_path.first().map(|most| (most.span, most_time(&judged, most))));
    }
    let mut named: Vec<SpanId> = leads.iter().map(|(span, _)| trace.outline.spans[*span].id).collect();
    let spans = inquiry.wait(inquiry.traces().spans_by_id(id, &named))?;
    let mut report = Report::default();
    for (place, lead) in leads {
        report.line(lead);
        let own = &trace.outline.spans[place];
        let span = spans
            .iter()
            .find(|span| (span.span_id, span.kind) == (own.id, own.kind));
        if let Some(details) = span.map(details).filter(|details| !details.is_empty()) {
            report.line(format!("   {details}"));
        }
    }
    report.line(overview(trace));
    if !judged.medians.is_empty() {
        report.line(format!(
            "Baseline (usually): the median of the hour before {}.",
            time(before)
        ));
    }
    tell_path(&mut report, &judged, &on_path);
    tell_failures(&mut report, trace)?;
    tell_the_rest(&mut report, &judged);
    named.push(trace.outline.spans[trace.root].id);
    let mut seen = HashSet::new();
    named.retain(|id| seen.insert(*id));
    report.next(&read_spans::TOOL, &read_spans::arguments(id, &named));
    Ok(report)
}

/// By the hour before `since` or, if that has too few spans, by the one before the trace. Says by which.
fn judge(inquiry: &Inquiry, trace: Explained, since: Option<UnixNanos>) -> Result<(Judged, UnixNanos), QueryError> {
    let (origin, trace) = (trace.outline.origin, Arc::new(trace));
    let by = |before| {
        Ok::<_, QueryError>((
            inquiry.wait(inquiry.traces().judge_before(trace.clone(), before))?,
            before,
        ))
    };
    match since.map(by).transpose()? {
        Some((judged, since)) if !judged.medians.is_empty() => Ok((judged, since)),
        _ => by(origin),
    }
}

/// The spans that have a weight by their operations, the heaviest first.
fn groups(trace: &Explained, weight_of: impl Fn(usize) -> Option<i64>) -> Result<Vec<Group>, QueryError> {
    let mut groups: HashMap<(u32, u32), Group> = HashMap::new();
    for (span, outline) in trace.outline.spans.iter().enumerate() {
        if span % 1024 == 0 {
            give_way()?;
        }
        let Some(weight) = weight_of(span) else { continue };
        let group = groups.entry(outline.operation()).or_insert(Group {
            span,
            spans: 0,
            weight: 0,
        });
        group.spans += 1;
        group.weight = group.weight.saturating_add(weight);
        if Some(weight) > weight_of(group.span) {
            group.span = span;
        }
    }
    let mut groups: Vec<Group> = groups.into_values().collect();
    groups.sort_unstable_by_key(|group| (Reverse(group.weight), group.span));
    Ok(groups)
}

fn duration(nanos: i64) -> String {
    words::duration(nanos as f64)
}

fn operation(trace: &Explained, span: usize) -> String {
    service_and_name(trace.outline.service(span), trace.outline.name(span))
}

fn part(trace: &Explained, nanos: i64) -> String {
    percent(nanos as f64 / trace.duration().max(1) as f64)
}

fn cause(trace: &Explained, cause: &Cause) -> String {
    let (span, operation) = (&trace.outline.spans[cause.span], operation(trace, cause.span));
    let took = duration(span.duration);
    let what = match &cause.reason {
        Reason::Slow { usual } => format!("Slow: {operation} took {took}, usually {}", duration(*usual)),
        Reason::Repeated { repeats, usual, .. } => {
            let usual = usual.map_or_else(String::new, |usual| format!(", usually {usual} times"));
            format!("Repeated: {}{usual}", repeated(&trace.repeats[*repeats]))
        }
        Reason::Waited(wait) => format!("Waited: {}", waited(wait)),
        Reason::Failed => return format!("First failure: {operation} after {took} (span {}).", span.id),
    };
    let failed = if cause.is_first_failure {
        " It is also the first failure."
    } else {
        ""
    };
    format!("{what} (span {}).{failed}", span.id)
}

fn most_time(judged: &Judged, most: &Group) -> String {
    let trace = &*judged.trace;
    let verdict = match judged.medians.is_empty() {
        true => "Too few earlier spans for a baseline.",
        false => "No duration is anomalous.",
    };
    format!(
        "Most time goes to {}: {}, {} of the trace (span {}). {verdict}",
        operation(trace, most.span),
        duration(most.weight),
        part(trace, most.weight),
        trace.outline.spans[most.span].id
    )
}

fn repeated(repeats: &Repeats) -> String {
    let how = if repeats.is_in_turn {
        "sequentially"
    } else {
        "concurrently"
    };
    let (operation, total) = (
        service_and_name(&repeats.service, &repeats.name),
        duration(repeats.total),
    );
    format!("{operation} {} times {how}, {total} in total", repeats.members.len())
}

fn waited(wait: &Wait) -> String {
    let usual = wait
        .usual
        .map_or_else(String::new, |usual| format!(", usually {}", duration(usual)));
    let other = match wait.other_end {
        OtherEnd::Parent => String::new(),
        OtherEnd::Producer(trace, _) => format!(", sent in trace {trace}"),
        OtherEnd::Consumer(trace, _) => format!(", consumed in trace {trace}"),
    };
    let (consumer, waited) = (
        service_and_name(&wait.consumer.0, &wait.consumer.1),
        duration(wait.waited),
    );
    format!("a message for {consumer} waited {waited} in its queue{usual}{other}")
}

fn details(span: &Span) -> String {
    let shown =
        |scope: &str, key: &str, value: &AttrValue| format!("{scope}.{key} = {}", words::value(value, VALUE_BYTES));
    let message = Some(&span.status_message).filter(|message| !message.is_empty());
    let mut details = Vec::from_iter(message.map(|text| format!("statusMessage = {}", quoted(text, VALUE_BYTES))));
    for key in ["exception.type", "exception.message"] {
        let value = span.events.iter().find_map(|event| find_path(&event.attributes, key));
        let is_news = |value: &&AttrValue| value.as_str() != Some(&*span.status_message);
        details.extend(value.filter(is_news).map(|value| shown("event", key, value)));
    }
    let own = |key: &&str| Some(shown("span", key, find_path(&span.attributes, key)?));
    details.extend(TELLING.iter().filter_map(|keys| keys.iter().find_map(own)));
    let version = find_path(&span.resource.attributes, "service.version");
    details.extend(version.map(|version| shown("resource", "service.version", version)));
    details.truncate(4);
    details.join(", ")
}

fn overview(trace: &Explained) -> String {
    let (outline, root) = (&trace.outline, &trace.outline.spans[trace.root]);
    let services: HashSet<u32> = outline.spans.iter().map(|span| span.service).collect();
    format!(
        "The trace: {} at {} took {} and {}. {} in {}, {} failed.",
        operation(trace, trace.root),
        time(outline.origin),
        duration(root.duration),
        if root.is_failed() { "failed" } else { "did not fail" },
        counted(outline.spans.len(), "span"),
        counted(services.len(), "service"),
        outline.spans.iter().filter(|span| span.is_failed()).count()
    )
}

fn tell_path(report: &mut Report, judged: &Judged, on_path: &[Group]) {
    let trace = &*judged.trace;
    if on_path.is_empty() {
        return;
    }
    report.line("Critical path, by self time:");
    let lines = on_path.iter().take(ON_PATH).map(|group| {
        let span = &trace.outline.spans[group.span];
        let usual = judged.medians.get(&span.operation());
        let usual = usual.map_or_else(String::new, |usual| format!(", usually {}", duration(*usual)));
        let calls = if group.spans > 1 {
            format!(" in {} calls", group.spans)
        } else {
            String::new()
        };
        format!(
            "- {} ({}) {}{calls}; span {} took {}{usual}",
            duration(group.weight),
            part(trace, group.weight),
            operation(trace, group.span),
            span.id,
            duration(span.duration)
        )
    });
    report.list(lines, on_path.len(), 1_500);
}

fn tell_failures(report: &mut Report, trace: &Explained) -> Result<(), QueryError> {
    let failed = groups(trace, |span| trace.outline.spans[span].is_failed().then_some(1))?;
    if failed.iter().map(|group| group.spans).sum::<usize>() > 1 {
        report.line("Failed:");
        let lines = failed.iter().take(6).map(|group| {
            let id = trace.outline.spans[group.span].id;
            format!("- {}x {} (span {id})", group.spans, operation(trace, group.span))
        });
        report.list(lines, failed.len(), 600);
    }
    Ok(())
}

/// Repeated calls and waits that are not to blame, and what may mislead.
fn tell_the_rest(report: &mut Report, judged: &Judged) {
    let trace = &*judged.trace;
    let is_told = |span: usize| {
        judged
            .causes
            .iter()
            .any(|cause| cause.span == span && cause.reason != Reason::Failed)
    };
    let mut repeats: Vec<&Repeats> = trace.repeats.iter().filter(|of| !is_told(of.members[0])).collect();
    repeats.sort_by_key(|repeats| Reverse(repeats.total));
    let lines = repeats.iter().take(3).map(|of| format!("Repeated: {}.", repeated(of)));
    report.list(lines, repeats.len(), 500);
    if let Some(wait) = judged.waits.first().filter(|wait| !is_told(wait.span)) {
        report.line(format!("Longest wait: {}.", waited(wait)));
    }
    let orphans = trace.outline.spans.iter().filter(|span| span.parent == Parent::Missing);
    if let orphans @ 1.. = orphans.count() {
        let orphans = counted(orphans, "span");
        report.line(format!("The trace is incomplete: {orphans} without a stored parent."));
    }
    if let Some(shift) = trace.clocks.iter().max_by_key(|shift| shift.by.unsigned_abs()) {
        let (service, by) = (quoted(&shift.service, NAME_BYTES), duration(shift.by));
        report.line(format!("Clock skew: spans of {service} were shifted by up to {by}."));
    }
}
