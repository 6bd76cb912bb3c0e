//! Reads span identities from heads and blocks, for digests and repairs. An identity is the byte encoding of tenant,
//! trace id, span id, kind, start time and name.

use crate::store::{StepFilter, StoreView};
use common_model::ids::{Epoch, SpanId, TenantId, TraceId};
use common_model::span::{StatusCode, duration_nanos};
use common_plan::query::{Column, SpanField};
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{SpanBatch, SpanRow};
use vtstorage_format::block::{BlockRows, CachePolicy, StoredBlock};
use vtstorage_format::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet, RowSource};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Calls a function with the fields and the identity of each visited span. Skips superseded rows.
pub(super) struct SpanIdentityVisitor<F> {
    /// If true, a span has different identities in the full and the downsampled variant of its partition.
    distinguish_variants: bool,
    buffer: Vec<u8>,
    callback: F,
}

/// Callback for blocks that cannot be read.
pub(super) type UnreadableBlockCallback<'a> = dyn Fn(&StoredBlock, &StorageError) + 'a;

pub(super) struct SpanIdentityFields<'a> {
    pub(super) is_downsampled: bool,
    pub(super) tenant: TenantId,
    pub(super) trace: TraceId,
    pub(super) span: SpanId,
    kind: i32,
    pub(super) start: u64,
    name: &'a [u8],
    /// Not part of the identity. Determines which of two records of a span ended last.
    duration: u64,
}

impl<F: FnMut(&SpanIdentityFields<'_>, &[u8])> SpanIdentityVisitor<F> {
    pub(super) fn new(callback: F) -> Self {
        Self {
            distinguish_variants: false,
            buffer: Vec::new(),
            callback,
        }
    }

    /// Gives a span a different identity in each partition variant, for callers that must account for both.
    pub(super) fn with_distinct_variants(mut self) -> Self {
        self.distinguish_variants = true;
        self
    }

    /// Visits the spans of a view that match the filter. Reports a block that cannot be read to `on_unreadable`.
    pub(super) fn visit_view(
        &mut self,
        view: &StoreView,
        filter: &StepFilter,
        on_unreadable: &UnreadableBlockCallback<'_>,
    ) -> Result<(), StorageError> {
        for head in view.batches() {
            for row in filter.current_head_rows(view, head).iter() {
                self.visit_row(&head.batch, row as usize);
            }
        }
        for block in filter.blocks(view) {
            let result = self.visit_block(view, block, filter);
            result.inspect_err(|error| on_unreadable(block, error))?;
        }
        Ok(())
    }

    fn visit_block(&mut self, view: &StoreView, block: &StoredBlock, filter: &StepFilter) -> Result<(), StorageError> {
        let open = block.open()?;
        let mut rows = open.rows(CachePolicy::NoFill);
        for (tenant, selection) in filter.current_block_rows(view, block, &mut rows)? {
            self.visit_rows(&mut rows, (tenant, block.epoch()), &selection)?;
        }
        Ok(())
    }

    /// Visits one span of a batch.
    pub(super) fn visit_row(&mut self, batch: &SpanBatch, row: usize) {
        let Some(span) = batch.rows.get(row) else { return };

        self.visit(&SpanIdentityFields {
            is_downsampled: batch.epoch.is_downsampled(),
            tenant: batch.tenant,
            trace: span.trace_id,
            span: span.span_id,
            kind: span.kind,
            start: span.start,
            name: batch.bytes(span.name),
            duration: duration_nanos(span.start, span.end),
        });
    }

    /// Visits some rows of one tenant, in ascending order.
    pub(super) fn visit_rows(
        &mut self,
        rows: &mut BlockRows<'_>,
        (tenant, epoch): (TenantId, Epoch),
        selection: &RowSet,
    ) -> Result<(), StorageError> {
        let mut load = |field| {
            let loaded = rows.load(&Column::Field(field), selection)?;
            loaded.ok_or_else(|| StorageError::corrupt("column", "a required column is missing"))
        };
        let traces = load(SpanField::TraceId)?;
        let spans = load(SpanField::SpanId)?;
        let kinds = load(SpanField::Kind)?;
        let starts = load(SpanField::Start)?;
        let names = load(SpanField::Name)?;
        let durations = load(SpanField::Duration)?;
        let [mut trace, mut span, mut kind, mut start, mut name, mut duration] =
            [&traces, &spans, &kinds, &starts, &names, &durations].map(LoadedColumnCursor::new);
        for row in selection.iter() {
            let identity = SpanIdentityFields {
                is_downsampled: epoch.is_downsampled(),
                tenant,
                trace: trace.value_at(row, trace_id_at)?,
                span: span.value_at(row, span_id_at)?,
                kind: kind.value_at(row, LoadedValues::int)? as i32,
                start: start.value_at(row, uint_at)?,
                name: name.value_at(row, LoadedValues::string)?,
                duration: duration.value_at(row, uint_at)?,
            };
            self.visit(&identity);
        }
        Ok(())
    }

    fn visit(&mut self, identity: &SpanIdentityFields<'_>) {
        self.buffer.clear();
        self.buffer.extend(identity.tenant.0.to_be_bytes());
        self.buffer.extend(identity.trace.0);
        self.buffer.extend(identity.span.0);
        self.buffer.extend(identity.kind.to_be_bytes());
        self.buffer.extend(identity.start.to_be_bytes());
        self.buffer.extend_from_slice(identity.name);
        if self.distinguish_variants && identity.is_downsampled {
            // 0xff is not valid UTF-8, so no name ends with it.
            self.buffer.push(0xff);
        }
        (self.callback)(identity, &self.buffer);
    }
}

