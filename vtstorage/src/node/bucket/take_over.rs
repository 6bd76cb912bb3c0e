//! `POST /cluster/bucket/take-over`: an operator declares that the stores whose folders this one reads are gone.

use super::adopt::records_in;
use super::ledger::Agreed;
use super::marker::{JobId, Marker, StoredMarker};
use super::{LOOK, NodeBucket, Trouble};
use crate::bucket::Bucket;
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::response::Response;
use common::audit::Trail;
use common::cluster::{Ownership, RecoveryChange};
use common::date::Date;
use futures::future::try_join_all;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often a predecessor's marker is read per lease period, to refuse early.
const READS_PER_PERIOD: u32 = 10;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TakeoverRequest {
    /// Only say what it would do
    #[serde(default)]
    dry_run: bool,
}

pub(super) async fn handle(
    State(node): State<Arc<NodeBucket>>,
    trail: Trail,
    request: Result<Json<TakeoverRequest>, JsonRejection>,
) -> Response {
    let take_over = async {
        let Json(request) = request?;
        if request.dry_run {
            trail.changes_nothing();
        }
        node.take_over(request.dry_run).await
    };
    super::repair::respond(take_over.await)
}

impl NodeBucket {
    /// Returns its effect. It can be repeated.
    pub(super) async fn take_over(&self, is_dry_run: bool) -> Result<String, Trouble> {
        let bucket = self.bucket.as_ref().ok_or(Trouble::NoFlag)?;
        let now = self.state_with_predecessors().await?;
        let predecessors = now.days.predecessors.iter();
        let foreign = predecessors.filter(|(_, predecessor)| predecessor.ownership == Ownership::Foreign);
        let folders: BTreeSet<String> = foreign.map(|(folder, _)| folder.clone()).collect();
        if folders.is_empty() {
            return Ok(
                "There is nothing to take over: this deployment reads no folder of another deployment.".to_owned(),
            );
        }
        let own_folder = self.verify_folder(bucket).await?.folder;
        let mut expired = 0;
        for folder in &folders {
            expired += expired_days(bucket, folder, &now).await?;
        }
        if !is_dry_run {
            // All leases first: nothing is claimed while one of the stores runs.
            let markers = try_join_all(folders.iter().map(|folder| await_expiry(bucket, folder))).await?;
            for stored in markers.iter().flatten() {
                let successor = stored.marker.successor.as_ref();
                let is_known = |next: &&String| **next == own_folder || now.days.predecessors.contains_key(*next);
                if let Some(next) = successor.filter(|next| !is_known(next)) {
                    let why = format!(
                        "the deployment that owns the folder {next} has already performed a takeover: retry when \
                         `vtctl bucket` lists that folder"
                    );
                    return Err(Trouble::Refused(why));
                }
            }
            // The markers before the state: a store that returns must have left its folder before anything is deleted there.
            for (folder, stored) in folders.iter().zip(&markers) {
                let marker = Marker {
                    successor: Some(own_folder.clone()),
                    ..Marker::new(JobId::TAKEN_OVER)
                };
                let replaces = stored.as_ref().map(|stored| &stored.object);
                marker.write(bucket, folder, replaces).await?;
            }
            let folders = folders.clone();
            tracing::warn!(
                ?folders,
                "taking over folders in the bucket, as requested by an operator"
            );
            self.recover(RecoveryChange::Claim { folders }).await?;
        }
        Ok(effect(&folders, expired, bucket))
    }

    /// The newest state. Right after a start it waits until the leader has found the folders that are not this store's.
    async fn state_with_predecessors(&self) -> Result<Agreed, Trouble> {
        let deadline = Instant::now() + self.lease.period();
        loop {
            let now = self.ledger.newest().await?;
            let has_own_folder = now.days.home.as_ref().is_some_and(|home| home.store == now.store);
            if has_own_folder && self.may_write(&now) && self.unknown_predecessors(&now).is_empty() {
                return Ok(now);
            }
            if Instant::now() >= deadline {
                let why = self.failure().or_else(|| self.warnings(&now).into_iter().next());
                return Err(why.map_or(Trouble::NotOwner, Trouble::Refused));
            }
            sleep(LOOK).await;
        }
    }
}

/// How many days of the folder are past this store's retention.
///
/// They would be deleted without having passed through the trash. So it fails if the folder's owner would still keep a day that was
/// never adopted here, as when a new store is started without `--retentionPeriod`.
async fn expired_days(bucket: &Bucket, folder: &str, now: &Agreed) -> Result<usize, Trouble> {
    let (records, _) = records_in(bucket, folder, ..now.facts.first_day).await?;
    let marker = Marker::read(bucket, folder).await?;
    if let Some(days_kept) = marker.and_then(|stored| stored.marker.days_kept) {
        let predecessor = now.days.predecessors.get(folder);
        let was_adopted = |day: &u32| predecessor.is_some_and(|known| known.adopted.contains_key(day));
        // Both stores count the trash in, which may hold one day more on either side.
        let owner_keeps_from = now.facts.today.saturating_sub(days_kept).saturating_add(1);
        if let Some((day, _)) = records.range(owner_keeps_from..).find(|(day, _)| !was_adopted(day)) {
            return Err(Trouble::Refused(format!(
                "the deployment that wrote the folder {folder} kept about {days_kept} days, and this one would delete \
                 partition {} immediately. First run `vtctl settings retention={days_kept}d --yes`. You can shorten \
                 the retention again afterwards",
                Date(*day)
            )));
        }
    }
    Ok(records.len())
}

/// The folder's marker, once its lease has not been renewed for its period.
async fn await_expiry(bucket: &Bucket, folder: &str) -> Result<Option<StoredMarker>, Trouble> {
    let mut stored = Marker::read(bucket, folder).await?;
    let Some(lease) = stored.as_ref().and_then(|stored| stored.marker.lease.clone()) else {
        return Ok(stored);
    };
    let period: Duration = lease.period().min(super::config::MAX_LEASE_PERIOD);
    for _ in 0..READS_PER_PERIOD {
        sleep(period / READS_PER_PERIOD).await;
        stored = Marker::read(bucket, folder).await?;
        if stored.as_ref().and_then(|stored| stored.marker.lease.as_ref()) != Some(&lease) {
            return Err(Trouble::Refused(format!(
                "the folder {folder} has a live owner: a deployment on {} still renews its lease. Stop that \
                 deployment permanently first. Nothing was changed",
                lease.host
            )));
        }
    }
    Ok(stored)
}

fn effect(folders: &BTreeSet<String>, expired: usize, bucket: &Bucket) -> String {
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
