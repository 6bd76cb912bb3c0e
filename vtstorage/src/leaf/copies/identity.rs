//! The identities of spans, as bytes: tenant, trace, span, kind, start and name. Found in heads and
//! blocks, for digests and for what is fetched anew.

use crate::engine::batch::SpanBatch;
use crate::engine::block::{BlockRows, Caching, KeptRows, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, LoadedRows, RowSet, RowSource, Values};
use crate::engine::store::View;
use crate::leaf::extent::RowExtent;
use common::ids::{Epoch, SpanId, TenantId, TraceId};
use common::query::{Column, SpanField};
use common::span::duration_nanos;
use common::time::UnixNanos;
use xxhash_rust::xxh3::xxh3_64;

/// Calls a function with the trace, the identity and the duration of each span that it visits. Superseded rows are not visited.
pub(super) struct Identities<F> {
    /// Spans of this day only
    day: Option<u32>,
    /// A span has another identity in the thinned edition of its day than in the whole one
    are_editions_apart: bool,
    bytes: Vec<u8>,
    each: F,
}

/// Who is told of blocks that cannot be read.
pub(super) type Unreadable<'a> = dyn Fn(&StoredBlock, &StorageError) + 'a;

struct Identity<'a> {
    is_thinned: bool,
    tenant: TenantId,
    trace: TraceId,
    span: SpanId,
    kind: i32,
    start: u64,
    name: &'a [u8],
    /// No part of it: tells which of two records ended last
    duration: u64,
}

impl<F: FnMut(TraceId, &[u8], u64)> Identities<F> {
    pub(super) fn new(day: Option<u32>, each: F) -> Self {
        Self {
            day,
            are_editions_apart: false,
            bytes: Vec::new(),
            each,
        }
    }

    /// For who has to have both editions.
    pub(super) fn with_editions_apart(mut self) -> Self {
        self.are_editions_apart = true;
        self
    }

    /// Visits the spans of a view that are in the extent. `unreadable` is told of a block that cannot be read.
    pub(super) fn visit_view(
        &mut self,
        view: &View,
        extent: &RowExtent,
        unreadable: &Unreadable<'_>,
    ) -> Result<(), StorageError> {
        self.visit_heads(view, extent);
        let wanted = |day| self.day.is_none_or(|wanted| wanted == day);
        let blocks = view
            .blocks()
            .filter(|block| wanted(block.day) && extent.has_epoch(block.epoch()));
        for block in blocks.collect::<Vec<_>>() {
            let visited = self.visit_block(view, block, extent);
            visited.inspect_err(|why| unreadable(block, why))?;
        }
        Ok(())
    }

    /// Visits those that are in no block yet.
    pub(super) fn visit_heads(&mut self, view: &View, extent: &RowExtent) {
        for head in view.batches() {
            let rows = head.batch.rows.len() as u32;
            let mut want = match extent.of_batch(&head.batch) {
                KeptRows::Nothing => continue,
                KeptRows::All => RowSet::of_range(rows, 0..rows),
                KeptRows::Some(kept) => kept,
            };
            if let Some(current) = view.current_rows_of_head(head) {
                want.intersect(&current);
            }
            want.iter().for_each(|row| self.visit_row(&head.batch, row as usize));
        }
    }

    /// Visits the spans of a block that are in the extent.
    pub(super) fn visit_block(
        &mut self,
        view: &View,
        block: &StoredBlock,
        extent: &RowExtent,
    ) -> Result<(), StorageError> {
        let open = block.open()?;
        let mut rows = open.rows(Caching::Skip);
        if let Some(current) = view.current_rows_of_block(block) {
            rows.restrict(current);
        }
        let tenants = block.summary.tenants.iter();
        for tenant in tenants.filter(|tenant| view.keeps(**tenant, block.day)) {
            let mut want = match extent.of_block(block.epoch(), *tenant, &mut rows)? {
                KeptRows::Nothing => continue,
                KeptRows::All => RowSet::of_range(rows.rows(), rows.tenant_rows(*tenant)),
                KeptRows::Some(kept) => kept,
            };
            rows.keep_within(&mut want);
            if !want.is_empty() {
                self.visit_rows(&mut rows, (*tenant, block.epoch()), &want)?;
            }
        }
        Ok(())
    }

