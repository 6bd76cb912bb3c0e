//! `time_add`: shifts timestamps by a duration. Other values are unchanged.

use std::borrow::Cow;

use super::condition::ConditionMask;
use super::per_block::update_column;
use crate::ast::pipes;
use crate::exec::RowBlock;
use crate::value::{format_rfc3339, parse_rfc3339};

pub(super) fn apply(args: &pipes::TimeAddPipe, rows: &mut RowBlock) {
    update_column(rows, &args.field, &ConditionMask::All, |value| {
        match parse_rfc3339(value) {
            Some(ns) => Cow::Owned(format_rfc3339(ns.saturating_add(args.duration))),
            None => Cow::Borrowed(value),
        }
    });
}
