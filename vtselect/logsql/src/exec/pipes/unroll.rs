//! `unroll`: expands JSON arrays into one row per item. Several arrays are zipped.

use super::PipeCondition;
use crate::ast::pipes;
use crate::exec::rows::{OUTPUT_BLOCK_ROWS, RowColumn};
use crate::exec::{ArcStr, ExecError, PipeExec, RowBlock, RowBlockSink, RowDemand, json};

pub(super) struct UnrollExec {
    by: Vec<String>,
    condition: PipeCondition,
}

impl UnrollExec {
    pub(super) fn new(args: &pipes::UnrollPipe, condition: PipeCondition) -> Self {
        let by = args.by.clone();
        Self { by, condition }
    }

    /// Returns the items of each array in a row. A value that is not an array has no items.
    fn items(&self, rows: &RowBlock, row: usize) -> Vec<Vec<String>> {
        self.by
            .iter()
            .map(|name| json::array_items(rows.get(name, row)))
            .collect()
    }
}

/// Pending output rows: the source row of each, and its items if it was unrolled.
#[derive(Default)]
struct UnrolledRows {
    sources: Vec<usize>,
    items: Vec<Option<Vec<ArcStr>>>,
}

impl UnrolledRows {
    fn add(&mut self, row: usize, arrays: Vec<Vec<String>>) {
        let longest = arrays.iter().map(Vec::len).max().unwrap_or(0).max(1);
        let mut arrays: Vec<_> = arrays.into_iter().map(Vec::into_iter).collect();
        for _ in 0..longest {
            let items = arrays.iter_mut().map(|array| array.next().unwrap_or_default().into());
            self.items.push(Some(items.collect()));
            self.sources.push(row);
        }
    }

    fn into_rows(self, rows: &RowBlock, by: &[String]) -> RowBlock {
        let mut unrolled = RowBlock::new(self.sources.len());
        unrolled.set_weights_from(rows, self.sources.iter().copied());
        let gather = |column: &RowColumn| RowColumn {
            name: column.name.clone(),
            values: self
                .sources
                .iter()
                .map(|row| column.values.get(*row).cloned().unwrap_or_default())
                .collect(),
        };
        unrolled.columns = rows.columns.iter().map(gather).collect();
        for (i, name) in by.iter().enumerate() {
            let targets = unrolled.column_mut(name).values.iter_mut();
            for (value, items) in targets.zip(&self.items) {
                if let Some(item) = items.as_ref().and_then(|items| items.get(i)) {
                    *value = item.clone();
                }
            }
        }
        unrolled
    }
}

impl PipeExec for UnrollExec {
    fn push(&mut self, rows: RowBlock, out: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        let mask = self.condition.mask(&rows);
        let mut unrolled = UnrolledRows::default();
        for row in 0..rows.len() {
            if mask.contains(row) {
                unrolled.add(row, self.items(&rows, row));
            } else {
                unrolled.sources.push(row);
                unrolled.items.push(None);
            }
            if unrolled.sources.len() >= OUTPUT_BLOCK_ROWS
                && out(std::mem::take(&mut unrolled).into_rows(&rows, &self.by))? == RowDemand::Enough
            {
                return Ok(RowDemand::Enough);
            }
        }
        out(unrolled.into_rows(&rows, &self.by))
    }
}