    /// Visits one span of a batch.
    pub(super) fn visit_row(&mut self, batch: &SpanBatch, row: usize) {
        let Some(span) = batch.rows.get(row) else { return };
        if self.day.is_none_or(|day| UnixNanos(span.start).day() == day) {
            self.visit(&Identity {
                is_thinned: batch.epoch.is_thinned(),
                tenant: batch.tenant,
                trace: span.trace_id,
                span: span.span_id,
                kind: span.kind,
                start: span.start,
                name: batch.bytes(span.name),
                duration: duration_nanos(span.start, span.end),
            });
        }
    }

    fn visit_rows(
        &mut self,
        rows: &mut BlockRows<'_>,
        (tenant, epoch): (TenantId, Epoch),
        want: &RowSet,
    ) -> Result<(), StorageError> {
        let mut load = |field| {
            let loaded = rows.load(&Column::Field(field), want)?;
            loaded.ok_or_else(|| StorageError::corrupt("column", "a required column is missing"))
        };
        let (traces, spans) = (load(SpanField::TraceId)?, load(SpanField::SpanId)?);
        let (kinds, starts, names) = (load(SpanField::Kind)?, load(SpanField::Start)?, load(SpanField::Name)?);
        let durations = load(SpanField::Duration)?;
        let [mut trace, mut span, mut kind, mut start, mut name, mut duration] =
            [&traces, &spans, &kinds, &starts, &names, &durations].map(Cursor::new);
        for row in want.iter() {
            let identity = Identity {
                is_thinned: epoch.is_thinned(),
                tenant,
                trace: trace.at(row, trace_of)?,
                span: span.at(row, span_of)?,
                kind: kind.at(row, Values::int)? as i32,
                start: start.at(row, uint_of)?,
                name: name.at(row, Values::text)?,
                duration: duration.at(row, uint_of)?,
            };
            self.visit(&identity);
        }
        Ok(())
    }

    fn visit(&mut self, of: &Identity<'_>) {
        self.bytes.clear();
        self.bytes.extend(of.tenant.0.to_be_bytes());
        self.bytes.extend(of.trace.0);
        self.bytes.extend(of.span.0);
        self.bytes.extend(of.kind.to_be_bytes());
        self.bytes.extend(of.start.to_be_bytes());
        self.bytes.extend_from_slice(of.name);
        if self.are_editions_apart && of.is_thinned {
            // No name ends so: it is no UTF-8.
            self.bytes.push(0xff);
        }
        (self.each)(of.trace, &self.bytes, of.duration);
    }
}

/// A hash of the identity of each row of a batch, in the order of the rows.
pub(crate) fn identity_hashes(batch: &SpanBatch) -> Vec<u64> {
    let mut hashes = Vec::with_capacity(batch.rows.len());
    let mut identities = Identities::new(None, |_, identity: &[u8], _| hashes.push(xxh3_64(identity)));
    (0..batch.rows.len()).for_each(|row| identities.visit_row(batch, row));
    hashes
}

/// Walks over the values of a column by ascending rows.
struct Cursor<'a> {
    rows: &'a LoadedRows,
    values: &'a Values,
    next: usize,
}

impl<'a> Cursor<'a> {
    fn new(loaded: &'a Loaded) -> Self {
        Self {
            rows: &loaded.rows,
            values: &loaded.values,
            next: 0,
        }
    }

    /// The value of a row.
    fn at<T>(&mut self, row: u32, value: impl Fn(&'a Values, usize) -> Option<T>) -> Result<T, StorageError> {
        match self.rows {
            LoadedRows::Dense { start } => self.next = row.saturating_sub(*start) as usize,
            LoadedRows::Sparse(rows) => {
                while rows.get(self.next).is_some_and(|known| *known < row) {
                    self.next += 1;
                }
            }
            LoadedRows::Set(rows) => self.next = rows.place(row).unwrap_or(usize::MAX),
        }
        let value = (self.rows.row(self.next) == row).then(|| value(self.values, self.next));
        value
            .flatten()
            .ok_or_else(|| StorageError::corrupt("column", "a span lacks a required value"))
    }
}

fn trace_of(values: &Values, at: usize) -> Option<TraceId> {
    match values {
        Values::TraceIds(ids) => ids.get(at).copied(),
        _ => None,
    }
}

fn span_of(values: &Values, at: usize) -> Option<SpanId> {
    match values {
        Values::SpanIds(ids) => ids.get(at).copied(),
        _ => None,
    }
}

fn uint_of(values: &Values, at: usize) -> Option<u64> {
    match values {
        Values::UInt(ints) => ints.get(at),
        _ => None,
    }
}
