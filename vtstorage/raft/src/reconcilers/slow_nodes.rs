//! Leader task for slow nodes: expires their reports, and begins and ends [`common_cluster::WriteBypass`]es. The state
//! machine checks everything that the cluster state shows. This task adds time and the liveness of nodes.

use super::is_healthy;
use crate::core::ClusterCore;
use crate::leadership_transfer::transfer_leadership;
use crate::propose::member_addr;
use common_cluster::{
    ClusterCommand, ClusterMember, ClusterState, NodeId, NodeOperation, SLOW_REPORT_INTERVAL, SlownessChange,
    WriteBypass,
};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A report expires after this time without a renewal. The time doubles whenever the node is soon reported again,
/// because a node may be fast only as long as it is avoided.
const MIN_REPORT_LIFETIME: Duration = SLOW_REPORT_INTERVAL.saturating_mul(3);
const MAX_REPORT_LIFETIME: Duration = Duration::from_secs(8 * 60);
/// A node that is reported within this time after its report has expired had not really recovered.
const RELAPSE_WINDOW: Duration = Duration::from_secs(2 * 60);
/// Minimum time between two bypasses of a node.
const BYPASS_HOLD_OFF: Duration = Duration::from_secs(15);
/// Minimum time between two attempts of a slow leader to hand over.
const HANDOVER_HOLD_OFF: Duration = Duration::from_secs(30);
const HINT_COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// Handles slow nodes during one term as the leader.
#[derive(Default)]
pub(super) struct SlowNodeReconciler {
    reports: BTreeMap<(NodeId, NodeOperation), ReportTimer>,
    last_bypassed: BTreeMap<NodeId, Instant>,
    last_handover: Option<Instant>,
}

/// Measures the time since the number of reports last changed.
struct ReportTimer {
    count: u64,
    renewed_at: Instant,
    lifetime: Duration,
}

impl ReportTimer {
    fn new(count: u64) -> Self {
        Self {
            count,
            renewed_at: Instant::now(),
            lifetime: MIN_REPORT_LIFETIME,
        }
    }

    fn observe(&mut self, count: u64) {
        if count == self.count {
            return;
        }
        if self.has_expired() {
            self.lifetime = MAX_REPORT_LIFETIME.min(self.lifetime * 2);
        }
        self.count = count;
        self.renewed_at = Instant::now();
    }

    fn has_expired(&self) -> bool {
        self.renewed_at.elapsed() >= self.lifetime
    }
}

impl SlowNodeReconciler {
    pub(super) async fn step(&mut self, core: &ClusterCore, state: &ClusterState) {
        // A new leader does not know yet which nodes are alive.
        if core.grantor.live_reports().is_empty() {
            return;
        }
        self.reports
            .retain(|_, timer| timer.renewed_at.elapsed() < timer.lifetime + RELAPSE_WINDOW);
        self.last_bypassed.retain(|_, time| time.elapsed() < BYPASS_HOLD_OFF);
        for member in state.members.values() {
            if let Some(change) = self.next_change(core, state, member).await {
                propose(core, member, change).await;
                // The state is outdated now.
                return;
            }
        }
        self.hand_over_if_slow(core, state).await;
    }

    async fn next_change(
        &mut self,
        core: &ClusterCore,
        state: &ClusterState,
        member: &ClusterMember,
    ) -> Option<SlownessChange> {
        for &operation in &member.slowness.reports {
            let count = core.slow_reports.get(member.id, operation);
            let timer = self
                .reports
                .entry((member.id, operation))
                .or_insert_with(|| ReportTimer::new(count));
            timer.observe(count);
            if timer.has_expired() {
                return Some(SlownessChange::Expire(operation));
            }
        }
        if let Some(bypass) = &member.slowness.bypass {
            self.last_bypassed.insert(member.id, Instant::now());
            return change_after_failure(core, state, member.id, bypass);
        }
        let is_candidate = member.slowness.is_slow(NodeOperation::Write) && member.in_sync();
        if !is_candidate || self.last_bypassed.contains_key(&member.id) {
            return None;
        }
        let holders = choose_holders(core, state, member.id)?;
        if !state.can_bypass(member.id, holders) || !are_partners_healthy(core, state, member.id) {
            return None;
        }
        for holder in holders {
            // Abandoned hints are deleted soon. Registering their holder before that would make them count again.
            if count_hints(core, state, holder, member.id).await? > 0 {
                return None;
            }
        }
        Some(SlownessChange::BeginBypass { holders })
    }

