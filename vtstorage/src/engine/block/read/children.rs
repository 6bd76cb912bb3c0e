//! Columns of events and links as their spans have them.

use super::values::{self, Gathered};
use super::{BlockRows, nested};
use crate::engine::batch::LinkRow;
use crate::engine::block::header::Field;
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, LoadedRows, RowSet, Values};
use common::query::{EventField, LinkField};
use common::value::AttrValue;
use std::ops::Range;

impl BlockRows<'_> {
    pub(super) fn event(
        &mut self,
        field: &EventField,
        index: Option<u32>,
        want: &RowSet,
    ) -> Result<Option<Loaded>, StorageError> {
        let spans = &self.header().columns.spans;
        let owners = nested::owners(self.pages(), spans, &Field::EventsEnd)?;
        let loaded = self.event_values(field, &owners)?;
        Ok(loaded.and_then(|loaded| values::for_owners(loaded, &owners, index, want)))
    }

    /// The values of events by the number of the event.
    pub(super) fn event_values(
        &mut self,
        field: &EventField,
        owners: &[(u32, u32)],
    ) -> Result<Option<Loaded>, StorageError> {
        let columns = &self.header().columns;
        let all = RowSet::of_range(columns.events.rows, 0..columns.events.rows);
        Ok(match field {
            EventField::Name => {
                let mut out = Gathered::new(&columns.event.name);
                out.read(self.pages(), 0..columns.events.rows)?;
                Some(Loaded {
                    rows: LoadedRows::Dense { start: 0 },
                    values: out.finish(self.pages())?,
                })
            }
            EventField::Time => Some(self.event_times(owners)?),
            EventField::DroppedAttributesCount => {
                Some(self.counts(&columns.events, &Field::DroppedAttributes, &all)?)
            }
            EventField::Attr(key) => self.attr(&columns.events, key, &all)?,
        })
    }

    fn event_times(&mut self, owners: &[(u32, u32)]) -> Result<Loaded, StorageError> {
        let rows = self.header().rows;
        let (_, starts) = self.starts(&RowSet::of_range(rows, 0..rows))?;
        let header = self.header();
        let mut times = self.pages().all_ints(&header.columns.event.time)?;
        for (time, (row, _)) in times.iter_mut().zip(owners) {
            *time = time.wrapping_add(starts.get(*row as usize).unwrap_or_default());
        }
        Ok(Loaded {
            rows: LoadedRows::Dense { start: 0 },
            values: Values::UInt(times.into()),
        })
    }

    pub(super) fn link(
        &mut self,
        field: &LinkField,
        index: Option<u32>,
        want: &RowSet,
    ) -> Result<Option<Loaded>, StorageError> {
        let spans = &self.header().columns.spans;
        let mut owners = nested::owners(self.pages(), spans, &Field::LinksEnd)?;
        if matches!(field, LinkField::TraceId | LinkField::SpanId) {
            // Ids are read with the whole rows of their spans, and numbered as they come.
            owners.retain(|(row, _)| want.contains(*row));
        }
        let loaded = self.link_values(field, &owners)?;
        Ok(loaded.and_then(|loaded| values::for_owners(loaded, &owners, index, want)))
    }

    /// For each link to another span than the parent, the row that has it. No ids are read for it.
    pub fn links_to_others(&mut self) -> Result<Vec<u32>, StorageError> {
        let columns = &self.header().columns;
        let mut fields = columns.links.columns.iter();
        let Some(column) = fields.position(|column| column.field == Field::LinkSpan) else {
            return Ok(Vec::new());
        };
        let owners = nested::owners(self.pages(), &columns.spans, &Field::LinksEnd)?;
        let links = self.pages().rows_having(&columns.links, column as u16)?;
        let owners = links.rows().iter().filter_map(|link| owners.get(link as usize));
        Ok(owners.map(|(row, _)| *row).collect())
    }

    /// The values of links by the number of the link.
    pub(super) fn link_values(
        &mut self,
        field: &LinkField,
        owners: &[(u32, u32)],
    ) -> Result<Option<Loaded>, StorageError> {
        let columns = &self.header().columns;
        let all = RowSet::of_range(columns.links.rows, 0..columns.links.rows);
        Ok(match field {
            LinkField::TraceId => {
                let id = |link: &LinkRow| (!link.trace_id.is_zero()).then_some(link.trace_id);
                self.link_ids(owners, id, Values::TraceIds)?
            }
            LinkField::SpanId => {
                let id = |link: &LinkRow| (!link.span_id.is_zero()).then_some(link.span_id);
                self.link_ids(owners, id, Values::SpanIds)?
            }
            LinkField::TraceState => Some(self.link_trace_states()?),
            LinkField::Flags => Some(self.counts(&columns.links, &Field::Flags, &all)?),
            LinkField::DroppedAttributesCount => Some(self.counts(&columns.links, &Field::DroppedAttributes, &all)?),
            LinkField::Attr(key) => self.attr(&columns.links, key, &all)?,
        })
    }

    /// An id of each link that has it, read with the rows of their spans.
    fn link_ids<T>(
        &mut self,
        owners: &[(u32, u32)],
        id: impl Fn(&LinkRow) -> Option<T>,
        values: fn(Vec<T>) -> Values,
    ) -> Result<Option<Loaded>, StorageError> {
        let mut rows: Vec<u32> = owners.iter().map(|(row, _)| *row).collect();
        rows.dedup();
        let ranges: Vec<Range<u32>> = rows.iter().map(|row| *row..row + 1).collect();
        if ranges.is_empty() {
            return Ok(None);
        }
        let batch = self.read_rows(&ranges)?;
        let (mut links, mut ids) = (Vec::new(), Vec::new());
        for (link, number) in batch.links.iter().zip(0..) {
            if let Some(id) = id(link) {
                links.push(number);
                ids.push(id);
            }
        }
        Ok(Some(Loaded {
            rows: LoadedRows::Sparse(links),
            values: values(ids),
        }))
    }

    /// The trace state of each link, empty or not.
    fn link_trace_states(&mut self) -> Result<Loaded, StorageError> {
        let table = &self.header().columns.links;
        let mut states = vec![AttrValue::from(""); table.rows as usize];
        let all = RowSet::of_range(table.rows, 0..table.rows);
        if let Some(Loaded { rows, values }) = self.of_table(table, &Field::TraceState, &all)? {
            let values = values::into_list(values);
            for (row, value) in rows.row_numbers(values.len()).zip(values) {
                if let Some(state) = states.get_mut(row as usize) {
                    *state = value;
                }
            }
        }
        Ok(Loaded {
            rows: LoadedRows::Dense { start: 0 },
            values: Values::Mixed(states),
        })
    }
}
