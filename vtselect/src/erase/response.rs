//! JSON responses of the erasure API: counts and request status.

use super::selection::{ErasureSelection, SerializedErasureList};
use super::stores::{ClusterErasureView, StoreErasureView};
use common::cluster::{ErasureRecord, ErasureStage, ErasureStep};
use common::date::Date;
use common::erasure::{AttributeOwner, ErasureTarget};
use common::query::scalar::format_rfc3339;
use common::time::UnixNanos;
use serde::Serialize;
use std::collections::BTreeSet;

/// Number of example trace ids in a count response.
const MAX_EXAMPLES: usize = 10;

/// The target of an erasure and the amount of data it affects.
#[derive(Serialize)]
struct ErasureCounts {
    what: &'static str,
    key: Option<String>,
    level: Option<AttributeOwner>,
    /// Number of list entries. The erasure request must repeat this value.
    count: u64,
    traces: u64,
    spans: u64,
    first_day: Option<String>,
    last_day: Option<String>,
}

/// A snapshot on a storage node that may still contain the erased data.
#[derive(Serialize)]
struct NodeSnapshotName {
    node: String,
    name: String,
}

/// The effect that an erasure request would have.
#[derive(Serialize)]
pub(super) struct ErasureEstimate {
    #[serde(flatten)]
    numbers: ErasureCounts,
    examples: Vec<String>,
    /// SHA-256 of the erasure list.
    list: String,
    /// Names of the storage nodes that are down.
    away: Vec<String>,
    snapshots: Vec<NodeSnapshotName>,
    /// URL of the bucket, if some of the affected partitions are in object storage. The bucket may retain deleted
    /// objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    bucket: Option<String>,
}

/// The audit record of an erasure request, with the progress of each node.
#[derive(Serialize)]
pub(super) struct ErasureStatusResponse {
    number: u64,
    state: ErasureProgressState,
    /// State of the tombstones: `closed` (active), `withdrawn` or `expired`.
    doors: &'static str,
    tenant: String,
    user: Option<String>,
    ordered_at: String,
    reason: String,
    #[serde(flatten)]
    numbers: ErasureCounts,
    filter_sha256: String,
    nodes: Vec<NodeErasureStatus>,
    snapshots: Vec<NodeSnapshotName>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum ErasureProgressState {
    Erasing,
    Done,
    /// The node is down.
    Away,
}

#[derive(Serialize)]
struct NodeErasureStatus {
    node: String,
    state: ErasureProgressState,
    blocks_done: u64,
    blocks: u64,
    error: Option<String>,
    /// True if the erasure cannot finish until `vtctl bucket take-over` is run.
    needs_takeover: bool,
}

impl ErasureCounts {
    fn new(target: &ErasureTarget, [count, traces, spans]: [u64; 3], days: &BTreeSet<u32>) -> Self {
        let (what, key, level) = match target {
            ErasureTarget::Traces => ("traces", None, None),
            ErasureTarget::Spans => ("spans", None, None),
            ErasureTarget::Attribute { level, key } => ("attribute", Some(key.clone()), Some(*level)),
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

/// Returns the snapshots that each node created up to a per-node time, given by `until` in Unix milliseconds.
fn snapshots_until(stores: &ClusterErasureView, until: impl Fn(&StoreErasureView) -> u64) -> Vec<NodeSnapshotName> {
    let mut all = Vec::new();
    for node in &stores.0 {
        let node_snapshots = node.report().into_iter().flat_map(|report| &report.snapshots);
        all.extend(
            node_snapshots
                .filter(|(_, created_at)| **created_at <= until(node))
                .map(|(name, _)| NodeSnapshotName {
                    node: node.name.clone(),
                    name: name.clone(),
                }),
        );
    }
    all
}

/// Returns the URL of the bucket if any of `days` has been moved to object storage.
fn affected_bucket_url(stores: &ClusterErasureView, days: &BTreeSet<u32>) -> Option<String> {
    let oldest = days.first()?;
    let reports = stores.0.iter().filter_map(StoreErasureView::report);
    let mut buckets = reports.filter_map(|report| report.bucket.as_ref());
    let (url, _) = buckets.find(|(_, first_unmoved)| oldest < first_unmoved)?;
    Some(url.clone())
}

impl ErasureEstimate {
    pub(super) fn new(selection: &ErasureSelection, list: SerializedErasureList, stores: &ClusterErasureView) -> Self {
        let counts = [list.entries as u64, selection.traces, selection.spans];
        let traces = selection.list.traces();
        let down_nodes = stores.0.iter().filter(|node| node.report().is_none());
        Self {
            numbers: ErasureCounts::new(selection.list.target(), counts, &selection.days),
            examples: traces.iter().take(MAX_EXAMPLES).map(ToString::to_string).collect(),
            list: list.sha256,
            away: down_nodes.map(|node| node.name.clone()).collect(),
            snapshots: snapshots_until(stores, |_| u64::MAX),
            bucket: affected_bucket_url(stores, &selection.days),
        }
    }
}

impl ErasureStatusResponse {
    pub(super) fn new(erasure: &ErasureRecord, stores: &ClusterErasureView) -> Self {
        let request = &erasure.request;
        let nodes: Vec<NodeErasureStatus> = stores
            .0
            .iter()
            .map(|node| NodeErasureStatus::new(erasure, node))
            .collect();
        let in_progress = erasure.stage == ErasureStage::Erasing
            || nodes.iter().any(|node| node.state == ErasureProgressState::Erasing);
        let clean_at = |node: &StoreErasureView| match node.report().and_then(|report| report.progress.get(&request.id))
        {
            Some(progress) => progress.clean_at.unwrap_or(u64::MAX),
            // The node has already deleted the request along with its list.
            None => request.requested_at.saturating_add(1).saturating_mul(1_000),
        };
        Self {
            number: erasure.number,
            state: if in_progress {
                ErasureProgressState::Erasing
            } else {
                ErasureProgressState::Done
            },
            doors: match erasure.stage {
                ErasureStage::Erasing | ErasureStage::Done => "closed",
                ErasureStage::Withdrawn => "withdrawn",
                ErasureStage::Expired => "expired",
            },
            tenant: request.tenant.to_string(),
            user: request.user.clone(),
            ordered_at: format_rfc3339(UnixNanos::from_secs(request.requested_at).0.cast_signed()),
            reason: request.reason.clone(),
            numbers: ErasureCounts::new(
                &request.target,
                [request.entries, request.traces, request.spans],
                &request.days,
            ),
            filter_sha256: request.filter_sha256.clone(),
            nodes,
            snapshots: snapshots_until(stores, clean_at),
        }
    }
}

impl NodeErasureStatus {
    fn new(erasure: &ErasureRecord, node: &StoreErasureView) -> Self {
        let progress = node
            .report()
            .and_then(|report| report.progress.get(&erasure.request.id));
        let progress = progress.cloned().unwrap_or_default();
        let state = match node.report() {
            _ if !erasure.is_active() || progress.step == ErasureStep::Clean => ErasureProgressState::Done,
            Some(_) => ErasureProgressState::Erasing,
            None if erasure.done_by.contains(&node.id) => ErasureProgressState::Done,
            None => ErasureProgressState::Away,
        };
        Self {
            node: node.name.clone(),
            state,
            blocks_done: progress.blocks.0,
            blocks: progress.blocks.1,
            error: progress.last_error,
            needs_takeover: progress.needs_takeover,
        }
    }
}
