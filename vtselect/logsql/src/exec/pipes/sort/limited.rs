//! Sorting with a limit: a top-K heap per partition.

use std::collections::BinaryHeap;

use super::SortOutputOptions;
use super::key::{RowSortSpec, SortKeyPart};
use crate::exec::groups::{ColumnSlice, GroupKeyTable};
use crate::exec::row_store::RowStore;
use crate::exec::{ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};

/// Buffers the first `offset + limit` rows of each partition.
pub(super) struct LimitedSortExec {
    order: RowSortSpec,
    output: SortOutputOptions,
    partition_by: Vec<String>,
    partitions: GroupKeyTable,
    top_rows: PartitionedTopRows,
}

/// The rows that can still be in the result.
struct PartitionedTopRows {
    /// Maximum number of rows per partition.
    max_rows: usize,
    heaps: Vec<BinaryHeap<SortHeapEntry>>,
    store: RowStore,
    next_sequence: u64,
    memory: MemoryReservation,
}

/// A buffered row. The greatest entry is evicted first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SortHeapEntry {
    key: Box<[SortKeyPart]>,
    sequence: u64,
    slot: usize,
}

/// A row of an input block, with the indexes of the block's columns in the row store.
struct SortCandidate<'r> {
    rows: &'r RowBlock,
    column_indexes: &'r [usize],
    row: usize,
}

impl LimitedSortExec {
    pub(super) fn new(
        order: RowSortSpec,
        output: SortOutputOptions,
        limit: usize,
        partition_by: &[String],
        memory: MemoryReservation,
    ) -> Self {
        Self {
            order,
            partition_by: partition_by.to_vec(),
            partitions: GroupKeyTable::new(partition_by.len()),
            top_rows: PartitionedTopRows {
                max_rows: output.offset.saturating_add(limit),
                heaps: Vec::new(),
                store: RowStore::default(),
                next_sequence: 0,
                memory,
            },
            output,
        }
    }

    /// Returns the output rows, partition by partition, and the start position of each partition.
    fn take_sorted(&mut self) -> (Vec<usize>, Vec<usize>) {
        let mut slots = Vec::new();
        let mut starts = Vec::new();
        for partition in self.partitions.in_partition_order() {
            let heap = self.top_rows.heaps.get_mut(partition).map(std::mem::take);
            let entries = heap.unwrap_or_default().into_sorted_vec();
            starts.push(slots.len());
            slots.extend(entries.into_iter().skip(self.output.offset).map(|entry| entry.slot));
        }
        (slots, starts)
    }
}

impl PartitionedTopRows {
    fn add_partition(&mut self, bytes: usize) -> Result<(), ExecError> {
        self.heaps.push(BinaryHeap::new());
        self.memory.grow(bytes + size_of::<BinaryHeap<SortHeapEntry>>())
    }

    /// Buffers the row if it is among the first rows of its partition. In that case `key` is drained.
    fn offer(
        &mut self,
        partition: usize,
        key: &mut Vec<SortKeyPart>,
        candidate: &SortCandidate<'_>,
    ) -> Result<(), ExecError> {
        let Some(heap) = self.heaps.get_mut(partition) else {
            return Ok(());
        };
        let evicted_slot = if heap.len() < self.max_rows {
            self.memory
                .grow(size_of::<SortHeapEntry>() + key.len() * size_of::<SortKeyPart>())?;
            None
        } else {
            // On a tie, the earlier row wins.
            match heap.peek() {
                Some(worst) if **key < *worst.key => heap.pop().map(|worst| worst.slot),
                _ => return Ok(()),
            }
        };
        let SortCandidate {
            rows,
            column_indexes,
            row,
        } = candidate;
        heap.push(SortHeapEntry {
            key: key.drain(..).collect(),
            sequence: self.next_sequence,
            slot: self
                .store
                .put(evicted_slot, rows, *row, column_indexes, &mut self.memory)?,
        });
        self.next_sequence += 1;
        Ok(())
    }
}

impl PipeExec for LimitedSortExec {
    fn push(&mut self, rows: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        let Self {
            order,
            top_rows,
            partitions,
            ..
        } = self;
        let columns = ColumnSlice::for_fields(&rows, &self.partition_by);
        let column_indexes = top_rows.store.map_columns(&rows);
        let keys = order.keys(&rows);
        let mut key = Vec::with_capacity(order.width());
        for row in 0..rows.len() {
            let (partition, bytes) = partitions.add(&columns, row);
            if partition == top_rows.heaps.len() {
                top_rows.add_partition(bytes)?;
            }
            key.clear();
            keys.write(row, &mut key);
            let candidate = SortCandidate {
                rows: &rows,
                column_indexes: &column_indexes,
                row,
            };
            top_rows.offer(partition, &mut key, &candidate)?;
        }
        Ok(RowDemand::More)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let (slots, starts) = self.take_sorted();
        let store = std::mem::take(&mut self.top_rows.store);
        let set_rank = |rows: &mut RowBlock, first: usize| self.output.set_rank(rows, first, &starts);
        store.emit(&slots, set_rank, out)
    }
}
