//! Recovery from lost objects in the bucket. Until the loss is resolved, queries that need these objects fail and no
//! erasure finishes.
//!
//! `POST /cluster/bucket/repair` restores whatever can be restored, and discards nothing. `POST /cluster/bucket` does
//! the same for one partition or for all, and discards the rest.

use super::adopt::{PARTITION_CONCURRENCY, partition_version};
use super::marker::{FolderMarker, JobId};
use super::metadata::TieringSnapshot;
use super::{TieringError, TieringService, visible_runs};
use crate::admin_response::{AdminError, AdminResult, effect_response};
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use common_cluster::{RecoveryChange, TieringChange};
use common_model::date::Date;
use common_server::api::admin::{AdminEffectResponse, AdminErrorResponse};
use common_server::api::tiering::{BucketActionRequest, BucketDiscardRequest};
use common_server::audit::AuditContext;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use vtstorage_object_storage::{BucketStore, RunDescriptor};

/// The partitions whose lost data a request may discard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DiscardScope {
    Nothing,
    Day(Date),
    All,
}

/// The data of one partition that is missing from the bucket.
struct PartitionLoss {
    day: Date,
    spans: u64,
    missing_spans: u64,
    /// Runs whose manifests this node can restore.
    restorable: Vec<RunDescriptor>,
}

/// Restores lost objects in the bucket where possible.
///
/// This discards nothing.
#[utoipa::path(
    post,
    path = "/cluster/bucket/repair",
    request_body = BucketActionRequest,
    responses(
        (status = 200, description = "The effect", body = AdminEffectResponse),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 409, description = "The request is not safe in the current state", body = AdminErrorResponse),
        (status = 503, description = "The bucket or the cluster is unavailable", body = AdminErrorResponse),
    )
)]
pub(super) async fn repair_bucket(
    State(service): State<Arc<TieringService>>,
    audit: AuditContext,
    request: Result<Json<BucketActionRequest>, JsonRejection>,
) -> AdminResult {
    let Json(request) = request?;
    if request.dry_run {
        audit.mark_read_only();
    }
    Ok(effect_response(
        service.repair(DiscardScope::Nothing, request.dry_run).await?,
    ))
}

/// Restores lost objects where possible, and discards the spans in the others.
#[utoipa::path(
    post,
    path = "/cluster/bucket",
    request_body = BucketDiscardRequest,
    responses(
        (status = 200, description = "The effect", body = AdminEffectResponse),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 404, description = "The partition is not in the bucket", body = AdminErrorResponse),
        (status = 409, description = "The request is not safe in the current state", body = AdminErrorResponse),
        (status = 503, description = "The bucket or the cluster is unavailable", body = AdminErrorResponse),
    )
)]
pub(super) async fn discard_lost_objects(
    State(service): State<Arc<TieringService>>,
    audit: AuditContext,
    request: Result<Json<BucketDiscardRequest>, JsonRejection>,
) -> AdminResult {
    let Json(request) = request?;
    let discard = match request.discard.parse() {
        Ok(day) => DiscardScope::Day(day),
        Err(_) if request.discard == "all" => DiscardScope::All,
        Err(_) => return Err(TieringError::InvalidDate(request.discard).into()),
    };
    audit.add_detail("day", request.discard);
    if request.dry_run {
        audit.mark_read_only();
    }
    Ok(effect_response(service.repair(discard, request.dry_run).await?))
}

impl From<TieringError> for AdminError {
    fn from(error: TieringError) -> Self {
        match error {
            TieringError::InvalidDate(_) => Self::bad_request(error),
            TieringError::NotInBucket(_) => Self(StatusCode::NOT_FOUND, error.to_string()),
            TieringError::Rejected(_) => Self::conflict(error),
            _ => Self::unavailable(error),
        }
    }
}

impl PartitionLoss {
    /// Describes the loss. Objects cover ranges of time and slots, so about the same share of traces as of spans is
    /// lost.
    fn describe(&self) -> String {
        let Self {
            spans, missing_spans, ..
        } = *self;
        let percent = missing_spans.saturating_mul(100).div_ceil(spans.max(1));
        let day = self.day;
        format!("{missing_spans} of the {spans} spans of {day} are missing, about {percent} % of that day's traces")
    }
}

