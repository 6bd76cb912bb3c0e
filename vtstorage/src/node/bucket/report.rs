//! What operators are told of the bucket: `/cluster/bucket`, the same for select nodes, and gauges.

use super::ledger::Agreed;
use super::{LOOK, NodeBucket, repair};
use crate::bucket::Bucket;
use axum::extract::State;
use axum::middleware::from_fn;
use axum::routing::get;
use axum::{Json, Router};
use common::cluster::{BucketReport, Level, MovedDay, MovedSize};
use common::date::Date;
use common::http::count_requests;
use metrics::{describe_gauge, gauge};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::sleep;

impl NodeBucket {
    /// `/cluster/bucket`.
    pub fn router(self: &Arc<Self>) -> Router {
        Router::new()
            .route("/cluster/bucket", get(show).post(repair::order))
            .layer(from_fn(count_requests))
            .with_state(self.clone())
    }

    pub(super) async fn publish(&self) {
        describe_gauge!("vt_bucket_partitions", "days that have spans in the bucket");
        describe_gauge!(
            "vt_bucket_stored_bytes",
            "bytes of all days in the bucket; each storage node tells the whole"
        );
        describe_gauge!(
            "vt_bucket_partitions_waiting",
            "days with spans on this node that are old enough to be moved to the bucket, and are not moved yet"
        );
        describe_gauge!(
            "vt_bucket_partitions_to_thin",
            "days in the bucket that are old enough to be thinned, and are not thinned yet"
        );
        describe_gauge!(
            "vt_bucket_failing",
            "1 while this node cannot use the bucket, or days cannot be moved there, thinned, written anew or deleted"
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
        let home = days.home.as_ref().filter(|_| self.is_needed());
        let url = self.bucket.as_ref().map(Bucket::url).or(home.map(|home| &*home.url))?;
        let now = self.ledger.agreed().await.ok()??;
        let on_disk = self.engine.days_before(now.due_before(&self.policy));
        let waiting = on_disk.range(now.days.moved_before..).count();
        let size = |(day, moved): (&u32, &MovedDay)| (*day, moved.size(now.facts.keeping.days.get(day)));
        Some(BucketReport {
            url: url.to_owned(),
            folder: now.days.home.as_ref().map(|home| home.folder.clone()),
            after_days: self.policy.after_days,
            days: now.days.days.iter().map(size).collect(),
            on_disks_from: now.days.on_disks_from,
            moving: now.days.moving().map(|moving| moving.day),
            thinning: now.days.thinning(),
            waiting: u32::try_from(waiting).unwrap_or(u32::MAX),
            trouble: self.failure().or_else(|| self.obstacle(&now).filter(|_| waiting > 0)),
        })
    }

    /// Whether this node cannot do without the flags.
    fn is_needed(&self) -> bool {
        let days = self.engine.bucket_days();
        !days.days.is_empty() || days.moving().is_some()
    }

    fn failure(&self) -> Option<String> {
        let days = self.engine.bucket_days();
        let without_flag = (self.bucket.is_none() && self.is_needed())
            .then(|| "days are in the bucket or on their way there, and this node has no --bucket.url".to_owned());
        let of_moves = days.failures.as_ref().filter(|_| self.bucket.is_some());
        without_flag
            .or_else(|| self.unusable.lock().clone())
            .or_else(|| self.failure.lock().clone())
            .or_else(|| self.bucket.as_ref()?.failure())
            .or_else(|| self.thinning_failure.lock().clone())
            .or_else(|| of_moves.map(|(count, why)| format!("a move has failed, {count} in a row: {why}")))
    }

    /// What a day that is old enough waits for.
    fn obstacle(&self, now: &Agreed) -> Option<String> {
        let state = self.ledger.state();
        if state.as_ref().is_some_and(|state| state.level < Level::BUCKET) {
            return Some("not all storage nodes know buckets yet: upgrade all of them".to_owned());
        }
        let why = match (&now.facts.holders, now.days.moving()) {
            (_, Some(_)) => return None,
            _ if now.days.home.is_none() => "the leader has not reached the bucket".to_owned(),
            (Err(why), _) => why.clone(),
            // To wait until a day can no longer be undone is no trouble.
            _ => return None,
        };
        Some(format!("the oldest day waits: {why}"))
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
    Json(json!({
        "url": report.url,
        "folder": report.folder,
        "after_days": report.after_days,
        "days": report.days.iter().map(day).collect::<Vec<_>>(),
        "moving": report.moving.map(|day| Date(day).to_string()),
        "awaited": awaited.map(ToString::to_string).collect::<Vec<_>>(),
        "thinning": report.thinning.map(|day| Date(day).to_string()),
        "days_waiting": report.waiting,
        "trouble": report.trouble,
    }))
}
