//! `pack_json`, `pack_logfmt`: serialize the fields of a row into one string.

use std::collections::HashSet;

use crate::ast::{FieldPattern, pipes};
use crate::exec::groups::ColumnSlice;
use crate::exec::{RowBlock, json, logfmt};

#[derive(Clone, Copy)]
pub(super) enum PackFormat {
    Json,
    Logfmt,
}

/// A field that is packed.
struct PackedField<'r> {
    name: &'r str,
    values: ColumnSlice<'r>,
    /// True if the pipe lists the whole name. logfmt then includes the field even if it is empty.
    is_listed: bool,
}

pub(super) fn apply(args: &pipes::PackPipe, format: PackFormat, rows: &mut RowBlock) {
    let all = [FieldPattern::all()];
    let patterns = if args.fields.is_empty() {
        all.as_slice()
    } else {
        args.fields.as_slice()
    };
    let packed = packed_fields(patterns, rows);
    let pack = |row: usize| {
        let fields = packed.iter().filter_map(|field| {
            let value = field.values.get(row);
            (field.is_listed || !value.is_empty()).then_some((field.name, value))
        });
        match format {
            PackFormat::Json => json::encode_object(fields),
            PackFormat::Logfmt => logfmt::write(fields),
        }
    };
    let values = (0..rows.len()).map(|row| pack(row).into()).collect();
    rows.set(&args.result, values);
}

/// Returns each selected field once, in the order of the patterns.
fn packed_fields<'r>(patterns: &'r [FieldPattern], rows: &'r RowBlock) -> Vec<PackedField<'r>> {
    let mut seen = HashSet::new();
    let mut fields = Vec::new();
    for pattern in patterns {
        let is_listed = pattern.prefix().is_none();
        let names: Vec<&str> = if is_listed {
            vec![pattern.as_str()]
        } else {
            let names = rows.columns.iter().map(|column| &*column.name);
            names.filter(|name| pattern.matches(name)).collect()
        };
        for name in names.into_iter().filter(|name| seen.insert(*name)) {
            fields.push(PackedField {
                name,
                values: ColumnSlice::for_field(rows, name),
                is_listed,
            });
        }
    }
    fields
}
