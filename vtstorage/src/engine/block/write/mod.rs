//! Batches into blocks: the work of a flush and of a merge.
//!
//! `order` says which rows make a block, and in which order. A `Writer` then puts each row's values into columns under
//! construction (`columns`, `table`), which choose their encoding when all values are there.

mod catalogue;
mod columns;
mod dictionary;
mod frequent_keys;
mod intrinsics;
mod order;
mod origins;
mod repeats;
mod table;
mod trace;

use crate::engine::batch::{CellKind, SpanBatch};
use crate::engine::block::header::{BlockColumns, BlockHeader, EventColumns, Field, HASH_PARTS, TenantRows};
use crate::engine::block::{BlockOptions, EncodedBlock, SourceRow};
use crate::engine::codec::IntKind;
use crate::engine::codec::ints::IntUse;
use crate::engine::error::StorageError;
use crate::engine::rows::RowSet;
use columns::{ColumnBuilder, Streams};
use common::ids::TenantId;
use common::span::duration_nanos;
use intrinsics::Intrinsics;
use order::{BlockRows, RowRef, row_of};
use origins::{Origins, resource_keys, scope_keys, services, services_are_texts};
use std::sync::Arc;
use table::{ColumnMap, TableBuilder};
use trace::{Minutes, Parents, TraceRow, fetch};

/// Encodes batches as blocks: one or more for each day and epoch. Rows with the same identity are joined.
pub fn encode(batches: &[Arc<SpanBatch>], options: &BlockOptions) -> Result<Vec<EncodedBlock>, StorageError> {
    encode_without(batches, &[], options)
}

/// As [`encode`], without some rows of each batch.
pub fn encode_without(
    batches: &[Arc<SpanBatch>],
    left_out: &[Option<RowSet>],
    options: &BlockOptions,
) -> Result<Vec<EncodedBlock>, StorageError> {
    let blocks = order::blocks(batches, left_out, options).into_iter();
    blocks
        .map(|rows| encode_block(batches.to_vec(), rows, options))
        .collect()
}

fn encode_block(
    mut batches: Vec<Arc<SpanBatch>>,
    mut rows: BlockRows,
    options: &BlockOptions,
) -> Result<EncodedBlock, StorageError> {
    let sources = repeats::join_rows(&mut batches, &mut rows, options.max_columns)?;
    let spans = rows.tenants.iter().map(|(_, rows)| rows.len()).sum();
    let mut writer = Writer::new(&batches, spans, options)?;
    for (tenant, rows) in &rows.tenants {
        writer.tenant(*tenant, rows);
    }
    writer.finish(&rows, sources)
}

/// One block under construction.
struct Writer<'a> {
    batches: &'a [Arc<SpanBatch>],
    intrinsics: Intrinsics,
    names: ColumnBuilder<'a>,
    spans: TableBuilder<'a>,
    event_names: ColumnBuilder<'a>,
    events: TableBuilder<'a>,
    links: TableBuilder<'a>,
    /// Of each batch the maps of its span, event and link columns
    maps: Vec<[ColumnMap; 3]>,
    resources: Origins<'a>,
    scopes: Origins<'a>,
    tenants: Vec<TenantRows>,
    traces: Vec<(TenantId, u64)>,
    min_start: u64,
    max_start: u64,
    max_end: u64,
    max_duration: u64,
    links_end: u64,
    events_end: u64,
}

