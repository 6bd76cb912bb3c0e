//! Encodes batches as blocks, for flushes and merges.
//!
//! `order` sorts the rows and splits them into blocks. A `BlockWriter` then appends each row's values to column
//! builders (`columns`, `table`), which choose their encoding once they have all values.

mod catalog;
mod columns;
mod dedup;
mod dictionary;
mod frequent_keys;
mod intrinsics;
mod order;
mod origins;
mod table;
mod trace;

use crate::batch::{CellKind, SpanBatch};
use crate::block::header::{BlockColumns, BlockHeader, ColumnField, EventColumns, HASH_RANGES, TenantRows};
use crate::block::{BlockOptions, EncodedBlock, SourceRow};
use crate::codec::IntKind;
use crate::codec::ints::IntRole;
use crate::rows::RowSet;
use columns::{BlockStreamWriter, ColumnBuilder};
use common_model::ids::TenantId;
use common_model::span::duration_nanos;
use intrinsics::IntrinsicColumns;
use order::{PlannedBlock, RowRef, resolve_row};
use origins::{OriginDictionary, resource_keys, scope_keys, services, services_are_strings};
use std::sync::Arc;
use table::{ColumnMap, TableBuilder};
use trace::{MinuteHistogram, SpanIdIndex, TraceRow, prefetch_rows};
use vtstorage_disk::error::StorageError;

/// Encodes batches as blocks: one or more for each day and epoch. Rows with the same span identity are merged.
pub fn encode(batches: &[Arc<SpanBatch>], options: &BlockOptions) -> Result<Vec<EncodedBlock>, StorageError> {
    encode_excluding(batches, &[], options)
}

/// Like [`encode`], but skips the `excluded_rows` of each batch.
pub fn encode_excluding(
    batches: &[Arc<SpanBatch>],
    excluded_rows: &[Option<RowSet>],
    options: &BlockOptions,
) -> Result<Vec<EncodedBlock>, StorageError> {
    let blocks = order::plan_blocks(batches, excluded_rows, options).into_iter();
    blocks
        .map(|rows| encode_block(batches.to_vec(), rows, options))
        .collect()
}

fn encode_block(
    mut batches: Vec<Arc<SpanBatch>>,
    mut rows: PlannedBlock,
    options: &BlockOptions,
) -> Result<EncodedBlock, StorageError> {
    let sources = dedup::merge_duplicates(&mut batches, &mut rows, options.max_columns)?;
    let spans = rows.tenants.iter().map(|(_, rows)| rows.len()).sum();
    let mut writer = BlockWriter::new(&batches, spans, options)?;
    for (tenant, rows) in &rows.tenants {
        writer.push_tenant(*tenant, rows);
    }
    writer.finish(&rows, sources)
}

/// Builds one block.
struct BlockWriter<'a> {
    batches: &'a [Arc<SpanBatch>],
    intrinsics: IntrinsicColumns,
    names: ColumnBuilder<'a>,
    spans: TableBuilder<'a>,
    event_names: ColumnBuilder<'a>,
    events: TableBuilder<'a>,
    links: TableBuilder<'a>,
    /// For each batch, the column maps of its span, event and link tables.
    column_maps: Vec<[ColumnMap; 3]>,
    resources: OriginDictionary<'a>,
    scopes: OriginDictionary<'a>,
    tenants: Vec<TenantRows>,
    traces: Vec<(TenantId, u64)>,
    min_start: u64,
    max_start: u64,
    max_end: u64,
    max_duration: u64,
    links_end: u64,
    events_end: u64,
}

impl<'a> BlockWriter<'a> {
    /// Creates a writer with capacity for `spans` spans.
    fn new(batches: &'a [Arc<SpanBatch>], spans: usize, options: &BlockOptions) -> Result<Self, StorageError> {
        let maps = |b: &Arc<SpanBatch>| [&b.spans, &b.event_cells, &b.link_cells].map(ColumnMap::for_table);
        Ok(Self {
            batches,
            intrinsics: IntrinsicColumns::with_capacity(spans),
            names: ColumnBuilder::new(ColumnField::Attr(String::new())),
            spans: TableBuilder::new(batches, |b| (&b.spans, b.rows.len()), options.max_columns)?,
            event_names: ColumnBuilder::new(ColumnField::Attr(String::new())),
            events: TableBuilder::new(batches, |b| (&b.event_cells, b.events.len()), options.max_columns)?,
            links: TableBuilder::new(batches, |b| (&b.link_cells, b.links.len()), options.max_columns)?,
            column_maps: batches.iter().map(maps).collect(),
            resources: OriginDictionary::new(batches, |b| &b.resources),
            scopes: OriginDictionary::new(batches, |b| &b.scopes),
            tenants: Vec::new(),
            traces: Vec::new(),
            min_start: u64::MAX,
            max_start: 0,
            max_end: 0,
            max_duration: 0,
            links_end: 0,
            events_end: 0,
        })
    }

