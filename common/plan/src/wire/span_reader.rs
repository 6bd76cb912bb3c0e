//! Decodes a received span table into spans, which share their strings, resources and scopes.

use super::cursor::{SpanDecodeError, WireCursor};
use super::span_table::SpanTable;
use super::span_tags as tags;
use super::string_table::WireStringTable;
use common_model::depth::MAX_DEPTH;
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::view::ValueView;
use common_model::otlp::{ResourceCache, decode};
use common_model::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use std::sync::Arc;

/// Reads the spans of a table, in order.
pub(super) struct SpanTableReader<'t> {
    tables: SpanLookupTables<'t>,
    rows: WireCursor<'t>,
    remaining: usize,
}

impl<'t> SpanTableReader<'t> {
    /// Resources are taken from `cache`, if one is given.
    pub(super) fn new(table: &'t SpanTable<'t>, cache: Option<&ResourceCache>) -> Result<Self, SpanDecodeError> {
        let strings = WireStringTable::new(table.texts, table.lengths.0)?;
        if table.count > table.spans.0.len() / MIN_SPAN_BYTES {
            return Err(SpanDecodeError::Truncated);
        }
        Ok(Self {
            tables: SpanLookupTables {
                traces: &table.traces,
                key_lists: read_all(table.key_lists.0, |row| key_list(&strings, row))?,
                resources: read_all(table.resources.0, |row| resource(&strings, cache, row))?,
                scopes: read_all(table.scopes.0, |row| scope(&strings, row).map(Arc::new))?,
                strings,
            },
            rows: WireCursor::new(table.spans.0),
            remaining: table.count,
        })
    }

    /// Reads the next `count` spans.
    pub(super) fn read_spans(&mut self, count: usize) -> Result<Vec<Span>, SpanDecodeError> {
        self.remaining = self
            .remaining
            .checked_sub(count)
            .ok_or(SpanDecodeError::CountMismatch)?;
        let mut spans = Vec::with_capacity(count);
        for _ in 0..count {
            spans.push(self.tables.span(&mut self.rows)?);
        }
        Ok(spans)
    }

    /// Checks that all spans were read.
    ///
    /// # Errors
    /// Fails if spans or bytes remain.
    pub(super) fn finish(self) -> Result<(), SpanDecodeError> {
        match self.remaining {
            0 => self.rows.finish(),
            _ => Err(SpanDecodeError::CountMismatch),
        }
    }
}

/// Minimum encoded size of a span: its id and start time.
const MIN_SPAN_BYTES: usize = 16;

/// Reads consecutive rows until the end of the buffer.
fn read_all<T>(
    rows: &[u8],
    mut read: impl FnMut(&mut WireCursor<'_>) -> Result<T, SpanDecodeError>,
) -> Result<Vec<T>, SpanDecodeError> {
    let mut rows = WireCursor::new(rows);
    let mut items = Vec::new();
    while !rows.is_empty() {
        items.push(read(&mut rows)?);
    }
    Ok(items)
}

/// The decoded lookup tables that span rows refer to.
struct SpanLookupTables<'t> {
    strings: WireStringTable,
    traces: &'t [TraceId],
    /// A key encoded as [`tags::INLINE_MAP_KEY`] is `None`.
    key_lists: Vec<Vec<Option<Arc<str>>>>,
    resources: Vec<Arc<Resource>>,
    scopes: Vec<Arc<InstrumentationScope>>,
}

