//! Loops that run on every member: they renew its read lease, and report changes to its details to the cluster.

use crate::boot_instant::BootInstant;
use crate::core::ClusterCore;
use crate::peer::{LeaseOutcome, LeaseReply, LeaseRequest, NodeDates, Peer, PeerError};
use crate::propose::{ProposeError, member_addr};
use crate::reconcilers::other_members;
use common_cluster::{
    ClusterCommand, ClusterMember, ClusterState, FeatureLevel, HeartbeatReport, HeartbeatReports, LifecycleFlags,
    NodeId, min_unrelated_permille, must_drop_days,
};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Interval between lease requests after a lease was granted.
const LEASE_RENEW_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between lease requests after a lease was not granted.
const LEASE_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for the leader's response.
const LEADER_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between checks of the node's own disk and member record.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Waits until this node has applied everything that was committed when it started, including any stale marker of its
/// own. Then enables read leases. The barrier also makes the leader raise the cluster to the baseline feature level.
pub(crate) async fn catch_up(core: Arc<ClusterCore>) {
    loop {
        if let Ok(result) = core.proposer.propose(ClusterCommand::Barrier).await
            && core
                .wait_for_version(result.applied.version, LEADER_RESPONSE_TIMEOUT)
                .await
        {
            if core.final_state().is_some() {
                return core.lease.enable();
            }
            tracing::warn!(
                "the leader has not enabled the features of release 0.7.0 yet. If this persists, a member has been down \
                 since a previous upgrade: stop all nodes, upgrade them, and start them"
            );
        }
        sleep(LEASE_RENEW_INTERVAL).await;
    }
}

/// Renews the read lease for as long as the leader grants it. A new leader is asked immediately.
pub(crate) async fn renew_lease(core: Arc<ClusterCore>) {
    let mut watcher = core.consensus.watch_leadership();
    let mut logged = None;
    loop {
        let leadership = watcher.current();
        let renewal = async {
            let outcome = renew(&core, leadership.leader).await;
            // Log only once the leader has responded: after a start, Raft reports the previous leader, which may be
            // gone.
            if let (Some(leader), true) = (leadership.leader, outcome.is_some() && logged != Some(leadership)) {
                tracing::info!(%leader, term = leadership.term, own = leadership.is_leader, "the cluster has a leader");
                logged = Some(leadership);
            }
            sleep(if outcome == Some(true) {
                LEASE_RENEW_INTERVAL
            } else {
                LEASE_RETRY_INTERVAL
            })
            .await;
        };
        tokio::select! {
            () = renewal => {}
            changed = watcher.changed() => if changed.is_none() { return },
        }
    }
}

/// Requests a lease. Returns whether it was granted, or `None` if no leader responded. A lease that is not renewed
/// expires by itself.
async fn renew(core: &ClusterCore, leader: Option<NodeId>) -> Option<bool> {
    let requested_at = BootInstant::now();
    let reply = match timeout(LEADER_RESPONSE_TIMEOUT, request_lease(core, leader)).await {
        Ok(Some(Ok(reply))) if reply.outcome != LeaseOutcome::NotLeader => reply,
        _ => {
            // Raft cannot learn of a new leader while the disk is stalled, but that leader should still learn of this
            // node's problem.
            if core.store.is_disk_stalled() {
                broadcast_heartbeat(core).await;
            }
            return None;
        }
    };
    let granted = match reply.outcome {
        LeaseOutcome::NotLeader => return None,
        LeaseOutcome::Granted(lease) if core.is_up_to_date_member() => Some(lease),
        LeaseOutcome::Granted(_) | LeaseOutcome::Denied | LeaseOutcome::NotMember => None,
    };
    match granted {
        Some(lease) => core.lease.extend(requested_at, lease),
        None => core.lease.invalidate(),
    }
    core.is_member
        .send_replace(Some(reply.outcome != LeaseOutcome::NotMember));
    if let Some(state) = core.state() {
        core.log_positions.record_reports(&state, &reply.live);
    }
    core.live_nodes.update(reply.live);
    Some(granted.is_some())
}

/// Asks the leader for the reports that it has now. Returns `None` if it lists none, or does not respond.
pub(crate) async fn fetch_heartbeat_reports(core: &ClusterCore) -> Option<HeartbeatReports> {
    let leader = core.consensus.watch_leadership().current().leader;
    let reply = timeout(LEADER_RESPONSE_TIMEOUT, request_lease(core, leader)).await;
    Some(reply.ok()??.ok()?.live).filter(|live| !live.is_empty())
}

async fn request_lease(core: &ClusterCore, leader: Option<NodeId>) -> Option<Result<LeaseReply, PeerError>> {
    let leader = leader?;
    let request = lease_request(core);
    if leader == core.id() {
        return Some(core.lease(request).await);
    }
    let addr = member_addr(core.state().as_deref(), leader)?;
    Some(core.peers.peer_at(&addr).lease(request).await)
}