    fn row_count(&self) -> u32 {
        self.intrinsics.parent.len() as u32
    }

    fn push_tenant(&mut self, tenant: TenantId, rows: &[RowRef]) {
        let first_row = self.row_count();
        let first_trace = self.traces.len() as u32;
        let mut hash_ranges = vec![(0u32, 0u32); HASH_RANGES];
        let mut minutes = MinuteHistogram::default();
        let batches = self.batches;
        let id = |row_ref: &RowRef| resolve_row(batches, *row_ref).map(|(_, row)| row.trace_id);
        let mut rest = rows;
        let mut not_prefetched = rows.len();
        while let Some(first) = rest.first().map(id) {
            if rest.len() <= not_prefetched {
                not_prefetched = rest.len() - prefetch_rows(batches, rest);
            }
            let length = rest
                .iter()
                .position(|row_ref| id(row_ref) != first)
                .unwrap_or(rest.len());
            let (trace, remaining) = rest.split_at(length);
            rest = remaining;
            self.push_trace(tenant, trace);
            let hash = self.traces.last().map_or(0, |t| t.1);
            if let Some(part) = hash_ranges.get_mut((hash >> 58) as usize) {
                part.0 += trace.len() as u32;
                part.1 += 1;
            }
            for row_ref in trace {
                minutes.add(row_ref.start);
            }
        }
        let mut totals = (0, 0);
        for part in &mut hash_ranges {
            let counts = *part;
            *part = totals;
            totals = (totals.0 + counts.0, totals.1 + counts.1);
        }
        self.tenants.push(TenantRows {
            tenant: tenant.0,
            first_row,
            rows: self.row_count() - first_row,
            first_trace,
            traces: self.traces.len() as u32 - first_trace,
            hash_parts: hash_ranges,
            minutes: minutes.finish(),
        });
    }

    fn push_trace(&mut self, tenant: TenantId, trace: &[RowRef]) {
        let batches = self.batches;
        let rows: Vec<TraceRow<'a>> = trace
            .iter()
            .filter_map(|row_ref| TraceRow::find(batches, *row_ref))
            .collect();
        let Some(first) = rows.first().map(|row| row.span) else {
            return;
        };
        let parents = SpanIdIndex::new(&rows);
        let start = first.start;
        let end = rows.iter().map(|row| row.span.end).max().unwrap_or(start);
        for row in &rows {
            self.push_span(*row, start, &parents);
        }
        self.traces.push((tenant, first.hash));
        let intrinsics = &mut self.intrinsics;
        intrinsics.trace_id.extend_from_slice(&first.trace_id.0);
        intrinsics.rows_end.push(intrinsics.parent.len() as u64);
        intrinsics.trace_start.push(start);
        intrinsics.trace_duration.push(end.saturating_sub(start));
        self.min_start = self.min_start.min(start);
        self.max_end = self.max_end.max(end);
    }

    /// Adds a span of the trace that starts at `trace_start`.
    fn push_span(&mut self, row: TraceRow<'a>, trace_start: u64, parents: &SpanIdIndex) {
        let TraceRow {
            batch_index: batch_number,
            batch,
            row_index: row_number,
            span,
        } = row;
        let intrinsics = &mut self.intrinsics;
        intrinsics.span_id.extend_from_slice(&span.span_id.0);
        intrinsics.start.push(span.start - trace_start);
        intrinsics.duration.push(span.end.wrapping_sub(span.start));
        intrinsics.kind.push(i64::from(span.kind).cast_unsigned());
        intrinsics.status.push(i64::from(span.status).cast_unsigned());
        intrinsics
            .resource
            .push(self.resources.intern(batch_number, span.resource, &batch.resources));
        intrinsics
            .scope
            .push(self.scopes.intern(batch_number, span.scope, &batch.scopes));
        let parent = parents.row_offset(span.parent);
        intrinsics.parent.push(parent.map_or(0, |offset| u64::from(offset) + 1));
        self.max_start = self.max_start.max(span.start);
        self.max_duration = self.max_duration.max(duration_nanos(span.start, span.end));
        self.names.push(CellKind::Str, 0, batch.bytes(span.name));
        let Some([cells, _, _]) = self.column_maps.get_mut(batch_number as usize) else {
            return;
        };
        self.spans
            .push_cells(batch, &batch.spans, cells, batch.row_cells(row_number));
        if parent.is_none() && !span.parent.is_zero() {
            self.spans
                .push_field(ColumnField::ExternalParent, CellKind::Bytes, 0, &span.parent.0);
        }
        self.push_events(row);
        self.push_links(row);
        self.spans.end_row();
    }

