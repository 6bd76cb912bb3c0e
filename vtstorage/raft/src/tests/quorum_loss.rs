//! Tests in which a majority of the storage nodes goes down and returns.

use super::harness::{RaftTestCluster, TestBackend, wait_for_state, wait_until};
use super::set_replication_factor;
use super::stale_markers::mark_stale_with_hint;
use crate::ProposeError;
use common_cluster::{ClusterCommand, MemberState};

/// Kills all nodes except the leader, which loses its quorum. Returns the leader's index and those of the killed nodes.
async fn kill_all_followers(cluster: &mut RaftTestCluster) -> (usize, [usize; 2]) {
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    wait_for_state(cluster.node(0), |_| true).await;
    let leader = cluster.leader().await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for index in others {
        cluster.kill(index).await;
    }
    (leader, others)
}

#[tokio::test(start_paused = true)]
async fn command_rejected_without_a_quorum_is_not_applied_later() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    let (leader, others) = kill_all_followers(&mut cluster).await;
    let survivor = cluster.node(leader);
    let before = survivor.state().unwrap();
    let drained = *before.members.keys().find(|id| **id != survivor.id()).unwrap();
    let (drain, factor, mark) = tokio::join!(
        survivor.propose(ClusterCommand::Drain { node: drained }),
        survivor.propose(set_replication_factor(3)),
        survivor.mark_stale(drained),
    );
    for rejected in [drain, factor] {
        let Err(ProposeError::Unavailable(reason)) = rejected else {
            panic!("{rejected:?}")
        };
        for index in others {
            assert!(
                reason.contains(&cluster.hosts[index].addr),
                "the error must name the unreachable node: {reason}"
            );
        }
    }
    assert!(mark.is_err());

    for index in others {
        cluster.start(index).await;
    }
    cluster.wait_until_in_sync().await;
    let state = cluster.node(others[0]).newest_state().await.unwrap();
    assert_eq!(state.settings, before.settings);
    let is_as_before = |id| state.members[id].state == MemberState::Active && state.members[id].generation == 0;
    assert!(state.members.keys().all(is_as_before), "{state:?}");
    let result = cluster.node(leader).propose(set_replication_factor(3)).await.unwrap();
    wait_for_state(cluster.node(others[1]), |state| state.version >= result.applied.version).await;
}

#[tokio::test(start_paused = true)]
async fn returning_node_gets_in_sync_while_the_third_is_down() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    let (leader, others) = kill_all_followers(&mut cluster).await;
    cluster.start(others[0]).await;
    let survivor = cluster.node(leader);
    let returned = cluster.node(others[0]);
    // Writers would mark both nodes as stale as soon as that is possible.
    for id in survivor
        .state()
        .unwrap()
        .members
        .keys()
        .filter(|id| **id != survivor.id())
    {
        survivor.mark_stale(*id).await.ok();
    }
    let marked = wait_for_state(survivor, |state| {
        state.members.values().any(|member| member.generation > 0)
    })
    .await;
    wait_until("the restarted node is in sync", async || returned.in_sync()).await;
    let state = wait_for_state(survivor, |state| state.in_sync(returned.id())).await;
    assert!(state.version >= marked.version);
}

#[tokio::test(start_paused = true)]
async fn stale_marker_stays_while_the_hint_holder_is_down() {
    let mut cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    cluster.wait_for_voters(3).await;
    cluster.wait_until_in_sync().await;
    wait_for_state(cluster.node(0), |_| true).await;
    let leader = cluster.leader().await;
    let target = (leader + 1) % 3;
    let holder = (leader + 2) % 3;
    let id = cluster.node(target).id();
    let (_, permit) = mark_stale_with_hint(id, cluster.node(holder)).await;
    cluster.hosts[holder].store.hints.lock().insert(id, 1);
    drop(permit);
    cluster.kill(holder).await;
    for factor in [1, 3, 2] {
        // The leader checks the stale marker in between.
        cluster
            .node(leader)
            .propose(set_replication_factor(factor))
            .await
            .unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(400)).await;
    }
    assert!(!cluster.node(leader).state().unwrap().in_sync(id));
    cluster.start(holder).await;
    cluster.hosts[holder].store.hints.lock().clear();
    cluster.wait_until_in_sync().await;
}
