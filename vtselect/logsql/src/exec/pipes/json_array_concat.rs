//! `json_array_concat`: joins the items of a JSON array into one string.

use super::per_block::derive_column;
use crate::ast::pipes;
use crate::exec::{RowBlock, json};

pub(super) fn apply(args: &pipes::JsonArrayConcatPipe, rows: &mut RowBlock) {
    derive_column(rows, &args.from, &args.result, |value| {
        json::array_items(value).join(&args.delimiter).into()
    });
}
