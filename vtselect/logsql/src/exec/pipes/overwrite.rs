//! Applies the overwrite mode when a pipe writes to a field that already exists.

use hashbrown::HashMap;

use crate::ast::pipes::OverwriteMode;
use crate::exec::{ArcStr, RowBlock};

/// Chooses between the original and the new value.
pub(super) fn resolve_overwrite(overwrite: OverwriteMode, original: &ArcStr, new: ArcStr) -> ArcStr {
    let keep = match overwrite {
        OverwriteMode::Always => false,
        OverwriteMode::KeepOriginal => !original.is_empty(),
        OverwriteMode::SkipEmpty => new.is_empty(),
    };
    if keep { original.clone() } else { new }
}

/// Sets the fields of individual rows.
pub(super) struct RowFieldWriter<'r> {
    rows: &'r mut RowBlock,
    column_indexes: HashMap<ArcStr, usize>,
    overwrite: OverwriteMode,
}

impl<'r> RowFieldWriter<'r> {
    pub(super) fn new(rows: &'r mut RowBlock, overwrite: OverwriteMode) -> Self {
        let names = rows.columns.iter().map(|column| column.name.clone());
        Self {
            column_indexes: names.zip(0..).collect(),
            rows,
            overwrite,
        }
    }

    /// Sets a field of a row. A new column is created only for a non-empty value.
    pub(super) fn set(&mut self, row: usize, name: &str, new: ArcStr) {
        let index = match self.column_indexes.get(name) {
            Some(index) => *index,
            None if new.is_empty() => return,
            None => {
                let index = self.rows.columns.len();
                self.rows.column_mut(name);
                self.column_indexes.insert(name.into(), index);
                index
            }
        };
        let column = self.rows.columns.get_mut(index);
        if let Some(value) = column.and_then(|column| column.values.get_mut(row)) {
            *value = resolve_overwrite(self.overwrite, value, new);
        }
    }
}