    fn push_events(&mut self, row: TraceRow<'a>) {
        let batch = row.batch;
        let events = row.batch.row_events(row.row_index);
        let Some([_, cells, _]) = self.column_maps.get_mut(row.batch_index as usize) else {
            return;
        };
        if events.is_empty() {
            return;
        }
        for event in events {
            let Some(fields) = batch.events.get(event) else {
                continue;
            };
            self.event_names.push(CellKind::Str, 0, batch.bytes(fields.name));
            self.intrinsics
                .event_time
                .push(fields.time.wrapping_sub(row.span.start));
            self.events
                .push_cells(batch, &batch.event_cells, cells, batch.event_cells(event));
            self.events.end_row();
            self.events_end += 1;
        }
        self.spans
            .push_field(ColumnField::EventsEnd, CellKind::Int, self.events_end, &[]);
    }

    fn push_links(&mut self, row: TraceRow<'a>) {
        let TraceRow { batch, span, .. } = row;
        let links = batch.row_links(row.row_index);
        let Some([_, _, cells]) = self.column_maps.get_mut(row.batch_index as usize) else {
            return;
        };
        if links.is_empty() {
            return;
        }
        for link in links {
            let Some(fields) = batch.links.get(link) else { continue };
            self.links
                .push_cells(batch, &batch.link_cells, cells, batch.link_cells(link));
            if fields.trace_id != span.trace_id {
                self.links
                    .push_field(ColumnField::LinkTrace, CellKind::Bytes, 0, &fields.trace_id.0);
            }
            if fields.span_id != span.parent {
                self.links
                    .push_field(ColumnField::LinkSpan, CellKind::Bytes, 0, &fields.span_id.0);
            }
            self.links.end_row();
            self.links_end += 1;
        }
        self.spans
            .push_field(ColumnField::LinksEnd, CellKind::Int, self.links_end, &[]);
    }

    fn finish(self, block: &PlannedBlock, sources: Vec<SourceRow>) -> Result<EncodedBlock, StorageError> {
        let mut streams = BlockStreamWriter::default();
        let rows = self.row_count();
        let traces = self.traces.len() as u32;
        let services = services(&self.resources.distinct)?;
        let names = self.names.encode(&mut streams)?;
        let catalog = catalog::entries(
            &self.intrinsics,
            &self.tenants,
            &services,
            names.dictionary.as_ref(),
            self.batches,
            block,
        );
        let min_start = if rows == 0 { 0 } else { self.min_start };
        let services_are_strings = services_are_strings(&self.resources.distinct);
        let mut distinct_services = services.clone();
        distinct_services.sort_unstable();
        distinct_services.dedup();
        let service_index = |name: &String| distinct_services.binary_search(name).unwrap_or_default() as u32;
        let resource_services = services.iter().map(service_index).collect();
        let resource_keys = resource_keys(&self.resources.distinct)?;
        let scope_keys = scope_keys(&self.scopes.distinct)?;
        let columns = BlockColumns {
            trace: self.intrinsics.trace_columns(min_start, &mut streams)?,
            span: self.intrinsics.span_columns(names.meta, &mut streams)?,
            spans: self.spans.encode(&mut streams)?,
            event: EventColumns {
                name: self.event_names.encode(&mut streams)?.meta,
                time: streams.write_ints(IntKind::Signed, IntRole::Quantities, &self.intrinsics.event_time)?,
            },
            events: self.events.encode(&mut streams)?,
            links: self.links.encode(&mut streams)?,
            // Not pooled, because nearly every query reads them.
            resources: streams.write_unpooled_strings(&self.resources.distinct)?,
            scopes: streams.write_unpooled_strings(&self.scopes.distinct)?,
        };
        let pool = streams.write_pool()?;
        let header = BlockHeader {
            rows,
            traces,
            epoch: block.epoch,
            min_start,
            max_start: self.max_start,
            max_end: self.max_end,
            tenants: self.tenants,
            max_duration: self.max_duration,
            services: distinct_services,
            resource_services,
            services_are_strings,
            resource_keys,
            scope_keys,
            columns,
            bytes: streams.chunks.iter().map(|(_, bytes)| bytes.len() as u64).sum(),
            pool,
        };
        Ok(EncodedBlock {
            day: block.day,
            header,
            chunks: streams.chunks,
            traces: self.traces,
            catalog,
            sources,
        })
    }
}
