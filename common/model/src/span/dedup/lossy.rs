//! Recognizes *lossy copies*: records that passed through a format that cannot express all of OTLP, such as Jaeger's or
//! Zipkin's. Such a format rounds times, and may turn fields into attributes, values into strings and names into
//! lowercase.

use super::precision::{MICROSECOND, TimePrecision};
use crate::span::detached_events::DETACHED_EVENT_KIND;
use crate::span::{SERVICE_NAME, Span, SpanEvent, SpanKind, StatusCode};
use crate::value::{AttrValue, Attribute, find};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

const KIND_TAG: &str = "span.kind";
const ERROR_TAG: &str = "error";
const REFERENCE_TYPE_TAG: &str = "opentracing.ref_type";
/// The attribute that Zipkin's remote endpoint becomes, under its current and its former name.
const PEER_TAGS: [&str; 2] = ["service.peer.name", "peer.service"];

/// Attributes that stand for a field of OTLP, or describe the conversion.
const FIELD_TAGS: [&str; 13] = [
    KIND_TAG,
    REFERENCE_TYPE_TAG,
    "otel.status_code",
    "otel.status_description",
    "otel.scope.name",
    "otel.scope.version",
    "otel.library.name",
    "otel.library.version",
    "otel.dropped_attributes_count",
    "otel.dropped_events_count",
    "otel.dropped_links_count",
    "w3c.tracestate",
    "internal.span.format",
];

/// True if `copy` may be `span` after a conversion. Both must have the same ids.
pub(super) fn is_copy(copy: &Span, span: &Span) -> bool {
    let precision = TimePrecision::from_span(copy);
    if precision == TimePrecision::Nanoseconds || !precision.range_around(copy.start.0).contains(&span.start.0) {
        return false;
    }
    let kinds_fit = portable_kind(copy.kind) == portable_kind(span.kind)
        || tagged_kind(span) == Some(copy.kind)
        || tagged_kind(copy) == Some(span.kind);
    // Distinct spans can start within a millisecond, so a larger difference needs more evidence.
    let is_close = copy.start.0.abs_diff(span.start.0) < MICROSECOND
        || (has_rounded_duration(copy, span) && names_fit(&copy.service_name(), &span.service_name()));
    kinds_fit && is_close && names_fit(&copy.name, &span.name)
}

/// True if the duration of `copy` may be that of `span`, rounded.
pub(super) fn has_rounded_duration(copy: &Span, span: &Span) -> bool {
    copy.duration_nanos().abs_diff(span.duration_nanos()) < TimePrecision::from_span(copy).duration_error()
}

/// Returns the kind that remains in a format that knows only the kinds of remote calls.
pub(crate) fn portable_kind(kind: SpanKind) -> SpanKind {
    match kind {
        SpanKind::SERVER | SpanKind::CLIENT | SpanKind::PRODUCER | SpanKind::CONSUMER | DETACHED_EVENT_KIND => kind,
        _ => SpanKind::UNSPECIFIED,
    }
}

/// Returns the kind that a conversion takes from the span's attributes.
fn tagged_kind(span: &Span) -> Option<SpanKind> {
    SpanKind::from_name(find(&span.attributes, KIND_TAG)?.as_str()?)
}

fn names_fit(one: &str, other: &str) -> bool {
    one == other || one == other.to_lowercase() || other == one.to_lowercase()
}

/// Counts the details that a conversion may lose. If an original and its copy have the same times, the original has at
/// least as many.
pub(super) fn count_details(span: &Span) -> usize {
    let typed = |attributes: &[Attribute]| attributes.iter().filter(|a| a.value.as_str().is_none()).count();
    let of_event = |event: &SpanEvent| {
        event.attributes.len() + typed(&event.attributes) + usize::from(!event.time.0.is_multiple_of(MICROSECOND))
    };
    let link_attributes = span.links.iter().flat_map(|link| &link.attributes);
    let fields = [
        span.kind != SpanKind::UNSPECIFIED,
        span.flags != 0,
        span.name.chars().any(char::is_uppercase),
        !span.trace_state.is_empty(),
        !span.resource.schema_url.is_empty(),
        !span.scope.schema_url.is_empty(),
        span.dropped_attributes_count > 0,
        span.dropped_events_count > 0,
        span.dropped_links_count > 0,
    ];
    let counts = [
        fields.iter().filter(|is_set| **is_set).count(),
        span.attributes
            .iter()
            .filter(|a| a.value.as_str().is_none() && !may_be_added(a))
            .count(),
        typed(&span.resource.attributes),
        span.resource.attributes.iter().filter(|a| !may_be_added(a)).count(),
        span.scope.attributes.len(),
        span.events.iter().map(of_event).sum(),
        span.links.len(),
        link_attributes.filter(|a| !may_be_added(a)).count(),
    ];
    counts.iter().sum()
}

