//! `POST /cluster/bucket/take-over`: an operator declares that the stores whose folders this store reads are
//! permanently gone.

use super::adopt::{FolderRecords, read_folder_records};
use super::folder::new_folder;
use super::marker::{FolderMarker, JobId, StoredMarker};
use super::metadata::TieringSnapshot;
use super::take_over_effect::TakeOverEffect;
use super::{POLL_INTERVAL, TieringError, TieringService};
use crate::admin_response::{AdminResult, effect_response};
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use common_cluster::{ClusterCommand, FolderOwnership, RecoveryChange};
use common_model::date::Date;
use common_server::api::admin::{AdminEffectResponse, AdminErrorResponse};
use common_server::api::tiering::BucketActionRequest;
use common_server::audit::AuditContext;
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::{Instant, sleep};
use vtstorage_object_storage::BucketStore;

const NO_TIERED_STORAGE: &str = "This deployment does not use tiered storage.";

/// Takes over the folders of predecessors that are permanently gone.
///
/// Waits until their leases have expired, which may take minutes.
#[utoipa::path(
    post,
    path = "/cluster/bucket/take-over",
    request_body = BucketActionRequest,
    responses(
        (status = 200, description = "The effect", body = AdminEffectResponse),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 409, description = "The request is not safe in the current state", body = AdminErrorResponse),
        (status = 503, description = "The bucket or the cluster is unavailable", body = AdminErrorResponse),
    )
)]
pub(super) async fn take_over_bucket_folders(
    State(service): State<Arc<TieringService>>,
    audit: AuditContext,
    request: Result<Json<BucketActionRequest>, JsonRejection>,
) -> AdminResult {
    let Json(request) = request?;
    if request.dry_run {
        audit.mark_read_only();
    }
    Ok(effect_response(service.take_over(request.dry_run).await?))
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
         partition {day}. First run `vtctl settings retention={days_kept}d --yes`. You can shorten the \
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
        let Some(bucket) = &self.bucket else {
            return self.confirm_restored_settings(is_dry_run).await;
        };
        let snapshot = self.wait_for_predecessors().await?;
        let predecessors = snapshot.tiering.predecessors.iter();
        let foreign = predecessors.filter(|(_, predecessor)| predecessor.ownership == FolderOwnership::Foreign);
        let folders: BTreeSet<String> = foreign.map(|(folder, _)| folder.clone()).collect();
        let own_name = self.verify_folder(bucket).await?.name;
        let mut records = FolderRecords::new();
        for folder in &folders {
            let (listed, _) = read_folder_records(bucket, folder, ..).await?;
            check_retention(bucket, folder, &listed, &snapshot).await?;
            for (day, mut runs) in listed {
                let known = records.entry(day).or_default();
                runs.retain(|run| !known.contains(run));
                known.extend(runs);
            }
        }
        let effect = Box::pin(TakeOverEffect::compute(bucket, &self.engine, &snapshot, &records)).await?;
        if !is_dry_run && !folders.is_empty() {
            let mut own_folder = new_folder(bucket, &snapshot);
            // The placeholder is not used, because copies of this store have the same one.
            if !snapshot.tiering.awaits_takeover {
                own_folder.name = own_name;
            }
            self.claim_markers(bucket, &snapshot, &folders, &own_folder.name)
                .await?;
            tracing::warn!(
                ?folders,
                "taking over folders in the bucket, as requested by an operator"
            );
            let change = RecoveryChange::TakeOver {
                folders: folders.clone(),
                own_folder,
                trash_from: effect.trash_from,
            };
            self.commit_recovery_change(change).await?;
        }
        if !is_dry_run && snapshot.state.restore_hold {
            self.metadata.store.commit(ClusterCommand::ReleaseRestoreHold).await?;
        }
        let mut sentences = vec![describe_takeover(&folders, bucket, is_dry_run)];
        if snapshot.state.restore_hold {
            sentences.push(describe_restored_settings(is_dry_run).to_owned());
        }
        if folders.is_empty() {
            sentences.extend(
                self.own_folder_warning(&snapshot)
                    .map(|warning| format!("Warning: {warning}.")),
            );
        }
        sentences.extend(effect.sentences);
        Ok(sentences.join("\n"))
    }

    /// Releases the restore hold of a store that has never used a bucket.
    async fn confirm_restored_settings(&self, is_dry_run: bool) -> Result<String, TieringError> {
        let snapshot = self.metadata.latest_snapshot().await?;
        if snapshot.tiering.folder.is_some() {
            return Err(TieringError::BucketNotConfigured);
        }
        if !snapshot.state.restore_hold {
            return Ok(format!("{NO_TIERED_STORAGE} No restored settings need confirmation."));
        }
        let mut sentences = vec![format!(
            "{NO_TIERED_STORAGE} {}",
            describe_restored_settings(is_dry_run)
        )];
        sentences.extend(TakeOverEffect::without_bucket(&self.engine, &snapshot).sentences);
        if !is_dry_run {
            self.metadata.store.commit(ClusterCommand::ReleaseRestoreHold).await?;
        }
        Ok(sentences.join("\n"))
    }

    /// Names `own_folder` as the successor in the markers of `folders`. This precedes the change of the state: a store
    /// that comes back must have left its folder before anything is deleted there.
    async fn claim_markers(
        &self,
        bucket: &BucketStore,
        snapshot: &TieringSnapshot,
        folders: &BTreeSet<String>,
        own_folder: &str,
    ) -> Result<(), TieringError> {
        // Wait for all leases first: nothing is claimed while one of the stores is running.
        let markers = try_join_all(folders.iter().map(|folder| wait_for_lease_expiry(bucket, folder))).await?;
        for stored in markers.iter().flatten() {
            let successor = stored.marker.successor.as_ref();
            if let Some(next) = successor.filter(|next| !snapshot.knows_folder(next)) {
                return Err(TakeOverRejection::AlreadyTakenOver(next.clone()).into());
            }
        }
        if snapshot.tiering.awaits_takeover {
            let marker = FolderMarker::new(JobId::last(&snapshot.tiering));
            marker.write(bucket, own_folder, None).await?;
        }
        let today = self.engine.now().latest.day();
        for (folder, stored) in folders.iter().zip(&markers) {
            let marker = FolderMarker {
                successor: Some(own_folder.to_owned()),
                expired_before: stored.as_ref().and_then(|stored| stored.marker.expiry_boundary(today)),
                ..FolderMarker::new(JobId::TAKEN_OVER)
            };
            let replaces = stored.as_ref().map(|stored| &stored.object);
            marker.write(bucket, folder, replaces).await?;
        }
        Ok(())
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
                .is_some_and(|folder| folder.store == snapshot.store || snapshot.tiering.awaits_takeover);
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

/// Fails if the folder's owner would still retain a partition that was never adopted here, for example when a new store
/// is started without `--retentionPeriod`.
async fn check_retention(
    bucket: &BucketStore,
    folder: &str,
    records: &FolderRecords,
    snapshot: &TieringSnapshot,
) -> Result<(), TieringError> {
    let marker = read_marker(bucket, folder).await?;
    if let Some(days_kept) = marker.and_then(|stored| stored.marker.days_kept) {
        let predecessor = snapshot.tiering.predecessors.get(folder);
        let was_adopted = |day: &Date| predecessor.is_some_and(|known| known.adopted.contains_key(day));
        // Both stores include the trash, which may hold one more day on either side.
        let owner_keeps_from = snapshot.context.today.saturating_sub(days_kept).saturating_add(1);
        let mut expired = records.range(..snapshot.context.first_day);
        if let Some((day, _)) = expired.find(|(day, _)| **day >= owner_keeps_from && !was_adopted(day)) {
            return Err(TieringError::Rejected(TakeOverRejection::RetentionTooShort {
                folder: folder.to_owned(),
                days_kept,
                day: *day,
            }));
        }
    }
    Ok(())
}

/// Waits until the folder's lease has not been renewed for its period, and returns the marker.
async fn wait_for_lease_expiry(bucket: &BucketStore, folder: &str) -> Result<Option<StoredMarker>, TieringError> {
    let stored = read_marker(bucket, folder).await?;
    let Some(lease) = stored.as_ref().and_then(|stored| stored.marker.lease.clone()) else {
        return Ok(stored);
    };
    let read = || async move {
        let stored = read_marker(bucket, folder).await;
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

/// Reads a predecessor's marker. A corrupt one has no lease, because its owner cannot renew it either.
async fn read_marker(bucket: &BucketStore, folder: &str) -> Result<Option<StoredMarker>, TieringError> {
    let object = bucket.get_versioned(&FolderMarker::object_name(folder)).await?;
    Ok(object.map(|object| StoredMarker {
        marker: serde_json::from_slice(&object.bytes).unwrap_or_else(|_| FolderMarker::new(JobId::TAKEN_OVER)),
        object,
    }))
}

fn describe_restored_settings(is_dry_run: bool) -> &'static str {
    if is_dry_run {
        "The restored settings will be confirmed, and will apply from then on."
    } else {
        "The restored settings were confirmed, and apply from now on."
    }
}

fn describe_takeover(folders: &BTreeSet<String>, bucket: &BucketStore, is_dry_run: bool) -> String {
    if folders.is_empty() {
        return "There is nothing to take over in tiered storage: this deployment reads no folder of another deployment."
            .to_owned();
    }
    let names: Vec<&str> = folders.iter().map(String::as_str).collect();
    let names = names.join(" and ");
    let url = bucket.url();
    if is_dry_run {
        format!(
            "This deployment will take over {names} in {url}. It will adopt all partitions there, and then its \
             retention, downsampling and erasures will delete objects there. The deployment that wrote them must be \
             permanently gone: the takeover waits until its lease has expired."
        )
    } else {
        format!(
            "This deployment has taken over {names} in {url}. It now adopts all partitions there, and then its \
             retention, downsampling and erasures delete objects there. `vtctl bucket` shows the progress."
        )
    }
}
