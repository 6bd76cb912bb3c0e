//! The span fields needed to count calls: ids and services.

use crate::leaf::query::LeafQuery;
use crate::store::HeadBatch;
use common_model::ids::{SpanId, TraceId};
use common_model::invariant::DebugUnwrap;
use common_model::span::dedup::SpanEnding;
use common_model::value::AttrValue;
use common_plan::query::{Column, SpanField};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{SpanBatch, read_resource};
use vtstorage_format::block::BlockRows;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CallSpan {
    pub(super) trace: TraceId,
    pub(super) id: SpanId,
    pub(super) parent: Option<SpanId>,
    /// Index for [`CallSpanTable::service_name`].
    pub(super) service: u32,
    /// True if this span's call is counted: the span matches the filter and is in the time range.
    pub(super) is_match: bool,
    /// Distinguishes spans with the same id: start time, kind and name hash. Set only for heads, because a block
    /// contains no duplicates.
    identity: (u64, i32, u64),
    /// Also set only for heads.
    ending: SpanEnding,
}

/// The spans of one source, grouped by trace and sorted by start time within each trace.
#[derive(Debug, Default)]
pub(super) struct CallSpanTable {
    pub(super) spans: Vec<CallSpan>,
    /// Block row of the first span. Subsequent spans correspond to consecutive rows.
    first_row: u32,
    services: Vec<Arc<str>>,
    service_indexes: HashMap<Arc<str>, u32>,
}

impl CallSpanTable {
    /// Returns the name of a service, which is empty if the resource has none.
    pub(super) fn service_name(&self, service: u32) -> Arc<str> {
        self.services.get(service as usize).cloned().debug_unwrap_or_default()
    }

    /// Returns the index of a service name, adding the name if it is new.
    fn intern_service(&mut self, name: &str) -> u32 {
        if let Some(index) = self.service_indexes.get(name) {
            return *index;
        }
        let name: Arc<str> = name.into();
        let index: u32 = self.services.len() as u32;
        self.services.push(name.clone());
        self.service_indexes.insert(name, index);
        index
    }

    pub(super) fn trace_spans(&self, trace: TraceId) -> &[CallSpan] {
        let first = self.spans.partition_point(|span| span.trace < trace);
        let rest = self.spans.get(first..).debug_unwrap_or_default();
        let count = rest.iter().take_while(|span| span.trace == trace).count();
        rest.get(..count).debug_unwrap_or_default()
    }

    /// Returns the spans for a range of block rows.
    pub(super) fn spans_in_rows(&self, rows: Range<u32>) -> &[CallSpan] {
        let index = |row: u32| row.saturating_sub(self.first_row) as usize;
        self.spans.get(index(rows.start)..index(rows.end)).unwrap_or_default()
    }

    /// Adds the spans of a head batch.
    pub(super) fn add_head(&mut self, query: &LeafQuery, head: &HeadBatch) -> Result<(), StorageError> {
        let mut rows = query.head_rows(head)?;
        let matching = query
            .filter
            .select(&mut rows, query.tenant(), &[query.start_time_bound()])?;
        query.record_rows_scanned(&rows);
        let batch: &SpanBatch = &head.batch;
        let mut services = Vec::with_capacity(batch.resources.len());
        for resource in &batch.resources {
            services.push(self.intern_service(&read_resource(resource)?.service_name()));
        }
        self.spans.extend((0..).zip(&batch.rows).map(|(row, r)| CallSpan {
            trace: r.trace_id,
            id: r.span_id,
            parent: Some(r.parent).filter(|id| !id.is_zero()),
            service: services.get(r.resource as usize).copied().debug_unwrap_or_default(),
            is_match: matching.as_ref().is_some_and(|rows| rows.contains(row)),
            identity: (r.start, r.kind, xxhash_rust::xxh3::xxh3_64(batch.bytes(r.name))),
            ending: r.ending(),
        }));
        Ok(())
    }

    /// Groups the spans of all head batches by trace and removes duplicates.
    pub(super) fn finish_heads(&mut self) {
        self.spans.sort_by_key(|span| {
            (
                span.trace,
                span.identity.0,
                span.id,
                span.identity,
                Reverse(span.ending),
            )
        });
        self.spans.dedup_by(|duplicate, span| {
            let same = (duplicate.trace, duplicate.id, duplicate.identity) == (span.trace, span.id, span.identity)
                && span.ending.supersedes(duplicate.ending);
            span.is_match |= same && duplicate.is_match;
            same
        });
    }

