//! `json_array_len`: returns the length of a JSON array, or 0 for any other value.

use super::BlockTransform;
use super::per_block::derive_column;
use crate::ast::pipes::FieldFunctionPipe;
use crate::exec::{RowBlock, json};

pub(super) struct JsonArrayLenExec(FieldFunctionPipe);

impl JsonArrayLenExec {
    pub(super) fn new(args: &FieldFunctionPipe) -> Self {
        Self(args.clone())
    }
}

impl BlockTransform for JsonArrayLenExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        derive_column(rows, &self.0.field, &self.0.result, |value| {
            json::array_items(value).len().to_string().into()
        });
    }
}
