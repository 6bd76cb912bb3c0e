//! Describes the trash for `/cluster/settings` and `/cluster/status`: which partitions it holds, until when, and the
//! command that restores them.

use crate::lifecycle::trash_period;
use common_cluster::{ClusterState, CountdownTick, TrashBatch, TrashState, TrashStats};
use common_model::date::Date;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339;
use common_server::api::settings::TrashBatchInfo;
use vtstorage_engine::store::Engine;

/// Describes the trash, with the span and byte counts of this node.
pub(super) fn describe_trash(state: &ClusterState, engine: &Engine) -> Vec<TrashBatchInfo> {
    if state.is_standalone() {
        return describe_batches(&state.trash, engine.now().earliest.day(), engine);
    }
    // A cluster keeps one day more than its configured retention.
    let yesterday = state.today.unwrap_or(state.oldest_day).saturating_sub(1);
    let mut trash = state.trash.clone();
    if trash.batches().iter().any(|batch| batch.countdown.is_none()) {
        // The leader has not started their countdown yet. Show the deadline by the cluster's trash period, not by this
        // node's flag.
        trash.age(CountdownTick::new(
            0,
            trash_period(Some(state), engine).value,
            UnixNanos::now(),
        ));
    }
    describe_batches(&trash, yesterday, engine)
}

/// Describes each trash batch. A retention of n days includes the n-th day before `reference_day`.
fn describe_batches(trash: &TrashState, reference_day: Date, engine: &Engine) -> Vec<TrashBatchInfo> {
    let describe = |batch: &TrashBatch| {
        let local_stats = engine.trash_batch_stats(batch);
        // Other nodes may have spans for days that this node has none for. However, the trash of a new cluster covers
        // all days since 1970.
        let first_day = match batch.days.start {
            Date::MIN => local_stats?.first_day,
            day => day,
        };
        let TrashStats { spans, bytes, .. } = local_stats.unwrap_or_default();
        let setting = if batch.is_for_disk_space {
            format!("kept_from={first_day}")
        } else {
            format!("retention={}d", reference_day.days_since(first_day).max(1))
        };
        let until = UnixNanos::from_secs(engine.trash_deadline(batch));
        Some(TrashBatchInfo {
            first_day: first_day.to_string(),
            last_day: batch.days.end.saturating_sub(1).to_string(),
            spans,
            bytes,
            until: format_rfc3339(i64::try_from(until.0).unwrap_or(i64::MAX)),
            undo: format!("vtctl settings {setting} --yes"),
        })
    };
    trash.batches().iter().filter_map(describe).collect()
}
