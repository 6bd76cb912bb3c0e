//! Decodes OTLP protobuf into a batch. This is the hot path of ingestion and makes a single pass over the bytes. A
//! string is validated and copied only if it was not seen recently in the same column.

use super::arena::{RecentStringCache, StringArena};
use super::origin_cache::{OriginCache, OriginKind};
use super::table_builder::{CellTableBuilder, DecodeLimits};
use super::{CellColumn, EventRow, LinkRow, SpanBatch, SpanRow};
use common_model::ids::{Epoch, TenantId};
use common_model::invariant::DebugUnwrap;
use common_model::otlp::decode::{span_id, trace_id};
use common_model::otlp::fast_path;
use common_model::otlp::view::{GroupView, resource_spans};
use common_model::otlp::wire::{ProtobufError, ProtobufField, ProtobufReader};
use vtstorage_disk::error::StorageError;

impl SpanBatch {
    /// Decodes and fully validates an `ExportTraceServiceRequest`, so that reading the batch cannot fail later.
    pub fn decode(
        tenant: TenantId,
        epoch: Epoch,
        otlp: impl AsRef<[u8]>,
        limits: DecodeLimits,
    ) -> Result<Self, StorageError> {
        Self::decode_with_cache(&OriginCache::default(), tenant, epoch, otlp, limits)
    }

    /// Like [`Self::decode`], but reuses the resources and scopes of earlier batches from `origin_cache`.
    pub fn decode_with_cache(
        origin_cache: &OriginCache,
        tenant: TenantId,
        epoch: Epoch,
        otlp: impl AsRef<[u8]>,
        limits: DecodeLimits,
    ) -> Result<Self, StorageError> {
        let otlp = otlp.as_ref();
        if u32::try_from(otlp.len()).is_err() {
            return Err(StorageError::corrupt("otlp message", "larger than 4 GiB"));
        }
        let mut decoder = OtlpBatchDecoder::new(origin_cache, otlp, limits);
        for group in resource_spans(otlp) {
            decoder.decode_resource_spans(group?)?;
        }
        let mut batch = decoder.finish();
        (batch.tenant, batch.epoch) = (tenant, epoch);
        Ok(batch)
    }
}

/// Number of most recent scopes that a new scope is compared with for deduplication.
const RECENT_SCOPES: usize = 32;

/// The scalar fields of a span, borrowed from the encoded message.
#[derive(Default)]
struct RawSpanFields<'a> {
    trace_id: &'a [u8],
    span_id: &'a [u8],
    parent: &'a [u8],
    trace_state: &'a [u8],
    name: &'a [u8],
    status_message: &'a [u8],
    start: u64,
    end: u64,
    kind: i32,
    status_code: i32,
    flags: u32,
    dropped_attributes: u32,
    dropped_events: u32,
    dropped_links: u32,
}

impl<'a> RawSpanFields<'a> {
    #[inline(always)]
    fn merge_field(&mut self, field: &ProtobufField<'a>) -> Result<(), ProtobufError> {
        match field.number {
            1 => self.trace_id = field.bytes()?,
            2 => self.span_id = field.bytes()?,
            3 => replace_string(&mut self.trace_state, field)?,
            4 => self.parent = field.bytes()?,
            5 => replace_string(&mut self.name, field)?,
            6 => self.kind = field.low32()?.cast_signed(),
            7 => self.start = field.fixed64()?,
            8 => self.end = field.fixed64()?,
            10 => self.dropped_attributes = field.low32()?,
            12 => self.dropped_events = field.low32()?,
            14 => self.dropped_links = field.low32()?,
            15 => self.merge_status(field.bytes()?)?,
            16 => self.flags = field.fixed32()?,
            _ => {}
        }
        Ok(())
    }

