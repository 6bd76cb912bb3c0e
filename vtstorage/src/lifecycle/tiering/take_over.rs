//! `POST /cluster/bucket/take-over`: an operator declares that the stores whose folders this store reads are
//! permanently gone.

use super::adopt::read_folder_records;
use super::marker::{FolderMarker, JobId, StoredMarker};
use super::metadata::TieringSnapshot;
use super::{POLL_INTERVAL, TieringError, TieringService};
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::response::Response;
use common_cluster::{FolderOwnership, RecoveryChange};
use common_model::date::Date;
use common_server::api::admin::{AdminEffectResponse, AdminErrorResponse};
use common_server::api::tiering::BucketActionRequest;
use common_server::audit::AuditContext;
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::{Instant, sleep};
use vtstorage_object_storage::BucketStore;

/// Takes over the folders of predecessors that are permanently gone.
///
/// Waits until their leases have expired, which may take minutes.
#[utoipa::path(
    post,
    path = "/cluster/bucket/take-over",
    operation_id = "take_over_bucket_folders",
    tag = "tiering",
    request_body = BucketActionRequest,
    responses(
        (status = 200, description = "The effect", body = AdminEffectResponse),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 409, description = "The request is not safe in the current state", body = AdminErrorResponse),
        (status = 503, description = "The bucket or the cluster is unavailable", body = AdminErrorResponse),
    )
)]
pub(super) async fn handle_takeover(
    State(service): State<Arc<TieringService>>,
    audit: AuditContext,
    request: Result<Json<BucketActionRequest>, JsonRejection>,
) -> Response {
    let take_over = async {
        let Json(request) = request?;
        if request.dry_run {
            audit.mark_read_only();
        }
        service.take_over(request.dry_run).await
    };
    super::repair::outcome_response(take_over.await)
}

/// The reason why a takeover would do harm now.
#[derive(Debug, thiserror::Error)]
pub(super) enum TakeOverRejection {
    #[error(
        "the deployment that owns the folder {0} has already performed a takeover: retry when `vtctl bucket` lists \
         that folder"
    )]
    AlreadyTakenOver(String),
    #[error(
        "the deployment that wrote the folder {folder} kept about {days_kept} days, and this one would delete \
         partition {day} immediately. First run `vtctl settings retention={days_kept}d --yes`. You can shorten the \
         retention again afterwards"
    )]
    RetentionTooShort { folder: String, days_kept: u32, day: Date },
    #[error(
        "the folder {folder} has a live owner: a deployment on {host} still renews its lease. Stop that deployment \
         permanently first. Nothing was changed"
    )]
    LiveOwner { folder: String, host: String },
    /// This store has no folder of its own yet. Holds the current error or warning of its tiering report.
    #[error("{0}")]
    NotReady(String),
}

impl TieringService {
    /// Takes over all foreign folders and returns a description of the effect. It is safe to repeat.
    pub(super) async fn take_over(&self, is_dry_run: bool) -> Result<String, TieringError> {
        let bucket = self.bucket.as_ref().ok_or(TieringError::BucketNotConfigured)?;
        let snapshot = self.wait_for_predecessors().await?;
        let predecessors = snapshot.tiering.predecessors.iter();
        let foreign = predecessors.filter(|(_, predecessor)| predecessor.ownership == FolderOwnership::Foreign);
        let folders: BTreeSet<String> = foreign.map(|(folder, _)| folder.clone()).collect();
        if folders.is_empty() {
            return Ok(
                "There is nothing to take over: this deployment reads no folder of another deployment.".to_owned(),
            );
        }
        let own_folder = self.verify_folder(bucket).await?.name;
        let mut expired = 0;
        for folder in &folders {
            expired += count_expired_partitions(bucket, folder, &snapshot).await?;
        }
        if !is_dry_run {
            // Wait for all leases first: nothing is claimed while one of the stores is running.
            let markers = try_join_all(folders.iter().map(|folder| wait_for_lease_expiry(bucket, folder))).await?;
            for stored in markers.iter().flatten() {
                let successor = stored.marker.successor.as_ref();
                let is_known =
                    |next: &&String| **next == own_folder || snapshot.tiering.predecessors.contains_key(*next);
                if let Some(next) = successor.filter(|next| !is_known(next)) {
                    return Err(TakeOverRejection::AlreadyTakenOver(next.clone()).into());
                }
            }
            // Write the markers before the state: a store that comes back must have left its folder before anything is
            // deleted there.
            for (folder, stored) in folders.iter().zip(&markers) {
                let marker = FolderMarker {
                    successor: Some(own_folder.clone()),
                    ..FolderMarker::new(JobId::TAKEN_OVER)
                };
                let replaces = stored.as_ref().map(|stored| &stored.object);
                marker.write(bucket, folder, replaces).await?;
            }
            let folders = folders.clone();
            tracing::warn!(
                ?folders,
                "taking over folders in the bucket, as requested by an operator"
            );
            self.commit_recovery_change(RecoveryChange::Claim { folders }).await?;
        }
        Ok(describe_takeover(&folders, expired, bucket))
    }