/// Sends a heartbeat to all other members, so that whichever is the leader records it. The responses are ignored: they
/// are of no use to a node that cannot follow the log.
async fn broadcast_heartbeat(core: &ClusterCore) {
    let (Some(state), request) = (core.state(), lease_request(core)) else {
        return;
    };
    let requests = other_members(&state, core.id()).map(|(_, addr)| {
        let peer = core.peers.peer_at(addr);
        async move { drop(timeout(LEADER_RESPONSE_TIMEOUT, peer.lease(request)).await) }
    });
    join_all(requests).await;
}

/// Builds this node's lease request, which includes its status report.
pub(crate) fn lease_request(core: &ClusterCore) -> LeaseRequest {
    let is_behind = core
        .state()
        .is_some_and(|state| core.store.is_behind_on_erasures(&state.erasures));
    LeaseRequest {
        node: core.id(),
        incarnation: core.info.incarnation,
        version: core.version(),
        healthy: core.store.healthy() && !core.lease.is_relinquished(),
        level: FeatureLevel::NEWEST,
        weight: core.info.weight,
        prepared_readers: core.store.prepared_readers(),
        dates: node_dates(core),
        report: HeartbeatReport {
            // Count as corrupt, so as not to appear healthy, while a rollback is unreported, a split-brain branch is
            // not imported yet, or reads are rejected because of an erasure.
            corrupt_items: core.store.corrupt_parts().saturating_add(
                (core.has_unreported_rollback() || core.pending_branch().is_some() || is_behind).into(),
            ),
            position: core.log_position().progress,
            is_disk_stalled: core.store.is_disk_stalled(),
            are_writes_stalled: core.store.are_writes_stalled(),
            is_rewrite_waiting: core.store.is_rewrite_waiting(),
            has_restore_warnings: core.store.has_restore_warnings(),
            is_transfer_waiting: core.is_transfer_waiting(),
            capacity: core.store.disk_capacity(),
        },
    }
}

fn node_dates(core: &ClusterCore) -> NodeDates {
    let today = core.store.today();
    // A new cluster takes its first reference date from the stored spans. It accepts writes a moment earlier, and if
    // these are old, as in an import, they must not hold the date back.
    let newest_day = match core.state().and_then(|state| state.today) {
        Some(_) => core.store.newest_day(),
        None => core.newest_day_at_start,
    };
    NodeDates {
        today,
        newest_day,
        has_spans_of_today: core.store.has_spans_on(today),
    }
}

/// Reports changes of this node to the cluster: its address, zone, incarnation and flags, a full disk, partitions that
/// no longer fit, and its return after a shutdown. Also invalidates the lease as soon as this node's stale marker is
/// applied locally.
pub(crate) async fn report_changes(core: Arc<ClusterCore>) {
    let mut states = core.consensus.states();
    let mut previous_addr: Option<String> = None;
    loop {
        let state = states.borrow_and_update().clone();
        let own_member = state.as_ref().and_then(|state| state.member(core.id()));
        if let Some(own_member) = own_member {
            let previous = previous_addr.replace(own_member.addr.clone());
            if own_member.addr != core.info.addr && previous.is_some_and(|previous| previous != own_member.addr) {
                // Taking the address back would hide that writes have gone to the other process.
                return core.exit_as_displaced(&own_member.addr).await;
            }
        }
        if own_member.is_some_and(|own_member| own_member.rollback_count > core.identity.rollback_count()) {
            // The node detected a rollback earlier, and another rollback has erased the record of it.
            core.fail("disk rollback detected; restart this node to fetch the missing data".to_owned());
            return;
        }
        if !core.is_up_to_date_member() {
            core.lease.invalidate();
        }
        if let Some(state) = &state {
            forward_confirmed_limit(&core, state);
        }
        if let Some(command) = state.and_then(|state| next_update(&core, &state)) {
            match core.proposer.propose(command.clone()).await {
                Ok(_) => tracing::info!(?command, "updated this node's details in the cluster state"),
                Err(ProposeError::Rejected(reason)) => {
                    tracing::warn!(why = %reason, ?command, "the cluster rejected an update of this node's details")
                }
                Err(reason) if matches!(command, ClusterCommand::UpdateMember { .. }) => {
                    tracing::warn!(why = %reason, "the cluster has not accepted this node's address, zone or disk yet")
                }
                Err(reason) => {
                    tracing::debug!(why = %reason, "cannot update this node's details in the cluster state yet")
                }
            }
        }
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = sleep(REPORT_INTERVAL) => {}
        }
    }
}

