//! Commits a [`PartitionReopening`]: with one Raft command in a cluster, or with two writes on a standalone node.

use super::{CATCH_UP_TIMEOUT, TieringMetadataStore, not_committed};
use crate::node::settings::propose_when_supported;
use crate::node::tiering::TieringError;
use common::cluster::{ClusterCommand, DownsamplingState, PartitionReopening, TieringState};
use common::ids::Epoch;
use std::sync::Arc;

impl TieringMetadataStore {
    pub(in crate::node::tiering) async fn reopen(&self, reopening: PartitionReopening) -> Result<(), TieringError> {
        let Some(node) = self.node() else {
            return self.reopen_standalone(reopening).await;
        };
        let proposed = propose_when_supported(node, ClusterCommand::ReopenPartitions(reopening)).await;
        // It is committed, whether this node catches up or not.
        node.wait_for_version(proposed.map_err(not_committed)?, CATCH_UP_TIMEOUT)
            .await;
        Ok(())
    }

    async fn reopen_standalone(&self, reopening: PartitionReopening) -> Result<(), TieringError> {
        // No move may begin between the two writes.
        let _guard = self.change_lock.lock().await;
        let snapshot = self.standalone_snapshot().await?;
        let checked = reopening.check(&snapshot.context.downsampling, &snapshot.tiering);
        checked.map_err(|rejection| TieringError::Other(rejection.to_string()))?;
        let mut tiering = TieringState::clone(&snapshot.tiering);
        reopening.rewind_tiering(&mut tiering, &snapshot.context);
        let tiering = Arc::new(tiering);
        // Tiering is written first. After a crash between the writes, it only skips the empty partitions again. In the
        // other order, accepted spans would be deleted as if they were in object storage.
        if tiering != snapshot.tiering {
            self.engine
                .set_standalone_cold_partitions(Some(tiering.clone()))
                .await?;
            self.engine.follow_tiering(tiering.clone());
        }
        let open = move |downsampling: &mut DownsamplingState| {
            // Downsampling does not take the lock above, and may have finished a partition meanwhile.
            reopening
                .check(downsampling, &tiering)
                .map_err(|rejection| rejection.to_string())?;
            reopening.open_partitions(downsampling, &tiering, Epoch(0));
            Ok(true)
        };
        self.engine
            .update_standalone_downsampling(open)
            .await?
            .map_err(TieringError::Other)
    }
}