    fn merge_status(&mut self, message: &'a [u8]) -> Result<(), ProtobufError> {
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                2 => replace_string(&mut self.status_message, &field)?,
                3 => self.status_code = field.low32()?.cast_signed(),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Overwrites a string field. The new value is validated when it is used. The overwritten value is never used, so it is
/// validated here.
#[inline]
fn replace_string<'a>(text: &mut &'a [u8], field: &ProtobufField<'a>) -> Result<(), ProtobufError> {
    let previous = std::mem::replace(text, field.bytes()?);
    if previous.is_empty() || fast_path::is_utf8(previous) {
        Ok(())
    } else {
        Err(ProtobufError::NotUtf8(field.number))
    }
}

/// Builds a batch from one OTLP request.
struct OtlpBatchDecoder<'a> {
    origin_cache: &'a OriginCache,
    /// Reusable buffer for encoding a resource or scope.
    scratch: Vec<u8>,
    arena: StringArena,
    limits: DecodeLimits,
    batch: SpanBatch,
    spans: CellTableBuilder<'a>,
    events: CellTableBuilder<'a>,
    links: CellTableBuilder<'a>,
    span_names: RecentStringCache,
    event_names: RecentStringCache,
}

impl<'a> OtlpBatchDecoder<'a> {
    fn new(origin_cache: &'a OriginCache, otlp: &'a [u8], limits: DecodeLimits) -> Self {
        // Capacity estimates for typical spans of about 500 bytes. Spare capacity is released in `finish`.
        let mut spans = CellTableBuilder::new();
        spans.reserve(otlp.len() / 32);
        let mut batch = SpanBatch::default();
        batch.rows.reserve(otlp.len() / 512);
        Self {
            origin_cache,
            scratch: Vec::new(),
            arena: StringArena::with_capacity(otlp.len() / 3),
            limits,
            batch,
            spans,
            events: CellTableBuilder::new(),
            links: CellTableBuilder::new(),
            span_names: RecentStringCache::default(),
            event_names: RecentStringCache::default(),
        }
    }

    /// Returns the batch without spare capacity, because it stays in memory for minutes.
    fn finish(mut self) -> SpanBatch {
        self.batch.rows.shrink_to_fit();
        self.batch.events.shrink_to_fit();
        self.batch.links.shrink_to_fit();
        SpanBatch {
            spans: self.spans.into_table(),
            event_cells: self.events.into_table(),
            link_cells: self.links.into_table(),
            arena: self.arena.finish(),
            ..self.batch
        }
    }

    fn decode_resource_spans(&mut self, message: &'a [u8]) -> Result<(), StorageError> {
        let group = GroupView::read(message)?;
        let resource = self.batch.resources.len() as u32;
        let origin = self
            .origin_cache
            .intern(&group, OriginKind::Resource, &mut self.scratch)?;
        self.batch.resources.push(origin);
        for scope in &group.items {
            self.decode_scope_spans(scope, resource)?;
        }
        Ok(())
    }

