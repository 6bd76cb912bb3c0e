//! Keeps a node in its cluster: the node joins again if it was removed while it was down or partitioned.

use super::probe::{probe_addrs, probe_peers};
use super::{DISCOVERY_INTERVAL, JOIN_TIMEOUT, LEADER_SILENCE_TIMEOUT, PeerDiscovery, locate_moved_members};
use crate::core::ClusterCore;
use crate::moved_members::pre_restore_addr;
use crate::peer::LeaseOutcome;
use crate::reconcilers::lease_request;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timeout for asking another node whether this node is a member.
const MEMBERSHIP_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Joins the cluster again whenever this node is removed from it. Never returns.
pub(crate) async fn maintain_membership(core: &ClusterCore, discovery: &PeerDiscovery) {
    loop {
        rejoin_if_removed(core, discovery).await;
        tokio::select! {
            biased;
            () = wait_until_removed(core) => {}
            () = core.rejoin_request.notified() => {}
        }
    }
}

/// Returns when a leader reports that this node is no longer a member although it was not drained.
async fn wait_until_removed(core: &ClusterCore) {
    loop {
        sleep(LEADER_SILENCE_TIMEOUT).await;
        if !core.has_quorum() {
            check_membership(core).await;
        }
        if core.is_non_member() && core.expected_to_remain() {
            return;
        }
    }
}

/// Raft sends nothing to a removed node, so that node does not learn who the leader is. This asks all known members
/// instead.
async fn check_membership(core: &ClusterCore) {
    let Some(state) = core.state() else { return };
    let others = state.members.values().filter(|member| member.id != core.id());
    let request_lease = |addr: String| async move {
        timeout(
            MEMBERSHIP_CHECK_TIMEOUT,
            core.peers.peer_at(&addr).lease(lease_request(core)),
        )
        .await
    };
    let responses = join_all(others.map(|member| request_lease(member.addr.clone()))).await;
    let mut outcomes = responses.into_iter().flatten().flatten().map(|reply| reply.outcome);
    if outcomes.any(|outcome| outcome == LeaseOutcome::NotMember) {
        core.is_member.send_replace(Some(false));
    }
}

/// Joins the cluster again if this node was removed while it was down. It returns as a new member, whose spans and hints
/// are used only where they count as lost. Returns once it is a member.
///
/// A drained node stays out until it is restarted or asked to rejoin, because it is meant to be stopped.
async fn rejoin_if_removed(core: &ClusterCore, discovery: &PeerDiscovery) {
    let Some(cluster) = core.identity.cluster() else { return };
    let mut is_member = core.is_member.subscribe();
    loop {
        // A node that was down for long may not know any leader, and then gets no response.
        drop(timeout(LEADER_SILENCE_TIMEOUT, is_member.wait_for(Option::is_some)).await);
        if *is_member.borrow() == Some(true) {
            return;
        }
        let state = core.state();
        let members = state.iter().flat_map(|state| state.members.values());
        let member_addrs = members.filter(|member| pre_restore_addr(&member.addr).is_none());
        let member_addrs = member_addrs.map(|member| (member.addr.clone(), member.addr.clone()));
        let mut probe = probe_addrs(core, member_addrs.collect()).await;
        probe.responses.extend(probe_peers(core, discovery).await.responses);
        locate_moved_members(core, &probe);
        if let Some(addr) = core.displaced_by(probe.responses.values()) {
            return core.exit_as_displaced(&addr).await;
        }
        let own_introduction = core.introduction();
        for (addr, response) in probe.responses {
            if own_introduction.shares_cluster_with(&response) && response.member.id != core.id() {
                let result = timeout(JOIN_TIMEOUT, core.router.direct_peer(&addr).join(core.as_member())).await;
                if let Ok(Ok(_)) = result {
                    tracing::info!(%cluster, by = addr, "this node has rejoined its cluster");
                    return;
                }
            }
        }
        sleep(DISCOVERY_INTERVAL).await;
    }
}
