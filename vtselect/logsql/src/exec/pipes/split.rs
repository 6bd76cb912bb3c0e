//! `split`: splits a string into a JSON array.

use super::per_block::derive_column;
use crate::ast::pipes;
use crate::exec::{RowBlock, json};

pub(super) fn apply(args: &pipes::SplitPipe, rows: &mut RowBlock) {
    derive_column(rows, &args.from, &args.result, |value| {
        if args.separator.is_empty() {
            let char_bounds = value.char_indices().map(|(offset, c)| (offset, offset + c.len_utf8()));
            json::encode_array(char_bounds.filter_map(|(start, end)| value.get(start..end))).into()
        } else {
            json::encode_array(value.split(args.separator.as_str())).into()
        }
    });
}
