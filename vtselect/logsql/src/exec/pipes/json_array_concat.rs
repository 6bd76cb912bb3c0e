//! `json_array_concat`: joins the items of a JSON array into one string.

use super::BlockTransform;
use super::per_block::derive_column;
use crate::ast::pipes;
use crate::exec::{RowBlock, json};

pub(super) struct JsonArrayConcatExec(pipes::JsonArrayConcatPipe);

impl JsonArrayConcatExec {
    pub(super) fn new(args: &pipes::JsonArrayConcatPipe) -> Self {
        Self(args.clone())
    }
}

impl BlockTransform for JsonArrayConcatExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let args = &self.0;
        derive_column(rows, &args.from, &args.result, |value| {
            json::array_items(value).join(&args.delimiter).into()
        });
    }
}