/// True if conversions add such an attribute.
pub(super) fn may_be_added(attribute: &Attribute) -> bool {
    let key = &*attribute.key;
    key == ERROR_TAG || PEER_TAGS.contains(&key) || FIELD_TAGS.contains(&key) || is_placeholder_service(attribute)
}

fn is_placeholder_service(attribute: &Attribute) -> bool {
    &*attribute.key == SERVICE_NAME && attribute.value.as_str() == Some("unknown_service")
}

/// Returns `copy` without the data that `span` has in another form. The rest is kept, because the record may have been
/// enriched on its way, or may only look like a copy.
pub(super) fn without_converted_data(copy: &Span, span: &Span) -> Span {
    let mut rest = copy.clone();
    remove_converted_attributes(&mut rest, span);
    remove_converted_events(&mut rest, span);
    if portable_kind(copy.kind) == SpanKind::UNSPECIFIED || tagged_kind(span) == Some(copy.kind) {
        rest.kind = span.kind;
    }
    // Jaeger takes a root span's link within its trace for its parent.
    rest.parent_span_id = copy
        .parent_span_id
        .filter(|parent| span.links.iter().all(|link| link.span_id != *parent));
    if copy.status_message.is_empty() && find(&span.attributes, ERROR_TAG).is_some() {
        rest.status_code = span.status_code;
    }
    rest
}

fn remove_converted_attributes(copy: &mut Span, span: &Span) {
    // Conversions move attributes between these levels.
    let levels = [&span.scope.attributes, &span.resource.attributes, &span.attributes];
    let known: HashMap<&str, &AttrValue> = levels.into_iter().flatten().map(|a| (&*a.key, &a.value)).collect();
    let is_converted = |attribute: &Attribute| {
        let text = attribute.value.to_text();
        let is_known_as = |key: &str| known.get(key).is_some_and(|value| value.to_text() == text);
        match &*attribute.key {
            ERROR_TAG if span.status_code == StatusCode::ERROR => {
                ["", "true", &*span.status_message].contains(&text.as_str())
            }
            key if PEER_TAGS.contains(&key) => PEER_TAGS.into_iter().any(is_known_as),
            key => FIELD_TAGS.contains(&key) || is_placeholder_service(attribute) || is_known_as(key),
        }
    };
    copy.attributes.retain(|attribute| !is_converted(attribute));
    Arc::make_mut(&mut copy.resource)
        .attributes
        .retain(|attribute| !is_converted(attribute));
}

fn remove_converted_events(copy: &mut Span, span: &Span) {
    let mut known: HashMap<String, BTreeSet<u64>> = HashMap::new();
    for event in &span.events {
        for name in event_names(event) {
            known.entry(name).or_default().insert(event.time.0);
        }
    }
    let span_precision = TimePrecision::from_span(copy);
    copy.events.retain(|event| {
        let precision = TimePrecision::from_times(&[event.time.0]).min(span_precision);
        let mut times = event_names(event).filter_map(|name| known.get(&name));
        !times.any(|times| times.range(precision.range_around(event.time.0)).next().is_some())
    });
}

/// Returns the names that an event may have in other formats. Jaeger prefers the attribute `event` to the name.
fn event_names(event: &SpanEvent) -> impl Iterator<Item = String> {
    let attribute = find(&event.attributes, "event").map(AttrValue::to_text);
    [Some(event.name.to_string()), attribute, annotation_name(&event.name)]
        .into_iter()
        .flatten()
}

/// Returns the name in a Zipkin annotation that also holds the event's attributes. Exporters write `"name": {…}`,
/// `{"name": {…}}` or `name|{…}|0`.
fn annotation_name(annotation: &str) -> Option<String> {
    let json = serde_json::Deserializer::from_str(annotation.strip_prefix('{').unwrap_or(annotation));
    let quoted = json.into_iter::<String>().next().and_then(Result::ok);
    quoted.or_else(|| annotation.split_once("|{").map(|(name, _)| name.to_owned()))
}
