//! Tests of cluster-wide settings, changed by flags and by commands, and of the day from which retention is counted.

use super::harness::{RaftTestCluster, TODAY, TestBackend, wait_for_state};
use common_cluster::{ClusterCommand, ClusterState, PendingChange, ResolvedFlags};
use common_model::date::Date;
use std::sync::atomic::Ordering;

const DAY_SECONDS: u64 = 86_400;

impl RaftTestCluster {
    /// Restarts all nodes, one after the other, and waits until the cluster knows their flags.
    async fn restart_with(&mut self, retention_seconds: u64) {
        self.flags.retention_seconds = retention_seconds;
        for index in 0..self.hosts.len() {
            self.kill(index).await;
            self.start(index).await;
        }
        self.wait_for_reported_flags().await;
    }

    async fn wait_for_reported_flags(&self) {
        let expected_flags = Some(ResolvedFlags::from(&self.flags).into());
        let are_known = |state: &ClusterState| {
            state
                .members
                .values()
                .all(|member| member.explicit_flags == expected_flags)
        };
        for node in self.running() {
            wait_for_state(node, are_known).await;
        }
    }

    async fn retention(&self) -> u64 {
        self.node(0).newest_state().await.unwrap().settings.retention_seconds
    }
}

#[tokio::test(start_paused = true)]
async fn a_retention_raised_by_flag_is_not_ignored() {
    let mut cluster = RaftTestCluster::new(TestBackend::Memory, 3, 3);
    cluster.flags.retention_seconds = 2 * DAY_SECONDS;
    for index in 0..3 {
        cluster.start(index).await;
    }
    cluster.wait_for_reported_flags().await;
    cluster.restart_with(30 * DAY_SECONDS).await;
    assert_eq!(cluster.retention().await, 30 * DAY_SECONDS);
    // A value set by an operator survives restarts with unchanged flags.
    let command = ClusterCommand::SetRetention {
        seconds: 60 * DAY_SECONDS,
    };
    cluster.node(1).propose(command).await.unwrap();
    cluster.restart_with(30 * DAY_SECONDS).await;
    assert_eq!(cluster.retention().await, 60 * DAY_SECONDS);
    cluster.restart_with(7 * DAY_SECONDS).await;
    assert_eq!(
        cluster.retention().await,
        60 * DAY_SECONDS,
        "a shorter retention needs confirmation"
    );
    let state = cluster.node(0).newest_state().await.unwrap();
    let pending: Vec<PendingChange> = state.pending_changes().into_keys().collect();
    assert_eq!(
        pending,
        [PendingChange::Retention {
            seconds: 7 * DAY_SECONDS
        }]
    );
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_wrong_clock_does_not_delete_for_all() {
    let cluster = RaftTestCluster::start_new(TestBackend::Memory, 3).await;
    for node in cluster.running() {
        wait_for_state(node, |state| state.today == Some(TODAY)).await;
    }
    let leader = cluster.leader().await;
    cluster.hosts[leader].store.days_ahead.store(30, Ordering::Relaxed);
    for index in (0..3).filter(|index| *index != leader) {
        cluster.hosts[index].store.days_ahead.store(1, Ordering::Relaxed);
    }
    let state = wait_for_state(cluster.node(leader), |state| state.today != Some(TODAY)).await;
    assert_eq!((state.today, state.oldest_day), (Some(TODAY + 1), TODAY + 1 - 8));
}

#[tokio::test(start_paused = true)]
async fn only_spans_from_before_the_start_decide_the_first_reference_date() {
    for (at_start, expected) in [(Date::MIN, TODAY), (TODAY - 5, TODAY - 5)] {
        let mut cluster = RaftTestCluster::new(TestBackend::Memory, 2, 2);
        for index in 0..2 {
            *cluster.hosts[index].store.newest_day.lock() = Some(at_start);
            cluster.start(index).await;
            *cluster.hosts[index].store.newest_day.lock() = Some(TODAY - 2);
        }
        let state = wait_for_state(cluster.node(0), |state| state.today.is_some()).await;
        assert_eq!(state.today, Some(expected));
    }
}
