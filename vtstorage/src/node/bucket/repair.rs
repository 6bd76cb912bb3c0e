//! The ways out when objects in the bucket are lost. Until then, queries that need them fail, and no erasure ends.
//!
//! `POST /cluster/bucket/repair` puts back what can be put back, and loses nothing. `POST /cluster/bucket` does the same for one day or
//! for all, and discards the rest.

use super::adopt::{CONCURRENT_DAYS, version_of};
use super::ledger::Agreed;
use super::marker::{JobId, Marker};
use super::{NodeBucket, Trouble, runs_seen};
use crate::bucket::{Bucket, Run};
use crate::node::answers::error;
use axum::Json;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use common::audit::Trail;
use common::cluster::{BucketChange, RecoveryChange};
use common::date::Date;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RepairRequest {
    /// Only say what it would do
    #[serde(default)]
    dry_run: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DiscardRequest {
    /// A day, or `all`
    #[serde(alias = "repair")]
    discard: String,
    #[serde(default)]
    dry_run: bool,
}

/// What a request may give up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Discard {
    Nothing,
    Day(u32),
    All,
}

/// What the bucket lacks of a partition.
struct PartitionLoss {
    day: u32,
    spans: u64,
    missing_spans: u64,
    /// Runs whose manifests this node can put back
    restorable: Vec<Run>,
}

pub(super) async fn handle_repair(
    State(node): State<Arc<NodeBucket>>,
    trail: Trail,
    request: Result<Json<RepairRequest>, JsonRejection>,
) -> Response {
    let repair = async {
        let Json(request) = request?;
        if request.dry_run {
            trail.changes_nothing();
        }
        node.repair(Discard::Nothing, request.dry_run).await
    };
    respond(repair.await)
}

pub(super) async fn handle_discard(
    State(node): State<Arc<NodeBucket>>,
    trail: Trail,
    request: Result<Json<DiscardRequest>, JsonRejection>,
) -> Response {
    let discard = async {
        let Json(request) = request?;
        let discard = match request.discard.parse() {
            Ok(Date(day)) => Discard::Day(day),
            Err(_) if request.discard == "all" => Discard::All,
            Err(_) => return Err(Trouble::NotADay(request.discard)),
        };
        trail.detail("day", request.discard);
        if request.dry_run {
            trail.changes_nothing();
        }
        node.repair(discard, request.dry_run).await
    };
    respond(discard.await)
}

