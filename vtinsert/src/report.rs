//! What the sender of a request is told that was taken, though not all of it.

use crate::error::InsertError;
use crate::otlp::validate::Rejections;
use common::otlp::json::LeftOut;
use std::fmt;

/// What is missing of a request. Nothing, as a rule.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub(crate) struct Report {
    pub rejections: Rejections,
    /// Spans that were taken
    pub stored: u64,
    /// Parts of spans that are stored without them
    pub left_out: LeftOut,
    /// The service of the first span that something is missing of
    pub service: String,
    /// Of a request of logs, whose spans are carriers of events: the records that are no `gen_ai.*` events
    pub other_logs: Option<u64>,
    /// What the sender should know of its tenant's retention or quota
    pub warning: Option<String>,
}

impl Report {
    /// An error if spans were rejected and none was stored: for protocols that cannot tell of a part.
    pub(crate) fn unless_all_is_lost(self) -> Result<Self, InsertError> {
        match self.stored == 0 && self.rejections.total() > 0 {
            true => Err(InsertError::BadRequest(self.to_string())),
            false => Ok(self),
        }
    }

    /// Spans or log records that were not taken.
    pub(crate) fn rejected(&self) -> u64 {
        self.rejections.total() + self.other_logs.unwrap_or_default()
    }

    /// Whether there is nothing to tell.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_whole() && self.warning.is_none()
    }

    /// Whether all was stored as it was sent.
    pub(crate) fn is_whole(&self) -> bool {
        self.rejected() == 0 && self.left_out.is_empty()
    }

    fn write_rejected(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(others) = self.other_logs else {
            return write!(f, "{}", self.rejections);
        };
        self.rejections.write("gen_ai.* event", f)?;
        let separator = if self.rejections.total() > 0 { "; " } else { "" };
        match others {
            0 => Ok(()),
            _ => write!(
                f,
                "{separator}{others} of the log records: only gen_ai.* events are accepted"
            ),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = match self.rejected() {
            0 => "",
            _ => "; ",
        };
        self.write_rejected(f)?;
        if !self.left_out.is_empty() {
            write!(f, "{separator}left out: {}", self.left_out)?;
        }
        match &self.warning {
            Some(warning) if self.is_whole() => f.write_str(warning),
            Some(warning) => write!(f, "; {warning}"),
            None => Ok(()),
        }
    }
}
