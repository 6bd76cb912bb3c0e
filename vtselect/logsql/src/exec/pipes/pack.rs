//! `pack_json`, `pack_logfmt`: serialize the fields of a row into one string.

use crate::ast::pipes;
use crate::exec::rows::RowColumn;
use crate::exec::{RowBlock, json, logfmt};

#[derive(Clone, Copy)]
pub(super) enum PackFormat {
    Json,
    Logfmt,
}

pub(super) fn apply(args: &pipes::PackPipe, format: PackFormat, rows: &mut RowBlock) {
    let selects = |name: &str| args.fields.is_empty() || args.fields.iter().any(|pattern| pattern.matches(name));
    let columns: Vec<&RowColumn> = rows.columns.iter().filter(|column| selects(&column.name)).collect();
    let pack = |row: usize| {
        let fields = columns.iter().filter_map(|column| {
            let value = column.values.get(row)?;
            Some((&*column.name, &**value))
        });
        match format {
            PackFormat::Json => json::encode_object(fields),
            PackFormat::Logfmt => logfmt::write(fields),
        }
    };
    let values = (0..rows.len()).map(|row| pack(row).into()).collect();
    rows.set(&args.result, values);
}