impl TieringService {
    /// Repairs the bucket and returns a description of the effect, one sentence per line.
    pub(super) async fn repair(&self, discard: DiscardScope, is_dry_run: bool) -> Result<String, TieringError> {
        let snapshot = self.metadata.latest_snapshot().await?;
        if !snapshot.tiering.excluded_members.is_empty() {
            return Err(TieringError::SuspendedAfterForcedRecovery);
        }
        let Some(own_folder) = &snapshot.tiering.folder else {
            return match discard {
                DiscardScope::Day(day) => Err(TieringError::NotInBucket(day)),
                _ => Ok("This deployment has no folder in a bucket.".to_owned()),
            };
        };
        let Some(bucket) = &self.bucket else {
            return match discard {
                DiscardScope::All => self.abandon_folder(&snapshot, is_dry_run).await,
                _ => Err(TieringError::BucketNotConfigured),
            };
        };
        let losses = find_losses(bucket, &snapshot, discard).await?;
        let has_marker = match self.check_marker_exists(&snapshot.tiering).await {
            Ok(()) => true,
            Err(TieringError::NoMarker { .. } | TieringError::NoPredecessor { .. }) => false,
            Err(error) if error.is_data_loss() => false,
            Err(error) => return Err(error),
        };
        let is_copy = snapshot.tiering.awaits_takeover || own_folder.store != snapshot.store;
        let mut effects = Vec::new();
        if has_marker {
            // If the URL points to an outdated copy of the bucket, objects only appear to be missing.
            self.verify_folder(bucket).await?;
        } else {
            let is_complete = losses.iter().all(|loss| loss.missing_spans == 0);
            let is_empty = !is_complete && losses.iter().all(|loss| loss.missing_spans == loss.spans);
            let is_same_address = own_folder.url == bucket.url();
            match discard {
                DiscardScope::All if is_empty || (is_copy && losses.is_empty()) => {
                    return self.abandon_folder(&snapshot, is_dry_run).await;
                }
                // The marker belongs to the original.
                _ if is_copy => {
                    self.check_marker_exists(&snapshot.tiering).await?;
                    return Err(TieringError::FolderChanged);
                }
                DiscardScope::Day(_) if is_same_address => {}
                DiscardScope::Nothing | DiscardScope::All if is_complete || (is_same_address && !is_empty) => {}
                _ => return Err(TieringError::no_marker(bucket, own_folder)),
            }
            let name = FolderMarker::object_name(&own_folder.name);
            effects.push(if is_dry_run {
                format!("The marker object {name} is missing and will be rewritten.")
            } else {
                format!("The missing marker object {name} was rewritten.")
            });
            if is_empty && is_dry_run {
                effects.push(
                    "If the bucket is only unmounted or being restored, stop here: nothing is lost yet.".to_owned(),
                );
            }
            if !is_dry_run {
                let corrupt_marker = bucket.get_versioned(&name).await?;
                let marker = FolderMarker::new(JobId::last(&snapshot.tiering));
                marker.write(bucket, &own_folder.name, corrupt_marker.as_ref()).await?;
                self.wake.notify_one();
            }
        }
        // Newest first: moving a partition again also moves all later ones again.
        for loss in losses.iter().rev() {
            effects.extend(
                self.repair_partition(bucket, &snapshot, loss, discard, is_dry_run)
                    .await?,
            );
        }
        if effects.is_empty() {
            effects.push(
                "No objects are missing from the bucket. `vtctl bucket discard DAY` also finds damaged ones."
                    .to_owned(),
            );
        }
        Ok(effects.join("\n"))
    }

    async fn repair_partition(
        &self,
        bucket: &BucketStore,
        snapshot: &TieringSnapshot,
        loss: &PartitionLoss,
        discard: DiscardScope,
        is_dry_run: bool,
    ) -> Result<Vec<String>, TieringError> {
        let day = loss.day;
        let mut effects = Vec::new();
        // In a foreign folder, the owner may have deleted the manifest on purpose. A discard copies it to this store's
        // folder.
        let restorable = loss
            .restorable
            .iter()
            .filter(|run| snapshot.may_change_folder(run.folder()));
        for run in restorable.filter(|_| loss.missing_spans < loss.spans) {
            let restored = if is_dry_run { "will be restored" } else { "was restored" };
            effects.push(format!(
                "The manifest {} {restored} from this node's copy.",
                run.manifest
            ));
            if !is_dry_run {
                bucket.restore_manifest(run).await?;
            }
        }
        let change = if loss.missing_spans == 0 && discard != DiscardScope::Day(day) {
            return Ok(effects);
        } else if snapshot.tiering.is_on_disks(day) {
            effects.push(format!(
                "Partition {day} is still on local disk. It is read from there and moved to the bucket again: no span is lost."
            ));
            let reason = "an operator has it moved once more".to_owned();
            TieringChange::UploadAgain { day, reason }
        } else if discard == DiscardScope::Nothing {
            effects.push(format!(
                "{}. Restore the objects, or discard them with `vtctl bucket discard {day}`.",
                loss.describe()
            ));
            return Ok(effects);
        } else {
            let next_step = if is_dry_run {
                "If you can restore the objects, for example through bucket versioning, do that instead."
            } else {
                "This was requested, and `vtctl bucket` shows the progress."
            };
            effects.push(format!(
                "{}. The leader will read the partition, keep all readable spans, and permanently discard the rest: \
                 results without those spans then count as complete. {next_step}",
                loss.describe()
            ));
            if snapshot.tiering.awaits_takeover && loss.missing_spans < loss.spans {
                effects.push("This takes effect after `vtctl bucket take-over`.".to_owned());
            }
            TieringChange::Recover(RecoveryChange::DiscardLostObjects { day })
        };
        if !is_dry_run {
            self.metadata.commit(change).await?;
            self.wake.notify_one();
        }
        Ok(effects)
    }