/// Returns the hash by which replicas compare a row. It includes the duration, because one of them may have only the
/// beginning of a span, and the variant. It does not include the epoch.
pub(super) fn record_hash(span: &SpanIdentityFields<'_>, identity: &[u8]) -> u64 {
    xxh3_64_with_seed(identity, span.duration << 1 | u64::from(span.is_downsampled))
}

/// Returns the identity hash of each row of a batch, in row order. It includes how the row ended, so that a failed or
/// finished span is never dropped as a copy of another one.
pub fn identity_hashes(batch: &SpanBatch) -> Vec<u64> {
    let mut hashes = Vec::with_capacity(batch.rows.len());
    let mut seeds = batch.rows.iter().map(own_seed);
    let mut identities = SpanIdentityVisitor::new(|_, identity| {
        hashes.push(xxh3_64_with_seed(identity, seeds.next().unwrap_or_default()));
    });
    (0..batch.rows.len()).for_each(|row| identities.visit_row(batch, row));
    hashes
}

/// A record without a status may be unfinished, so its duration does not identify it.
fn own_seed(row: &SpanRow) -> u64 {
    let millis = if row.status == StatusCode::UNSET.0 {
        0
    } else {
        // Other formats round durations.
        duration_nanos(row.start, row.end).div_ceil(1_000_000)
    };
    millis << 1 | u64::from(row.status == StatusCode::ERROR.0)
}

/// Reads the values of a loaded column in ascending row order.
struct LoadedColumnCursor<'a> {
    rows: &'a LoadedRows,
    values: &'a LoadedValues,
    next: usize,
}

impl<'a> LoadedColumnCursor<'a> {
    fn new(loaded: &'a LoadedColumn) -> Self {
        Self {
            rows: &loaded.rows,
            values: &loaded.values,
            next: 0,
        }
    }

    /// Returns the value of a row, or a corruption error if it has none.
    fn value_at<T>(
        &mut self,
        row: u32,
        value: impl Fn(&'a LoadedValues, usize) -> Option<T>,
    ) -> Result<T, StorageError> {
        match self.rows {
            LoadedRows::Dense { start } => self.next = row.saturating_sub(*start) as usize,
            LoadedRows::Sparse(rows) => {
                while rows.get(self.next).is_some_and(|known| *known < row) {
                    self.next += 1;
                }
            }
            LoadedRows::Set(rows) => self.next = rows.rank(row).unwrap_or(usize::MAX),
        }
        let value = (self.rows.row(self.next) == row).then(|| value(self.values, self.next));
        value
            .flatten()
            .ok_or_else(|| StorageError::corrupt("column", "a span lacks a required value"))
    }
}

fn trace_id_at(values: &LoadedValues, index: usize) -> Option<TraceId> {
    match values {
        LoadedValues::TraceIds(ids) => ids.get(index).copied(),
        _ => None,
    }
}

fn span_id_at(values: &LoadedValues, index: usize) -> Option<SpanId> {
    match values {
        LoadedValues::SpanIds(ids) => ids.get(index).copied(),
        _ => None,
    }
}

fn uint_at(values: &LoadedValues, index: usize) -> Option<u64> {
    match values {
        LoadedValues::UInt(ints) => ints.get(index),
        _ => None,
    }
}
