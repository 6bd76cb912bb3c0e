//! How a node that belongs to a cluster stays a member, also when others have removed it while it was away or cut off.

use super::ask::{ask_around, ask_at};
use super::{JOINING, ROUND, Search, UNHEARD, Waiting, find_members};
use crate::cluster::core::Core;
use crate::cluster::moved_members::former;
use crate::cluster::peer::LeaseOutcome;
use crate::cluster::reconcilers::lease_request;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a node may take to say whether this one is a member.
const PATIENCE: Duration = Duration::from_secs(1);

/// For as long as the node runs.
pub(in crate::cluster) async fn stay_member(core: &Core, search: &Search) {
    loop {
        come_back(core, search).await;
        until_removed(core).await;
    }
}

/// Returns when a leader says that this node is no member any more, though it was not drained.
async fn until_removed(core: &Core) {
    loop {
        sleep(UNHEARD).await;
        if !core.has_majority() {
            ask_leader(core).await;
        }
        if core.is_no_member() && core.was_to_stay() {
            return;
        }
    }
}

/// The consensus does not turn to a node that was removed, which then does not hear who leads: so it asks all that it knows.
async fn ask_leader(core: &Core) {
    let Some(state) = core.state() else { return };
    let others = state.members.values().filter(|member| member.id != core.id());
    let ask = |addr: String| async move { timeout(PATIENCE, core.peers.at(&addr).lease(lease_request(core))).await };
    let answers = join_all(others.map(|member| ask(member.addr.clone()))).await;
    let mut outcomes = answers.into_iter().flatten().flatten().map(|reply| reply.outcome);
    if outcomes.any(|outcome| outcome == LeaseOutcome::NoMember) {
        core.is_member.send_replace(Some(false));
    }
}

/// Makes a node that belongs to a cluster a member again, if it was removed while it was away: what it holds counts no
/// more, so that it is as good as a new one. Returns when it is a member. One that was drained stays out until it is
/// started again: it is to be stopped. So does one that keeps hints: with its removal they were given up, and would come to one
/// replica only.
async fn come_back(core: &Core, search: &Search) {
    let Some(cluster) = core.identity.cluster() else { return };
    let mut is_member = core.is_member.subscribe();
    let mut waiting = Waiting::default();
    loop {
        // A node that was away for long may not know any leader, and then is told nothing.
        drop(timeout(UNHEARD, is_member.wait_for(Option::is_some)).await);
        if *is_member.borrow() == Some(true) {
            return;
        }
        let state = core.state();
        let members = || state.iter().flat_map(|state| state.members.values());
        let known = members().filter(|member| former(&member.addr).is_none());
        let known = known.map(|member| (member.addr.clone(), member.addr.clone()));
        let mut asked = ask_at(core, known.collect()).await;
        asked.answers.extend(ask_around(core, search).await.answers);
        find_members(core, &asked);
        // A backup has a node as the member that it was: it was not removed since.
        let is_restored = members().any(|member| member.id == core.id() && former(&member.addr).is_some());
        if !is_restored && members().any(|member| core.store.hints_for(member.id) > 0) {
            if *is_member.borrow() == Some(false) {
                waiting.say(
                    "this node was removed from the cluster while it held hints for other nodes; start it with an \
                     empty data directory",
                );
            }
            sleep(ROUND).await;
            continue;
        }
        let own = core.introduction();
        for (addr, answer) in asked.answers {
            if own.shares_cluster_with(&answer) && answer.member.id != core.id() {
                let joining = timeout(JOINING, core.whereabouts.directly(&addr).join(core.as_member())).await;
                if let Ok(Ok(_)) = joining {
                    tracing::info!(%cluster, by = addr, "this node has rejoined its cluster");
                    return;
                }
            }
        }
        sleep(ROUND).await;
    }
}
