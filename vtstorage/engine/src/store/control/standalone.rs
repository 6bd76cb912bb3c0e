//! The lifecycle state of a standalone store. The module `store::standalone` changes and persists it.

use common_cluster::ClusterState;
use common_model::today::DayTracker;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The state of a standalone store. On a cluster member, it is what remains from before the node joined.
#[derive(Debug, Default)]
pub(crate) struct StandaloneMetadata {
    /// Held from reading the state until its successor is persisted and published, so that no change is lost.
    pub(crate) writer: Mutex<StandaloneWriter>,
    /// `None` only while the store is being opened.
    pub(crate) states: watch::Sender<Option<Arc<ClusterState>>>,
}

/// What a standalone store remembers between two changes of its state.
#[derive(Debug, Default)]
pub(crate) struct StandaloneWriter {
    pub(crate) day_tracker: DayTracker,
    /// The process uptime up to which the trash has been aged.
    pub(crate) aged_until: Duration,
    /// The state that this process last persisted, and the uptime at which it did.
    pub(crate) persisted: Option<(Arc<ClusterState>, Duration)>,
}
