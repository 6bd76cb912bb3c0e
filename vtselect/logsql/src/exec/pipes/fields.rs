//! `fields`: keeps the listed columns, in the listed order.

use super::BlockTransform;
use crate::ast::{FieldPattern, pipes};
use crate::exec::RowBlock;

pub(super) struct KeepFieldsExec {
    fields: Vec<FieldPattern>,
}

impl KeepFieldsExec {
    pub(super) fn new(args: &pipes::FieldListPipe) -> Self {
        let fields = args.fields.clone();
        Self { fields }
    }
}

impl BlockTransform for KeepFieldsExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let mut columns: Vec<_> = std::mem::take(&mut rows.columns).into_iter().map(Some).collect();
        for pattern in &self.fields {
            for column in &mut columns {
                if column.as_ref().is_some_and(|column| pattern.matches(&column.name)) {
                    rows.columns.extend(column.take());
                }
            }
        }
    }
}
