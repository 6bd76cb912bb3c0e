//! Most voters have lost their disks, and the cluster goes on from what is left.

use super::seats::{Cluster, Kind, PATIENCE, until, until_state};
use super::settings;
use crate::cluster::ClusterNode;
use common::cluster::{ClusterState, Command, Level, NodeId, Reports, Slot, copies};
use std::sync::Arc;
use tokio::time::timeout;

/// Awaits that the node ends by itself, and gives its reason.
async fn until_ended(node: &ClusterNode) -> String {
    timeout(PATIENCE, node.failed()).await.expect("the node ends in time")
}

/// The node ends by itself, for this reason, and its supervisor starts it.
async fn start_again(cluster: &mut Cluster, at: usize) {
    let why = until_ended(cluster.node(at)).await;
    assert!(why.contains("new Raft group"), "{why}");
    cluster.kill(at).await;
    cluster.start(at).await;
}

/// The places of the voters, and of the others.
fn voters(cluster: &Cluster) -> (Vec<usize>, Vec<usize>) {
    let voters = cluster.node(0).consensus().voters;
    (0..cluster.seats.len()).partition(|at| voters.contains(&cluster.node(*at).id()))
}

fn replace_disk(cluster: &mut Cluster, at: usize) {
    let seat = &mut cluster.seats[at];
    seat.disk = Arc::default();
    seat.incarnation += 100;
}