    /// A slow leader shortens the read leases of all nodes. It stays if another voter is slow too, because the two
    /// could pass the leadership back and forth.
    async fn hand_over_if_slow(&mut self, core: &ClusterCore, state: &ClusterState) {
        let is_slow = |id: NodeId| {
            state
                .member(id)
                .is_some_and(|member| !member.slowness.reports.is_empty())
        };
        if !is_slow(core.id())
            || self
                .last_handover
                .is_some_and(|time| time.elapsed() < HANDOVER_HOLD_OFF)
        {
            return;
        }
        let voters = core.consensus.view().voters;
        if voters.iter().all(|id| *id == core.id() || !is_slow(*id)) {
            self.last_handover = Some(Instant::now());
            transfer_leadership(core).await;
        }
    }
}

/// Lets a bypassed node catch up if one of the nodes that stand in for it is down.
fn change_after_failure(
    core: &ClusterCore,
    state: &ClusterState,
    node: NodeId,
    bypass: &WriteBypass,
) -> Option<SlownessChange> {
    let failed: Vec<NodeId> = bypass.holders.into_iter().filter(|id| !is_healthy(core, *id)).collect();
    // While the target is down too, the second copy of its hints is worth keeping.
    if let [holder] = failed[..]
        && bypass.redundant_holders.contains(&holder)
        && is_healthy(core, node)
    {
        return Some(SlownessChange::DismissHolder(holder));
    }
    let is_safe = failed.is_empty() && are_partners_healthy(core, state, node);
    (bypass.is_active && !is_safe).then_some(SlownessChange::EndBypass)
}

/// True if all other replicas of the node's data can serve it.
fn are_partners_healthy(core: &ClusterCore, state: &ClusterState, node: NodeId) -> bool {
    let reports = core.grantor.live_reports();
    let is_intact = |id: NodeId| {
        reports
            .get(&id)
            .is_some_and(|report| report.corrupt_items == 0 && !report.is_disk_stalled)
    };
    let partners = state.replica_partners(node);
    partners.is_some_and(|partners| partners.into_iter().all(|id| is_healthy(core, id) && is_intact(id)))
}

/// Prefers nodes that hold no other mirrored hints, and that do not take over the slow node's reads. The two are in
/// different zones if possible, so that a zone outage leaves one.
fn choose_holders(core: &ClusterCore, state: &ClusterState, node: NodeId) -> Option<[NodeId; 2]> {
    let partners = state.replica_partners(node)?;
    let bypasses = state
        .members
        .values()
        .filter_map(|member| member.slowness.active_bypass());
    let busy: Vec<NodeId> = bypasses.flat_map(|bypass| bypass.holders).collect();
    let is_eligible = |member: &&ClusterMember| state.can_hold_mirrored_hints(member.id) && is_healthy(core, member.id);
    let mut eligible: Vec<&ClusterMember> = state.members.values().filter(is_eligible).collect();
    eligible.sort_by_key(|member| (busy.contains(&member.id), partners.contains(&member.id)));
    let (first, others) = eligible.split_first()?;
    let second = others.iter().min_by_key(|member| member.zone == first.zone)?;
    Some([first.id, second.id])
}

/// Returns `None` if the holder does not respond.
async fn count_hints(core: &ClusterCore, state: &ClusterState, holder: NodeId, target: NodeId) -> Option<u64> {
    if holder == core.id() {
        return Some(core.count_hints(target));
    }
    let peer = core.peers.peer_at(&member_addr(Some(state), holder)?);
    timeout(HINT_COUNT_TIMEOUT, peer.hints_for(target)).await.ok()?.ok()
}

async fn propose(core: &ClusterCore, member: &ClusterMember, change: SlownessChange) {
    let node = member.id;
    match core.proposer.propose(ClusterCommand::Slowness { node, change }).await {
        Ok(_) => tracing::info!(%node, addr = member.addr, ?change, "updated the status of a slow node"),
        Err(error) => tracing::info!(%error, %node, ?change, "cannot update the status of a slow node; retrying"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn report_lasts_longer_after_a_relapse() {
        let mut timer = ReportTimer::new(1);
        advance(SLOW_REPORT_INTERVAL).await;
        timer.observe(2);
        advance(MIN_REPORT_LIFETIME).await;
        timer.observe(2);
        assert!(timer.has_expired());
        timer.observe(3);
        advance(MIN_REPORT_LIFETIME).await;
        assert!(!timer.has_expired());
    }
}
