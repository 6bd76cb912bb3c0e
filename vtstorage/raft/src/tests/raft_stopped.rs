//! Tests of a node's behavior after Raft has stopped.

use super::harness::TEST_TIMEOUT;
use super::net::{MemoryPeerConnector, MemoryPeerNetwork};
use crate::disk::MemoryDisk;
use crate::identity::IdentityStore;
use crate::raft::{ConsensusConfig, RaftConsensus};
use common_cluster::ClusterCommand;
use std::sync::Arc;
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn node_is_not_the_leader_after_raft_has_stopped() {
    let disk = Arc::new(MemoryDisk::default());
    let identity = Arc::new(IdentityStore::open(disk.clone()).await.unwrap());
    let peers = Arc::new(MemoryPeerConnector {
        net: MemoryPeerNetwork::default(),
        from: "one".into(),
    });
    let started = RaftConsensus::start(identity.clone(), disk.clone(), peers, ConsensusConfig::default()).await;
    let consensus = started.unwrap();
    let mut leadership = consensus.watch_leadership();
    let voters = [(identity.node(), "one".to_owned())].into();
    consensus.initialize(voters).await.unwrap();
    assert!(
        timeout(TEST_TIMEOUT, leadership.wait_until_leader())
            .await
            .unwrap()
            .is_some()
    );
    disk.set_failing(true);
    assert!(
        timeout(TEST_TIMEOUT, consensus.write(ClusterCommand::Barrier))
            .await
            .unwrap()
            .is_err()
    );
    while timeout(TEST_TIMEOUT, leadership.changed()).await.unwrap().is_some() {}
    // The leader's periodic tasks must terminate.
    assert!(
        timeout(TEST_TIMEOUT, leadership.wait_until_leader())
            .await
            .unwrap()
            .is_none()
    );
}