async fn until_all_know_the_same(cluster: &Cluster) {
    // One of the last things that the nodes of a new cluster agree on.
    until_state(cluster.node(0), ClusterState::names_hint_holders).await;
    let version = |node: &ClusterNode| node.state().map(|state| state.version);
    let first = || version(cluster.node(0));
    until("all know the same", async || {
        cluster.running().all(|node| version(node) == first())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_nodes_goes_on_without_the_one_that_voted() {
    let mut cluster = Cluster::of(Kind::Memory, 2).await;
    cluster.until_voters(1).await;
    cluster.until_in_sync().await;
    let (voters, others) = voters(&cluster);
    let (lost, left) = (voters[0], others[0]);
    let refused = cluster.node(left).lost_voters().await.unwrap_err();
    assert!(refused.contains("no forced recovery is needed"), "{refused}");
    let (id, before) = (cluster.node(left).cluster(), cluster.node(left).state().unwrap());
    cluster.kill(lost).await;

    let named = cluster.node(left).lost_voters().await.unwrap();
    assert_eq!(named, [cluster.seats[lost].addr.clone()]);
    cluster.node(left).begin_anew().await.unwrap();
    start_again(&mut cluster, left).await;
    let done = cluster.node(left).propose(settings(1)).await.unwrap();
    assert_eq!(cluster.node(left).cluster(), id);
    assert!(
        done.applied.version > before.version + 100,
        "programs outside take the state for newer than what they know"
    );
    let left_behind = |cluster: &Cluster| cluster.node(left).state().unwrap().bucket.left_behind.len();
    assert_eq!(left_behind(&cluster), 1, "it may still use the bucket");

    replace_disk(&mut cluster, lost);
    cluster.start(lost).await;
    cluster.until_in_sync().await;
    assert_eq!(left_behind(&cluster), 0);
    let members: Vec<NodeId> = cluster.node(left).state().unwrap().members.keys().copied().collect();
    let running: Vec<NodeId> = cluster.running().map(|node| node.id()).collect();
    assert!(members.len() == 2 && running.iter().all(|id| members.contains(id)));

    // All that was done once must not be done at each start.
    for at in [left, lost] {
        cluster.kill(at).await;
        cluster.start(at).await;
    }
    cluster.until_in_sync().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_left_follows_and_so_does_who_comes_back_after_all() {
    let mut cluster = Cluster::of(Kind::Memory, 4).await;
    cluster.until_voters(3).await;
    cluster.until_in_sync().await;
    until_all_know_the_same(&cluster).await;
    let (voters, others) = voters(&cluster);
    // The node that does not vote goes on asking the leader for leases.
    let (left, other) = (cluster.leader().await, others[0]);
    let followers: Vec<usize> = voters.into_iter().filter(|at| *at != left).collect();
    let [back, lost] = followers[..].try_into().unwrap();
    for at in [back, lost] {
        cluster.kill(at).await;
    }
    let elsewhere = cluster.node(other).lost_voters().await.unwrap_err();
    assert!(elsewhere.contains(&cluster.seats[left].addr), "{elsewhere}");
    cluster.node(left).begin_anew().await.unwrap();
    let remaining = [left, other].map(|at| cluster.node(at).id());
    start_again(&mut cluster, left).await;
    let owners = cluster.node(left).state().unwrap().placement.all_owners();
    assert!(
        owners.iter().flatten().all(|owner| remaining.contains(owner)),
        "nothing is written for lost nodes from the first moment on"
    );
    start_again(&mut cluster, other).await;
    cluster.node(other).propose(settings(3)).await.unwrap();

    // With the old disk, on which it votes in the old consensus.
    cluster.start(back).await;
    start_again(&mut cluster, back).await;
    replace_disk(&mut cluster, lost);
    cluster.start(lost).await;
    cluster.until_voters(3).await;
    cluster.until_in_sync().await;
    for node in cluster.running() {
        until_state(node, |state| state.settings.replication_factor == 3).await;
    }
    until("all agree on the leader", async || {
        let leaders: Vec<_> = cluster.running().map(|node| node.consensus().leader).collect();
        leaders.iter().all(|leader| leader.is_some() && *leader == leaders[0])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_was_away_does_not_undo_what_others_know() {
    let mut cluster = Cluster::of(Kind::Memory, 4).await;
    cluster.until_voters(3).await;
    cluster.until_in_sync().await;
    let (voters, others) = voters(&cluster);
    let ([behind, first, second], other) = (voters[..].try_into().unwrap(), others[0]);
    cluster.kill(behind).await;
    cluster.node(first).propose(settings(3)).await.unwrap();
    until_state(cluster.node(other), |state| state.settings.replication_factor == 3).await;
    for at in [first, second] {
        cluster.kill(at).await;
    }
    cluster.start(behind).await;
    let elsewhere = cluster.node(behind).lost_voters().await.unwrap_err();
    assert!(elsewhere.contains(&cluster.seats[other].addr), "{elsewhere}");
    assert_eq!(cluster.node(other).lost_voters().await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_not_begin_anew_once_the_voters_are_back() {
    let mut cluster = Cluster::of(Kind::Memory, 2).await;
    cluster.until_voters(1).await;
    cluster.until_in_sync().await;
    let (voters, others) = voters(&cluster);
    let (voter, left) = (voters[0], others[0]);
    cluster.kill(voter).await;
    cluster.node(left).begin_anew().await.unwrap();
    cluster.kill(left).await;

    cluster.start(voter).await;
    let done = cluster.node(voter).propose(settings(1)).await.unwrap();
    cluster.start(left).await;
    let state = until_state(cluster.node(left), |state| state.settings.replication_factor == 1).await;
    assert!(
        state.version < done.applied.version + 100,
        "it has not begun anew: {state:?}"
    );
    cluster.until_in_sync().await;
}

/// Three of five voters are lost, and the two that are left have each begun the consensus anew without seeing the other. Gives
/// their seats, the one with the lower id first.
async fn two_that_begin(cluster: &mut Cluster) -> [usize; 2] {
    cluster.until_voters(5).await;
    cluster.until_in_sync().await;
    let has_told_flags = |state: &ClusterState| state.members.values().all(|member| member.flags.is_some());
    until_state(cluster.node(0), has_told_flags).await;
    until_all_know_the_same(cluster).await;
    let mut left = [0, 1];
    left.sort_by_key(|at| cluster.node(*at).id());
    for lost in 2..5 {
        cluster.kill(lost).await;
    }
    assert_eq!(cluster.node(left[0]).lost_voters().await.unwrap().len(), 3);
    let elsewhere = cluster.node(left[1]).lost_voters().await.unwrap_err();
    assert!(elsewhere.contains(&cluster.seats[left[0]].addr), "{elsewhere}");

    cluster.net.isolate(&cluster.seats[left[0]].addr, true);
    for at in left {
        cluster.node(at).begin_anew().await.unwrap();
    }
    for at in left {
        start_again(cluster, at).await;
    }
    until("each leads", async || cluster.running().all(ClusterNode::has_majority)).await;
    left
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_nodes_that_begin_at_the_same_time_one_gives_way() {
    let mut cluster = Cluster::of(Kind::Memory, 5).await;
    let [first, second] = two_that_begin(&mut cluster).await;
    cluster.net.isolate(&cluster.seats[first].addr, false);
    start_again(&mut cluster, second).await;
    assert_eq!(cluster.leader().await, first);
    let done = cluster.node(second).propose(settings(1)).await.unwrap();
    until_state(cluster.node(first), |state| state.version >= done.applied.version).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_has_split_does_not_say_that_all_is_well() {
    let mut cluster = Cluster::of(Kind::Memory, 5).await;
    let [first, second] = two_that_begin(&mut cluster).await;
    // It has gone on for a while.
    cluster.kill(second).await;
    cluster.start(second).await;
    cluster.net.isolate(&cluster.seats[first].addr, false);
    let knows = |at: usize, other: usize| cluster.node(at).rival() == Some(cluster.seats[other].addr.clone());
    until("both say so", async || knows(first, second) && knows(second, first)).await;
    assert!(cluster.running().all(|node| node.copies().is_none()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_stored_while_a_node_was_away_is_missed_until_the_loss_is_accepted() {
    let mut cluster = Cluster::of(Kind::Memory, 3).await;
    cluster.until_voters(3).await;
    cluster.until_in_sync().await;
    // It does not matter whether it had stopped in order: it cannot know what came after.
    for at in 0..3 {
        cluster.kill(at).await;
    }
    cluster.start(0).await;
    assert!(cluster.node(0).was_left_behind());
    cluster.node(0).begin_anew().await.unwrap();
    start_again(&mut cluster, 0).await;
    let lost = |state: &ClusterState| copies(state, &Reports::new()).lost.len();
    assert!(lost(&cluster.node(0).newest_state().await.unwrap()) > 0);
    cluster.node(0).propose(Command::AcceptLoss).await.unwrap();
    assert_eq!(lost(&cluster.node(0).newest_state().await.unwrap()), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_ran_all_the_time_lacks_only_what_callers_know() {
    let mut cluster = Cluster::of(Kind::Memory, 3).await;
    cluster.until_voters(3).await;
    cluster.until_in_sync().await;
    for at in [1, 2] {
        cluster.kill(at).await;
    }
    let left = cluster.node(0);
    until("it knows all that was agreed on", async || left.has_caught_up()).await;
    left.hear_version(left.state().unwrap().version);
    assert!(!left.was_left_behind());
    left.hear_version(u64::MAX);
    assert!(!left.was_left_behind(), "nobody can know that");
    left.hear_version(left.state().unwrap().version + 1);
    assert!(left.was_left_behind());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_went_on_alone_comes_back_to_those_that_were_cut_off() {
    let mut cluster = Cluster::of(Kind::Memory, 3).await;
    cluster.until_voters(3).await;
    cluster.until_in_sync().await;
    until_state(cluster.node(0), |state| state.level >= Level::GUARDED).await;
    let leader = cluster.leader().await;
    let alone = (leader + 1) % 3;
    cluster.net.isolate(&cluster.seats[alone].addr, true);
    until("it has no majority", async || !cluster.node(alone).has_majority()).await;
    assert_eq!(cluster.node(alone).lost_voters().await.unwrap().len(), 2);
    cluster.node(alone).begin_anew().await.unwrap();
    start_again(&mut cluster, alone).await;
    until("it leads", async || cluster.node(alone).has_majority()).await;
    let apart = cluster.node(alone).newest_state().await.unwrap();
    let (id, own) = (cluster.node(alone).id(), apart.placement.all_owners());
    assert!(own.iter().all(|owners| owners.contains(&id)), "it takes all");
    cluster.node(leader).propose(settings(3)).await.unwrap();

    cluster.net.isolate(&cluster.seats[alone].addr, false);
    let why = until_ended(cluster.node(alone)).await;
    assert!(why.contains("continued without"), "{why}");
    cluster.kill(alone).await;
    cluster.start(alone).await;
    for node in cluster.running() {
        let state = until_state(node, |state| !state.reunited.is_empty()).await;
        assert!(
            state.version > apart.version,
            "whoever knows the other part's state takes this one"
        );
        assert_eq!(state.settings.replication_factor, 3, "the others have gone on");
        let written = state.placement.replicas(Slot(0), apart.epoch);
        assert!(written.contains(&id), "what it took is read from it: {written:?}");
    }
    cluster.until_in_sync().await;
    cluster.until_voters(3).await;

    // Nothing of it is left to be done at the next start.
    cluster.kill(alone).await;
    cluster.start(alone).await;
    cluster.until_in_sync().await;
}
