//! Counts and orders in JSON.

use super::selection::{ListText, Selection};
use super::stores::{Node, Stores};
use common::cluster::{Erasure, ErasureStage, ErasureStep};
use common::date::Date;
use common::erasure::{Holder, Target};
use common::query::scalar::format_rfc3339;
use common::time::UnixNanos;
use serde::Serialize;
use std::collections::BTreeSet;

/// So many ids are shown of what was counted.
const EXAMPLES: usize = 10;

/// What goes, and how much of it.
#[derive(Serialize)]
struct Numbers {
    what: &'static str,
    key: Option<String>,
    level: Option<Holder>,
    /// What an order has to repeat
    count: u64,
    traces: u64,
    spans: u64,
    first_day: Option<String>,
    last_day: Option<String>,
}

#[derive(Serialize)]
struct Snapshot {
    node: String,
    name: String,
}

/// What an order would do.
#[derive(Serialize)]
pub(super) struct Counted {
    #[serde(flatten)]
    numbers: Numbers,
    examples: Vec<String>,
    list: String,
    away: Vec<String>,
    snapshots: Vec<Snapshot>,
    /// Its address, if some of the days are there: it may keep what is deleted
    #[serde(skip_serializing_if = "Option::is_none")]
    bucket: Option<String>,
}

/// The audit record of an order, and how far each node is.
#[derive(Serialize)]
pub(super) struct Record {
    number: u64,
    state: State,
    doors: &'static str,
    tenant: String,
    user: Option<String>,
    ordered_at: String,
    reason: String,
    #[serde(flatten)]
    numbers: Numbers,
    filter_sha256: String,
    nodes: Vec<NodeProgress>,
    snapshots: Vec<Snapshot>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum State {
    Erasing,
    Done,
    Away,
}

#[derive(Serialize)]
struct NodeProgress {
    node: String,
    state: State,
    blocks_done: u64,
    blocks: u64,
    error: Option<String>,
    /// It does not end before `vtctl bucket take-over`
    needs_takeover: bool,
}

impl Numbers {
    fn new(target: &Target, [count, traces, spans]: [u64; 3], days: &BTreeSet<u32>) -> Self {
        let (what, key, level) = match target {
            Target::Traces => ("traces", None, None),
            Target::Spans => ("spans", None, None),
            Target::Attribute { level, key } => ("attribute", Some(key.clone()), Some(*level)),
        };
        let day = |day: &u32| Date(*day).to_string();
        Self {
            what,
            key,
            level,
            count,
            traces,
            spans,
            first_day: days.first().map(day),
            last_day: days.last().map(day),
        }
    }
}

/// The snapshots that each node has made until some time of its own, in milliseconds since 1970.
fn snapshots(stores: &Stores, until: impl Fn(&Node) -> u64) -> Vec<Snapshot> {
    let mut all = Vec::new();
    for node in &stores.0 {
        let made = node.report().into_iter().flat_map(|report| &report.snapshots);
        all.extend(made.filter(|(_, at)| **at <= until(node)).map(|(name, _)| Snapshot {
            node: node.name.clone(),
            name: name.clone(),
        }));
    }
    all
}

/// The bucket that some of these days have gone to.
fn bucket(stores: &Stores, days: &BTreeSet<u32>) -> Option<String> {
    let (oldest, reports) = (days.first()?, stores.0.iter().filter_map(Node::report));
    let mut buckets = reports.filter_map(|report| report.bucket.as_ref());
    let (url, _) = buckets.find(|(_, first_unmoved)| oldest < first_unmoved)?;
    Some(url.clone())
}

impl Counted {
    pub(super) fn new(selection: &Selection, list: ListText, stores: &Stores) -> Self {
        let counts = [list.entries as u64, selection.traces, selection.spans];
        let traces = selection.list.traces();
        let away = stores.0.iter().filter(|node| node.report().is_none());
        Self {
            numbers: Numbers::new(selection.list.target(), counts, &selection.days),
            examples: traces.iter().take(EXAMPLES).map(ToString::to_string).collect(),
            list: list.sha256,
            away: away.map(|node| node.name.clone()).collect(),
            snapshots: snapshots(stores, |_| u64::MAX),
            bucket: bucket(stores, &selection.days),
        }
    }
}

impl Record {
    pub(super) fn new(erasure: &Erasure, stores: &Stores) -> Self {
        let order = &erasure.order;
        let nodes: Vec<NodeProgress> = stores.0.iter().map(|node| NodeProgress::new(erasure, node)).collect();
        let goes_on = erasure.stage == ErasureStage::Erasing || nodes.iter().any(|node| node.state == State::Erasing);
        let clean_at = |node: &Node| match node.report().and_then(|report| report.progress.get(&order.id)) {
            Some(progress) => progress.clean_at.unwrap_or(u64::MAX),
            // The node has forgotten the order with its list.
            None => order.ordered_at.saturating_add(1).saturating_mul(1_000),
        };
        Self {
            number: erasure.number,
            state: if goes_on { State::Erasing } else { State::Done },
            doors: match erasure.stage {
                ErasureStage::Erasing | ErasureStage::Done => "closed",
                ErasureStage::Withdrawn => "withdrawn",
                ErasureStage::Expired => "expired",
            },
            tenant: order.tenant.to_string(),
            user: order.user.clone(),
            ordered_at: format_rfc3339(UnixNanos::from_secs(order.ordered_at).0.cast_signed()),
            reason: order.reason.clone(),
            numbers: Numbers::new(&order.target, [order.entries, order.traces, order.spans], &order.days),
            filter_sha256: order.filter_sha256.clone(),
            nodes,
            snapshots: snapshots(stores, clean_at),
        }
    }
}

impl NodeProgress {
    fn new(erasure: &Erasure, node: &Node) -> Self {
        let progress = node.report().and_then(|report| report.progress.get(&erasure.order.id));
        let progress = progress.cloned().unwrap_or_default();
        let state = match node.report() {
            _ if !erasure.is_in_force() || progress.step == ErasureStep::Clean => State::Done,
            Some(_) => State::Erasing,
            None if erasure.done_by.contains(&node.id) => State::Done,
            None => State::Away,
        };
        Self {
            node: node.name.clone(),
            state,
            blocks_done: progress.blocks.0,
            blocks: progress.blocks.1,
            error: progress.trouble,
            needs_takeover: progress.needs_takeover,
        }
    }
}
