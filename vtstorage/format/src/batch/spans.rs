//! Converts rows of a batch into owned spans. Also contains the few protobuf writers that the engine needs.

use super::cell_fields::CellFields;
use super::{BatchCell, CellColumn, CellKind, CellTable, SpanBatch};
use common_model::otlp::view::{AttrView, ValueView};
use common_model::otlp::wire::{ProtobufError, ProtobufReader};
use common_model::otlp::{ResourceCache, decode};
use common_model::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::query::AttrLevel;
use prost::encoding::encode_varint;
use std::cell::OnceCell;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Converts rows of one batch into owned spans. Resources, scopes and keys are allocated once and shared.
pub struct SpanReader<'a> {
    batch: &'a SpanBatch,
    shared: Option<&'a ResourceCache>,
    resources: Vec<Option<Arc<Resource>>>,
    scopes: Vec<Option<Arc<InstrumentationScope>>>,
    /// The key of each column of the span, event and link tables, allocated on first use.
    keys: [Vec<OnceCell<Arc<str>>>; 3],
}

impl<'a> SpanReader<'a> {
    pub fn new(batch: &'a SpanBatch) -> Self {
        let keys = |table: &CellTable| vec![OnceCell::new(); table.columns.len()];
        Self {
            batch,
            shared: None,
            resources: vec![None; batch.resources.len()],
            scopes: vec![None; batch.scopes.len()],
            keys: [keys(&batch.spans), keys(&batch.event_cells), keys(&batch.link_cells)],
        }
    }

    /// Like `new`, but shares decoded resources with other readers.
    pub fn with_shared_resources(batch: &'a SpanBatch, shared: &'a ResourceCache) -> Self {
        Self {
            shared: Some(shared),
            ..Self::new(batch)
        }
    }

    /// Returns the span in `row`.
    pub fn span(&mut self, row: usize) -> Result<Span, StorageError> {
        let batch = self.batch;
        let r = *batch
            .rows
            .get(row)
            .ok_or_else(|| StorageError::corrupt("batch", "no such row"))?;
        let (fields, attributes) = self.decode_cells(&batch.spans, 0, batch.row_cells(row))?;
        Ok(Span {
            trace_id: r.trace_id,
            span_id: r.span_id,
            parent_span_id: Some(r.parent).filter(|id| !id.is_zero()),
            trace_state: batch.string(fields.trace_state).into(),
            flags: fields.flags,
            name: batch.string(r.name).into(),
            kind: SpanKind(r.kind),
            start: UnixNanos(r.start),
            end: UnixNanos(r.end),
            attributes,
            dropped_attributes_count: fields.dropped_attributes,
            events: batch.row_events(row).map(|e| self.event(e)).collect::<Result<_, _>>()?,
            dropped_events_count: fields.dropped_events,
            links: batch.row_links(row).map(|l| self.link(l)).collect::<Result<_, _>>()?,
            dropped_links_count: fields.dropped_links,
            status_code: StatusCode(r.status),
            status_message: batch.string(fields.status_message).into(),
            resource: self.resource(r.resource)?,
            scope: self.scope(r.scope)?,
        })
    }

    fn event(&self, event: usize) -> Result<SpanEvent, StorageError> {
        let e = self
            .batch
            .events
            .get(event)
            .ok_or_else(|| StorageError::corrupt("batch", "no such event"))?;
        let (fields, attributes) = self.decode_cells(&self.batch.event_cells, 1, self.batch.event_cells(event))?;
        Ok(SpanEvent {
            time: UnixNanos(e.time),
            name: self.batch.string(e.name).into(),
            attributes,
            dropped_attributes_count: fields.dropped_attributes,
        })
    }

    fn link(&self, link: usize) -> Result<SpanLink, StorageError> {
        let l = self
            .batch
            .links
            .get(link)
            .ok_or_else(|| StorageError::corrupt("batch", "no such link"))?;
        let (fields, attributes) = self.decode_cells(&self.batch.link_cells, 2, self.batch.link_cells(link))?;
        Ok(SpanLink {
            trace_id: l.trace_id,
            span_id: l.span_id,
            trace_state: self.batch.string(fields.trace_state).into(),
            attributes,
            dropped_attributes_count: fields.dropped_attributes,
            flags: fields.flags,
        })
    }

    /// Decodes the cells of a row into intrinsic fields and attributes.
    fn decode_cells(
        &self,
        table: &CellTable,
        table_index: usize,
        cells: &[BatchCell],
    ) -> Result<(CellFields, Vec<Attribute>), StorageError> {
        let mut attributes = Vec::with_capacity(cells.len());
        let fields = CellFields::read(table, cells, |column, cell| {
            let value = self.batch.value(cell)?;
            match (column, value) {
                (CellColumn::Attr(key), value) => {
                    let cached_key = self
                        .keys
                        .get(table_index)
                        .and_then(|keys| keys.get(usize::from(cell.column)));
                    let key =
                        cached_key.map(|cached_key| cached_key.get_or_init(|| self.batch.string(*key).into()).clone());
                    attributes.push(Attribute {
                        key: key.unwrap_or_default(),
                        value,
                    });
                }
                (_, AttrValue::Map(spilled)) => attributes.extend(spilled),
                _ => {}
            }
            Ok(())
        })?;
        Ok((fields, attributes))
    }

