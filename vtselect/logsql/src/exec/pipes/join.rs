//! `join`: a hash join that adds the fields of a subquery's rows to the input rows with the same key.

use crate::ast::pipes::{self, AddedRows};
use crate::exec::groups::{ColumnSlice, GroupKeyTable};
use crate::exec::row_store::RowStore;
use crate::exec::rows::{OUTPUT_BLOCK_ROWS, RowColumn};
use crate::exec::{ArcStr, ExecContext, ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct JoinExec {
    args: pipes::JoinPipe,
    context: ExecContext,
    memory: MemoryReservation,
    right: Option<JoinBuildSide>,
}

/// The right side of the join: the subquery's rows, indexed by join key.
struct JoinBuildSide {
    keys: GroupKeyTable,
    rows_by_key: Vec<Vec<usize>>,
    rows: RowStore,
}

/// An output row: the index of the input row, and that of the matching subquery row, if any.
type JoinedRowIndexes = (usize, Option<usize>);

impl JoinExec {
    pub(super) fn new(args: &pipes::JoinPipe, context: &ExecContext, memory: MemoryReservation) -> Self {
        Self {
            args: args.clone(),
            context: context.clone(),
            memory,
            right: None,
        }
    }

    /// Takes the cached right side, or executes the subquery on first use.
    fn take_or_build_right(&mut self) -> Result<JoinBuildSide, ExecError> {
        if let Some(right) = self.right.take() {
            return Ok(right);
        }
        let mut right = JoinBuildSide {
            keys: GroupKeyTable::new(self.args.by.len()),
            rows_by_key: Vec::new(),
            rows: RowStore::default(),
        };
        let by = &self.args.by;
        let memory = &mut self.memory;
        match &self.args.rows {
            AddedRows::Query(query) => self.context.subqueries.run(query, &mut |rows| {
                right.add(rows, by, memory)?;
                Ok(RowDemand::More)
            })?,
            AddedRows::Literal(rows) => right.add(RowBlock::from_pairs(rows), by, memory)?,
        }
        Ok(right)
    }

    fn build_output(&self, rows: &RowBlock, right: &JoinBuildSide, pairs: &[JoinedRowIndexes]) -> RowBlock {
        let mut joined = RowBlock::new(pairs.len());
        joined.set_weights_from(rows, pairs.iter().map(|(row, _)| *row));
        joined.columns = rows.columns.iter().map(|column| left_column(column, pairs)).collect();
        for column in right.rows.columns() {
            if !self.args.by.iter().any(|name| **name == *column.name) {
                add_right_column(&mut joined, &self.args.prefix, column, pairs);
            }
        }
        joined
    }
}

impl JoinBuildSide {
    fn add(&mut self, rows: RowBlock, by: &[String], memory: &mut MemoryReservation) -> Result<(), ExecError> {
        let columns = ColumnSlice::for_fields(&rows, by);
        for row in 0..rows.len() {
            let (key, bytes) = self.keys.add(&columns, row);
            memory.grow(bytes + size_of::<usize>() + size_of::<Vec<usize>>())?;
            match self.rows_by_key.get_mut(key) {
                Some(rows) => rows.push(self.rows.len() + row),
                None => self.rows_by_key.push(vec![self.rows.len() + row]),
            }
        }
        self.rows.append(rows, memory)
    }

    /// Returns the rows that have the same join key as the given input row.
    fn matching_rows(&self, columns: &[ColumnSlice<'_>], row: usize) -> &[usize] {
        let key = self.keys.find(columns, row);
        key.and_then(|key| self.rows_by_key.get(key)).map_or(&[], Vec::as_slice)
    }
}

fn left_column(column: &RowColumn, pairs: &[JoinedRowIndexes]) -> RowColumn {
    let values = pairs
        .iter()
        .map(|(row, _)| column.values.get(*row).cloned().unwrap_or_default());
    RowColumn {
        name: column.name.clone(),
        values: values.collect(),
    }
}

/// Adds a column of the right side. Non-empty values of the input row are not overwritten.
fn add_right_column(joined: &mut RowBlock, prefix: &str, column: &RowColumn, pairs: &[JoinedRowIndexes]) {
    let targets = &mut joined.column_mut(&format!("{prefix}{}", column.name)).values;
    for (target, (_, right_row)) in targets.iter_mut().zip(pairs).filter(|(target, _)| target.is_empty()) {
        if let Some(value) = right_row.and_then(|right_row| column.values.get(right_row)) {
            *target = ArcStr::clone(value);
        }
    }
}

impl PipeExec for JoinExec {
    fn push(&mut self, rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        let right = self.take_or_build_right()?;
        let columns = ColumnSlice::for_fields(&rows, &self.args.by);
        let mut pairs: Vec<JoinedRowIndexes> = Vec::new();
        let mut demand = RowDemand::More;
        for row in 0..rows.len() {
            let right_rows = right.matching_rows(&columns, row);
            if right_rows.is_empty() && !self.args.inner {
                pairs.push((row, None));
            }
            for right_row in right_rows {
                pairs.push((row, Some(*right_row)));
                if pairs.len() >= OUTPUT_BLOCK_ROWS && demand == RowDemand::More {
                    self.memory.check_and_yield()?;
                    demand = out(self.build_output(&rows, &right, &pairs))?;
                    pairs.clear();
                }
                if demand == RowDemand::Enough {
                    return Ok(demand);
                }
            }
        }
        demand = out(self.build_output(&rows, &right, &pairs))?;
        self.right = Some(right);
        Ok(demand)
    }
}