impl SpanLookupTables<'_> {
    fn span(&self, row: &mut WireCursor<'_>) -> Result<Span, SpanDecodeError> {
        let bits = row.read_varint()?;
        let trace_id = lookup(self.traces, row.read_u32()?)?;
        let span_id = SpanId(row.read_array()?);
        let parent_span_id = match bits & tags::PARENT {
            0 => None,
            _ => Some(SpanId(row.read_array()?)),
        };
        let name = self.strings.read(row)?;
        let kind = SpanKind(row.read_i32()?);
        let start = u64::from_le_bytes(row.read_array()?);
        let end = start.wrapping_add(row.read_varint()?);
        let resource = lookup(&self.resources, row.read_u32()?)?;
        let scope = lookup(&self.scopes, row.read_u32()?)?;
        let attributes = self.attributes(row)?;
        let trace_state = match bits & tags::TRACE_STATE {
            0 => self.strings.empty(),
            _ => self.strings.read(row)?,
        };
        let (status_code, status_message) = match bits & tags::STATUS {
            0 => (StatusCode::default(), self.strings.empty()),
            _ => (StatusCode(row.read_i32()?), self.strings.read(row)?),
        };
        let [
            flags,
            dropped_attributes_count,
            dropped_events_count,
            dropped_links_count,
        ] = match bits & tags::COUNTS {
            0 => [0; 4],
            _ => [row.read_u32()?, row.read_u32()?, row.read_u32()?, row.read_u32()?],
        };
        let events = self.list(row, bits & tags::EVENTS, |row| self.event(row, start))?;
        let links = self.list(row, bits & tags::LINKS, |row| self.link(row))?;
        Ok(Span {
            trace_id,
            span_id,
            parent_span_id,
            trace_state,
            flags,
            name,
            kind,
            start: UnixNanos(start),
            end: UnixNanos(end),
            attributes,
            dropped_attributes_count,
            events,
            dropped_events_count,
            links,
            dropped_links_count,
            status_code,
            status_message,
            resource,
            scope,
        })
    }

    /// Reads a list that is present only if `bit` is set.
    fn list<T>(
        &self,
        row: &mut WireCursor<'_>,
        bit: u64,
        mut read: impl FnMut(&mut WireCursor<'_>) -> Result<T, SpanDecodeError>,
    ) -> Result<Vec<T>, SpanDecodeError> {
        if bit == 0 {
            return Ok(Vec::new());
        }
        let count = row.read_count()?;
        (0..count).map(|_| read(row)).collect()
    }

    fn event(&self, row: &mut WireCursor<'_>, start: u64) -> Result<SpanEvent, SpanDecodeError> {
        Ok(SpanEvent {
            time: UnixNanos(start.wrapping_add(row.read_varint()?)),
            name: self.strings.read(row)?,
            dropped_attributes_count: row.read_u32()?,
            attributes: self.attributes(row)?,
        })
    }

    fn link(&self, row: &mut WireCursor<'_>) -> Result<SpanLink, SpanDecodeError> {
        Ok(SpanLink {
            trace_id: TraceId(row.read_array()?),
            span_id: SpanId(row.read_array()?),
            trace_state: self.strings.read(row)?,
            flags: row.read_u32()?,
            dropped_attributes_count: row.read_u32()?,
            attributes: self.attributes(row)?,
        })
    }

    fn attributes(&self, row: &mut WireCursor<'_>) -> Result<Vec<Attribute>, SpanDecodeError> {
        let list = row.read_u32()? as usize;
        let keys = self.key_lists.get(list).ok_or(SpanDecodeError::InvalidReference)?;
        let mut attributes = Vec::with_capacity(keys.len().min(row.remaining()));
        for key in keys {
            let value = value(&self.strings, row, MAX_DEPTH)?;
            match (key, value) {
                (Some(key), value) => attributes.push(Attribute {
                    key: key.clone(),
                    value,
                }),
                (None, AttrValue::Map(entries)) => attributes.extend(entries),
                (None, _) => return Err(SpanDecodeError::UnknownType),
            }
        }
        Ok(attributes)
    }
}

fn lookup<T: Clone>(items: &[T], index: u32) -> Result<T, SpanDecodeError> {
    items
        .get(index as usize)
        .cloned()
        .ok_or(SpanDecodeError::InvalidReference)
}

fn key_list(strings: &WireStringTable, row: &mut WireCursor<'_>) -> Result<Vec<Option<Arc<str>>>, SpanDecodeError> {
    let count = row.read_count()?;
    (0..count).map(|_| strings.read_optional(row)).collect()
}

