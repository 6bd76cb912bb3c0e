//! `unpack_json`, `unpack_logfmt`, `unpack_syslog`: parse a string and add its fields to the row.

use super::overwrite::RowFieldWriter;
use super::{PipeCondition, block};
use crate::ast::{FieldPattern, pipes};
use crate::exec::syslog::{self, SyslogClock};
use crate::exec::{ArcStr, PipeExec, RowBlock, json, logfmt};

/// The format of the source string.
#[derive(Clone, Copy)]
pub(super) enum UnpackFormat {
    Json,
    Logfmt,
    Syslog(SyslogClock),
}

pub(super) fn new(args: &pipes::UnpackPipe, format: UnpackFormat, condition: PipeCondition) -> Box<dyn PipeExec> {
    block(args, move |args, rows| apply(args, format, &condition, rows))
}

/// `now` is in Unix nanoseconds.
pub(super) fn new_syslog(args: &pipes::UnpackSyslogPipe, condition: PipeCondition, now: i64) -> Box<dyn PipeExec> {
    let overwrite = if args.keep_original_fields {
        pipes::OverwriteMode::KeepOriginal
    } else {
        pipes::OverwriteMode::Always
    };
    let unpack = pipes::UnpackPipe {
        condition: None,
        from: args.from.clone(),
        fields: Vec::new(),
        preserve_keys: Vec::new(),
        result_prefix: args.result_prefix.clone(),
        overwrite,
    };
    let offset = args.offset.as_ref().map_or(0, |(offset, _)| *offset);
    new(&unpack, UnpackFormat::Syslog(SyslogClock { now, offset }), condition)
}

/// Parses `text` and returns the requested fields under their output names.
fn parse_fields(args: &pipes::UnpackPipe, format: UnpackFormat, text: &str) -> Vec<(ArcStr, ArcStr)> {
    let found = match format {
        UnpackFormat::Json if !json::begins_with(text, '{') => return Vec::new(),
        UnpackFormat::Json => json::object_fields(text, &args.preserve_keys).unwrap_or_default(),
        UnpackFormat::Logfmt => logfmt::parse(text),
        UnpackFormat::Syslog(clock) => syslog::parse(text, clock),
    };
    let fields = &args.fields;
    let missing = fields
        .iter()
        .map(FieldPattern::as_str)
        .filter(|name| !name.ends_with('*') && found.iter().all(|(other, _)| other != name))
        .map(|name| (name, ""));
    let requested = found
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .filter(|(name, _)| fields.is_empty() || fields.iter().any(|pattern| pattern.matches(name)));
    let prefix = args.result_prefix.as_str();
    requested
        .chain(missing)
        .map(|(name, value)| (format!("{prefix}{name}").into(), value.into()))
        .collect()
}

fn apply(args: &pipes::UnpackPipe, format: UnpackFormat, condition: &PipeCondition, rows: &mut RowBlock) {
    let source = match rows.column(&args.from) {
        Some(column) => column.values.clone(),
        None => vec![ArcStr::default(); rows.len()],
    };
    let mask = condition.mask(rows);
    let mut writer = RowFieldWriter::new(rows, args.overwrite);
    let mut last: Option<(ArcStr, Vec<(ArcStr, ArcStr)>)> = None;
    for (row, text) in source.into_iter().enumerate().filter(|(row, _)| mask.contains(*row)) {
        if last.as_ref().is_none_or(|(seen, _)| *seen != text) {
            let fields = parse_fields(args, format, &text);
            last = Some((text, fields));
        }
        for (name, value) in last.iter().flat_map(|(_, fields)| fields) {
            writer.set(row, name, value.clone());
        }
    }
}
