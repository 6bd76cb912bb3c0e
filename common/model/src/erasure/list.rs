//! The identities that one erasure request covers, and their text format, which is used on disk, between nodes, and in
//! the file that an operator keeps.
//!
//! The first line is a JSON header. Each further line has a trace id, followed by a span unless whole traces are
//! erased.

use super::{ErasureTarget, ListedSpan};
use crate::ids::{TenantId, TraceId};
use crate::span::Span;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const BASIC_FORMAT: u32 = 1;
/// Some entries have the duration and the status of their span.
const FORMAT_WITH_ENDINGS: u32 = 2;

/// The traces or spans of one tenant to erase, and which part of them is erased.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ErasureList {
    tenant: TenantId,
    target: ErasureTarget,
    /// Each entry includes a span unless the target is whole traces.
    entries: BTreeSet<(TraceId, Option<ListedSpan>)>,
}

/// The effect of an erasure on a span.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ErasureVerdict {
    Unchanged,
    /// An attribute was removed from the span.
    Redacted,
    Erased,
}

/// An error in the text form of an erasure list.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid erasure list: line {line}: {reason}")]
pub struct InvalidErasureList {
    line: usize,
    reason: String,
}

#[derive(Serialize, Deserialize)]
struct ErasureListHeader {
    format: u32,
    tenant: String,
    #[serde(flatten)]
    target: ErasureTarget,
    /// Number of entries, to detect a truncated file.
    entries: usize,
    /// Only in a list that is submitted, for its record. Releases before 0.7.0 ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

impl ErasureList {
    /// Creates an empty list.
    pub fn new(tenant: TenantId, target: ErasureTarget) -> Self {
        Self {
            tenant,
            target,
            entries: BTreeSet::new(),
        }
    }

    pub fn tenant(&self) -> TenantId {
        self.tenant
    }

    pub fn target(&self) -> &ErasureTarget {
        &self.target
    }

    /// Returns the number of entries: traces if whole traces are erased, otherwise spans.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds a span, or its trace if whole traces are erased.
    pub fn add(&mut self, trace: TraceId, span: ListedSpan) {
        self.entries.insert((trace, self.lists_spans().then_some(span)));
    }

    /// Adds the entries of `other`, which must have the same tenant and target.
    pub fn extend(&mut self, other: &Self) {
        self.entries.extend(&other.entries);
    }

    /// Creates a list of whole traces.
    pub fn from_traces(tenant: TenantId, traces: impl IntoIterator<Item = TraceId>) -> Self {
        Self {
            entries: traces.into_iter().map(|trace| (trace, None)).collect(),
            ..Self::new(tenant, ErasureTarget::Traces)
        }
    }

    /// True if the list needs a format that releases before 0.8.0 cannot read.
    pub fn has_endings(&self) -> bool {
        let mut spans = self.entries.iter().filter_map(|(_, span)| span.as_ref());
        spans.any(ListedSpan::has_ending)
    }

    fn lists_spans(&self) -> bool {
        self.target != ErasureTarget::Traces
    }

    /// Returns the distinct trace ids in the list, in ascending order.
    pub fn traces(&self) -> Vec<TraceId> {
        let mut traces: Vec<TraceId> = self.entries.iter().map(|(trace, _)| *trace).collect();
        traces.dedup();
        traces
    }

    /// Applies the list to a tenant's span: removes an erased attribute and returns the verdict.
    pub fn apply(&self, tenant: TenantId, span: &mut Span) -> ErasureVerdict {
        if tenant != self.tenant || !self.contains(span) {
            return ErasureVerdict::Unchanged;
        }
        match &self.target {
            ErasureTarget::Traces | ErasureTarget::Spans => ErasureVerdict::Erased,
            ErasureTarget::Attribute { level, key } if level.strip(span, key) => ErasureVerdict::Redacted,
            ErasureTarget::Attribute { .. } => ErasureVerdict::Unchanged,
        }
    }

    fn contains(&self, span: &Span) -> bool {
        let trace = span.trace_id;
        if !self.lists_spans() {
            return self.entries.contains(&(trace, None));
        }
        let record = ListedSpan::from_span(span).with_ending(span.ending());
        // Entries with the same span id are adjacent to the position where this record would be inserted.
        let has_id = |(entry_trace, listed): &&(TraceId, Option<ListedSpan>)| {
            *entry_trace == trace && listed.is_some_and(|listed| listed.id == record.id)
        };
        let before = self.entries.range(..(trace, Some(record))).rev().take_while(has_id);
        let after = self.entries.range((trace, Some(record))..).take_while(has_id);
        let mut listed = after.chain(before).filter_map(|(_, listed)| listed.as_ref());
        listed.any(|listed| listed.is_same_span(&record))
    }

