//! `field_names`: returns each field name with the number of rows that have a value for it.

use std::collections::BTreeMap;

use crate::ast::pipes::NamedResultPipe;
use crate::exec::{ArcStr, ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink, RowDemand};

pub(super) struct FieldNamesExec {
    args: NamedResultPipe,
    hits: BTreeMap<ArcStr, u64>,
    memory: MemoryReservation,
}

impl FieldNamesExec {
    pub(super) fn new(args: &NamedResultPipe, memory: MemoryReservation) -> Self {
        Self {
            args: args.clone(),
            hits: BTreeMap::new(),
            memory,
        }
    }
}

impl PipeExec for FieldNamesExec {
    fn push(&mut self, rows: RowBlock, _: &mut RowBlockSink<'_>) -> Result<RowDemand, ExecError> {
        for column in &rows.columns {
            let non_empty = column.values.iter().enumerate().filter(|(_, value)| !value.is_empty());
            let count: u64 = non_empty.map(|(row, _)| u64::from(rows.weight(row))).sum();
            match self.hits.get_mut(&column.name) {
                Some(hits) => *hits += count,
                None if count > 0 => {
                    self.memory.grow(column.name.len() + 64)?;
                    self.hits.insert(column.name.clone(), count);
                }
                None => {}
            }
        }
        Ok(RowDemand::More)
    }

    fn finish(&mut self, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        let mut rows = RowBlock::new(self.hits.len());
        rows.set(&self.args.result, self.hits.keys().cloned().collect());
        rows.set(
            self.args.hits_field(),
            self.hits.values().map(|hits| ArcStr::from(hits.to_string())).collect(),
        );
        out(rows).map(drop)
    }
}
