//! `coalesce`: selects the first non-empty value.

use super::BlockTransform;
use crate::ast::{FieldPattern, pipes};
use crate::exec::{ArcStr, RowBlock};

pub(super) struct CoalesceExec {
    fields: Vec<FieldPattern>,
    default: ArcStr,
    result: String,
}

impl CoalesceExec {
    pub(super) fn new(args: &pipes::CoalescePipe) -> Self {
        Self {
            fields: args.fields.clone(),
            default: args.default.as_str().into(),
            result: args.result.clone(),
        }
    }
}

impl BlockTransform for CoalesceExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let mut values = vec![ArcStr::default(); rows.len()];
        for pattern in &self.fields {
            let mut columns: Vec<_> = rows
                .columns
                .iter()
                .filter(|column| pattern.matches(&column.name))
                .collect();
            columns.sort_unstable_by_key(|column| &column.name);
            for column in columns {
                for (value, candidate) in values
                    .iter_mut()
                    .zip(&column.values)
                    .filter(|(value, _)| value.is_empty())
                {
                    *value = candidate.clone();
                }
            }
        }
        for value in values.iter_mut().filter(|value| value.is_empty()) {
            *value = self.default.clone();
        }
        rows.set(&self.result, values);
    }
}
