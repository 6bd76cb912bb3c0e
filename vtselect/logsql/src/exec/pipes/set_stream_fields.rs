//! `set_stream_fields`: builds `_stream` from the given fields, and clears `_stream_id`.

use super::PipeCondition;
use super::overwrite::RowFieldWriter;
use crate::ast::pipes::{self, OverwriteMode};
use crate::exec::{ArcStr, RowBlock};
use crate::fields::{STREAM, STREAM_ID, stream_text};

pub(super) fn apply(args: &pipes::SetStreamFieldsPipe, condition: &PipeCondition, rows: &mut RowBlock) {
    let mask = condition.mask(rows);
    let stream_of = |row: usize| {
        let fields = rows.pairs(row).map(|(name, value)| (&**name, &**value));
        let mut labels: Vec<(&str, &str)> = fields
            .filter(|(name, _)| args.fields.iter().any(|pattern| pattern.matches(name)))
            .collect();
        labels.sort_unstable();
        ArcStr::from(stream_text(labels))
    };
    let selected = (0..rows.len()).filter(|row| mask.contains(*row));
    let streams: Vec<(usize, ArcStr)> = selected.map(|row| (row, stream_of(row))).collect();
    let mut writer = RowFieldWriter::new(rows, OverwriteMode::Always);
    for (row, stream) in streams {
        writer.set(row, STREAM, stream);
        writer.set(row, STREAM_ID, ArcStr::default());
    }
}
