//! Which spans of a block belong to a trace, and where their parents are: mostly in the same block, where a span knows its
//! parent's row.

use super::{BlockRows, nested};
use crate::engine::block::header::Field;
use crate::engine::error::StorageError;
use crate::engine::numbers::Numbers;
use crate::engine::rows::{RankedRows, RowSet};
use common::ids::{TenantId, TraceId};
use std::ops::Range;
use std::sync::Arc;

/// The parents of all rows.
pub struct Parents {
    /// Where the rows of each trace end
    pub traces: Numbers,
    /// For each row 1 + the place of its parent among the rows of its trace; 0 where it is not one of them
    pub places: Numbers,
}

impl BlockRows<'_> {
    /// The traces of a tenant by the hashes of their ids, with their rows.
    pub fn traces(&mut self, tenant: TenantId) -> Result<Vec<(TraceId, Range<u32>)>, StorageError> {
        nested::traces_of_tenant(self.block, &mut self.pages, tenant)
    }

    pub fn parent_places(&mut self) -> Result<Parents, StorageError> {
        let columns = &self.block().header.columns;
        Ok(Parents {
            traces: self.pages().whole_numbers(&columns.trace.rows_end)?,
            places: self.pages().whole_numbers(&columns.span.parent)?,
        })
    }

    /// The rows that name no parent.
    pub(super) fn roots(&mut self) -> Result<RowSet, StorageError> {
        let places = &self.header().columns.span.parent;
        let mut roots = self.pages().rows_with_zero(places)?.rows().clone();
        if let Some(outer) = self.with_outer_parents()? {
            roots.subtract(outer.rows());
        }
        Ok(roots)
    }

    /// The rows that name a parent that is not in the block; `None` where no row does.
    pub fn with_outer_parents(&mut self) -> Result<Option<Arc<RankedRows>>, StorageError> {
        let spans = &self.block().header.columns.spans;
        let column = spans
            .columns
            .iter()
            .position(|column| column.field == Field::OuterParent);
        match column {
            Some(column) => self.pages().rows_having(spans, column as u16).map(Some),
            None => Ok(None),
        }
    }
}
