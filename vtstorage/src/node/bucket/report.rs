//! What operators are told of the bucket: `/cluster/bucket`, the same for select nodes, and gauges.

use super::lease::LeaseStatus;
use super::ledger::Agreed;
use super::{LOOK, NodeBucket, Trouble, reopen, repair, take_over};
use crate::bucket::Bucket;
use axum::extract::State;
use axum::middleware::from_fn;
use axum::routing::{get, post};
use axum::{Json, Router};
use common::cluster::{BucketReport, Level, MovedDay, MovedSize, Ownership, Predecessor};
use common::date::Date;
use common::http::count_requests;
use metrics::{describe_gauge, gauge};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::sleep;

/// A day moves the day after `--bucket.after` is over, and is kept for a day longer than the retention says.
const DAYS_TO_BE_WORTH_IT: u32 = 2;

impl NodeBucket {
    /// `/cluster/bucket` and the paths below it.
    pub fn router(self: &Arc<Self>) -> Router {
        Router::new()
            .route("/cluster/bucket", get(show).post(repair::handle_discard))
            .route("/cluster/bucket/repair", post(repair::handle_repair))
            .route("/cluster/bucket/take-over", post(take_over::handle))
            .route("/cluster/reopen", post(reopen::reopen))
            .layer(from_fn(count_requests))
            .with_state(self.clone())
    }

    pub(super) async fn publish(&self) {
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
            let shown = report.clone().unwrap_or_default();
            gauge!("vt_bucket_partitions").set(shown.days.len() as f64);
            let bytes = shown.days.values().map(|day| day.bytes + day.hidden_bytes);
            gauge!("vt_bucket_stored_bytes").set(bytes.sum::<u64>() as f64);
            let (days, keeping, today) = (self.engine.bucket_days(), self.engine.keeping(), self.engine.today());
            gauge!("vt_bucket_partitions_to_thin").set(days.days_to_thin(&keeping, today.unwrap_or(0)).count() as f64);
            gauge!("vt_bucket_partitions_waiting").set(f64::from(shown.waiting));
            gauge!("vt_bucket_failing").set(f64::from(u8::from(self.failure().is_some())));
            self.engine.bucket_findings(|found| found.report = report);
            sleep(5 * LOOK).await;
        }
    }

    /// `None` where there is no bucket, and no day in one.
    async fn report(&self) -> Option<BucketReport> {
        let days = self.engine.bucket_days();
        let home = days
            .home
            .as_ref()
            .filter(|_| self.is_needed() || self.ledger.state().is_some());
        let url = self.bucket.as_ref().map(Bucket::url).or(home.map(|home| &*home.url))?;
        let now = self.ledger.agreed().await.ok()??;
        let after_days = self.schedule().value.after_days;
        let on_disk = self.engine.days_before(now.facts.today.saturating_sub(after_days));
        let waiting = on_disk.range(now.days.moved_before..).count();
        let size = |(day, moved): (&u32, &MovedDay)| {
            let record = now.facts.keeping.days.get(day);
            (*day, moved.size(record, now.days.is_foreign(moved)))
        };
        Some(BucketReport {
            url: url.to_owned(),
            folder: now.days.home.as_ref().map(|home| home.folder.clone()),
            after_days,
            days: now.days.days.iter().map(size).collect(),
            on_disks_from: now.days.on_disks_from,
            moving: now.days.moving().map(|moving| moving.day),
            thinning: now.days.thinning(),
            waiting: u32::try_from(waiting).unwrap_or(u32::MAX),
            trouble: self.failure().or_else(|| self.obstacle(&now, waiting)),
            warnings: self.warnings(&now),
        })
    }

    /// Whether this node cannot do without the flags.
    fn is_needed(&self) -> bool {
        let days = self.engine.bucket_days();
        !days.days.is_empty() || days.moving().is_some()
    }

    pub(super) fn failure(&self) -> Option<String> {
        let days = self.engine.bucket_days();
        let without_flag = (self.bucket.is_none() && self.is_needed())
            .then(|| "partitions are in the bucket or being moved there, but this node has no --bucket.url".to_owned());
        let of_moves = days.failures.as_ref().filter(|_| self.bucket.is_some());
        without_flag
            .or_else(|| self.unusable.lock().clone())
            .or_else(|| self.failure.lock().clone())
            .or_else(|| self.bucket.as_ref()?.failure())
            .or_else(|| self.thinning_failure.lock().clone())
            .or_else(|| of_moves.map(|(count, why)| format!("a move to the bucket failed ({count} in a row): {why}")))
    }

    /// What keeps the `waiting` days from moving, or an erasure from ending.
    fn obstacle(&self, now: &Agreed, waiting: usize) -> Option<String> {
        if self.bucket.is_none() {
            return Some(
                "the cluster uses tiered storage, but this node has no --bucket.url, so no partition is moved. Set \
                 the flag, or stop using the bucket with `vtctl bucket discard all`"
                    .to_owned(),
            );
        }
        if !now.days.left_behind.is_empty() {
            return Some(Trouble::LeftBehind.to_string());
        }
        if waiting == 0 && !now.must_erase() {
            return None;
        }
        if self.ledger.state().is_some_and(|state| state.level < Level::RECOVERY) {
            return Some(
                "tiered storage operations are paused until all storage nodes run this release: upgrade all of them"
                    .to_owned(),
            );
        }
        if let Some(blocker) = self.schedule().blocker.filter(|_| waiting > 0) {
            return Some(format!("the oldest partition cannot be moved yet: {blocker}"));
        }
        let why = match (&now.facts.holders, now.days.moving()) {
            (_, Some(_)) => return None,
            _ if waiting == 0 => return None,
            _ if now.days.home.is_none() => "the leader has not reached the bucket".to_owned(),
            (Err(why), _) => why.clone(),
            // To wait until a day can no longer be undone is no trouble.
            _ => return None,
        };
        Some(format!("the oldest partition cannot be moved yet: {why}"))
    }

    pub(super) fn warnings(&self, now: &Agreed) -> Vec<String> {
        let mut warnings = Vec::new();
        if let LeaseStatus::Waiting(host) = self.lease.status() {
            warnings.push(format!(
                "a process on {host} holds the lease on the folder in the bucket. Nothing is moved or deleted there \
                 until the lease expires. If the lease is renewed, this deployment is a clone and gets its own folder"
            ));
        }
        let pending: BTreeSet<u32> = now.days.to_adopt(now.facts.first_day).map(|(_, day)| day).collect();
        if let (Some(first), Some(last)) = (pending.first(), pending.last()) {
            let mut warning = format!(
                "results from {} to {} may lack spans until these partitions are adopted from another deployment's \
                 folder in the bucket",
                Date(*first),
                Date(*last)
            );
            if last + 1 >= now.facts.today {
                let today = Date(now.facts.today);
                warning += &format!(
                    ". The reference date for retention is still {today}: it catches up with the clock an hour after \
                     today's spans arrive"
                );
            }
            warnings.push(warning);
        }
        let has_days = |predecessor: &Predecessor| predecessor.listed.as_ref().is_some_and(|days| !days.is_empty());
        for (folder, predecessor) in &now.days.predecessors {
            if predecessor.ownership == Ownership::Foreign && has_days(predecessor) {
                warnings.push(format!(
                    "this deployment reads the folder {folder} in the bucket, which belongs to the deployment that it \
                     was restored, cloned or adopted from. Retention, downsampling and erasures delete nothing there. \
                     If that deployment is permanently gone, run `vtctl bucket take-over`"
                ));
            }
        }
        let after_days = self.schedule().value.after_days;
        if self.bucket.is_some() && now.facts.today > 0 && now.days_kept() <= after_days + DAYS_TO_BE_WORTH_IT {
            warnings.push(format!(
                "partitions expire almost as soon as they move to the bucket, after {after_days} days: raise the \
                 retention, or lower --bucket.after"
            ));
        }
        warnings
    }
}

