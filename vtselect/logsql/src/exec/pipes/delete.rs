//! `delete`: removes columns.

use crate::ast::pipes;
use crate::exec::RowBlock;

pub(super) fn apply(args: &pipes::FieldListPipe, rows: &mut RowBlock) {
    rows.columns.retain(|column| !args.matches(&column.name));
}