/// The response to an admin request with this effect.
pub(super) fn respond(effect: Result<String, Trouble>) -> Response {
    match effect {
        Ok(effect) => Json(json!({ "effect": effect })).into_response(),
        Err(Trouble::BadRequest(why)) => error(StatusCode::BAD_REQUEST, why.body_text()),
        Err(why @ Trouble::NotADay(_)) => error(StatusCode::BAD_REQUEST, why),
        Err(why @ Trouble::NotInBucket(_)) => error(StatusCode::NOT_FOUND, why),
        Err(why @ Trouble::Refused(_)) => error(StatusCode::CONFLICT, why),
        Err(why) => error(StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

impl PartitionLoss {
    /// Objects hold stretches of time and of slots, so traces are lost at about the rate of spans.
    fn share(&self) -> String {
        let Self {
            spans, missing_spans, ..
        } = *self;
        let percent = missing_spans.saturating_mul(100).div_ceil(spans.max(1));
        let date = Date(self.day);
        format!("{missing_spans} of the {spans} spans of {date} are missing, about {percent} % of that day's traces")
    }
}

impl NodeBucket {
    /// Returns its effect, a sentence per line.
    pub(super) async fn repair(&self, discard: Discard, is_dry_run: bool) -> Result<String, Trouble> {
        let now = self.ledger.newest().await?;
        if !now.days.left_behind.is_empty() {
            return Err(Trouble::LeftBehind);
        }
        let Some(home) = &now.days.home else {
            return match discard {
                Discard::Day(day) => Err(Trouble::NotInBucket(Date(day))),
                _ => Ok("This deployment has no folder in a bucket.".to_owned()),
            };
        };
        let Some(bucket) = &self.bucket else {
            return match discard {
                Discard::All => self.abandon(&now, is_dry_run).await,
                _ => Err(Trouble::NoFlag),
            };
        };
        let losses = losses(bucket, &now, discard).await?;
        let has_marker = match Marker::read(bucket, &home.folder).await {
            Err(why) if why.is_loss() => false,
            read => read?.is_some(),
        };
        let mut effects = Vec::new();
        if has_marker {
            // At the address of an outdated copy of the bucket, objects seem to be missing.
            self.verify_folder(bucket).await?;
        } else {
            let is_complete = losses.iter().all(|loss| loss.missing_spans == 0);
            let is_empty = !is_complete && losses.iter().all(|loss| loss.missing_spans == loss.spans);
            let is_same_address = home.url == bucket.url();
            match discard {
                Discard::All if is_empty => return self.abandon(&now, is_dry_run).await,
                Discard::Day(_) if is_same_address => {}
                Discard::Nothing | Discard::All if is_complete || (is_same_address && !is_empty) => {}
                _ => return Err(Trouble::no_marker(bucket, home)),
            }
            let name = Marker::name(&home.folder);
            effects.push(format!("The marker object {name} is missing and will be rewritten."));
            if is_empty {
                effects.push(
                    "If the bucket is only unmounted or being restored, stop here: nothing is lost yet.".to_owned(),
                );
            }
            if !is_dry_run {
                let damaged = bucket.get_versioned(&name).await?;
                let marker = Marker::new(JobId::last(&now.days));
                marker.write(bucket, &home.folder, damaged.as_ref()).await?;
                self.wake.notify_one();
            }
        }
        // Newest first: a day that is moved again takes all later ones with it.
        for loss in losses.iter().rev() {
            effects.extend(self.repair_partition(bucket, &now, loss, discard, is_dry_run).await?);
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
        bucket: &Bucket,
        now: &Agreed,
        loss: &PartitionLoss,
        discard: Discard,
        is_dry_run: bool,
    ) -> Result<Vec<String>, Trouble> {
        let day = loss.day;
        let date = Date(day);
        let mut effects = Vec::new();
        // In a foreign folder the owner may have deleted it on purpose. A discard copies it to this store's folder.
        let restorable = loss.restorable.iter().filter(|run| now.may_change_folder(run.folder()));
        for run in restorable.filter(|_| loss.missing_spans < loss.spans) {
            effects.push(format!(
                "The manifest {} is restored from this node's copy.",
                run.manifest
            ));
            if !is_dry_run {
                bucket.restore_manifest(run).await?;
            }
        }
        let change = if loss.missing_spans == 0 && discard != Discard::Day(day) {
            return Ok(effects);
        } else if now.days.is_on_disks(day) {
            effects.push(format!(
                "Partition {date} is still on local disk. It is read from there and moved to the bucket again: no span is lost."
            ));
            let why = "an operator has it moved once more".to_owned();
            BucketChange::MoveAgain { day, why }
        } else if discard == Discard::Nothing {
            effects.push(format!(
                "{}. Restore the objects, or discard them with `vtctl bucket discard {date}`.",
                loss.share()
            ));
            return Ok(effects);
        } else {
            effects.push(format!(
                "{}. The leader reads the partition, keeps all readable spans, and permanently discards the rest: \
                 results without those spans then count as complete. If you can restore the objects, for example \
                 through bucket versioning, do that instead.",
                loss.share()
            ));
            BucketChange::Recover(RecoveryChange::DiscardLostObjects { day })
        };
        if !is_dry_run {
            self.ledger.change(change).await?;
            self.wake.notify_one();
        }
        Ok(effects)
    }

    async fn abandon(&self, now: &Agreed, is_dry_run: bool) -> Result<String, Trouble> {
        let mut effects = Vec::new();
        for (day, moved) in &now.days.days {
            let date = Date(*day);
            effects.push(if now.days.is_on_disks(*day) {
                format!("Partition {date} is still on local disk: no span is lost.")
            } else {
                format!(
                    "All {} spans of {date} are discarded, 100 % of that day's traces.",
                    moved.spans()
                )
            });
        }
        if let Some(home) = &now.days.home {
            effects.push(format!(
                "This deployment abandons its folder {folder} in {url}. It deletes nothing there, and erasures no \
                 longer apply to it. If the folder becomes available again, --bucket.adopt={folder} restores its \
                 partitions.",
                folder = home.folder,
                url = home.url
            ));
        }
        if !is_dry_run {
            tracing::warn!(
                days = now.days.days.len(),
                "abandoning the bucket, as requested by an operator"
            );
            self.recover(RecoveryChange::Abandon).await?;
        }
        Ok(effects.join("\n"))
    }
}

/// Of the days that the request is about, oldest first.
async fn losses(bucket: &Bucket, now: &Agreed, discard: Discard) -> Result<Vec<PartitionLoss>, Trouble> {
    let pending = now.days.to_adopt(now.facts.first_day).map(|(_, day)| day);
    let mut days: BTreeSet<u32> = now.days.days.keys().copied().chain(pending).collect();
    if let Discard::Day(day) = discard {
        days = days
            .take(&day)
            .ok_or(Trouble::NotInBucket(Date(day)))
            .map(|day| [day].into())?;
    }
    let checks = stream::iter(days).map(|day| loss_of(bucket, now, day));
    checks.buffered(CONCURRENT_DAYS).boxed().try_collect().await
}

async fn loss_of(bucket: &Bucket, now: &Agreed, day: u32) -> Result<PartitionLoss, Trouble> {
    let mut runs = runs_seen(&now.days, None, |other| other == day, None);
    // Runs that a predecessor has replaced are not lost: its later version is about to be adopted.
    for (folder, predecessor) in &now.days.predecessors {
        let is_listed = predecessor
            .listed
            .as_ref()
            .is_none_or(|listed| listed.contains_key(&day));
        if !predecessor.is_writable()
            && is_listed
            && let Some(recorded) = bucket.recorded_runs(folder, day).await?
            && predecessor.adopted.get(&day) != Some(&version_of(&recorded))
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
        let of_run = bucket.loss_of(&run).await?;
        loss.missing_spans += of_run.missing_spans;
        loss.restorable.extend(of_run.can_restore_manifest.then_some(run));
    }
    Ok(loss)
}
