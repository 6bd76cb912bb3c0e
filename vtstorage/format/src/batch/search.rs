//! Tells a search in many fields where the attributes of a batch are.

use super::lookup::find_cell;
use super::{BatchCell, CellColumn, SpanBatch};
use crate::rows::{AttributeColumn, RowSet};
use common_plan::query::AttrOwner;

impl SpanBatch {
    pub(super) fn attribute_columns(&self) -> Vec<AttributeColumn> {
        let mut found = Vec::new();
        for (owner, table) in [
            (AttrOwner::SPAN, &self.spans),
            (AttrOwner::Event, &self.event_cells),
            (AttrOwner::Link, &self.link_cells),
        ] {
            for column in &table.columns {
                if let CellColumn::Attr(key) = column {
                    let key = self.string(*key).into();
                    found.push(AttributeColumn { owner, key, kind: None });
                }
            }
        }
        found
    }

    pub(super) fn rows_with_spilled_attributes(&self) -> RowSet {
        let mut found = RowSet::empty(self.rows.len() as u32);
        let tables = [&self.spans, &self.event_cells, &self.link_cells];
        let [of_spans, of_events, of_links] = tables.map(|table| table.column(CellColumn::Spill));
        if of_spans.or(of_events).or(of_links).is_none() {
            return found;
        }
        let has =
            |cells: &[BatchCell], spill: Option<u16>| spill.is_some_and(|spill| find_cell(cells, spill).is_some());
        for row in 0..self.rows.len() {
            if has(self.row_cells(row), of_spans)
                || self
                    .row_events(row)
                    .any(|event| has(self.event_cells(event), of_events))
                || self.row_links(row).any(|link| has(self.link_cells(link), of_links))
            {
                found.insert(row as u32);
            }
        }
        found
    }
}
