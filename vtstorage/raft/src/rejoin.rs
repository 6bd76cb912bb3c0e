//! Rejoin after a split brain. One node was force-recovered (`vtctl unsafe-force-recovery`) although the others were
//! only partitioned, and both branches kept running. Once they can reach each other, the force-recovered branch yields.
//! Each of its nodes returns to its previous Raft group, as if it had been down since, and has the cluster import the
//! spans that it stored in the meantime.
//!
//! As in [`super::forced_recovery`], a node's Raft state is only changed at its next start.

use super::boot_instant::BootInstant;
use super::core::ClusterCore;
use super::disk::{MetaBatch, MetaDisk, MetaFamily};
use super::forced_recovery::{is_successor_group, next_group_id};
use super::identity;
use super::member_probe::probe_members;
use super::raft;
use common_cluster::{ClusterCommand, ClusterId, ClusterState, NodeId, READ_LEASE_DURATION, SplitBrainBranch};
use common_model::ids::Epoch;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Key of this node's split-brain branch, which is stored until the cluster has imported it.
const PENDING_BRANCH_KEY: &[u8] = b"part";

/// Interval between checks for whether the other nodes kept running.
const SPLIT_BRAIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between attempts to have the branch imported.
const IMPORT_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long the other nodes leave the import to the node that initiated the recovery, which has the most complete state
/// of the branch.
const INITIATOR_HEAD_START: Duration = Duration::from_secs(30);

/// Loads the split-brain branch that the cluster has yet to import from the node on `disk`.
///
/// # Errors
/// Fails if the disk fails or holds invalid data.
pub(super) fn load_pending_branch(disk: &dyn MetaDisk) -> io::Result<Option<SplitBrainBranch>> {
    let records = disk.load(MetaFamily::Node)?;
    let record = records.iter().find(|(key, _)| key == PENDING_BRANCH_KEY);
    Ok(record.map(|(_, branch)| serde_json::from_slice(branch)).transpose()?)
}

/// Returns the node on `disk` to the Raft group `group_id`, and saves the branch in which it has stored spans since it
/// left that group.
///
/// # Errors
/// Fails if the disk fails or holds invalid data.
pub(super) fn prepare_rejoin(disk: &dyn MetaDisk, group_id: ClusterId, batch: &mut MetaBatch) -> io::Result<()> {
    let local = identity::load_identity(disk)?.ok_or_else(|| io::Error::other("the node record is missing"))?;
    let current = raft::decode_state(disk.load(MetaFamily::State)?)?;
    let before = raft::restore_previous_group(disk, group_id, batch)?;
    if let Some(branch_group) = local.raft_group
        && let Some(branch) = current
            .as_ref()
            .and_then(|current| SplitBrainBranch::from_state(current, branch_group))
    {
        batch.put(MetaFamily::Node, PENDING_BRANCH_KEY, serde_json::to_vec(&branch)?);
    }
    let has_all = before
        .zip(current)
        .is_some_and(|(before, current)| still_holds_all_replicas(&before, &current, local.node));
    // If the node has dropped data, treat that as a disk rollback: the other nodes rely on data that is gone.
    let rollback_count = local.rollback_count.saturating_add(u64::from(!has_all));
    identity::put_rejoined_group(disk, group_id, rollback_count, batch)
}

/// True if, in the state `current`, `node` is still a replica of everything that it held in `before`.
fn still_holds_all_replicas(before: &ClusterState, current: &ClusterState, node: NodeId) -> bool {
    let mut slots = (0..before.settings.slots).map(common_cluster::Slot);
    slots.all(|slot| {
        let mut epoch_ranges = before.placement.epoch_ranges(slot);
        epoch_ranges.all(|((from, end), entry)| {
            let holds = |epoch: Epoch| current.placement.replicas(slot, epoch).contains(&node);
            !entry.replicas.contains(&node) || (holds(from) && holds(end.min(before.epoch)))
        })
    })
}

/// Schedules a rejoin and makes the node exit if other nodes have kept running in a Raft group that precedes its own.
pub(super) async fn watch_for_split_brain(core: Arc<ClusterCore>) {
    // For this long, a node may still report a quorum that included this node before its restart.
    sleep(READ_LEASE_DURATION).await;
    loop {
        sleep(SPLIT_BRAIN_CHECK_INTERVAL).await;
        let local = core.identity.current();
        let Some((own_group, state)) = local
            .raft_group
            .filter(|_| local.raft_group != local.cluster)
            .zip(core.state())
        else {
            continue;
        };
        let members: Vec<NodeId> = state.members.keys().copied().collect();
        let others = probe_members(&*core.peers, &state, core.id()).await;
        let with_quorum = others
            .values()
            .filter(|other| other.cluster == local.cluster && other.has_stable_quorum);
        let earlier = with_quorum.filter_map(|other| other.raft_group);
        if let Some(earlier) = earlier
            .into_iter()
            .find(|other| is_successor_group(*other, own_group, &members))
        {
            match core.schedule_rejoin(earlier).await {
                Ok(()) => core.fail(
                    "the other nodes continued without this one; restart this node to rejoin them with the spans that \
                     it stored in the meantime"
                        .to_owned(),
                ),
                Err(error) => core.fail(format!("cluster metadata: {error}")),
            }
            return;
        }
    }
}

/// Has the cluster import this node's split-brain branch, if there is one.
pub(super) async fn submit_pending_branch(core: Arc<ClusterCore>) {
    let started = BootInstant::now();
    while let Some(branch) = core.pending_branch() {
        let state = core.state();
        if state
            .as_ref()
            .is_some_and(|state| state.rejoined_branches.contains(&branch.consensus))
        {
            let mut batch = MetaBatch::default();
            batch.delete_range(
                MetaFamily::Node,
                PENDING_BRANCH_KEY,
                [PENDING_BRANCH_KEY, &[0]].concat(),
            );
            if let Err(error) = core.identity.disk().commit(batch).await {
                return core.fail(format!("cluster metadata: {error}"));
            }
            core.pending_branch.lock().take();
            tracing::info!("the cluster has imported the spans that this node stored during the split brain");
            return;
        }
        let is_initiator = core
            .identity
            .raft_group()
            .is_some_and(|own_group| next_group_id(own_group, core.id()) == branch.consensus);
        let may_submit = is_initiator || started.elapsed() >= INITIATOR_HEAD_START;
        if may_submit && state.is_some() {
            let branch = SplitBrainBranch::clone(&branch);
            let last_day = core.last_day();
            if let Err(error) = core
                .proposer
                .propose(ClusterCommand::RejoinBranch { branch, last_day })
                .await
            {
                tracing::info!(
                    %error,
                    "the cluster has not yet imported the spans that this node stored during the split brain"
                );
            }
        }
        sleep(IMPORT_RETRY_INTERVAL).await;
    }
}
