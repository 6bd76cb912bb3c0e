//! Sorting without a limit.

use super::SortOutputOptions;
use super::key::{RowSortSpec, SortKeyPart};
use crate::exec::row_store::RowStore;
use crate::exec::{ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};

/// Buffers all rows until the end of the input.
pub(super) struct FullSortExec {
    order: RowSortSpec,
    output: SortOutputOptions,
    /// The sort keys of all rows, concatenated.
    key_parts: Vec<SortKeyPart>,
    store: RowStore,
    memory: MemoryReservation,
}

impl FullSortExec {
    pub(super) fn new(order: RowSortSpec, output: SortOutputOptions, memory: MemoryReservation) -> Self {
        Self {
            order,
            output,
            key_parts: Vec::new(),
            store: RowStore::default(),
            memory,
        }
    }
}

impl PipeExec for FullSortExec {
    fn push(&mut self, rows: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        let row_bytes = size_of::<usize>() + self.order.width() * size_of::<SortKeyPart>();
        self.memory.grow(rows.len() * row_bytes)?;
        let keys = self.order.keys(&rows);
        (0..rows.len()).for_each(|row| keys.write(row, &mut self.key_parts));
        self.store.append(rows, &mut self.memory)?;
        Ok(RowDemand::More)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let parts = std::mem::take(&mut self.key_parts);
        let width = self.order.width();
        let key = |row: &usize| parts.get(row * width..(row + 1) * width);
        let mut order: Vec<usize> = (0..self.store.len()).collect();
        order.sort_by(|a, b| key(a).cmp(&key(b)));
        drop(parts);
        let order = order.get(self.output.offset..).unwrap_or(&[]);
        let store = std::mem::take(&mut self.store);
        store.emit(order, |rows, first| self.output.set_rank(rows, first, &[]), out)
    }
}
