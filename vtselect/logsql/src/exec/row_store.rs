//! Row buffer for pipes that must see their input before they can decide which rows to emit, and in which order.

use hashbrown::HashMap;

use super::rows::{OUTPUT_BLOCK_ROWS, RowColumn};
use super::{ArcStr, ExecError, MemoryReservation, RowBlock, RowBlockSink, RowDemand};

/// Buffered rows, addressed by index. The columns are the union of all rows' columns, in order of first appearance.
#[derive(Debug, Default)]
pub(super) struct RowStore {
    columns: Vec<RowColumn>,
    column_indexes: HashMap<ArcStr, usize>,
    len: usize,
    /// Row weights. Rows beyond the end have weight 1.
    weights: Vec<u32>,
}

impl RowStore {
    /// Number of rows.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the columns. Each has a value for every row.
    pub(super) fn columns(&self) -> &[RowColumn] {
        &self.columns
    }

    /// Number of spans that the row represents.
    pub(super) fn weight(&self, row: usize) -> u32 {
        self.weights.get(row).copied().unwrap_or(1)
    }

    fn set_weight(&mut self, row: usize, weight: u32) {
        if weight > 1 && self.weights.len() <= row {
            self.weights.resize(row + 1, 1);
        }
        if let Some(entry) = self.weights.get_mut(row) {
            *entry = weight;
        }
    }

    /// Appends all rows of a block. Their indexes follow those of the existing rows.
    pub(super) fn append(&mut self, rows: RowBlock, memory: &mut MemoryReservation) -> Result<(), ExecError> {
        memory.grow(rows.memory_bytes())?;
        let len = self.len + rows.len();
        if rows.has_weights() {
            (0..rows.len()).for_each(|row| self.set_weight(self.len + row, rows.weight(row)));
        }
        for column in rows.columns {
            let index = self.find_or_add_column(&column.name);
            if let Some(target) = self.columns.get_mut(index) {
                target.values.extend(column.values);
            }
        }
        self.len = len;
        self.columns
            .iter_mut()
            .for_each(|column| column.values.resize(len, ArcStr::default()));
        Ok(())
    }

    /// Maps the block's columns to column indexes in the store, for [`Self::put`]. Missing columns are added.
    pub(super) fn map_columns(&mut self, rows: &RowBlock) -> Vec<usize> {
        rows.columns
            .iter()
            .map(|column| self.find_or_add_column(&column.name))
            .collect()
    }

    /// Stores one row of a block and returns its index. If `replaced` is given, the row overwrites the row at that
    /// index.
    pub(super) fn put(
        &mut self,
        replaced: Option<usize>,
        rows: &RowBlock,
        row: usize,
        column_indexes: &[usize],
        memory: &mut MemoryReservation,
    ) -> Result<usize, ExecError> {
        let slot = replaced.unwrap_or(self.len);
        if replaced.is_some() {
            memory.shrink(self.row_bytes(slot));
            for column in &mut self.columns {
                if let Some(value) = column.values.get_mut(slot) {
                    *value = ArcStr::default();
                }
            }
        } else {
            self.len += 1;
            for column in &mut self.columns {
                column.values.push(ArcStr::default());
            }
        }
        for (column, index) in rows.columns.iter().zip(column_indexes) {
            let value = self
                .columns
                .get_mut(*index)
                .and_then(|target| target.values.get_mut(slot));
            if let (Some(value), Some(new)) = (value, column.values.get(row)) {
                *value = new.clone();
            }
        }
        self.set_weight(slot, rows.weight(row));
        memory.grow(self.row_bytes(slot))?;
        Ok(slot)
    }

    fn row_bytes(&self, slot: usize) -> usize {
        let values = self.columns.iter().filter_map(|column| column.values.get(slot));
        values.map(|value| size_of::<ArcStr>() + value.len()).sum()
    }

    fn find_or_add_column(&mut self, name: &ArcStr) -> usize {
        if let Some(index) = self.column_indexes.get(name) {
            return *index;
        }
        let index = self.columns.len();
        self.column_indexes.insert(name.clone(), index);
        self.columns.push(RowColumn {
            name: name.clone(),
            values: vec![ArcStr::default(); self.len],
        });
        index
    }

    /// Emits the rows listed in `order` in blocks, until `out` needs no more. Values are moved, so each row may be
    /// listed only once. `finish` post-processes each block and receives the position of the block's first row in
    /// `order`.
    pub(super) fn emit(
        mut self,
        order: &[usize],
        finish: impl Fn(&mut RowBlock, usize),
        out: &mut RowBlockSink<'_>,
    ) -> Result<(), ExecError> {
        for (i, row_indexes) in order.chunks(OUTPUT_BLOCK_ROWS).enumerate() {
            let mut rows = RowBlock::new(row_indexes.len());
            rows.columns = self
                .columns
                .iter_mut()
                .map(|column| take_values(column, row_indexes))
                .filter(|column| column.values.iter().any(|value| !value.is_empty()))
                .collect();
            if !self.weights.is_empty() {
                rows.set_weights(row_indexes.iter().map(|row| self.weight(*row)).collect());
            }
            finish(&mut rows, i * OUTPUT_BLOCK_ROWS);
            if out(rows)? == RowDemand::Enough {
                break;
            }
        }
        Ok(())
    }
}

fn take_values(column: &mut RowColumn, row_indexes: &[usize]) -> RowColumn {
    let values = row_indexes
        .iter()
        .map(|row| column.values.get_mut(*row).map(std::mem::take).unwrap_or_default());
    RowColumn {
        name: column.name.clone(),
        values: values.collect(),
    }
}

#[cfg(test)]
mod tests {
    use common_plan::contract::QueryContext;

    use super::*;

    #[test]
    fn rows_with_different_columns_are_preserved() {
        let mut memory = MemoryReservation::new(&QueryContext::unlimited(), "test");
        let mut store = RowStore::default();
        store
            .append(RowBlock::from_pairs(&[vec![("a", "1")], vec![("a", "2")]]), &mut memory)
            .expect("memory");
        let more = RowBlock::from_pairs(&[vec![("b", "3")], vec![("a", "4"), ("b", "5")]]);
        let column_indexes = store.map_columns(&more);
        assert_eq!(
            store.put(None, &more, 1, &column_indexes, &mut memory).expect("memory"),
            2
        );
        assert_eq!(
            store
                .put(Some(0), &more, 0, &column_indexes, &mut memory)
                .expect("memory"),
            0
        );
        let mut seen = Vec::new();
        let mut out = |rows: RowBlock| {
            seen.push(rows);
            Ok(RowDemand::More)
        };
        store.emit(&[2, 0, 1], |_, _| (), &mut out).expect("no error");
        let expected = RowBlock::from_pairs(&[vec![("a", "4"), ("b", "5")], vec![("b", "3")], vec![("a", "2")]]);
        assert_eq!(seen, [expected]);
    }
}
