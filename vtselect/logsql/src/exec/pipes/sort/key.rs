//! Sort keys of rows.

use std::cmp::Ordering;

use crate::ast::pipes::SortField;
use crate::exec::groups::ColumnSlice;
use crate::exec::rows::RowColumn;
use crate::exec::{ArcStr, RowBlock, json};
use common_plan::query::natural_order::OrderKey;

/// The sort fields and their directions. With no fields, whole rows are compared.
pub(super) struct RowSortSpec {
    names: Vec<String>,
    descending: Vec<bool>,
}

/// One component of a row's sort key.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SortKeyPart {
    key: OrderKey,
    descending: bool,
}

impl Ord for SortKeyPart {
    /// Both parts come from the same field, so they have the same direction.
    fn cmp(&self, other: &Self) -> Ordering {
        if self.descending {
            other.key.cmp(&self.key)
        } else {
            self.key.cmp(&other.key)
        }
    }
}

impl PartialOrd for SortKeyPart {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl RowSortSpec {
    /// `descending` reverses the whole order.
    pub(super) fn new(by: &[SortField], descending: bool) -> Self {
        if by.is_empty() {
            return Self {
                names: Vec::new(),
                descending: vec![descending],
            };
        }
        Self {
            names: by.iter().map(|field| field.name.clone()).collect(),
            descending: by.iter().map(|field| field.descending != descending).collect(),
        }
    }

    /// Number of parts in a row's sort key.
    pub(super) fn width(&self) -> usize {
        self.descending.len()
    }

    /// Selects the columns of a block that form the sort keys.
    pub(super) fn keys<'r>(&'r self, rows: &'r RowBlock) -> SortKeyColumns<'r> {
        let mut all_columns = Vec::new();
        if self.names.is_empty() {
            all_columns.extend(&rows.columns);
            all_columns.sort_unstable_by(|a: &&RowColumn, b| a.name.cmp(&b.name));
        }
        SortKeyColumns {
            order: self,
            columns: ColumnSlice::for_fields(rows, &self.names),
            all_columns,
        }
    }
}

/// The columns of a block from which sort keys are built.
pub(super) struct SortKeyColumns<'r> {
    order: &'r RowSortSpec,
    columns: Vec<ColumnSlice<'r>>,
    all_columns: Vec<&'r RowColumn>,
}

impl SortKeyColumns<'_> {
    /// Appends the key of a row.
    pub(super) fn write(&self, row: usize, parts: &mut Vec<SortKeyPart>) {
        if self.columns.is_empty() {
            let descending = self.order.descending.first().copied().unwrap_or(false);
            let key = OrderKey::Text(self.whole_row(row));
            parts.push(SortKeyPart { key, descending });
            return;
        }
        for (column, descending) in self.columns.iter().zip(&self.order.descending) {
            parts.push(SortKeyPart {
                key: column.value(row).map_or(OrderKey::Empty, OrderKey::new),
                descending: *descending,
            });
        }
    }

    /// Serializes the row as one JSON string, with its fields sorted by name.
    fn whole_row(&self, row: usize) -> ArcStr {
        let fields = self.all_columns.iter().filter_map(|column| {
            let value = column.values.get(row)?;
            Some((&*column.name, &**value))
        });
        json::encode_object(fields).into()
    }
}