    /// Decodes the spans and their scope in one pass. The scope's index is known only after the spans, so their rows
    /// are patched if the scope already existed.
    fn decode_scope_spans(&mut self, message: &'a [u8], resource: u32) -> Result<(), StorageError> {
        let first_row = self.batch.rows.len();
        let next_scope = self.batch.scopes.len() as u32;
        let mut group = GroupView::default();
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                2 => self.decode_span(field.bytes()?, resource, next_scope)?,
                _ => group.add_field(&field)?,
            }
        }
        let scope = self.intern_scope(&group)?;
        if scope != next_scope {
            let rows = self.batch.rows.get_mut(first_row..).debug_unwrap_or_default();
            rows.iter_mut().for_each(|row| row.scope = scope);
        }
        Ok(())
    }

    /// Returns the index of a scope in the batch, adding the scope if it is not among the recent ones.
    fn intern_scope(&mut self, group: &GroupView<'a>) -> Result<u32, StorageError> {
        let origin = self.origin_cache.intern(group, OriginKind::Scope, &mut self.scratch)?;
        let recent = self.batch.scopes.len().saturating_sub(RECENT_SCOPES);
        let existing = self
            .batch
            .scopes
            .iter()
            .skip(recent)
            .position(|existing| *existing == origin)
            .map(|i| recent + i);
        let scope = existing.unwrap_or(self.batch.scopes.len()) as u32;
        if existing.is_none() {
            self.batch.scopes.push(origin);
        }
        Ok(scope)
    }

    fn decode_span(&mut self, message: &'a [u8], resource: u32, scope: u32) -> Result<(), StorageError> {
        let row = self.batch.rows.len() as u32;
        let mut span = RawSpanFields::default();
        self.spans.begin_row();
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                9 => self
                    .spans
                    .push_attribute(row, field.bytes()?, self.limits, &mut self.arena)?,
                11 => self.decode_event(field.bytes()?)?,
                13 => self.decode_link(field.bytes()?)?,
                _ => span.merge_field(&field)?,
            }
        }
        self.push_sparse_fields(&span)?;
        let id = trace_id(span.trace_id);
        self.batch.rows.push(SpanRow {
            trace_id: id,
            hash: id.hash(),
            span_id: span_id(span.span_id),
            parent: span_id(span.parent),
            start: span.start,
            end: span.end,
            kind: span.kind,
            status: span.status_code,
            name: self.arena.add_deduplicated(&mut self.span_names, span.name)?,
            resource,
            scope,
            cells_end: self.spans.cell_count(),
            events_end: self.batch.events.len() as u32,
            links_end: self.batch.links.len() as u32,
        });
        Ok(())
    }

    #[inline]
    fn push_sparse_fields(&mut self, span: &RawSpanFields<'a>) -> Result<(), ProtobufError> {
        let spans = &mut self.spans;
        let arena = &mut self.arena;
        spans.end_attributes(arena)?;
        spans.push_string_field(CellColumn::StatusMessage, span.status_message, arena)?;
        spans.push_string_field(CellColumn::TraceState, span.trace_state, arena)?;
        spans.push_count_field(CellColumn::Flags, span.flags);
        spans.push_count_field(CellColumn::DroppedAttributes, span.dropped_attributes);
        spans.push_count_field(CellColumn::DroppedEvents, span.dropped_events);
        spans.push_count_field(CellColumn::DroppedLinks, span.dropped_links);
        Ok(())
    }

    fn decode_event(&mut self, message: &'a [u8]) -> Result<(), ProtobufError> {
        let row = self.batch.events.len() as u32;
        let mut time = 0;
        let mut name = [].as_slice();
        let mut dropped = 0;
        let events = &mut self.events;
        let arena = &mut self.arena;
        events.begin_row();
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => time = field.fixed64()?,
                2 => replace_string(&mut name, &field)?,
                3 => events.push_attribute(row, field.bytes()?, self.limits, arena)?,
                4 => dropped = field.low32()?,
                _ => {}
            }
        }
        events.end_attributes(arena)?;
        events.push_count_field(CellColumn::DroppedAttributes, dropped);
        self.batch.events.push(EventRow {
            time,
            name: arena.add_deduplicated(&mut self.event_names, name)?,
            cells_end: events.cell_count(),
        });
        Ok(())
    }

    fn decode_link(&mut self, message: &'a [u8]) -> Result<(), ProtobufError> {
        let row = self.batch.links.len() as u32;
        let [mut trace, mut span, mut trace_state] = [[].as_slice(); 3];
        let mut dropped = 0;
        let mut flags = 0;
        let links = &mut self.links;
        let arena = &mut self.arena;
        links.begin_row();
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => trace = field.bytes()?,
                2 => span = field.bytes()?,
                3 => replace_string(&mut trace_state, &field)?,
                4 => links.push_attribute(row, field.bytes()?, self.limits, arena)?,
                5 => dropped = field.low32()?,
                6 => flags = field.fixed32()?,
                _ => {}
            }
        }
        links.end_attributes(arena)?;
        links.push_string_field(CellColumn::TraceState, trace_state, arena)?;
        links.push_count_field(CellColumn::Flags, flags);
        links.push_count_field(CellColumn::DroppedAttributes, dropped);
        self.batch.links.push(LinkRow {
            trace_id: trace_id(trace),
            span_id: span_id(span),
            cells_end: links.cell_count(),
        });
        Ok(())
    }
}
