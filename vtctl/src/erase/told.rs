//! What a node says of counts and orders, in sentences.

use serde::Deserialize;
use std::fmt::{self, Display};

/// What goes.
#[derive(Deserialize)]
pub(super) struct Numbers {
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
struct Snapshot {
    node: String,
    name: String,
}

#[derive(Deserialize)]
pub(super) struct Counted {
    #[serde(flatten)]
    pub(super) numbers: Numbers,
    pub(super) list: String,
    examples: Vec<String>,
    away: Vec<String>,
    snapshots: Vec<Snapshot>,
    bucket: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Record {
    pub(super) number: u64,
    state: String,
    doors: String,
    user: Option<String>,
    ordered_at: String,
    reason: String,
    #[serde(flatten)]
    pub(super) numbers: Numbers,
    pub(super) nodes: Vec<Node>,
    snapshots: Vec<Snapshot>,
}

#[derive(Deserialize)]
pub(super) struct Node {
    node: String,
    state: String,
    blocks_done: u64,
    blocks: u64,
    pub(super) error: Option<String>,
    #[serde(default)]
    needs_takeover: bool,
}

#[derive(Deserialize)]
pub(super) struct Orders {
    pub(super) orders: Vec<Record>,
}

fn some(number: u64, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

impl Display for Numbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (traces, spans) = (some(self.traces, "trace"), some(self.spans, "span"));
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

fn write_snapshots(f: &mut fmt::Formatter<'_>, snapshots: &[Snapshot]) -> fmt::Result {
    if !snapshots.is_empty() {
        writeln!(
            f,
            "These snapshots may contain the data. Neither they nor their copies are changed:"
        )?;
    }
    snapshots
        .iter()
        .try_for_each(|of| writeln!(f, "  {} on {}", of.name, of.node))
}

impl Display for Counted {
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

impl Record {
    pub(super) fn is_done(&self) -> bool {
        self.state == "done"
    }

    /// True if all nodes that answer have done what they can, and wait for an operator.
    pub(super) fn needs_takeover(&self) -> bool {
        let mut erasing = self.nodes.iter().filter(|node| node.state == "erasing").peekable();
        erasing.peek().is_some() && erasing.all(|node| node.needs_takeover)
    }

    /// In one line.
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
        let away = self.nodes.iter().filter(|node| node.state == "away");
        let away: Vec<&str> = away.map(|node| node.node.as_str()).collect();
        let state = match self.doors.as_str() {
            "closed" if self.is_done() && !away.is_empty() => format!("done, except on {}", away.join(", ")),
            "closed" if self.needs_takeover() => "incomplete until `vtctl bucket take-over`".to_owned(),
            "closed" => self.state.clone(),
            ended => format!("done, {ended}"),
        };
        let (number, at, numbers) = (self.number, &self.ordered_at, &self.numbers);
        format!("Request {number}, {at}{by}{reason}: {numbers}: {state}")
    }
}

impl Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary())?;
        self.nodes.iter().try_for_each(|node| writeln!(f, "  {node}"))?;
        write_snapshots(f, &self.snapshots)
    }
}

impl Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.node, self.state)?;
        match self.state.as_str() {
            "erasing" if self.blocks > 0 => write!(f, ", {} of {}", self.blocks_done, some(self.blocks, "block"))?,
            "away" => write!(f, "; it will erase the data when it returns, before it serves queries")?,
            _ => {}
        }
        self.error.iter().try_for_each(|error| write!(f, " ({error})"))
    }
}
