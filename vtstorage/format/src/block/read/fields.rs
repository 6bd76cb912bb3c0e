//! Loads the intrinsic span fields as columns.

use super::values::ColumnValueReader;
use super::{ALL_ROWS, BlockRows, relations};
use crate::block::header::{ColumnData, ColumnField};
use crate::block::pages::selection::{LoadedRowsBuilder, leading_rows, selected_pages, should_read_whole_column};
use crate::compact_ints::{CompactInts, CompactIntsBuilder};
use crate::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet};
use common_model::ids::SpanId;
use common_model::value::AttrValue;
use common_plan::query::SpanField;
use vtstorage_disk::error::StorageError;

impl BlockRows<'_> {
    /// Loads the column of an intrinsic span field.
    pub(super) fn load_field(
        &mut self,
        field: SpanField,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let span = &self.header().columns.span;
        let signed = |(rows, numbers): (LoadedRows, CompactInts)| LoadedColumn {
            rows,
            values: LoadedValues::Int(numbers),
        };
        Ok(Some(match field {
            SpanField::TraceId => self.load_trace_ids(selection)?,
            SpanField::SpanId => self.load_span_ids(selection)?,
            SpanField::ParentSpanId => return self.load_parent_ids(selection),
            SpanField::Name => return self.load_names(selection).map(Some),
            SpanField::Kind => signed(self.load_dense(&span.kind, selection)?),
            SpanField::StatusCode => signed(self.load_dense(&span.status, selection)?),
            SpanField::Start => {
                let (rows, starts) = self.load_start_times(selection)?;
                LoadedColumn {
                    rows,
                    values: LoadedValues::UInt(starts),
                }
            }
            SpanField::End => {
                let (rows, starts) = self.load_start_times(selection)?;
                let (_, durations) = self.load_dense(&span.duration, selection)?;
                let ends = starts.iter().zip(durations.iter());
                let ends: Vec<u64> = ends.map(|(start, duration)| start.wrapping_add(duration)).collect();
                LoadedColumn {
                    rows,
                    values: LoadedValues::UInt(ends.into()),
                }
            }
            SpanField::Duration => {
                let (rows, mut durations) = self.load_dense(&span.duration, selection)?;
                if !durations.all_fit_signed() {
                    let positive = durations.iter_signed().map(|d| d.max(0).cast_unsigned());
                    durations = positive.collect::<Vec<_>>().into();
                }
                LoadedColumn {
                    rows,
                    values: LoadedValues::UInt(durations),
                }
            }
            SpanField::TraceState => return self.load_span_sparse_field(&ColumnField::TraceState, selection),
            SpanField::StatusMessage => return self.load_span_sparse_field(&ColumnField::StatusMessage, selection),
            SpanField::Flags => self.load_counts(&self.header().columns.spans, &ColumnField::Flags, selection)?,
            SpanField::DroppedAttributesCount => {
                self.load_counts(&self.header().columns.spans, &ColumnField::DroppedAttributes, selection)?
            }
            SpanField::DroppedEventsCount => {
                self.load_counts(&self.header().columns.spans, &ColumnField::DroppedEvents, selection)?
            }
            SpanField::DroppedLinksCount => {
                self.load_counts(&self.header().columns.spans, &ColumnField::DroppedLinks, selection)?
            }
            SpanField::ScopeName => return self.load_scope_value(selection, &|scope| non_empty(&scope.name)),
            SpanField::ScopeVersion => return self.load_scope_value(selection, &|scope| non_empty(&scope.version)),
        }))
    }

    fn load_names(&mut self, selection: &RowSet) -> Result<LoadedColumn, StorageError> {
        let meta = &self.header().columns.span.name;
        if let ColumnData::Dict { dict, codes } = &meta.data
            && dict.count > 1
        {
            let (rows, codes) = self.load_dense(codes, selection)?;
            let dict = self.pages.whole_strings(dict)?;
            let values = LoadedValues::Dict { dict, codes };
            return Ok(LoadedColumn { rows, values });
        }
        if should_read_whole_column(selection)
            && let Some(values) = ColumnValueReader::read_whole(meta, &mut self.pages)?
        {
            return Ok(LoadedColumn { rows: ALL_ROWS, values });
        }
        let mut rows = LoadedRowsBuilder::default();
        let mut out = ColumnValueReader::new(meta);
        for page in selected_pages(selection) {
            out.read(&mut self.pages, page.clone())?;
            rows.push_page(page);
        }
        Ok(LoadedColumn {
            rows: rows.finish(),
            values: out.finish(&mut self.pages)?,
        })
    }

    fn load_trace_ids(&mut self, selection: &RowSet) -> Result<LoadedColumn, StorageError> {
        let (rows, ids) = relations::lookup_trace_ids(self.block, &mut self.pages, selection)?;
        let rows = match rows.as_slice() {
            [first, .., last] if (last - first) as usize + 1 == rows.len() => LoadedRows::Dense { start: *first },
            _ => LoadedRows::Sparse(rows),
        };
        let values = LoadedValues::TraceIds(ids);
        Ok(LoadedColumn { rows, values })
    }

    fn load_span_ids(&mut self, selection: &RowSet) -> Result<LoadedColumn, StorageError> {
        let mut rows = LoadedRowsBuilder::default();
        let mut ids = Vec::new();
        for page in selected_pages(selection) {
            let bytes = self
                .pages
                .read_fixed(&self.header().columns.span.span_id, page.clone())?;
            ids.extend(bytes.as_chunks::<8>().0.iter().map(|id| SpanId(*id)));
            rows.push_page(page);
        }
        Ok(LoadedColumn {
            rows: rows.finish(),
            values: LoadedValues::SpanIds(ids),
        })
    }

    fn load_parent_ids(&mut self, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        let mut rows = Vec::new();
        let mut ids = Vec::new();
        for page in selected_pages(selection) {
            // This reads all traces that overlap the page, because a parent can be any row of its trace.
            let batch = relations::page_parent_ids(self.block, &mut self.pages, page, selection)?;
            rows.extend(batch.iter().map(|(row, _)| *row));
            ids.extend(batch.iter().map(|(_, id)| *id));
        }
        Ok((!rows.is_empty()).then_some(LoadedColumn {
            rows: LoadedRows::Sparse(rows),
            values: LoadedValues::SpanIds(ids),
        }))
    }

    /// Loads the absolute span start times.
    pub(super) fn load_start_times(&mut self, selection: &RowSet) -> Result<(LoadedRows, CompactInts), StorageError> {
        let columns = &self.header().columns;
        let stream = &columns.span.start;
        if let Some(count) = leading_rows(selection) {
            let block = self.block;
            let starts = self.pages.derived_ints(stream, count, |pages| {
                let mut starts = Vec::new();
                if count < stream.count {
                    pages.read_ints(stream, 0..count, &mut starts)?;
                } else {
                    starts = pages.read_all_ints(stream)?;
                }
                relations::add_trace_starts(block, pages, 0, &mut starts)?;
                let mut builder = CompactIntsBuilder::new(block.header.min_start, 64, starts.len());
                builder.extend(&starts);
                Ok(builder.finish())
            })?;
            return Ok((ALL_ROWS, starts));
        }
        let (rows, mut starts) = self.load_dense_pages(stream, selection)?;
        let row_numbers: Vec<u32> = rows.row_numbers(starts.len()).collect();
        let mut remaining = starts.as_mut_slice();
        for run in row_numbers.chunk_by(|row, next| row + 1 == *next) {
            let starts = remaining.split_off_mut(..run.len()).unwrap_or_default();
            relations::add_trace_starts(self.block, &mut self.pages, run[0], starts)?;
        }
        Ok((rows, starts.into()))
    }
}

fn non_empty(text: &str) -> Option<AttrValue> {
    (!text.is_empty()).then(|| text.into())
}
