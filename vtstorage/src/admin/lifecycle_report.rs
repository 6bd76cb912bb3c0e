//! The trash period and the tiering schedule that are in effect, for `/cluster/settings` and `/cluster/status`.

use super::transfer_rate;
use common_base::config::Period;
use common_cluster::{ClusterState, DownsamplingState, LifecycleBlocker, TieringSchedule};
use common_model::date::Date;
use common_server::api::settings::{ClusterOnlySettings, ReadOnlyPartitionsInfo};
use std::time::Duration;

fn whole_seconds(duration: Duration) -> Period {
    Period::from_secs(duration.as_secs())
}

/// Returns the replication settings of a cluster, and the tiering schedule that is in effect.
pub(super) fn cluster_only_settings(state: &ClusterState) -> ClusterOnlySettings {
    let tiering = state.tiering_schedule(TieringSchedule::default());
    let uses_tiering = state
        .members
        .values()
        .any(|member| member.lifecycle.is_some_and(|flags| flags.tiering.is_some()));
    let blocked = match &tiering.blocker {
        Some(blocker @ LifecycleBlocker::NotReported(_)) => Some(format!(
            "the trash is not emptied, and no partition is downsampled or moved to a bucket, because {blocker}"
        )),
        Some(blocker @ LifecycleBlocker::NoBucket(_)) if uses_tiering => {
            Some(format!("no partition is moved to the bucket, because {blocker}"))
        }
        _ => None,
    };
    let tiering = tiering.confirmed();
    ClusterOnlySettings {
        replication_factor: state.settings.replication_factor,
        slots: state.settings.slots,
        transfer_rate: transfer_rate::format(state.transfers.bytes_per_second),
        bucket_after_days: tiering.map(|schedule| schedule.after_days),
        bucket_local_copy_seconds: tiering.map(|schedule| schedule.local_copy_period.as_secs()),
        lifecycle_blocked: blocked,
    }
}

/// Returns which partitions of a cluster or a standalone node are read-only.
pub(super) fn read_only_status(downsampling: &DownsamplingState, today: Option<Date>) -> ReadOnlyPartitionsInfo {
    let date = |day: Date| day.to_string();
    let read_only_before = Some(downsampling.closed_before()).filter(|day| *day > Date::MIN);
    ReadOnlyPartitionsInfo {
        read_only_before: read_only_before.map(date),
        closing_paused_until: today.and_then(|today| downsampling.closing_pause(today)).map(date),
    }
}

/// Lists the flags of all members that are shorter than the value in effect.
pub(super) fn differing_flags(state: &ClusterState) -> Vec<String> {
    let trash_period = whole_seconds(state.trash_period(Duration::ZERO).value);
    let tiering = state.tiering_schedule(TieringSchedule::default()).value;
    let mut lines = Vec::new();
    for member in state.members.values() {
        let Some(flags) = member.lifecycle else { continue };
        let mut compare = |flag: &str, configured: Period, effective: Period| {
            if configured != effective {
                let addr = &member.addr;
                lines.push(format!(
                    "{flag}={configured} on {addr}, but the cluster's is {effective}, the longest among its members"
                ));
            }
        };
        compare(
            "--retention.trashPeriod",
            whole_seconds(flags.trash_period),
            trash_period,
        );
        if let Some(configured) = flags.tiering {
            compare(
                "--bucket.after",
                Period::from_days(configured.after_days.into()),
                Period::from_days(tiering.after_days.into()),
            );
            compare(
                "--bucket.localCopyPeriod",
                whole_seconds(configured.local_copy_period),
                whole_seconds(tiering.local_copy_period),
            );
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{LifecycleFlags, NodeId};
    use serde_json::{Value, json};
    use vtstorage_raft::testing::state_with_members;

    fn report(state: &mut ClusterState, node: u64, trash_seconds: u64, after_days: Option<u32>) {
        let schedule = |after_days| TieringSchedule {
            after_days,
            local_copy_period: Duration::from_secs(60),
        };
        state.members.get_mut(&NodeId(node)).unwrap().lifecycle = Some(LifecycleFlags {
            trash_period: Duration::from_secs(trash_seconds),
            tiering: after_days.map(schedule),
        });
    }

    fn effective_settings(state: &ClusterState) -> Value {
        json!(cluster_only_settings(state))
    }

    #[test]
    fn the_effective_values_and_the_differing_flags_are_shown() {
        let mut state = state_with_members(1..=2);
        report(&mut state, 1, 43_200, Some(2));
        report(&mut state, 2, 1, Some(30));
        let expected = json!({
            "replication_factor": state.settings.replication_factor,
            "slots": state.settings.slots,
            "transfer_rate": "default",
            "bucket_after_days": 30,
            "bucket_local_copy_seconds": 60,
            "lifecycle_blocked": null,
        });
        assert_eq!(effective_settings(&state), expected);
        let differing = differing_flags(&state);
        assert_eq!(differing.len(), 2, "{differing:?}");
        assert!(differing[0].starts_with("--bucket.after=2d on n1:1, but the cluster's is 30d"));
        assert!(differing[1].starts_with("--retention.trashPeriod=1s on n2:1, but the cluster's is 12h"));
    }

    #[test]
    fn the_member_that_blocks_the_lifecycle_is_named() {
        let mut state = state_with_members(1..=2);
        let blocked = |state: &ClusterState| effective_settings(state)["lifecycle_blocked"].to_string();
        report(&mut state, 1, 60, Some(2));
        assert!(blocked(&state).contains("n2:1 has not reported"));
        assert_eq!(effective_settings(&state)["bucket_after_days"], Value::Null);
        report(&mut state, 2, 60, None);
        assert!(blocked(&state).contains("n2:1 was started without --bucket.url"));
        report(&mut state, 1, 60, None);
        assert_eq!(blocked(&state), "null", "a cluster needs no bucket");
    }
}
