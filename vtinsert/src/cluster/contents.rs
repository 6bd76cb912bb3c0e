//! Reads the few properties of a request's spans that decide how it is sent. A malformed message counts as ending at the
//! error, and is rejected when it is split.

use common_model::date::Date;
use common_model::otlp::wire::{ProtobufField, ProtobufReader};
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use common_model::time::UnixNanos;

/// Field number of `TracesData.resource_spans`.
const RESOURCE_SPANS_FIELD: u32 = 1;
/// Field number of both `ResourceSpans.scope_spans` and `ScopeSpans.spans`.
const ITEMS_FIELD: u32 = 2;
/// Field number of `Span.kind`.
const KIND_FIELD: u32 = 6;
/// Field number of `Span.start_time_unix_nano`.
const START_FIELD: u32 = 7;

/// Returns the day of a span that starts before `day`, if there is one.
pub(super) fn find_day_before(otlp: &[u8], day: Date) -> Option<Date> {
    if day == Date::MIN {
        return None;
    }
    let start = |span| fields(span, START_FIELD).last()?.fixed64().ok();
    spans(otlp)
        .map(|span| UnixNanos(start(span).unwrap_or_default()).day())
        .find(|start_day| *start_day < day)
}

/// True for a request that was converted from log records, which has only detached events.
pub(super) fn has_detached_events(otlp: &[u8]) -> bool {
    let kind = spans(otlp).next().and_then(|span| fields(span, KIND_FIELD).last());
    kind.is_some_and(|kind| {
        kind.low32()
            .is_ok_and(|kind| kind.cast_signed() == DETACHED_EVENT_KIND.0)
    })
}

fn spans(otlp: &[u8]) -> impl Iterator<Item = &[u8]> {
    messages(otlp, RESOURCE_SPANS_FIELD)
        .flat_map(|resource| messages(resource, ITEMS_FIELD))
        .flat_map(|scope| messages(scope, ITEMS_FIELD))
}

fn messages(message: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    fields(message, number).filter_map(|field| field.bytes().ok())
}

fn fields(message: &[u8], number: u32) -> impl Iterator<Item = ProtobufField<'_>> {
    let mut reader = ProtobufReader::new(message);
    std::iter::from_fn(move || reader.next_field().ok().flatten()).filter(move |field| field.number == number)
}