impl<'a> Writer<'a> {
    /// For so many spans.
    fn new(batches: &'a [Arc<SpanBatch>], spans: usize, options: &BlockOptions) -> Result<Self, StorageError> {
        let maps = |b: &Arc<SpanBatch>| [&b.spans, &b.event_cells, &b.link_cells].map(ColumnMap::of);
        Ok(Self {
            batches,
            intrinsics: Intrinsics::with_capacity(spans),
            names: ColumnBuilder::new(Field::Attr(String::new())),
            spans: TableBuilder::new(batches, |b| (&b.spans, b.rows.len()), options.max_columns)?,
            event_names: ColumnBuilder::new(Field::Attr(String::new())),
            events: TableBuilder::new(batches, |b| (&b.event_cells, b.events.len()), options.max_columns)?,
            links: TableBuilder::new(batches, |b| (&b.link_cells, b.links.len()), options.max_columns)?,
            maps: batches.iter().map(maps).collect(),
            resources: Origins::new(batches, |b| &b.resources),
            scopes: Origins::new(batches, |b| &b.scopes),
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

    fn rows(&self) -> u32 {
        self.intrinsics.parent.len() as u32
    }

    fn tenant(&mut self, tenant: TenantId, rows: &[RowRef]) {
        let (first_row, first_trace) = (self.rows(), self.traces.len() as u32);
        let mut parts = vec![(0u32, 0u32); HASH_PARTS];
        let mut minutes = Minutes::default();
        let batches = self.batches;
        let id = |at: &RowRef| row_of(batches, *at).map(|(_, row)| row.trace_id);
        let (mut rest, mut not_fetched) = (rows, rows.len());
        while let Some(first) = rest.first().map(id) {
            if rest.len() <= not_fetched {
                not_fetched = rest.len() - fetch(batches, rest);
            }
            let length = rest.iter().position(|at| id(at) != first).unwrap_or(rest.len());
            let (trace, others) = rest.split_at(length);
            rest = others;
            self.trace(tenant, trace);
            let hash = self.traces.last().map_or(0, |t| t.1);
            if let Some(part) = parts.get_mut((hash >> 58) as usize) {
                part.0 += trace.len() as u32;
                part.1 += 1;
            }
            for at in trace {
                minutes.add(at.start);
            }
        }
        let mut before = (0, 0);
        for part in &mut parts {
            let here = *part;
            *part = before;
            before = (before.0 + here.0, before.1 + here.1);
        }
        self.tenants.push(TenantRows {
            tenant: tenant.0,
            first_row,
            rows: self.rows() - first_row,
            first_trace,
            traces: self.traces.len() as u32 - first_trace,
            hash_parts: parts,
            minutes: minutes.finish(),
        });
    }

    fn trace(&mut self, tenant: TenantId, trace: &[RowRef]) {
        let batches = self.batches;
        let rows: Vec<TraceRow<'a>> = trace.iter().filter_map(|at| TraceRow::find(batches, *at)).collect();
        let Some(first) = rows.first().map(|row| row.span) else {
            return;
        };
        let parents = Parents::new(&rows);
        let start = first.start;
        let end = rows.iter().map(|row| row.span.end).max().unwrap_or(start);
        for row in &rows {
            self.span(*row, start, &parents);
        }
        self.traces.push((tenant, first.hash));
        let i = &mut self.intrinsics;
        i.trace_id.extend_from_slice(&first.trace_id.0);
        i.rows_end.push(i.parent.len() as u64);
        i.trace_start.push(start);
        i.trace_duration.push(end.saturating_sub(start));
        self.min_start = self.min_start.min(start);
        self.max_end = self.max_end.max(end);
    }

    /// Adds a span of a trace that began at `start`.
    fn span(&mut self, row: TraceRow<'a>, start: u64, parents: &Parents) {
        let TraceRow {
            batch_number,
            batch,
            row_number,
            span,
        } = row;
        let i = &mut self.intrinsics;
        i.span_id.extend_from_slice(&span.span_id.0);
        i.start.push(span.start - start);
        i.duration.push(span.end.wrapping_sub(span.start));
        i.kind.push(i64::from(span.kind).cast_unsigned());
        i.status.push(i64::from(span.status).cast_unsigned());
        i.resource
            .push(self.resources.number(batch_number, span.resource, &batch.resources));
        i.scope
            .push(self.scopes.number(batch_number, span.scope, &batch.scopes));
        let parent = parents.place(span.parent);
        i.parent.push(parent.map_or(0, |place| u64::from(place) + 1));
        self.max_start = self.max_start.max(span.start);
        self.max_duration = self.max_duration.max(duration_nanos(span.start, span.end));
        self.names.push(CellKind::Str, 0, batch.bytes(span.name));
        let Some([cells, _, _]) = self.maps.get_mut(batch_number as usize) else {
            return;
        };
        self.spans
            .cells(batch, &batch.spans, cells, batch.row_cells(row_number));
        if parent.is_none() && !span.parent.is_zero() {
            self.spans
                .push_field(Field::OuterParent, CellKind::Bytes, 0, &span.parent.0);
        }
        self.events_of(row);
        self.links_of(row);
        self.spans.end_row();
    }

    fn events_of(&mut self, row: TraceRow<'a>) {
        let (batch, events) = (row.batch, row.batch.row_events(row.row_number));
        let Some([_, cells, _]) = self.maps.get_mut(row.batch_number as usize) else {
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
                .cells(batch, &batch.event_cells, cells, batch.event_cells(event));
            self.events.end_row();
            self.events_end += 1;
        }
        self.spans
            .push_field(Field::EventsEnd, CellKind::Int, self.events_end, &[]);
    }

    fn links_of(&mut self, row: TraceRow<'a>) {
        let TraceRow { batch, span, .. } = row;
        let links = batch.row_links(row.row_number);
        let Some([_, _, cells]) = self.maps.get_mut(row.batch_number as usize) else {
            return;
        };
        if links.is_empty() {
            return;
        }
        for link in links {
            let Some(fields) = batch.links.get(link) else { continue };
            self.links
                .cells(batch, &batch.link_cells, cells, batch.link_cells(link));
            if fields.trace_id != span.trace_id {
                self.links
                    .push_field(Field::LinkTrace, CellKind::Bytes, 0, &fields.trace_id.0);
            }
            if fields.span_id != span.parent {
                self.links
                    .push_field(Field::LinkSpan, CellKind::Bytes, 0, &fields.span_id.0);
            }
            self.links.end_row();
            self.links_end += 1;
        }
        self.spans
            .push_field(Field::LinksEnd, CellKind::Int, self.links_end, &[]);
    }

    fn finish(self, block: &BlockRows, sources: Vec<SourceRow>) -> Result<EncodedBlock, StorageError> {
        let mut streams = Streams::new()?;
        let (rows, traces) = (self.rows(), self.traces.len() as u32);
        let services = services(&self.resources.distinct)?;
        let names = self.names.encode(&mut streams)?;
        let catalogue = catalogue::entries(
            &self.intrinsics,
            &self.tenants,
            &services,
            names.dictionary.as_ref(),
            self.batches,
            block,
        );
        let min_start = if rows == 0 { 0 } else { self.min_start };
        let services_are_texts = services_are_texts(&self.resources.distinct);
        let mut distinct_services = services.clone();
        distinct_services.sort_unstable();
        distinct_services.dedup();
        let place = |name: &String| distinct_services.binary_search(name).unwrap_or_default() as u32;
        let resource_services = services.iter().map(place).collect();
        let resource_keys = resource_keys(&self.resources.distinct)?;
        let scope_keys = scope_keys(&self.scopes.distinct)?;
        let columns = BlockColumns {
            trace: self.intrinsics.trace_columns(min_start, &mut streams)?,
            span: self.intrinsics.span_columns(names.meta, &mut streams)?,
            spans: self.spans.encode(&mut streams)?,
            event: EventColumns {
                name: self.event_names.encode(&mut streams)?.meta,
                time: streams.ints(IntKind::Signed, IntUse::Numbers, &self.intrinsics.event_time)?,
            },
            events: self.events.encode(&mut streams)?,
            links: self.links.encode(&mut streams)?,
            // Nearly every query reads them.
            resources: streams.unpooled(&self.resources.distinct)?,
            scopes: streams.unpooled(&self.scopes.distinct)?,
        };
        let pool = streams.pool()?;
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
            services_are_texts,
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
            catalogue,
            sources,
        })
    }
}
