//! `time_add`: shifts timestamps by a duration. Other values are unchanged.

use std::borrow::Cow;

use super::BlockTransform;
use super::condition::ConditionMask;
use super::per_block::update_column;
use crate::ast::pipes;
use crate::exec::RowBlock;
use crate::value::{format_rfc3339, parse_rfc3339};

pub(super) struct TimeAddExec(pipes::TimeAddPipe);

impl TimeAddExec {
    pub(super) fn new(args: &pipes::TimeAddPipe) -> Self {
        Self(args.clone())
    }
}

impl BlockTransform for TimeAddExec {
    fn apply(&mut self, rows: &mut RowBlock) {
        let duration = self.0.duration;
        update_column(rows, &self.0.field, &ConditionMask::All, |value| {
            match parse_rfc3339(value) {
                Some(ns) => Cow::Owned(format_rfc3339(ns.saturating_add(duration))),
                None => Cow::Borrowed(value),
            }
        });
    }
}
