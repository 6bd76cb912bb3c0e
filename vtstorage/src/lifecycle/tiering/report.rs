//! Tiering status for operators: `/cluster/bucket`, the same report for select nodes, and gauges.

use super::lease::LeaseStatus;
use super::metadata::TieringSnapshot;
use super::reopen::unmerged_spans_warning;
use super::restored::UNLISTED_WARNING;
use super::{POLL_INTERVAL, TieringError, TieringService, reopen, repair, take_over};
use crate::admin_response::json_response;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::{get, post};
use common_cluster::{ColdPartition, ColdPartitionSize, FolderOwnership, PredecessorFolder, TieringReport};
use common_model::date::Date;
use common_server::api::tiering::{
    BucketStatusResponse, ColdPartitionInfo, PredecessorFolderInfo, PredecessorFolderState,
};
use common_server::http::count_requests;
use metrics::{describe_gauge, gauge};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::sleep;
use utoipa::OpenApi;
use vtstorage_object_storage::BucketStore;

/// The retention must exceed `--bucket.after` by more than this many days for tiering to be useful. A partition moves
/// on the day after `--bucket.after` has passed, and is kept one day longer than the retention.
const MIN_USEFUL_COLD_DAYS: u32 = 2;

#[derive(OpenApi)]
#[openapi(paths(
    get_bucket_status,
    repair::discard_lost_objects,
    repair::repair_bucket,
    take_over::take_over_bucket_folders,
    reopen::reopen_partitions
))]
pub(crate) struct TieringApiDoc;

impl TieringService {
    /// Returns the routes for `/cluster/bucket`, the paths below it, and `/cluster/reopen`.
    pub fn router(self: &Arc<Self>) -> Router {
        Router::new()
            .route(
                "/cluster/bucket",
                get(get_bucket_status).post(repair::discard_lost_objects),
            )
            .route("/cluster/bucket/repair", post(repair::repair_bucket))
            .route("/cluster/bucket/take-over", post(take_over::take_over_bucket_folders))
            .route("/cluster/reopen", post(reopen::reopen_partitions))
            .layer(from_fn(count_requests))
            .with_state(self.clone())
    }

    pub(super) async fn publish_status(&self) {
        describe_gauge!("vt_bucket_partitions", "Partitions that have spans in the bucket");
        describe_gauge!(
            "vt_bucket_stored_bytes",
            "Size of all partitions in the bucket; every storage node reports the cluster total"
        );
        describe_gauge!(
            "vt_bucket_partitions_waiting",
            "Partitions on this node that are due to be moved to the bucket"
        );
        describe_gauge!(
            "vt_bucket_partitions_to_thin",
            "Partitions in the bucket that are due to be downsampled"
        );
        describe_gauge!(
            "vt_bucket_failing",
            "1 while this node cannot use the bucket, or partitions cannot be moved there, downsampled, rewritten or deleted"
        );
        loop {
            let report = self.report().await;
            let reported = report.clone().unwrap_or_default();
            gauge!("vt_bucket_partitions").set(reported.days.len() as f64);
            let bytes = reported.days.values().map(|day| day.bytes + day.hidden_bytes);
            gauge!("vt_bucket_stored_bytes").set(bytes.sum::<u64>() as f64);
            let tiering = self.engine.cold_partitions();
            let downsampling = self.engine.downsampling();
            let today = self.engine.today();
            gauge!("vt_bucket_partitions_to_thin").set(
                tiering
                    .days_to_downsample(&downsampling, today.unwrap_or_default())
                    .count() as f64,
            );
            gauge!("vt_bucket_partitions_waiting").set(f64::from(reported.waiting));
            gauge!("vt_bucket_failing").set(f64::from(u8::from(self.current_error().is_some())));
            self.engine.with_tiering_status(|findings| findings.report = report);
            sleep(5 * POLL_INTERVAL).await;
        }
    }

