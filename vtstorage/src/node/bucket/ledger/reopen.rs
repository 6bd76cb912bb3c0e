//! Records a [`Reopening`]: by one Raft command in a cluster, by two writes on a standalone node.

use super::{CATCH_UP, Ledger, not_agreed};
use crate::node::bucket::Trouble;
use crate::node::settings::propose;
use common::cluster::{BucketDays, Command, Keeping, Reopening};
use common::ids::Epoch;
use std::sync::Arc;

impl Ledger {
    pub(in crate::node::bucket) async fn reopen(&self, reopening: Reopening) -> Result<(), Trouble> {
        let Some(node) = self.node() else {
            return self.reopen_standalone(reopening).await;
        };
        let proposed = propose(node, Command::ReopenPartitions(reopening)).await;
        // It is committed, whether this node catches up or not.
        node.wait_version(proposed.map_err(not_agreed)?, CATCH_UP).await;
        Ok(())
    }

    async fn reopen_standalone(&self, reopening: Reopening) -> Result<(), Trouble> {
        // No move may begin between the two writes.
        let _changing = self.changing.lock().await;
        let now = self.own().await?;
        let checked = reopening.check(&now.facts.keeping, &now.days);
        checked.map_err(|refusal| Trouble::Other(refusal.to_string()))?;
        let mut days = BucketDays::clone(&now.days);
        reopening.rewind_tiering(&mut days, &now.facts);
        let days = Arc::new(days);
        // Tiering first. After a crash in between, it only passes over the empty partitions once more. In the other order, accepted
        // spans would be deleted as if they were in the bucket.
        if days != now.days {
            self.engine.set_own_bucket_days(Some(days.clone())).await?;
            self.engine.follow_bucket(days.clone());
        }
        let open = move |keeping: &mut Keeping| {
            // Downsampling does not take the lock above, and may have finished a partition meanwhile.
            reopening.check(keeping, &days).map_err(|refusal| refusal.to_string())?;
            reopening.open_partitions(keeping, &days, Epoch(0));
            Ok(true)
        };
        self.engine.change_own_keeping(open).await?.map_err(Trouble::Other)
    }
}
