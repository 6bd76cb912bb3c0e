//! Cluster-wide settings, and the values that node flags specify for them.

use common_model::date::Date;
use serde::{Deserialize, Serialize};

/// Cluster-wide settings. They are initialized from the flags of the node that creates the cluster, and later changed
/// by an admin command or by restarting a node with a different flag.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterSettings {
    /// Number of replicas of each span, at least 1.
    pub replication_factor: u8,
    /// Number of slots: a power of two that can never be changed.
    pub slots: u16,
    /// Retention period of spans, in seconds.
    pub retention_seconds: u64,
}

/// Extra retention, because the nodes that receive spans use their own clocks to decide whether a span is recent
/// enough.
const DAYS_AFTER_RETENTION: u32 = 1;
const SECONDS_PER_DAY: u64 = 86_400;

impl ClusterSettings {
    /// Returns the first day within the retention period as of `today`.
    pub fn oldest_day(&self, today: Date) -> Date {
        today.saturating_sub(self.days_kept())
    }

    /// The inverse of `oldest_day`: returns the day on which `oldest` is the first day within the retention period.
    pub fn today(&self, oldest: Date) -> Date {
        oldest.saturating_add(self.days_kept())
    }

    /// Returns the retention period in days, rounded up.
    pub(crate) fn retention_days(&self) -> u32 {
        u32::try_from(self.retention_seconds.div_ceil(SECONDS_PER_DAY)).unwrap_or(u32::MAX)
    }

    fn days_kept(&self) -> u32 {
        self.retention_days().saturating_add(DAYS_AFTER_RETENTION)
    }
}

/// The cluster-wide settings that a node was explicitly given, on the command line, in its config file or in the
/// environment. A missing flag requests nothing; defaults only apply when a cluster is created.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ExplicitFlags {
    #[serde(default)]
    pub replication_factor: Option<u8>,
    #[serde(default)]
    pub retention_seconds: Option<u64>,
}

impl From<ResolvedFlags> for ExplicitFlags {
    fn from(flags: ResolvedFlags) -> Self {
        Self {
            replication_factor: Some(flags.replication_factor),
            retention_seconds: Some(flags.retention_seconds),
        }
    }
}

/// The cluster-wide settings according to one node's flags, including defaults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ResolvedFlags {
    pub replication_factor: u8,
    pub retention_seconds: u64,
}

impl From<&ClusterSettings> for ResolvedFlags {
    fn from(settings: &ClusterSettings) -> Self {
        Self {
            replication_factor: settings.replication_factor,
            retention_seconds: settings.retention_seconds,
        }
    }
}

/// The values most recently taken from node flags, or requested by flags and then decided on by an operator. Unset
/// while the cluster still has its initial settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SettledFlagValues {
    #[serde(default)]
    pub replication_factor: Option<u8>,
    #[serde(default)]
    pub retention_seconds: Option<u64>,
}