    async fn abandon_folder(&self, snapshot: &TieringSnapshot, is_dry_run: bool) -> Result<String, TieringError> {
        let discarded = if is_dry_run {
            "will be discarded"
        } else {
            "were discarded"
        };
        let abandoned = if is_dry_run { "will abandon" } else { "has abandoned" };
        let mut effects = Vec::new();
        for (day, partition) in &snapshot.tiering.days {
            effects.push(if snapshot.tiering.is_on_disks(*day) {
                format!("Partition {day} is still on local disk: no span is lost.")
            } else {
                format!(
                    "All {} spans of {day} {discarded}, 100 % of that day's traces.",
                    partition.spans()
                )
            });
        }
        if let Some(own_folder) = &snapshot.tiering.folder {
            effects.push(format!(
                "This deployment {abandoned} its folder {folder} in {url}. It deletes nothing there, and erasures no \
                 longer apply to it. If the folder becomes available again, --bucket.adopt={folder} restores its \
                 partitions.",
                folder = own_folder.name,
                url = own_folder.url
            ));
        }
        if !is_dry_run {
            tracing::warn!(
                days = snapshot.tiering.days.len(),
                "abandoning the bucket, as requested by an operator"
            );
            self.commit_recovery_change(RecoveryChange::Abandon).await?;
        }
        Ok(effects.join("\n"))
    }
}

/// Determines the losses of the partitions that the request covers, oldest first.
async fn find_losses(
    bucket: &BucketStore,
    snapshot: &TieringSnapshot,
    discard: DiscardScope,
) -> Result<Vec<PartitionLoss>, TieringError> {
    let pending = snapshot
        .tiering
        .to_adopt(snapshot.context.first_day)
        .map(|(_, day)| day);
    let mut days: BTreeSet<Date> = snapshot.tiering.days.keys().copied().chain(pending).collect();
    if let DiscardScope::Day(day) = discard {
        days = days
            .take(&day)
            .ok_or(TieringError::NotInBucket(day))
            .map(|day| [day].into())?;
    }
    let checks = stream::iter(days).map(|day| find_partition_loss(bucket, snapshot, day));
    checks.buffered(PARTITION_CONCURRENCY).boxed().try_collect().await
}

async fn find_partition_loss(
    bucket: &BucketStore,
    snapshot: &TieringSnapshot,
    day: Date,
) -> Result<PartitionLoss, TieringError> {
    let mut runs = visible_runs(&snapshot.tiering, None, |other| other == day, None);
    // Runs that a predecessor has replaced are not lost: its later version is about to be adopted.
    for (folder, predecessor) in &snapshot.tiering.predecessors {
        let is_listed = predecessor
            .listed
            .as_ref()
            .is_none_or(|listed| listed.contains_key(&day));
        if !predecessor.is_writable()
            && is_listed
            && let Some(recorded) = bucket.recorded_runs(folder, day).await?
            && predecessor.adopted.get(&day) != Some(&partition_version(&recorded))
        {
            runs.retain(|run| run.folder() != folder && !recorded.contains(run));
            runs.extend(recorded);
        }
    }
    let mut loss = PartitionLoss {
        day,
        spans: runs.iter().map(|run| run.spans).sum(),
        missing_spans: 0,
        restorable: Vec::new(),
    };
    for run in runs {
        let run_loss = bucket.assess_loss(&run).await?;
        loss.missing_spans += run_loss.missing_spans;
        loss.restorable.extend(run_loss.can_restore_manifest.then_some(run));
    }
    Ok(loss)
}
