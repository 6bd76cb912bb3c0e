//! `fields`: keeps the listed columns, in the listed order.

use crate::ast::pipes;
use crate::exec::RowBlock;

pub(super) fn apply(args: &pipes::FieldListPipe, rows: &mut RowBlock) {
    let mut columns: Vec<_> = std::mem::take(&mut rows.columns).into_iter().map(Some).collect();
    for pattern in &args.fields {
        for column in &mut columns {
            if column.as_ref().is_some_and(|column| pattern.matches(&column.name)) {
                rows.columns.extend(column.take());
            }
        }
    }
}
