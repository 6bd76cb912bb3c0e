//! Builds the responses of the erasure API: counts and request status.

use super::selection::FilterSelection;
use super::stores::{ClusterErasureView, StoreErasureView};
use common_cluster::{ErasureRecord, ErasureRequest, ErasureStage, ErasureStep};
use common_model::date::Date;
use common_model::erasure::ErasureTarget;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339;
use common_server::api::erasure::{
    AffectedBackup, AffectedSnapshot, BackupExposure, ErasureCounts, ErasureEstimate, ErasureProgressState,
    ErasureStatusResponse, NodeErasureStatus, UncoveredCopies,
};
use common_server::api::matched_values::MatchedValues;
use std::collections::BTreeSet;

/// Number of example trace ids in a count response.
const MAX_EXAMPLES: usize = 10;

fn erasure_counts(
    target: &ErasureTarget,
    [count, entries, traces, spans]: [u64; 4],
    days: &BTreeSet<Date>,
) -> ErasureCounts {
    let (what, key, level) = match target {
        ErasureTarget::Traces => ("traces", None, None),
        ErasureTarget::Spans => ("spans", None, None),
        ErasureTarget::Attribute { level, key } => ("attribute", Some(key.clone()), Some(level.name().to_owned())),
    };
    ErasureCounts {
        what: what.to_owned(),
        key,
        level,
        count,
        entries,
        traces,
        spans,
        first_day: days.first().map(Date::to_string),
        last_day: days.last().map(Date::to_string),
    }
}

/// Returns the snapshots that each node created up to a per-node time, given by `until` in Unix milliseconds.
fn snapshots_until(stores: &ClusterErasureView, until: impl Fn(&StoreErasureView) -> u64) -> Vec<AffectedSnapshot> {
    let mut all = Vec::new();
    for node in &stores.0 {
        let node_snapshots = node.report().into_iter().flat_map(|report| &report.snapshots);
        all.extend(
            node_snapshots
                .filter(|(_, created_at)| **created_at <= until(node))
                .map(|(name, _)| AffectedSnapshot {
                    node: node.name.clone(),
                    name: name.clone(),
                }),
        );
    }
    all
}

/// Returns the URL of the bucket if any of `days` has been moved to object storage.
fn affected_bucket_url(stores: &ClusterErasureView, days: &BTreeSet<Date>) -> Option<String> {
    let oldest = days.first()?;
    let reports = stores.0.iter().filter_map(StoreErasureView::report);
    let mut buckets = reports.filter_map(|report| report.bucket.as_ref());
    let (url, _) = buckets.find(|(_, first_unmoved)| oldest < first_unmoved)?;
    Some(url.clone())
}

pub(super) async fn backup_exposure(erasure: Option<&ErasureRecord>, stores: &ClusterErasureView) -> BackupExposure {
    let report = stores.report_backups(erasure).await;
    let backups = report.backups.into_iter();
    BackupExposure {
        backups: backups
            .map(|(name, stays_erased)| AffectedBackup { name, stays_erased })
            .collect(),
        backup_warnings: report.warnings,
    }
}

pub(super) fn estimate(
    selected: &FilterSelection,
    matched: MatchedValues,
    stores: &ClusterErasureView,
    exposure: BackupExposure,
    uncovered: UncoveredCopies,
) -> ErasureEstimate {
    let selection = &selected.stored;
    let counts = [
        selection.list.len() as u64,
        selected.list.len() as u64,
        selection.traces,
        selection.spans,
    ];
    let traces = selection.list.traces();
    let down_nodes = stores.0.iter().filter(|node| node.report().is_none());
    ErasureEstimate {
        counts: erasure_counts(selection.list.target(), counts, &selection.days),
        examples: traces.iter().take(MAX_EXAMPLES).map(ToString::to_string).collect(),
        matched,
        list: selected.stored_sha256.clone(),
        away: down_nodes.map(|node| node.name.clone()).collect(),
        snapshots: snapshots_until(stores, |_| u64::MAX),
        bucket: affected_bucket_url(stores, &selection.days),
        exposure,
        uncovered,
    }
}

pub(super) async fn request_status(erasure: &ErasureRecord, stores: &ClusterErasureView) -> ErasureStatusResponse {
    ErasureStatusResponse {
        exposure: backup_exposure(Some(erasure), stores).await,
        ..status_without_backups(erasure, stores)
    }
}

pub(super) fn status_without_backups(erasure: &ErasureRecord, stores: &ClusterErasureView) -> ErasureStatusResponse {
    let request = &erasure.request;
    let nodes: Vec<NodeErasureStatus> = stores.0.iter().map(|node| node_status(erasure, node)).collect();
    let in_progress =
        erasure.stage == ErasureStage::Erasing || nodes.iter().any(|node| node.state != ErasureProgressState::Done);
    let clean_at = |node: &StoreErasureView| match node.report().and_then(|report| report.progress.get(&request.id)) {
        Some(progress) => progress.clean_at.unwrap_or(u64::MAX),
        // The node has already deleted the request along with its list.
        None => request.requested_at.saturating_add(1).saturating_mul(1_000),
    };
    ErasureStatusResponse {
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
        }
        .to_owned(),
        tenant: request.tenant.to_string(),
        user: request.user.clone(),
        ordered_at: format_rfc3339(UnixNanos::from_secs(request.requested_at).0.cast_signed()),
        reason: request.reason.clone(),
        counts: erasure_counts(
            &request.target,
            [confirmed_count(request), request.entries, request.traces, request.spans],
            &request.days,
        ),
        filter_sha256: request.filter_sha256.clone(),
        nodes,
        snapshots: snapshots_until(stores, clean_at),
        exposure: BackupExposure::default(),
        uncovered: UncoveredCopies {
            search_warnings: search_warnings(request),
            ..UncoveredCopies::default()
        },
    }
}

/// Only requests that 0.7.0 stored have these omissions. A later check by the listed ids cannot reveal them.
pub(super) fn search_warnings(request: &ErasureRequest) -> Vec<String> {
    let to_warning = |deployment: &String| {
        format!(
            "{deployment} could not be searched when this request was submitted, so the request lacks the traces that \
             match only there. Unless you have done so, repeat the erasure with its filter"
        )
    };
    request.unsearched.iter().map(to_warning).collect()
}

/// Returns the count of the dry run. A resubmitted list has neither a dry run nor a filter, so all its entries count.
fn confirmed_count(request: &ErasureRequest) -> u64 {
    match request.target {
        _ if request.filter_sha256 == request.list_sha256 => request.entries,
        ErasureTarget::Traces => request.traces,
        ErasureTarget::Spans | ErasureTarget::Attribute { .. } => request.spans.min(request.entries),
    }
}

fn node_status(erasure: &ErasureRecord, node: &StoreErasureView) -> NodeErasureStatus {
    let progress = node
        .report()
        .and_then(|report| report.progress.get(&erasure.request.id));
    let progress = progress.cloned().unwrap_or_default();
    let state = match node.report() {
        _ if !erasure.is_active() || progress.step == ErasureStep::Clean => ErasureProgressState::Done,
        Some(_) => ErasureProgressState::Erasing,
        None if erasure.done_by.contains(&node.id) => ErasureProgressState::Done,
        None => ErasureProgressState::NodeDown,
    };
    NodeErasureStatus {
        node: node.name.clone(),
        state,
        blocks_done: progress.blocks.0,
        blocks: progress.blocks.1,
        error: progress.last_error,
        needs_takeover: progress.needs_takeover,
    }
}