    /// Splits the list into lists of at most `max_entries` entries.
    pub fn split(&self, max_entries: usize) -> Vec<Self> {
        let entries: Vec<_> = self.entries.iter().copied().collect();
        let part = |entries: &[_]| Self {
            entries: entries.iter().copied().collect(),
            ..Self::new(self.tenant, self.target.clone())
        };
        entries.chunks(max_entries.max(1)).map(part).collect()
    }

    /// Encodes the list as text. Equal lists produce identical text.
    pub fn to_text(&self) -> String {
        self.to_text_with_reason(None)
    }

    /// Like [`Self::to_text`], with the reason for the record of the request that submits the list.
    pub fn to_text_with_reason(&self, reason: Option<&str>) -> String {
        let header = ErasureListHeader {
            format: if self.has_endings() {
                FORMAT_WITH_ENDINGS
            } else {
                BASIC_FORMAT
            },
            tenant: self.tenant.to_string(),
            target: self.target.clone(),
            entries: self.len(),
            reason: reason.map(str::to_owned),
        };
        let mut text = serde_json::to_string(&header).unwrap_or_default();
        for entry in self.entry_texts() {
            text.push('\n');
            text.push_str(&entry);
        }
        text.push('\n');
        text
    }

    /// Returns the reason that [`Self::to_text_with_reason`] has written.
    pub fn parse_reason(text: &[u8]) -> Option<String> {
        let header = text.split(|byte| *byte == b'\n').next()?;
        serde_json::from_slice::<ErasureListHeader>(header).ok()?.reason
    }

    /// Encodes only the entries, separated by commas, for a command line.
    pub fn to_ids(&self) -> String {
        Vec::from_iter(self.entry_texts()).join(",")
    }

    /// Parses the output of [`Self::to_ids`]. Returns `None` if an entry is invalid or does not fit `target`.
    pub fn from_ids(tenant: TenantId, target: ErasureTarget, ids: &str) -> Option<Self> {
        let mut list = Self::new(tenant, target);
        for entry in ids.split(',') {
            let entry = list.parse_entry(entry)?;
            list.entries.insert(entry);
        }
        Some(list)
    }

    fn entry_texts(&self) -> impl Iterator<Item = String> {
        self.entries.iter().map(|(trace, span)| match span {
            Some(span) => format!("{trace} {span}"),
            None => trace.to_string(),
        })
    }

    /// Parses the output of [`Self::to_text`].
    ///
    /// # Errors
    /// If the text is not a valid list. The error includes the line number.
    pub fn parse(text: &[u8]) -> Result<Self, InvalidErasureList> {
        let invalid = |line, reason: &dyn std::fmt::Display| InvalidErasureList {
            line,
            reason: reason.to_string(),
        };
        let mut lines = std::str::from_utf8(text).map_err(|error| invalid(1, &error))?.lines();
        let header: ErasureListHeader =
            serde_json::from_str(lines.next().unwrap_or_default()).map_err(|error| invalid(1, &error))?;
        if ![BASIC_FORMAT, FORMAT_WITH_ENDINGS].contains(&header.format) {
            let reason = format!(
                "the list has format {}, but this release supports only up to {FORMAT_WITH_ENDINGS}",
                header.format
            );
            return Err(invalid(1, &reason));
        }
        let tenant = header.tenant.parse().map_err(|error| invalid(1, &error))?;
        let mut list = Self::new(tenant, header.target);
        for (line, number) in lines.zip(2..) {
            let entry = list.parse_entry(line);
            list.entries
                .insert(entry.ok_or_else(|| invalid(number, &"expected an entry"))?);
        }
        if list.len() != header.entries {
            let reason = format!(
                "the header declares {} entries, but the list has {}",
                header.entries,
                list.len()
            );
            return Err(invalid(1, &reason));
        }
        Ok(list)
    }

    fn parse_entry(&self, line: &str) -> Option<(TraceId, Option<ListedSpan>)> {
        // Require all 32 digits, because a truncated line would identify a different trace.
        let (trace, rest) = line.split_at_checked(32)?;
        let span = match self.lists_spans() {
            true => Some(ListedSpan::parse(rest.strip_prefix(' ')?)?),
            false if rest.is_empty() => None,
            false => return None,
        };
        Some((trace.parse().ok()?, span))
    }
}

/// Returns the SHA-256 hash of `bytes` in hexadecimal.
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA256, bytes))
}