/// `null` where there is no bucket.
async fn show(State(node): State<Arc<NodeBucket>>) -> Json<Value> {
    let Some(report) = node.report().await else {
        return Json(Value::Null);
    };
    let day = |(day, size): (&u32, &MovedSize)| {
        json!({
            "day": Date(*day).to_string(),
            "spans": size.spans,
            "bytes": size.bytes,
            "hidden_bytes": size.hidden_bytes,
            "foreign": size.is_foreign,
            "on_disks": *day >= report.on_disks_from,
        })
    };
    let days = node.engine.bucket_days();
    let awaited = days.moving().into_iter().flat_map(|moving| moving.awaited.keys());
    let first_day = node.engine.first_day_stored();
    let predecessor = |(folder, predecessor): (&String, &Predecessor)| {
        let pending = days.to_adopt(first_day).filter(|(other, _)| other == folder).count();
        json!({
            "folder": folder,
            "state": match predecessor.ownership {
                Ownership::Foreign => "foreign",
                Ownership::Claimed | Ownership::Sweeping => "taking_over",
                Ownership::Owned => "owned",
            },
            // `null` until the folder has been listed.
            "days_to_adopt": (predecessor.is_writable() || predecessor.listed.is_some()).then_some(pending),
        })
    };
    Json(json!({
        "url": report.url,
        "folder": report.folder,
        "after_days": report.after_days,
        "days": report.days.iter().map(day).collect::<Vec<_>>(),
        "moving": report.moving.map(|day| Date(day).to_string()),
        "awaited": awaited.map(ToString::to_string).collect::<Vec<_>>(),
        "thinning": report.thinning.map(|day| Date(day).to_string()),
        "days_waiting": report.waiting,
        "predecessors": days.predecessors.iter().map(predecessor).collect::<Vec<_>>(),
        "trouble": report.trouble,
        "warnings": report.warnings,
    }))
}
