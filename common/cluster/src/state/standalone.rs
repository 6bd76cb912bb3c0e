//! The state of a standalone store: a cluster of one member, to which the same commands apply.
//!
//! It differs from a real cluster in two ways. It stays at epoch 0, because it needs no epochs to agree with other
//! nodes on which writes are accepted. And its retention is measured from the time of day instead of in whole days; see
//! [`crate::apply_standalone_retention`].

use crate::{
    ClusterId, ClusterMember, ClusterSettings, ClusterState, FeatureLevel, FlagSetting, Incarnation, LifecycleFlags,
    NewMember, NodeId, PlacementEntry, ResolvedFlags, TieringSchedule,
};
use common_model::date::Date;
use common_model::ids::Epoch;
use std::time::Duration;

/// The id of a standalone store in its own state.
pub const STANDALONE_NODE: NodeId = NodeId(0);

/// Number of slots of a standalone store, and by default of a cluster. The runs of cold partitions refer to these
/// slots, so it must never change.
pub const DEFAULT_SLOT_COUNT: u16 = 1_024;

impl ClusterState {
    /// Creates the state of a standalone store with this retention, in seconds.
    pub fn standalone(retention: FlagSetting<u64>, trash_period: Duration) -> Self {
        let settings = ClusterSettings {
            replication_factor: 1,
            slots: DEFAULT_SLOT_COUNT,
            retention_seconds: retention.current,
        };
        let mut member = ClusterMember::from(NewMember {
            id: STANDALONE_NODE,
            addr: String::new(),
            zone: String::new(),
            incarnation: Incarnation(0),
        });
        member.pending.retention_seconds = retention.pending;
        member.flags = retention.flag.map(|retention_seconds| ResolvedFlags {
            replication_factor: 1,
            retention_seconds,
        });
        // The longest schedule is in effect, so with an empty one here the flags of the process apply.
        member.lifecycle = Some(LifecycleFlags {
            trash_period,
            tiering: Some(TieringSchedule::default()),
        });
        let entry = PlacementEntry {
            from: Epoch(0),
            replicas: vec![STANDALONE_NODE],
            last_day_of_earlier_epochs: Date::MIN,
            lost: 0,
        };
        let mut state = Self::new(ClusterId(0), settings);
        state.epoch = Epoch(0);
        state.level = FeatureLevel::NEWEST;
        state.members.insert(STANDALONE_NODE, member);
        state.placement.slots = vec![vec![entry]; DEFAULT_SLOT_COUNT.into()];
        state
    }

    /// True if this is the state of a standalone store. A cluster starts at epoch 1.
    pub fn is_standalone(&self) -> bool {
        self.epoch == Epoch(0)
    }

    /// Returns the retention of a standalone store in seconds, with the values that its flag has requested.
    pub fn standalone_retention(&self) -> FlagSetting<u64> {
        let member = self.member(STANDALONE_NODE);
        FlagSetting {
            current: self.settings.retention_seconds,
            flag: member.and_then(|member| Some(member.flags?.retention_seconds)),
            pending: member.and_then(|member| member.pending.retention_seconds),
            settled: None,
        }
    }

    /// Returns the epoch that starts when partitions are closed or reopened.
    pub(crate) fn next_epoch(&self) -> Epoch {
        if self.is_standalone() {
            self.epoch
        } else {
            Epoch(self.epoch.0 + 1)
        }
    }
}
