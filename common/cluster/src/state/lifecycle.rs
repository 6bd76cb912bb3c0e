//! Periods after which the cluster deletes data or makes it read-only: the trash period and the schedule of tiered
//! storage.
//!
//! Every storage node has flags for them and reports their values. The longest value is in effect, so a single
//! misconfigured node never shortens a period, and a shorter value takes effect once all members have it.

use crate::{ClusterMember, ClusterState, MemberState};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The lifecycle flags of one storage node, defaults included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LifecycleFlags {
    /// `--retention.trashPeriod`
    pub trash_period: Duration,
    /// `None` without `--bucket.url`
    pub tiering: Option<TieringSchedule>,
}

/// When partitions move to the bucket and leave the disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TieringSchedule {
    /// `--bucket.after`
    pub after_days: u32,
    /// `--bucket.localCopyPeriod`
    pub local_copy_period: Duration,
}

/// The reason why a setting must not be acted on yet. Each variant holds the address of a member.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LifecycleBlocker {
    #[error("{0} has not reported its lifecycle flags: start or remove the storage nodes that are down")]
    NotReported(String),
    #[error("{0} was started without --bucket.url")]
    NoBucket(String),
}

/// A setting that is derived from the flags of all members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EffectiveSetting<T> {
    /// The longest known value. It is also the one used in messages.
    pub value: T,
    pub blocker: Option<LifecycleBlocker>,
}

impl<T> EffectiveSetting<T> {
    /// Returns the value if it may be used to delete data or make it read-only.
    pub fn confirmed(self) -> Option<T> {
        self.blocker.is_none().then_some(self.value)
    }
}

impl ClusterState {
    /// Returns how long expired partitions stay in the trash, and how long downsampling can be undone.
    ///
    /// `local_flag` is the flag of the calling node: right after a restart, the state still has its previous value.
    pub fn trash_period(&self, local_flag: Duration) -> EffectiveSetting<Duration> {
        let reported = self.members.values().filter_map(|member| member.lifecycle);
        EffectiveSetting {
            value: reported.map(|flags| flags.trash_period).fold(local_flag, Duration::max),
            blocker: self.missing_report(),
        }
    }

    /// Returns the schedule of tiered storage. `local_flag` is as in [`Self::trash_period`].
    pub fn tiering_schedule(&self, local_flag: TieringSchedule) -> EffectiveSetting<TieringSchedule> {
        let reported = self.members.values().filter_map(|member| member.lifecycle?.tiering);
        let value = reported.fold(local_flag, |longest, next| TieringSchedule {
            after_days: longest.after_days.max(next.after_days),
            local_copy_period: longest.local_copy_period.max(next.local_copy_period),
        });
        let lacks_bucket = |member: &&ClusterMember| member.lifecycle.is_some_and(|flags| flags.tiering.is_none());
        let without_bucket = self.awaited_members().find(lacks_bucket);
        let without_bucket = without_bucket.map(|member| LifecycleBlocker::NoBucket(member.addr.clone()));
        EffectiveSetting {
            value,
            blocker: self.missing_report().or(without_bucket),
        }
    }

    fn missing_report(&self) -> Option<LifecycleBlocker> {
        let member = self.awaited_members().find(|member| member.lifecycle.is_none())?;
        Some(LifecycleBlocker::NotReported(member.addr.clone()))
    }

    /// Skips members that are down: they have been replaced and may never start again, so they block nothing. The
    /// periods that they reported still count.
    fn awaited_members(&self) -> impl Iterator<Item = &ClusterMember> {
        self.members.values().filter(|member| member.state != MemberState::Down)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, ClusterSettings, Incarnation, NewMember, NodeId};

    fn hours(count: u64) -> Duration {
        Duration::from_secs(count * 3_600)
    }

    fn schedule(after_days: u32, local_copy_hours: u64) -> TieringSchedule {
        TieringSchedule {
            after_days,
            local_copy_period: hours(local_copy_hours),
        }
    }

    fn flags(trash_hours: u64, tiering: Option<TieringSchedule>) -> Option<LifecycleFlags> {
        Some(LifecycleFlags {
            trash_period: hours(trash_hours),
            tiering,
        })
    }

    fn cluster(reports: [Option<LifecycleFlags>; 3]) -> ClusterState {
        let settings = ClusterSettings {
            replication_factor: 2,
            slots: 2,
            retention_seconds: 1,
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        for (id, lifecycle) in (1..).zip(reports) {
            let mut member = ClusterMember::from(NewMember {
                id: NodeId(id),
                addr: format!("n{id}:1"),
                zone: String::new(),
                incarnation: Incarnation(1),
            });
            member.lifecycle = lifecycle;
            state.members.insert(member.id, member);
        }
        state
    }

    #[test]
    fn a_shorter_value_applies_only_once_all_members_have_it() {
        let long = flags(12, Some(schedule(30, 1)));
        let short = flags(1, Some(schedule(2, 0)));
        for (reports, trash_hours, tiering) in [
            ([short, long, long], 12, schedule(30, 1)),
            ([short, short, long], 12, schedule(30, 1)),
            ([short, short, short], 1, schedule(2, 0)),
        ] {
            let state = cluster(reports);
            assert_eq!(state.trash_period(hours(1)).confirmed(), Some(hours(trash_hours)));
            assert_eq!(state.tiering_schedule(schedule(2, 0)).confirmed(), Some(tiering));
        }
    }

    #[test]
    fn a_restarted_node_does_not_act_on_its_previous_report() {
        let state = cluster([flags(1, Some(schedule(2, 0))); 3]);
        assert_eq!(state.trash_period(hours(12)).value, hours(12));
        assert_eq!(state.tiering_schedule(schedule(30, 1)).value, schedule(30, 1));
    }

    #[test]
    fn nothing_is_confirmed_until_all_members_have_reported() {
        let reported = flags(1, Some(schedule(2, 0)));
        let mut state = cluster([reported, None, reported]);
        let blocker = Some(LifecycleBlocker::NotReported("n2:1".to_owned()));
        assert_eq!(state.trash_period(hours(1)).blocker, blocker);
        assert_eq!(state.tiering_schedule(schedule(2, 0)).blocker, blocker);
        state.members.get_mut(&NodeId(2)).unwrap().state = MemberState::Down;
        assert_eq!(state.trash_period(hours(1)).confirmed(), Some(hours(1)));
    }

    #[test]
    fn a_member_without_a_bucket_blocks_tiering_only() {
        let with_bucket = flags(1, Some(schedule(2, 0)));
        let state = cluster([with_bucket, with_bucket, flags(1, None)]);
        let blocker = Some(LifecycleBlocker::NoBucket("n3:1".to_owned()));
        assert_eq!(state.tiering_schedule(schedule(2, 0)).blocker, blocker);
        assert_eq!(state.trash_period(hours(1)).confirmed(), Some(hours(1)));
    }
}