    /// Builds the report. Returns `None` if no bucket is configured and there are no cold partitions.
    async fn report(&self) -> Option<TieringReport> {
        let tiering = self.engine.cold_partitions();
        let own_folder = tiering.folder.as_ref().filter(|_| {
            self.requires_bucket() || self.metadata.store.state().is_some_and(|state| !state.is_standalone())
        });
        let url = self
            .bucket
            .as_ref()
            .map(BucketStore::url)
            .or(own_folder.map(|own_folder| &*own_folder.url))?;
        let snapshot = self.metadata.try_snapshot()?;
        let after_days = self.schedule().value.after_days;
        let on_disk = self
            .engine
            .days_before(snapshot.context.today.saturating_sub(after_days));
        let waiting = on_disk.range(snapshot.tiering.moved_before..).count();
        let size = |(day, partition): (&Date, &ColdPartition)| {
            let record = snapshot.context.downsampling.days.get(day);
            (*day, partition.size(record, snapshot.tiering.is_foreign(partition)))
        };
        Some(TieringReport {
            url: url.to_owned(),
            folder: snapshot
                .tiering
                .folder
                .as_ref()
                .map(|own_folder| own_folder.name.clone()),
            after_days,
            days: snapshot.tiering.days.iter().map(size).collect(),
            first_day_on_disk: snapshot
                .tiering
                .reopened_before
                .unwrap_or(snapshot.tiering.first_day_on_disk),
            moving: snapshot.tiering.current_upload().map(|moving| moving.day),
            downsampling: snapshot.tiering.downsampling_day(),
            waiting: u32::try_from(waiting).unwrap_or(u32::MAX),
            last_error: self
                .current_error()
                .or_else(|| self.blocking_reason(&snapshot, waiting)),
            warnings: self.warnings(&snapshot),
        })
    }

    /// True if this node requires the bucket flags.
    fn requires_bucket(&self) -> bool {
        let tiering = self.engine.cold_partitions();
        !tiering.days.is_empty() || tiering.current_upload().is_some()
    }

    pub(super) fn current_error(&self) -> Option<String> {
        let tiering = self.engine.cold_partitions();
        let without_flag = (self.bucket.is_none() && self.requires_bucket())
            .then(|| "partitions are in the bucket or being moved there, but this node has no --bucket.url".to_owned());
        let move_failures = tiering
            .failures
            .as_ref()
            .filter(|_| self.bucket.is_some() && !tiering.awaits_takeover);
        without_flag
            .or_else(|| self.health_error.lock().clone())
            .or_else(|| self.runner.last_error())
            .or_else(|| self.bucket.as_ref()?.failure())
            .or_else(|| self.downsampling_error.lock().clone())
            .or_else(|| {
                move_failures.map(|(count, reason)| format!("a move to the bucket failed ({count} in a row): {reason}"))
            })
    }

    /// Returns the reason why the `waiting` partitions cannot move, or why an erasure cannot finish.
    fn blocking_reason(&self, snapshot: &TieringSnapshot, waiting: usize) -> Option<String> {
        if self.bucket.is_none() {
            return Some(
                "the cluster uses tiered storage, but this node has no --bucket.url, so no partition is moved. Set \
                 the flag, or stop using the bucket with `vtctl bucket discard all`"
                    .to_owned(),
            );
        }
        if !snapshot.tiering.excluded_members.is_empty() {
            return Some(TieringError::SuspendedAfterForcedRecovery.to_string());
        }
        if snapshot.tiering.awaits_takeover || (waiting == 0 && !snapshot.has_pending_erasure()) {
            return None;
        }
        if let Some(blocker) = self.schedule().blocker.filter(|_| waiting > 0) {
            return Some(format!("the oldest partition cannot be moved yet: {blocker}"));
        }
        let reason = match (&snapshot.context.holders, snapshot.tiering.current_upload()) {
            (_, Some(_)) => return None,
            _ if waiting == 0 => return None,
            _ if snapshot.tiering.folder.is_none() => "the leader has not reached the bucket".to_owned(),
            (Err(reason), _) => reason.to_string(),
            // Waiting for a partition's undo period to end is not an error.
            _ => return None,
        };
        Some(format!("the oldest partition cannot be moved yet: {reason}"))
    }

