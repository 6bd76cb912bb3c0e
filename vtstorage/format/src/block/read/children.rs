//! Loads event and link columns and maps their values to the rows of their spans.

use super::values::{self, ColumnValueReader};
use super::{BlockRows, relations};
use crate::batch::LinkRow;
use crate::block::header::ColumnField;
use crate::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet};
use common_model::value::AttrValue;
use common_plan::query::{EventField, LinkField};
use std::ops::Range;
use vtstorage_disk::error::StorageError;

impl BlockRows<'_> {
    pub(super) fn load_event_column(
        &mut self,
        field: &EventField,
        index: Option<u32>,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let columns = &self.header().columns;
        let owners = relations::selected_child_owners(self.pages(), columns, &ColumnField::EventsEnd, selection)?;
        let loaded = self.event_values(field, &owners)?;
        Ok(loaded.and_then(|loaded| values::map_to_span_rows(loaded, &owners, index, selection)))
    }

    /// Loads an event field, indexed by event row, for at least the events in `owners`.
    pub(super) fn event_values(
        &mut self,
        field: &EventField,
        owners: &[(u32, u32)],
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let columns = &self.header().columns;
        let events = 0..owners.len() as u32;
        let all = RowSet::from_range(columns.events.rows, events.clone());
        Ok(match field {
            EventField::Name => {
                let mut out = ColumnValueReader::new(&columns.event.name);
                out.read(self.pages(), events)?;
                Some(LoadedColumn {
                    rows: LoadedRows::Dense { start: 0 },
                    values: out.finish(self.pages())?,
                })
            }
            EventField::Time => Some(self.event_times(owners)?),
            EventField::DroppedAttributesCount => {
                Some(self.load_counts(&columns.events, &ColumnField::DroppedAttributes, &all)?)
            }
            EventField::Attr(key) => self.load_attribute(&columns.events, key, &all)?,
        })
    }

    fn event_times(&mut self, owners: &[(u32, u32)]) -> Result<LoadedColumn, StorageError> {
        let rows = self.header().rows;
        let (_, starts) = self.load_start_times(&RowSet::from_range(rows, 0..rows))?;
        let header = self.header();
        let mut times = self.pages().read_all_ints(&header.columns.event.time)?;
        for (time, (row, _)) in times.iter_mut().zip(owners) {
            *time = time.wrapping_add(starts.get(*row as usize).unwrap_or_default());
        }
        Ok(LoadedColumn {
            rows: LoadedRows::Dense { start: 0 },
            values: LoadedValues::UInt(times.into()),
        })
    }

    pub(super) fn load_link_column(
        &mut self,
        field: &LinkField,
        index: Option<u32>,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let columns = &self.header().columns;
        let mut owners = relations::child_owners(self.pages(), columns, &ColumnField::LinksEnd)?;
        if matches!(field, LinkField::TraceId | LinkField::SpanId) {
            // Ids are read by materializing their spans and are numbered in that order, so keep only the selected
            // spans.
            owners.retain(|(row, _)| selection.contains(*row));
        }
        let loaded = self.link_values(field, &owners)?;
        Ok(loaded.and_then(|loaded| values::map_to_span_rows(loaded, &owners, index, selection)))
    }

    /// Returns the row of each link that points to a span other than the row's parent. Reads no ids.
    pub fn non_parent_link_rows(&mut self) -> Result<Vec<u32>, StorageError> {
        let columns = &self.header().columns;
        let mut fields = columns.links.columns.iter();
        let Some(column) = fields.position(|column| column.field == ColumnField::LinkSpan) else {
            return Ok(Vec::new());
        };
        let owners = relations::child_owners(self.pages(), columns, &ColumnField::LinksEnd)?;
        let links = self.pages().rows_with_column(&columns.links, column as u16)?;
        let owners = links.rows().iter().filter_map(|link| owners.get(link as usize));
        Ok(owners.map(|(row, _)| *row).collect())
    }

    /// Loads a link field, indexed by link row.
    pub(super) fn link_values(
        &mut self,
        field: &LinkField,
        owners: &[(u32, u32)],
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let columns = &self.header().columns;
        let all = RowSet::from_range(columns.links.rows, 0..columns.links.rows);
        Ok(match field {
            LinkField::TraceId => {
                let id = |link: &LinkRow| (!link.trace_id.is_zero()).then_some(link.trace_id);
                self.link_ids(owners, id, LoadedValues::TraceIds)?
            }
            LinkField::SpanId => {
                let id = |link: &LinkRow| (!link.span_id.is_zero()).then_some(link.span_id);
                self.link_ids(owners, id, LoadedValues::SpanIds)?
            }
            LinkField::TraceState => Some(self.link_trace_states()?),
            LinkField::Flags => Some(self.load_counts(&columns.links, &ColumnField::Flags, &all)?),
            LinkField::DroppedAttributesCount => {
                Some(self.load_counts(&columns.links, &ColumnField::DroppedAttributes, &all)?)
            }
            LinkField::Attr(key) => self.load_attribute(&columns.links, key, &all)?,
        })
    }

    /// Loads one id per link by materializing the links' spans. Skips links for which `id` returns `None`.
    fn link_ids<T>(
        &mut self,
        owners: &[(u32, u32)],
        id: impl Fn(&LinkRow) -> Option<T>,
        values: fn(Vec<T>) -> LoadedValues,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let mut rows: Vec<u32> = owners.iter().map(|(row, _)| *row).collect();
        rows.dedup();
        let ranges: Vec<Range<u32>> = rows.iter().map(|row| *row..row + 1).collect();
        if ranges.is_empty() {
            return Ok(None);
        }
        let batch = self.read_rows(&ranges)?;
        let mut links = Vec::new();
        let mut ids = Vec::new();
        for (link, number) in batch.links.iter().zip(0..) {
            if let Some(id) = id(link) {
                links.push(number);
                ids.push(id);
            }
        }
        Ok(Some(LoadedColumn {
            rows: LoadedRows::Sparse(links),
            values: values(ids),
        }))
    }

    /// Loads the trace state of every link, including empty ones.
    fn link_trace_states(&mut self) -> Result<LoadedColumn, StorageError> {
        let table = &self.header().columns.links;
        let mut states = vec![AttrValue::from(""); table.rows as usize];
        let all = RowSet::from_range(table.rows, 0..table.rows);
        if let Some(LoadedColumn { rows, values }) = self.load_sparse_field(table, &ColumnField::TraceState, &all)? {
            let values = values::into_attr_values(values);
            for (row, value) in rows.row_numbers(values.len()).zip(values) {
                if let Some(state) = states.get_mut(row as usize) {
                    *state = value;
                }
            }
        }
        Ok(LoadedColumn {
            rows: LoadedRows::Dense { start: 0 },
            values: LoadedValues::Mixed(states),
        })
    }
}
