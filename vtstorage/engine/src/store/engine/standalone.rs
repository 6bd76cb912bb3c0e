//! Engine methods for the metadata store of a standalone store.

use super::Engine;
use common_cluster::{ClusterCommand, ClusterState, CommandRejection};
use common_model::date::Date;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use vtstorage_disk::error::StorageError;

impl Engine {
    /// Returns the state of a standalone store. On a cluster member, it holds what the cluster has not imported yet.
    pub fn standalone_state(&self) -> Arc<ClusterState> {
        self.inner.standalone_state()
    }

    /// Subscribes to the state of a standalone store. A state is published after the store has started to follow it.
    pub fn standalone_states(&self) -> watch::Receiver<Option<Arc<ClusterState>>> {
        self.inner.standalone.states.subscribe()
    }

    /// Applies a command to the state of a standalone store, and returns the version that includes it. Canceling the
    /// call does not interrupt the change.
    ///
    /// # Errors
    /// If the state cannot be persisted. Nothing changes in that case, nor if the command is rejected.
    pub async fn apply_standalone(
        &self,
        command: ClusterCommand,
    ) -> Result<Result<u64, CommandRejection>, StorageError> {
        self.blocking(move |inner| inner.apply_standalone(&command)).await
    }

    /// Durably changes the standalone state without a command, to remove what a cluster has imported.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn edit_standalone_state(
        &self,
        edit: impl FnOnce(&mut ClusterState) + Send + 'static,
    ) -> Result<(), StorageError> {
        self.blocking(move |inner| inner.edit_standalone_state(edit)).await
    }

    /// Returns the first day that a standalone store would retain now with a retention of `seconds`.
    pub fn first_day_by_age(&self, seconds: u64) -> Date {
        self.inner
            .retained_days
            .window_for_retention(Duration::from_secs(seconds))
            .first_day
    }
}