/// True if the row continues with individual fields, and false if it continues with OTLP bytes.
fn has_fields(row: &mut WireCursor<'_>) -> Result<bool, SpanDecodeError> {
    match row.read_varint()? {
        tags::FIELDS => Ok(true),
        tags::OTLP => Ok(false),
        _ => Err(SpanDecodeError::UnknownType),
    }
}

fn resource(
    strings: &WireStringTable,
    cache: Option<&ResourceCache>,
    row: &mut WireCursor<'_>,
) -> Result<Arc<Resource>, SpanDecodeError> {
    if !has_fields(row)? {
        let message = row.read_bytes()?;
        let resource = match cache {
            Some(cache) => cache.get_or_decode(message),
            None => decode::resource_from_bytes(message).map(Arc::new),
        };
        return resource.map_err(|_| SpanDecodeError::InvalidOtlp);
    }
    Ok(Arc::new(Resource {
        dropped_attributes_count: row.read_u32()?,
        schema_url: strings.read(row)?,
        attributes: map(strings, row, MAX_DEPTH)?,
    }))
}

fn scope(strings: &WireStringTable, row: &mut WireCursor<'_>) -> Result<InstrumentationScope, SpanDecodeError> {
    if !has_fields(row)? {
        return decode::scope_from_bytes(row.read_bytes()?).map_err(|_| SpanDecodeError::InvalidOtlp);
    }
    Ok(InstrumentationScope {
        name: strings.read(row)?,
        version: strings.read(row)?,
        dropped_attributes_count: row.read_u32()?,
        schema_url: strings.read(row)?,
        attributes: map(strings, row, MAX_DEPTH)?,
    })
}

/// Reads attributes with inline keys. Values may be nested up to `depth` levels.
fn map(strings: &WireStringTable, row: &mut WireCursor<'_>, depth: u32) -> Result<Vec<Attribute>, SpanDecodeError> {
    let count = row.read_count()?;
    let entry = |_| {
        Ok(Attribute {
            key: strings.read(row)?,
            value: value(strings, row, depth)?,
        })
    };
    (0..count).map(entry).collect()
}

fn value(strings: &WireStringTable, row: &mut WireCursor<'_>, depth: u32) -> Result<AttrValue, SpanDecodeError> {
    let [kind] = row.read_array()?;
    let deeper = || depth.checked_sub(1).ok_or(SpanDecodeError::TooDeep);
    Ok(match kind {
        tags::TEXT => AttrValue::Str(strings.read(row)?),
        tags::INT => AttrValue::Int(row.read_i64()?),
        tags::FALSE => AttrValue::Bool(false),
        tags::TRUE => AttrValue::Bool(true),
        tags::DOUBLE => AttrValue::Double(f64::from_bits(u64::from_le_bytes(row.read_array()?))),
        tags::BYTES => AttrValue::Bytes(row.read_bytes()?.into()),
        tags::ARRAY => {
            let count = row.read_count()?;
            let depth = deeper()?;
            let values = (0..count).map(|_| value(strings, row, depth));
            AttrValue::Array(values.collect::<Result<_, _>>()?)
        }
        tags::MAP => AttrValue::Map(map(strings, row, deeper()?)?),
        tags::OTLP_ARRAY => otlp_value(&ValueView::Array(row.read_bytes()?), depth)?,
        tags::OTLP_MAP => otlp_value(&ValueView::Map(row.read_bytes()?), depth)?,
        tags::EMPTY => AttrValue::Empty,
        _ => return Err(SpanDecodeError::UnknownType),
    })
}

/// Decodes a value that is encoded as OTLP. It must not be nested in another value, so that the depth limit holds.
fn otlp_value(value: &ValueView<'_>, depth: u32) -> Result<AttrValue, SpanDecodeError> {
    match depth {
        MAX_DEPTH => decode::value(value).map_err(|_| SpanDecodeError::InvalidOtlp),
        _ => Err(SpanDecodeError::TooDeep),
    }
}