    /// Loads the tenant's spans from a block. The table is empty if none of them matches.
    pub(super) fn from_block(query: &LeafQuery, rows: &mut BlockRows<'_>) -> Result<Self, StorageError> {
        let matching = query.filter.select(rows, query.tenant(), &[query.start_time_bound()])?;
        let Some(matching) = matching.filter(|rows| !rows.is_empty()) else {
            return Ok(Self::default());
        };
        query.record_block_scanned();
        query.record_rows_scanned(rows);
        // Non-matching rows are loaded too, because a gap would split a trace in two.
        let selection = RowSet::from_range(rows.row_count(), rows.tenant_rows(query.tenant()));
        let mut table = Self::from_rows(rows, &selection)?;
        for (row, span) in (table.first_row..).zip(&mut table.spans) {
            span.is_match = matching.contains(row);
        }
        if let Some(LoadedColumn {
            rows: loaded_rows,
            values: LoadedValues::TraceIds(ids),
        }) = rows.load(&Column::Field(SpanField::TraceId), &selection)?
        {
            table.set_column(loaded_rows.row_numbers(ids.len()).zip(ids), |span, id| span.trace = id);
        }
        if let Some(LoadedColumn {
            rows: loaded_rows,
            values: LoadedValues::SpanIds(ids),
        }) = rows.load(&Column::Field(SpanField::ParentSpanId), &selection)?
        {
            table.set_column(loaded_rows.row_numbers(ids.len()).zip(ids), |span, id| {
                span.parent = Some(id)
            });
        }
        Ok(table)
    }

    /// Loads the span ids and services of the selected rows, with placeholders for the rows in between.
    pub(super) fn from_rows(rows: &mut BlockRows<'_>, selection: &RowSet) -> Result<Self, StorageError> {
        let mut table = Self::default();
        let unnamed_service = table.intern_service("");
        let first = selection.iter().next();
        let last = selection.iter().last();
        let (Some(first), Some(last)) = (first, last) else {
            return Ok(table);
        };
        table.first_row = first;
        table.spans = vec![
            CallSpan {
                service: unnamed_service,
                ..CallSpan::default()
            };
            (last - first) as usize + 1
        ];
        if let Some(LoadedColumn {
            rows: loaded_rows,
            values: LoadedValues::SpanIds(ids),
        }) = rows.load(&Column::Field(SpanField::SpanId), selection)?
        {
            table.set_column(loaded_rows.row_numbers(ids.len()).zip(ids), |span, id| span.id = id);
        }
        if let Some(loaded) = rows.load(&Column::service(), selection)? {
            table.set_services(loaded);
        }
        Ok(table)
    }

    fn set_column<T>(&mut self, values: impl Iterator<Item = (u32, T)>, set: impl Fn(&mut CallSpan, T)) {
        for (row, value) in values {
            let index = row.checked_sub(self.first_row);
            if let Some(span) = index.and_then(|index| self.spans.get_mut(index as usize)) {
                set(span, value);
            }
        }
    }

    /// Service names are usually strings. Other values are converted to strings.
    fn set_services(&mut self, loaded: LoadedColumn) {
        let LoadedColumn {
            rows: loaded_rows,
            values,
        } = loaded;
        let services: Vec<u32> = match values {
            LoadedValues::Const {
                value: AttrValue::Str(name),
                count,
            } => vec![self.intern_service(&name); count],
            LoadedValues::Dict { dict, codes } => {
                let names: Vec<u32> = dict
                    .iter()
                    .map(|name| self.intern_service(std::str::from_utf8(name).unwrap_or_default()))
                    .collect();
                codes
                    .iter()
                    .map(|code| names.get(code as usize).copied().unwrap_or_default())
                    .collect()
            }
            LoadedValues::Str(strings) => strings
                .iter()
                .map(|name| self.intern_service(std::str::from_utf8(name).unwrap_or_default()))
                .collect(),
            LoadedValues::Mixed(values) => values
                .iter()
                .map(|value| self.intern_service(&value.to_text()))
                .collect(),
            _ => return,
        };
        self.set_column(
            loaded_rows.row_numbers(services.len()).zip(services),
            |span, service| span.service = service,
        );
    }
}