    /// Returns the latest state. Right after startup, waits until the leader has discovered the folders of other
    /// stores.
    async fn wait_for_predecessors(&self) -> Result<TieringSnapshot, TieringError> {
        let deadline = Instant::now() + self.lease.period();
        loop {
            let snapshot = self.metadata.latest_snapshot().await?;
            let has_own_folder = snapshot
                .tiering
                .folder
                .as_ref()
                .is_some_and(|folder| folder.store == snapshot.store);
            if has_own_folder && self.may_write(&snapshot) && self.unknown_predecessors(&snapshot).is_empty() {
                return Ok(snapshot);
            }
            if Instant::now() >= deadline {
                let reason = self
                    .current_error()
                    .or_else(|| self.warnings(&snapshot).into_iter().next());
                return Err(reason.map_or(TieringError::NotOwner, |reason| {
                    TakeOverRejection::NotReady(reason).into()
                }));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Counts the partitions in the folder that are past this store's retention.
///
/// They would be deleted without going through the trash. This therefore fails if the folder's owner would still retain
/// a partition that was never adopted here, for example when a new store is started without `--retentionPeriod`.
async fn count_expired_partitions(
    bucket: &BucketStore,
    folder: &str,
    snapshot: &TieringSnapshot,
) -> Result<usize, TieringError> {
    let (records, _) = read_folder_records(bucket, folder, ..snapshot.context.first_day).await?;
    let marker = FolderMarker::read(bucket, folder).await?;
    if let Some(days_kept) = marker.and_then(|stored| stored.marker.days_kept) {
        let predecessor = snapshot.tiering.predecessors.get(folder);
        let was_adopted = |day: &Date| predecessor.is_some_and(|known| known.adopted.contains_key(day));
        // Both stores include the trash, which may hold one more day on either side.
        let owner_keeps_from = snapshot.context.today.saturating_sub(days_kept).saturating_add(1);
        if let Some((day, _)) = records.range(owner_keeps_from..).find(|(day, _)| !was_adopted(day)) {
            return Err(TieringError::Rejected(TakeOverRejection::RetentionTooShort {
                folder: folder.to_owned(),
                days_kept,
                day: *day,
            }));
        }
    }
    Ok(records.len())
}

/// Waits until the folder's lease has not been renewed for its period, and returns the marker.
async fn wait_for_lease_expiry(bucket: &BucketStore, folder: &str) -> Result<Option<StoredMarker>, TieringError> {
    let stored = FolderMarker::read(bucket, folder).await?;
    let Some(lease) = stored.as_ref().and_then(|stored| stored.marker.lease.clone()) else {
        return Ok(stored);
    };
    let read = || async move {
        let stored = FolderMarker::read(bucket, folder).await;
        stored.map(|stored| stored.and_then(|stored| stored.marker.lease))
    };
    if lease.wait_for_renewal(read).await? {
        return Err(TieringError::Rejected(TakeOverRejection::LiveOwner {
            folder: folder.to_owned(),
            host: lease.host,
        }));
    }
    Ok(stored)
}

fn describe_takeover(folders: &BTreeSet<String>, expired: usize, bucket: &BucketStore) -> String {
    let names: Vec<&str> = folders.iter().map(String::as_str).collect();
    let expired = match expired {
        0 => String::new(),
        days => format!(" Partitions there that are past this deployment's retention are permanently deleted: {days}."),
    };
    format!(
        "This deployment takes over {} in {}. It adopts all partitions there, and then its retention, downsampling \
         and erasures delete objects there.{expired} The deployment that wrote them must be permanently gone: the \
         takeover waits until its lease has expired. `vtctl bucket` shows the progress.",
        names.join(" and "),
        bucket.url()
    )
}
