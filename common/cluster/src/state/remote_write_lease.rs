//! The lease for exporting span metrics by remote write, held by one process outside the storage nodes at a time. The
//! storage nodes record the holder and its progress.

use serde::{Deserialize, Serialize};

/// The holder of the remote write lease, and the progress of the export.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RemoteWriteLease {
    /// Identifies a process; 0 if there is no holder.
    pub holder: u64,
    /// Heartbeat counter, incremented by every change. If it stays the same for a long time, the holder is presumed
    /// dead. The clocks of storage nodes are not involved.
    pub beat: u64,
    /// Everything before this time has been exported, in milliseconds since 1970; 0 if nothing has.
    pub until: u64,
}