    pub(super) fn warnings(&self, snapshot: &TieringSnapshot) -> Vec<String> {
        let mut warnings = Vec::new();
        if let LeaseStatus::Waiting(host) = self.lease.status() {
            warnings.push(format!(
                "a process on {host} holds the lease on the folder in the bucket. Nothing is moved or deleted there \
                 until the lease expires. If the lease is renewed, this deployment is a clone and only reads the bucket"
            ));
        }
        warnings.extend(snapshot.tiering.reopened_before.map(unmerged_spans_warning));
        warnings.extend(self.awaits_listing().then(|| UNLISTED_WARNING.to_owned()));
        warnings.extend(self.own_folder_warning(snapshot));
        let pending: BTreeSet<Date> = snapshot
            .tiering
            .to_adopt(snapshot.context.first_day)
            .map(|(_, day)| day)
            .collect();
        if let (Some(first), Some(last)) = (pending.first(), pending.last()) {
            let mut warning = format!(
                "results from {first} to {last} may lack spans until these partitions are adopted from another deployment's \
                 folder in the bucket"
            );
            if *last + 1 >= snapshot.context.today {
                let today = snapshot.context.today;
                warning += &format!(
                    ". The reference date for retention is still {today}: it catches up with the clock an hour after \
                     today's spans arrive"
                );
            }
            if let Some(blocker) = self.adoption_blocker(&snapshot.tiering, *first) {
                warning += &format!(". The adoption is blocked: {blocker}");
            }
            warnings.push(warning);
        }
        if snapshot.tiering.awaits_takeover {
            warnings.push(
                "tiering waits for a takeover: a restored or cloned deployment writes nothing to the bucket, so new \
                 partitions stay on its disks. If the original is permanently gone, run `vtctl bucket take-over`"
                    .to_owned(),
            );
        }
        let has_days =
            |predecessor: &PredecessorFolder| predecessor.listed.as_ref().is_some_and(|days| !days.is_empty());
        for (folder, predecessor) in &snapshot.tiering.predecessors {
            if predecessor.ownership == FolderOwnership::Foreign && has_days(predecessor) {
                warnings.push(format!(
                    "this deployment reads the folder {folder} in the bucket, which belongs to the deployment that it \
                     was restored, cloned or adopted from. Retention, downsampling and erasures delete nothing there. \
                     If that deployment is permanently gone, run `vtctl bucket take-over`"
                ));
            }
        }
        let after_days = self.schedule().value.after_days;
        if self.bucket.is_some()
            && snapshot.context.today > Date::MIN
            && snapshot.days_kept() <= after_days + MIN_USEFUL_COLD_DAYS
        {
            warnings.push(format!(
                "partitions expire almost as soon as they move to the bucket, after {after_days} days: raise the \
                 retention, or lower --bucket.after"
            ));
        }
        warnings
    }
}

/// Returns the status of tiered storage.
#[utoipa::path(
    get,
    path = "/cluster/bucket",
    responses(
        (
            status = 200,
            description = "The status, or `null` if there is no bucket",
            body = Option<BucketStatusResponse>
        ),
    )
)]
async fn get_bucket_status(State(service): State<Arc<TieringService>>) -> Response {
    let Some(report) = service.report().await else {
        return json_response(StatusCode::OK, None::<BucketStatusResponse>);
    };
    let day = |(day, size): (&Date, &ColdPartitionSize)| ColdPartitionInfo {
        day: day.to_string(),
        spans: size.spans,
        bytes: size.bytes,
        hidden_bytes: size.hidden_bytes,
        foreign: size.is_foreign,
        on_disks: *day >= report.first_day_on_disk,
    };
    let tiering = service.engine.cold_partitions();
    let awaited = tiering
        .current_upload()
        .into_iter()
        .flat_map(|moving| moving.awaited.keys());
    let first_day = service.engine.first_day_stored();
    let predecessor = |(folder, predecessor): (&String, &PredecessorFolder)| {
        let pending = tiering.to_adopt(first_day).filter(|(other, _)| other == folder).count();
        PredecessorFolderInfo {
            folder: folder.clone(),
            state: match predecessor.ownership {
                FolderOwnership::Foreign => PredecessorFolderState::Foreign,
                FolderOwnership::Claimed | FolderOwnership::Sweeping => PredecessorFolderState::TakingOver,
                FolderOwnership::Owned => PredecessorFolderState::Owned,
            },
            days_to_adopt: (predecessor.is_writable() || predecessor.listed.is_some()).then_some(pending),
        }
    };
    let status = BucketStatusResponse {
        url: report.url,
        folder: report.folder,
        after_days: report.after_days,
        days: report.days.iter().map(day).collect(),
        moving: report.moving.map(|day| day.to_string()),
        awaited: awaited.map(ToString::to_string).collect(),
        thinning: report.downsampling.map(|day| day.to_string()),
        days_waiting: report.waiting,
        reopened_before: tiering.reopened_before.map(|day| day.to_string()),
        predecessors: tiering.predecessors.iter().map(predecessor).collect(),
        trouble: report.last_error,
        warnings: report.warnings,
    };
    json_response(StatusCode::OK, status)
}
