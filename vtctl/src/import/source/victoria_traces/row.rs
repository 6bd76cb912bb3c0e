//! Converts a LogsQL row of VictoriaTraces to a span.

use super::typed_values::restore_type;
use common_model::ids::{SpanId, TenantId};
use common_model::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

/// The fields that VictoriaTraces writes for a span.
const SPAN_FIELDS: &str = "_msg _stream _stream_id _time dropped_attributes_count dropped_events_count \
    dropped_links_count duration end_time_unix_nano flags kind name parent_span_id scope_name scope_version span_id \
    start_time_unix_nano status_code status_message trace_id trace_state";
const SPAN_FIELD_PREFIXES: [&str; 5] = ["span_attr:", "resource_attr:", "scope_attr:", "event:", "link:"];

pub(super) type Row = BTreeMap<String, String>;

#[derive(Debug, thiserror::Error)]
#[error("invalid value in the field {0}")]
pub(super) struct InvalidField(String);

/// The fields of a span, or of one of its events or links. VictoriaTraces stores all values as strings.
#[derive(Default)]
struct RowFields<'a>(BTreeMap<&'a str, &'a str>);

/// Returns the tenant that a row belongs to, with which its stream ID begins.
pub(super) fn row_tenant(row: &Row) -> Option<TenantId> {
    let digits = row.get("_stream_id")?.get(..16)?;
    u64::from_str_radix(digits, 16).ok().map(TenantId)
}

pub(super) fn read_span(row: &Row) -> Result<Span, InvalidField> {
    let row = RowFields(
        row.iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect(),
    );
    let events = row.items("event:").map(|event| read_event(&event));
    let links = row.items("link:").map(|link| read_link(&link));
    Ok(Span {
        trace_id: row.parse("trace_id")?,
        span_id: row.parse("span_id")?,
        parent_span_id: Some(row.parse("parent_span_id")?).filter(|id: &SpanId| !id.is_zero()),
        trace_state: row.text("trace_state"),
        flags: row.parse("flags")?,
        name: row.text("name"),
        kind: SpanKind(row.parse("kind")?),
        start: UnixNanos(row.parse("start_time_unix_nano")?),
        end: UnixNanos(row.parse("end_time_unix_nano")?),
        attributes: row.attributes("span_attr:"),
        dropped_attributes_count: row.parse("dropped_attributes_count")?,
        events: events.collect::<Result<_, _>>()?,
        dropped_events_count: row.parse("dropped_events_count")?,
        links: links.collect::<Result<_, _>>()?,
        dropped_links_count: row.parse("dropped_links_count")?,
        status_code: StatusCode(row.parse("status_code")?),
        status_message: row.text("status_message"),
        resource: Arc::new(Resource {
            attributes: [row.attributes("resource_attr:"), row.extra_fields()].concat(),
            ..Resource::default()
        }),
        scope: Arc::new(InstrumentationScope {
            name: row.text("scope_name"),
            version: row.text("scope_version"),
            attributes: row.attributes("scope_attr:"),
            ..InstrumentationScope::default()
        }),
    })
}

fn read_event(event: &RowFields<'_>) -> Result<SpanEvent, InvalidField> {
    Ok(SpanEvent {
        time: UnixNanos(event.parse("event_time_unix_nano")?),
        name: event.text("event_name"),
        attributes: event.attributes("event_attr:"),
        dropped_attributes_count: event.parse("event_dropped_attributes_count")?,
    })
}

fn read_link(link: &RowFields<'_>) -> Result<SpanLink, InvalidField> {
    Ok(SpanLink {
        trace_id: link.parse("link_trace_id")?,
        span_id: link.parse("link_span_id")?,
        trace_state: link.text("link_trace_state"),
        attributes: link.attributes("link_attr:"),
        dropped_attributes_count: link.parse("link_dropped_attributes_count")?,
        flags: link.parse("link_flags")?,
    })
}

impl<'a> RowFields<'a> {
    fn text(&self, name: &str) -> Arc<str> {
        self.0.get(name).copied().unwrap_or_default().into()
    }

    /// Parses a field. A missing one has its default value.
    fn parse<T: FromStr + Default>(&self, name: &str) -> Result<T, InvalidField> {
        match self.0.get(name).filter(|text| !text.is_empty()) {
            Some(text) => text.parse().map_err(|_| InvalidField(name.to_owned())),
            None => Ok(T::default()),
        }
    }

    fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let strip = move |(name, value): (&&'a str, &&'a str)| Some((name.strip_prefix(prefix)?, *value));
        self.0.iter().filter_map(strip)
    }

    fn attributes(&self, prefix: &str) -> Vec<Attribute> {
        let fields = self.with_prefix(prefix);
        fields
            .map(|(key, text)| Attribute::new(key, restore_type(key, text)))
            .collect()
    }

    /// Returns the fields that a sender has added with `extra_fields`. They become resource attributes that are
    /// strings, as they do when it sends them to vt.
    fn extra_fields(&self) -> Vec<Attribute> {
        let is_extra = |name: &str| {
            !SPAN_FIELD_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                && !SPAN_FIELDS.split(' ').any(|field| field == name)
        };
        let fields = self.0.iter().filter(|(name, _)| is_extra(name));
        fields.map(|(name, text)| Attribute::new(*name, *text)).collect()
    }

    /// Groups the fields of events or links by their index. It follows the name, as in `event:event_name:0`, or
    /// precedes it in the earliest releases.
    fn items(&self, prefix: &str) -> impl Iterator<Item = Self> {
        let mut items: BTreeMap<u32, Self> = BTreeMap::new();
        for (name, value) in self.with_prefix(prefix) {
            let leading = name
                .split_once(':')
                .and_then(|(index, name)| Some((index.parse().ok()?, name)));
            let trailing = name
                .rsplit_once(':')
                .and_then(|(name, index)| Some((index.parse().ok()?, name)));
            if let Some((index, name)) = leading.or(trailing) {
                items.entry(index).or_default().0.insert(name, value);
            }
        }
        items.into_values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row<'a>(fields: impl IntoIterator<Item = (&'a str, &'a str)>) -> Row {
        let own = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        fields.into_iter().map(own).collect()
    }

    #[test]
    fn extra_fields_become_resource_attributes() {
        let fields = [
            ("_msg", "-"),
            ("duration", "5"),
            ("zone", "7"),
            ("resource_attr:cpus", "2"),
        ];
        let span = read_span(&row(fields)).unwrap();
        let expected = [Attribute::new("cpus", 2_i64), Attribute::new("zone", "7")];
        assert_eq!(span.resource.attributes, expected);
    }

    #[test]
    fn events_are_ordered_by_their_index_in_either_position() {
        for names in [
            ["event:event_name:10", "event:event_name:2", "event:event_attr:a:b:2"],
            ["event:10:event_name", "event:2:event_name", "event:2:event_attr:a:b"],
        ] {
            let span = read_span(&row(names.into_iter().zip(["last", "first", "x"]))).unwrap();
            let events: Vec<&str> = span.events.iter().map(|event| &*event.name).collect();
            assert_eq!(events, ["first", "last"]);
            assert_eq!(span.events[0].attributes, [Attribute::new("a:b", "x")]);
        }
    }
}
