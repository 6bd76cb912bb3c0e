//! Responses about erasure counts and erasure requests, and their human-readable form.

use serde::Deserialize;
use std::fmt::{self, Display};

/// Kind and amount of the data to erase.
#[derive(Deserialize)]
pub(super) struct ErasureTotals {
    what: String,
    key: Option<String>,
    level: Option<String>,
    pub(super) count: u64,
    traces: u64,
    spans: u64,
    first_day: Option<String>,
    last_day: Option<String>,
}

#[derive(Deserialize)]
struct AffectedSnapshot {
    node: String,
    name: String,
}

#[derive(Deserialize)]
pub(super) struct ErasureCountReply {
    #[serde(flatten)]
    pub(super) numbers: ErasureTotals,
    pub(super) list: String,
    examples: Vec<String>,
    away: Vec<String>,
    snapshots: Vec<AffectedSnapshot>,
    bucket: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct ErasureRequestStatus {
    pub(super) number: u64,
    state: String,
    doors: String,
    user: Option<String>,
    ordered_at: String,
    reason: String,
    #[serde(flatten)]
    pub(super) numbers: ErasureTotals,
    pub(super) nodes: Vec<NodeErasureProgress>,
    snapshots: Vec<AffectedSnapshot>,
}

#[derive(Deserialize)]
pub(super) struct NodeErasureProgress {
    node: String,
    state: String,
    blocks_done: u64,
    blocks: u64,
    pub(super) error: Option<String>,
    #[serde(default)]
    needs_takeover: bool,
}

#[derive(Deserialize)]
pub(super) struct ErasureRequestsReply {
    pub(super) orders: Vec<ErasureRequestStatus>,
}

fn pluralize(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

impl Display for ErasureTotals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let traces = pluralize(self.traces, "trace");
        let spans = pluralize(self.spans, "span");
        match (&self.key, &self.level) {
            (Some(key), Some(level)) => write!(f, "the {level} attribute {key:?} of {spans} in {traces}")?,
            _ if self.what == "traces" => write!(f, "{traces} with {spans}")?,
            _ => write!(f, "{spans} of {traces}")?,
        }
        match (&self.first_day, &self.last_day) {
            (Some(first), Some(last)) if first != last => write!(f, ", from {first} to {last}"),
            (Some(day), _) => write!(f, ", on {day}"),
            _ => Ok(()),
        }
    }
}

fn write_snapshots(f: &mut fmt::Formatter<'_>, snapshots: &[AffectedSnapshot]) -> fmt::Result {
    if !snapshots.is_empty() {
        writeln!(
            f,
            "These snapshots may contain the data. Neither they nor their copies are changed:"
        )?;
    }
    snapshots
        .iter()
        .try_for_each(|snapshot| writeln!(f, "  {} on {}", snapshot.name, snapshot.node))
}

impl Display for ErasureCountReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.numbers.count == 0 {
            return writeln!(f, "No stored data matches.");
        }
        writeln!(f, "Found {}. Example traces:", self.numbers)?;
        self.examples.iter().try_for_each(|id| writeln!(f, "  {id}"))?;
        for node in &self.away {
            writeln!(
                f,
                "{node} is down. It will erase the data when it returns, before it serves queries."
            )?;
        }
        if let Some(bucket) = &self.bucket {
            writeln!(
                f,
                "Some of the data is in the bucket {bucket}. The affected objects are rewritten, and the old ones are deleted. If the \
                 bucket has versioning, soft delete, object lock or replication, it keeps the old objects, and vt cannot detect \
                 that. After a restore, they remain until you run `vtctl bucket take-over`."
            )?;
        }
        write_snapshots(f, &self.snapshots)
    }
}

impl ErasureRequestStatus {
    pub(super) fn is_done(&self) -> bool {
        self.state == "done"
    }

    /// True if all responding nodes have erased what they can, and the rest requires `vtctl bucket take-over`.
    pub(super) fn needs_takeover(&self) -> bool {
        let mut erasing = self.nodes.iter().filter(|node| node.state == "erasing").peekable();
        erasing.peek().is_some() && erasing.all(|node| node.needs_takeover)
    }

    /// Returns a one-line summary.
    pub(super) fn summary(&self) -> String {
        let by = self
            .user
            .as_ref()
            .map(|user| format!(" by {user:?}"))
            .unwrap_or_default();
        let reason = if self.reason.is_empty() {
            String::new()
        } else {
            format!(" ({:?})", self.reason)
        };
        let down = self.nodes.iter().filter(|node| node.state == "away");
        let down: Vec<&str> = down.map(|node| node.node.as_str()).collect();
        let state = match self.doors.as_str() {
            "closed" if self.is_done() && !down.is_empty() => format!("done, except on {}", down.join(", ")),
            "closed" if self.needs_takeover() => "incomplete until `vtctl bucket take-over`".to_owned(),
            "closed" => self.state.clone(),
            ended => format!("done, {ended}"),
        };
        let number = self.number;
        let requested_at = &self.ordered_at;
        let numbers = &self.numbers;
        format!("Request {number}, {requested_at}{by}{reason}: {numbers}: {state}")
    }
}

impl Display for ErasureRequestStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary())?;
        self.nodes.iter().try_for_each(|node| writeln!(f, "  {node}"))?;
        write_snapshots(f, &self.snapshots)
    }
}

impl Display for NodeErasureProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.node, self.state)?;
        match self.state.as_str() {
            "erasing" if self.blocks > 0 => write!(f, ", {} of {}", self.blocks_done, pluralize(self.blocks, "block"))?,
            "away" => write!(f, "; it will erase the data when it returns, before it serves queries")?,
            _ => {}
        }
        self.error.iter().try_for_each(|error| write!(f, " ({error})"))
    }
}
