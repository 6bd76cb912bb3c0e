//! The identities that one order names, and their form as text: on disks, between nodes, and in the file that an operator keeps.
//!
//! The first line is a header in JSON. Each further one has a trace id, and behind it a span unless whole traces go.

use super::{ListedSpan, Target};
use crate::ids::{TenantId, TraceId};
use crate::span::Span;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt::Write as _;

const FORMAT: u32 = 1;

/// Traces or spans of one tenant, and what of them goes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ErasureList {
    tenant: TenantId,
    target: Target,
    /// With a span unless the target is whole traces
    entries: BTreeSet<(TraceId, Option<ListedSpan>)>,
}

/// What becomes of a span.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Verdict {
    Stays,
    /// It has lost an attribute
    Changed,
    Goes,
}

/// Why a text is no list.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid erasure list: line {line}: {why}")]
pub struct BadList {
    line: usize,
    why: String,
}

#[derive(Serialize, Deserialize)]
struct Header {
    format: u32,
    tenant: String,
    #[serde(flatten)]
    target: Target,
    /// By it a file is noticed that was cut
    entries: usize,
}

impl ErasureList {
    /// An empty one.
    pub fn new(tenant: TenantId, target: Target) -> Self {
        Self {
            tenant,
            target,
            entries: BTreeSet::new(),
        }
    }

    pub fn tenant(&self) -> TenantId {
        self.tenant
    }

    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Its traces if these go whole, and else its spans.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Names a span, or its trace if traces go whole.
    pub fn add(&mut self, trace: TraceId, span: ListedSpan) {
        self.entries.insert((trace, self.names_spans().then_some(span)));
    }

    /// A list of whole traces.
    pub fn of_traces(tenant: TenantId, traces: impl IntoIterator<Item = TraceId>) -> Self {
        Self {
            entries: traces.into_iter().map(|trace| (trace, None)).collect(),
            ..Self::new(tenant, Target::Traces)
        }
    }

    fn names_spans(&self) -> bool {
        self.target != Target::Traces
    }

    /// The traces that it is about, each once, ascending.
    pub fn traces(&self) -> Vec<TraceId> {
        let mut traces: Vec<TraceId> = self.entries.iter().map(|(trace, _)| *trace).collect();
        traces.dedup();
        traces
    }

    /// Judges a span of a tenant, and takes out of it what has to go.
    pub fn judge(&self, tenant: TenantId, span: &mut Span) -> Verdict {
        if tenant != self.tenant || !self.names(span) {
            return Verdict::Stays;
        }
        match &self.target {
            Target::Traces | Target::Spans => Verdict::Goes,
            Target::Attribute { level, key } if level.strip(span, key) => Verdict::Changed,
            Target::Attribute { .. } => Verdict::Stays,
        }
    }

    fn names(&self, span: &Span) -> bool {
        let trace = span.trace_id;
        if !self.names_spans() {
            return self.entries.contains(&(trace, None));
        }
        let record = ListedSpan::of(span);
        // Those with its id lie around the place that it would have.
        let has_id = |(of, listed): &&(TraceId, Option<ListedSpan>)| {
            *of == trace && listed.is_some_and(|listed| listed.id == record.id)
        };
        let before = self.entries.range(..(trace, Some(record))).rev().take_while(has_id);
        let behind = self.entries.range((trace, Some(record))..).take_while(has_id);
        let mut listed = behind.chain(before).filter_map(|(_, listed)| listed.as_ref());
        listed.any(|listed| listed.is_same_span(&record))
    }

    /// The same in lists of at most so many entries.
    pub fn split(&self, most: usize) -> Vec<Self> {
        let entries: Vec<_> = self.entries.iter().copied().collect();
        let part = |entries: &[_]| Self {
            entries: entries.iter().copied().collect(),
            ..Self::new(self.tenant, self.target.clone())
        };
        entries.chunks(most.max(1)).map(part).collect()
    }

    /// Equal lists have equal texts.
    pub fn to_text(&self) -> String {
        let header = Header {
            format: FORMAT,
            tenant: self.tenant.to_string(),
            target: self.target.clone(),
            entries: self.len(),
        };
        let mut text = serde_json::to_string(&header).unwrap_or_default();
        for (trace, span) in &self.entries {
            // Writing to a text does not fail.
            let _ = match span {
                Some(span) => write!(text, "\n{trace} {span}"),
                None => write!(text, "\n{trace}"),
            };
        }
        text.push('\n');
        text
    }

    /// Reads [`Self::to_text`].
    ///
    /// # Errors
    /// Names the line.
    pub fn parse(text: &[u8]) -> Result<Self, BadList> {
        let bad = |line, why: &dyn std::fmt::Display| BadList {
            line,
            why: why.to_string(),
        };
        let mut lines = std::str::from_utf8(text).map_err(|error| bad(1, &error))?.lines();
        let header: Header = serde_json::from_str(lines.next().unwrap_or_default()).map_err(|error| bad(1, &error))?;
        if header.format != FORMAT {
            let why = format!(
                "the list has format {}, but this release supports format {FORMAT}",
                header.format
            );
            return Err(bad(1, &why));
        }
        let tenant = header.tenant.parse().map_err(|error| bad(1, &error))?;
        let mut list = Self::new(tenant, header.target);
        for (line, number) in lines.zip(2..) {
            let entry = list.entry_of(line);
            list.entries
                .insert(entry.ok_or_else(|| bad(number, &"expected an entry"))?);
        }
        if list.len() != header.entries {
            let why = format!(
                "the header declares {} entries, but the list has {}",
                header.entries,
                list.len()
            );
            return Err(bad(1, &why));
        }
        Ok(list)
    }

    fn entry_of(&self, line: &str) -> Option<(TraceId, Option<ListedSpan>)> {
        // All digits: a line that was cut would name another trace.
        let (trace, rest) = line.split_at_checked(32)?;
        let span = match self.names_spans() {
            true => Some(ListedSpan::parse(rest.strip_prefix(' ')?)?),
            false if rest.is_empty() => None,
            false => return None,
        };
        Some((trace.parse().ok()?, span))
    }
}

/// In hexadecimal digits.
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA256, bytes))
}
