//! What holds for the whole cluster, and what nodes' flags say about it.

use serde::{Deserialize, Serialize};

/// Settings of the whole cluster. The flags of the node that makes it give them first. Later an operator's command changes
/// them, or a flag that is another one after a restart.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Settings {
    /// Copies of each span, at least 1
    pub replication_factor: u8,
    /// Number of slots, a power of two; fixed for ever
    pub slots: u16,
    /// How long spans are kept, in seconds
    pub retention_seconds: u64,
}

/// Nodes that receive spans go by clocks of their own: what they take as young enough is kept a day longer.
const DAYS_AFTER_RETENTION: u32 = 1;
const SECONDS_PER_DAY: u64 = 86_400;

impl Settings {
    /// The first day that is young enough to be kept when it is `today`, in days since 1970-01-01, UTC.
    pub fn oldest_day(&self, today: u32) -> u32 {
        today.saturating_sub(self.days_kept())
    }

    /// The day that it is when `oldest` is the first one that is young enough.
    pub fn today(&self, oldest: u32) -> u32 {
        oldest.saturating_add(self.days_kept())
    }

    fn days_kept(&self) -> u32 {
        let days = u32::try_from(self.retention_seconds.div_ceil(SECONDS_PER_DAY)).unwrap_or(u32::MAX);
        days.saturating_add(DAYS_AFTER_RETENTION)
    }
}

/// What a node was told about the settings of all: on the command line, in its file or by the environment. What is not given
/// asks for nothing; the defaults only count where a cluster is made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct GivenFlags {
    #[serde(default)]
    pub replication_factor: Option<u8>,
    #[serde(default)]
    pub retention_seconds: Option<u64>,
}

impl From<SettingsOfFlags> for GivenFlags {
    fn from(flags: SettingsOfFlags) -> Self {
        Self {
            replication_factor: Some(flags.replication_factor),
            retention_seconds: Some(flags.retention_seconds),
        }
    }
}

/// What the flags of one node say about the settings of all, defaults included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SettingsOfFlags {
    pub replication_factor: u8,
    pub retention_seconds: u64,
}

impl From<&Settings> for SettingsOfFlags {
    fn from(settings: &Settings) -> Self {
        Self {
            replication_factor: settings.replication_factor,
            retention_seconds: settings.retention_seconds,
        }
    }
}

/// The values that the cluster took from nodes' flags last, or that an operator has decided about since flags asked for them;
/// none while it goes by those that it was made with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TakenFromFlags {
    #[serde(default)]
    pub replication_factor: Option<u8>,
    #[serde(default)]
    pub retention_seconds: Option<u64>,
}