/// Passes a confirmed disk limit on to the store. This is repeated because the store may have just been opened, and not
/// have reported the limit as pending yet.
fn forward_confirmed_limit(core: &ClusterCore, state: &ClusterState) {
    let pending = state
        .member(core.id())
        .and_then(|own_member| own_member.pending.disk_limit);
    if let Some(accepted) = pending.filter(|pending| pending.is_accepted) {
        core.store.accept_limit(accepted.limit);
    }
}

/// Returns a command for the next change of this node that the state does not reflect yet.
fn next_update(core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
    let known = state.member(core.id())?;
    let member = core.as_member();
    if known.addr != member.addr || known.zone != member.zone || known.incarnation != member.incarnation {
        let last_day = core.last_day();
        return Some(ClusterCommand::UpdateMember { member, last_day });
    }
    if core.has_unreported_rollback() {
        return Some(ClusterCommand::ReportRollback {
            node: core.id(),
            rollback_count: core.identity.rollback_count(),
            last_day: core.last_day(),
        });
    }
    // Empty the trash before anything is moved or deleted for lack of space.
    let before = core.store.empty_trash_before();
    if state.trash_states().any(|trash| trash.has_days_before(before)) {
        return Some(ClusterCommand::EmptyTrash { before });
    }
    let full = core.store.is_full();
    if known.full != full {
        return Some(ClusterCommand::SetFull { node: core.id(), full });
    }
    let stopped = core.lease.is_relinquished();
    if known.stopped != stopped {
        return Some(ClusterCommand::SetStopped {
            node: core.id(),
            stopped,
        });
    }
    let lifecycle = LifecycleFlags {
        trash_period: core.store.trash_period(),
        tiering: core.store.tiering_schedule(),
    };
    if known.lifecycle != Some(lifecycle) {
        return Some(ClusterCommand::ReportLifecycle {
            node: core.id(),
            flags: lifecycle,
        });
    }
    // The day of a stored state without one is derived from its retention, so that must not change before.
    if state.today.is_some()
        && let Some(command) = flags_update(core, known).or_else(|| pending_limit_update(core, known))
    {
        return Some(command);
    }
    replace_hint_target(core, state).or_else(|| drop_partitions_for_space(core, state))
}

/// Declares a node down before `--cluster.repairAfter` if its hints run out of space, because writes would then be
/// rejected. Its new spans go to other owners instead, where they take far less space.
fn replace_hint_target(core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
    core.rebalancing.repair_after?;
    let reports = core.live_nodes.reports()?;
    let is_unreachable = |member: &&ClusterMember| member.is_active() && !reports.contains_key(&member.id);
    let mut unreachable = state.members.values().filter(is_unreachable);
    let node = unreachable
        .find(|member| core.store.is_short_of_hint_space(member.id))?
        .id;
    let can_take_over = |member: &&ClusterMember| member.can_own_slots() && reports.contains_key(&member.id);
    let remaining = state.members.values().filter(can_take_over).count();
    (remaining >= usize::from(state.settings.replication_factor)).then_some(ClusterCommand::SetDown { node })
}

/// Asks all nodes to drop old partitions that do not fit on this node, unless other nodes can take over its slots
/// instead.
fn drop_partitions_for_space(core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
    let reports = core.live_nodes.reports()?;
    if let Some(foreign) = min_unrelated_permille(state, &reports) {
        core.store.set_foreign_usage_limit(foreign);
    }
    let day = core.store.first_day_that_fits();
    let must_drop = day > state.first_day_visible_to_any() && must_drop_days(state, &reports, core.id());
    must_drop.then_some(ClusterCommand::SetOldestDay(day))
}

/// Returns a command if this node was started with different flags than the cluster has recorded.
fn flags_update(core: &ClusterCore, known: &ClusterMember) -> Option<ClusterCommand> {
    let flags = core.info.flags;
    (known.explicit_flags != Some(flags)).then(|| ClusterCommand::ReportExplicitFlags {
        node: core.id(),
        given: flags,
        // Spans stored before there was a cluster were subject to these flags already, so this counts as a restart.
        restarted: core.restarted || core.info.standalone,
    })
}

/// Returns a command if the store's pending disk limit differs from the one that the cluster has recorded.
fn pending_limit_update(core: &ClusterCore, known: &ClusterMember) -> Option<ClusterCommand> {
    let pending = core.store.pending_limit();
    let known = known.pending.disk_limit;
    // The limit is confirmed, and the store is about to apply it.
    let is_settled =
        known.is_some_and(|known| known.is_accepted && pending.is_some_and(|pending| pending.limit == known.limit));
    (pending != known && !is_settled).then(|| ClusterCommand::SetPendingDiskLimit {
        node: core.id(),
        pending,
    })
}
