//! What a node does for as long as it is a member, and what it does while it is the leader. Each loop goes by the state
//! as it is now: whatever a former leader left undone is found again.

mod bin;
mod day;
mod departures;
mod forgotten;
mod key;
mod marks;
mod member;
mod members;
mod moves;
mod rooms;
mod voters;

use super::boot_instant::BootInstant;
use super::core::Core;
use common::cluster::{ClusterState, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(super) use departures::{watch_departures, watch_own_departure};
pub(super) use member::{catch_up, lease_request, renew_lease, report};
pub(super) use voters::first_voters;

/// Between two confirmations of the leadership. They are the leader's signs of life to the voters.
const CONFIRM: Duration = Duration::from_millis(200);
/// How long most voters may take for one.
const CONFIRMATION: Duration = Duration::from_secs(1);
/// Those without a vote hear of the leader with one of so many confirmations.
const ROUNDS: usize = 5;
/// Between two looks at what is to be done.
const LOOK: Duration = Duration::from_millis(300);

/// While this node is the leader: makes sure of it again and again, so that leases can be granted, and that others know.
pub(super) async fn stay_leader(core: Arc<Core>) {
    let mut leaders = core.consensus.leaders();
    while leaders.until_own().await.is_some() {
        // A slow one does not hold up the next.
        let mut confirmations = JoinSet::new();
        for round in 0usize.. {
            if round.is_multiple_of(ROUNDS) {
                core.consensus.give_sign_of_life().await;
            }
            confirmations.spawn(confirm(core.clone()));
            while confirmations.try_join_next().is_some() {}
            tokio::select! {
                () = sleep(CONFIRM) => {}
                _ = leaders.changed() => break,
            }
        }
        confirmations.shutdown().await;
        core.grantor.clear();
    }
}

async fn confirm(core: Arc<Core>) {
    let since = BootInstant::now();
    if let Ok(Ok(())) = timeout(CONFIRMATION, core.consensus.confirm_leadership()).await {
        core.grantor.confirm(since);
    }
}

/// While this node is the leader: brings consensus, placement and marks to where the state and the nodes are.
pub(super) async fn lead(core: Arc<Core>) {
    let mut leaders = core.consensus.leaders();
    while leaders.until_own().await.is_some() {
        let mut reconciler = members::MemberReconciler::default();
        let mut lifter = marks::MarkReconciler::default();
        let mut mover = moves::MoveReconciler::default();
        let mut forgotten = forgotten::ForgottenReconciler::default();
        let mut bin = bin::BinReconciler::default();
        loop {
            sleep(LOOK).await;
            match core.state() {
                Some(state) if leaders.now().own && core.grantor.lease().is_some() => {
                    reconciler.step(&core, &state).await;
                    lifter.step(&core, &state).await;
                    mover.step(&core, &state).await;
                    forgotten.step(&core, &state).await;
                    bin.step(&core, &state).await;
                }
                _ => break,
            }
        }
    }
}

/// Whether the leader has heard of the node lately, and it was well.
fn is_well(core: &Core, node: NodeId) -> bool {
    core.grantor.heard(node).is_some_and(|heard| heard.healthy)
}

/// The members other than one.
fn others(state: &ClusterState, node: NodeId) -> impl Iterator<Item = (NodeId, &str)> {
    let others = state.members.values().filter(move |member| member.id != node);
    others.map(|member| (member.id, member.addr.as_str()))
}