    /// Returns the resource with this index.
    pub fn resource(&mut self, number: u32) -> Result<Arc<Resource>, StorageError> {
        let cached = self.resources.get_mut(number as usize);
        let cached = cached.ok_or_else(|| StorageError::corrupt("batch", "no such resource"))?;
        if let Some(resource) = cached {
            return Ok(resource.clone());
        }
        let origin = self.batch.resources.get(number as usize);
        let resource = match (origin, self.shared) {
            (Some(origin), Some(shared)) => shared.get_or_decode(origin)?,
            (origin, _) => Arc::new(read_resource(origin.map_or(&[], |o| o))?),
        };
        *cached = Some(resource.clone());
        Ok(resource)
    }

    fn scope(&mut self, number: u32) -> Result<Arc<InstrumentationScope>, StorageError> {
        let cached = self.scopes.get_mut(number as usize);
        let cached = cached.ok_or_else(|| StorageError::corrupt("batch", "no such scope"))?;
        if let Some(scope) = cached {
            return Ok(scope.clone());
        }
        let scope = Arc::new(read_scope(self.batch.scopes.get(number as usize).map_or(&[], |o| o))?);
        *cached = Some(scope.clone());
        Ok(scope)
    }
}

/// Decodes the resource in a [`super::EncodedOrigin`].
pub fn read_resource(origin: &[u8]) -> Result<Resource, ProtobufError> {
    decode::resource_from_bytes(origin)
}

/// Decodes the scope in a [`super::EncodedOrigin`].
pub fn read_scope(origin: &[u8]) -> Result<InstrumentationScope, ProtobufError> {
    decode::scope_from_bytes(origin)
}

/// Decodes the attributes in a [`super::EncodedOrigin`]: those of a scope if `level` is `Scope`, and those of a
/// resource otherwise.
pub fn read_attributes(level: AttrLevel, origin: &[u8]) -> Result<Vec<Attribute>, ProtobufError> {
    Ok(match level {
        AttrLevel::Scope => read_scope(origin)?.attributes,
        AttrLevel::Resource | AttrLevel::Span => read_resource(origin)?.attributes,
    })
}

impl SpanBatch {
    /// Writes `key` and the cell's value as an item of a `KeyValueList`.
    pub fn write_cell(&self, key: &str, cell: &BatchCell, out: &mut Vec<u8>) {
        let value = self.view(cell);
        write_attribute(&AttrView { key, value }, out);
    }

    /// Returns the owned value of a cell.
    pub fn value(&self, cell: &BatchCell) -> Result<AttrValue, ProtobufError> {
        Ok(match cell.kind {
            CellKind::Empty => AttrValue::Empty,
            CellKind::Bool => AttrValue::Bool(cell.bits() != 0),
            CellKind::Int => AttrValue::Int(cell.bits().cast_signed()),
            CellKind::Double => AttrValue::Double(f64::from_bits(cell.bits())),
            kind => return decode_byte_string(kind, self.bytes(cell.slice())),
        })
    }
}

/// Decodes a byte string of `kind` (see [`CellKind::is_byte_string`]) into an owned value.
pub fn decode_byte_string(kind: CellKind, bytes: &[u8]) -> Result<AttrValue, ProtobufError> {
    match kind {
        CellKind::Str => Ok(std::str::from_utf8(bytes)
            .map_err(|_| ProtobufError::NotUtf8(1))?
            .into()),
        CellKind::Array => decode::value(&ValueView::Array(bytes)),
        CellKind::Map => decode_attribute_list(bytes).map(AttrValue::Map),
        _ => Ok(AttrValue::Bytes(bytes.into())),
    }
}

/// Decodes the attributes of an encoded `KeyValueList`. It may be a spill list, so the list itself does not count
/// toward the depth limit of its values.
fn decode_attribute_list(list: &[u8]) -> Result<Vec<Attribute>, ProtobufError> {
    let mut attributes = Vec::new();
    let mut fields = ProtobufReader::new(list);
    while let Some(field) = fields.next_field()? {
        if field.number == 1 {
            let attribute = AttrView::read(field.bytes()?)?;
            attributes.push(Attribute {
                key: attribute.key.into(),
                value: decode::value(&attribute.value)?,
            });
        }
    }
    Ok(attributes)
}

/// Writes a length-delimited field.
pub(super) fn write_bytes(field: u32, bytes: &[u8], out: &mut Vec<u8>) {
    encode_varint(u64::from(field) << 3 | 2, out);
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Writes an attribute as an item (field 1) of a `KeyValueList`.
pub(super) fn write_attribute(attr: &AttrView<'_>, out: &mut Vec<u8>) {
    let mut value = Vec::new();
    match attr.value {
        ValueView::Empty => {}
        ValueView::Str(s) => write_bytes(1, s.as_bytes(), &mut value),
        ValueView::Bool(b) => value.extend([2 << 3, u8::from(b)]),
        ValueView::Int(i) => {
            value.push(3 << 3);
            encode_varint(i.cast_unsigned(), &mut value);
        }
        ValueView::Double(d) => {
            value.push(4 << 3 | 1);
            value.extend(d.to_bits().to_le_bytes());
        }
        ValueView::Array(list) => write_bytes(5, list, &mut value),
        ValueView::Map(list) => write_bytes(6, list, &mut value),
        ValueView::Bytes(b) => write_bytes(7, b, &mut value),
    }
    let mut message = Vec::with_capacity(attr.key.len() + value.len() + 8);
    write_bytes(1, attr.key.as_bytes(), &mut message);
    write_bytes(2, &value, &mut message);
    write_bytes(1, &message, out);
}
