//! How two parts of a cluster find together. One of its nodes has begun the consensus anew (`vtctl unsafe-force-recovery`) though the others
//! were only cut off, and both parts have gone on. Once they reach each other, the part that was begun anew gives way: each of its nodes
//! goes back to the consensus that it had before, as if it had been away since, and has the cluster take in what was stored meanwhile.
//!
//! As in [`super::forced_recovery`], what a node keeps of the consensus is changed when it is started again.

use super::boot_instant::BootInstant;
use super::core::Core;
use super::disk::{Batch, Family, MetaDisk};
use super::forced_recovery::{follows, next};
use super::identity;
use super::raft;
use super::reach::introductions;
use common::cluster::{ClusterId, ClusterState, Command, Level, NodeId, Part, READ_LEASE};
use common::ids::Epoch;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// What the node brings along, until the cluster has it.
const RECORD: &[u8] = b"part";

/// Between two looks at whether the others have gone on.
const LOOK: Duration = Duration::from_secs(1);
/// Between two tries to hand over what was stored meanwhile.
const AGAIN: Duration = Duration::from_millis(500);
/// The node that has begun anew knows most of what its part has agreed on. So long the others leave it to that one.
const FIRST_TURN: Duration = Duration::from_secs(30);

/// What the node on `disk` still has to hand over.
///
/// # Errors
/// When the disk fails, or holds something else.
pub(super) fn brought(disk: &dyn MetaDisk) -> io::Result<Option<Part>> {
    let records = disk.load(Family::Node)?;
    let brought = records.iter().find(|(key, _)| key == RECORD);
    Ok(brought.map(|(_, part)| serde_json::from_slice(part)).transpose()?)
}

/// Has the node on `disk` go back to `consensus`, and bring along what it took since it left that.
///
/// # Errors
/// When the disk fails, or holds something else.
pub(super) fn put_return(disk: &dyn MetaDisk, consensus: ClusterId, batch: &mut Batch) -> io::Result<()> {
    let who = identity::who_on(disk)?.ok_or_else(|| io::Error::other("the node record is missing"))?;
    let now = raft::state_of(disk.load(Family::State)?)?;
    let before = raft::put_before(disk, consensus, batch)?;
    if let Some(left) = who.consensus
        && let Some(part) = now.as_ref().and_then(|now| Part::of(now, left))
    {
        batch.put(Family::Node, RECORD, serde_json::to_vec(&part)?);
    }
    let has_all = before
        .zip(now)
        .is_some_and(|(before, now)| has_given_up_nothing(&before, &now, who.node));
    // As if the disk had been put back: the others count on what is gone.
    let life = who.life.saturating_add(u64::from(!has_all));
    identity::put_back(disk, consensus, life, batch)
}

/// Whether a node still holds by the state of `now` all that it held `before`.
fn has_given_up_nothing(before: &ClusterState, now: &ClusterState, node: NodeId) -> bool {
    let mut slots = (0..before.settings.slots).map(common::cluster::Slot);
    slots.all(|slot| {
        let mut stretches = before.placement.stretches(slot);
        stretches.all(|((from, end), entry)| {
            let holds = |epoch: Epoch| now.placement.replicas(slot, epoch).contains(&node);
            !entry.replicas.contains(&node) || (holds(from) && holds(end.min(before.epoch)))
        })
    })
}

/// Ends the node when others have gone on in a consensus that came before its own.
pub(super) async fn watch_others(core: Arc<Core>) {
    // So long a node may still tell of a majority that this one was a part of before it was started.
    sleep(READ_LEASE).await;
    loop {
        sleep(LOOK).await;
        let who = core.identity.who();
        let Some((own, state)) = who.consensus.filter(|_| who.consensus != who.cluster).zip(core.state()) else {
            continue;
        };
        let members: Vec<NodeId> = state.members.keys().copied().collect();
        let others = introductions(&*core.peers, &state, core.id()).await;
        let going_on = others
            .values()
            .filter(|other| other.cluster == who.cluster && other.goes_on);
        let earlier = going_on.filter_map(|other| other.consensus);
        if let Some(earlier) = earlier.into_iter().find(|other| follows(*other, own, &members)) {
            match core.note_return(earlier).await {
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

/// Has the cluster take in what this node took while it was in another part, if it has to.
pub(super) async fn hand_over_part(core: Arc<Core>) {
    let started = BootInstant::now();
    while let Some(part) = core.brings() {
        let state = core.state();
        if state
            .as_ref()
            .is_some_and(|state| state.reunited.contains(&part.consensus))
        {
            let mut batch = Batch::default();
            batch.delete_range(Family::Node, RECORD, [RECORD, &[0]].concat());
            if let Err(error) = core.identity.disk().commit(batch).await {
                return core.fail(format!("cluster metadata: {error}"));
            }
            core.brings.lock().take();
            tracing::info!("the cluster has imported the spans that this node stored during the split brain");
            return;
        }
        let has_begun = core
            .identity
            .consensus()
            .is_some_and(|own| next(own, core.id()) == part.consensus);
        let is_turn = has_begun || started.elapsed() >= FIRST_TURN;
        if is_turn && state.is_some_and(|state| state.level >= Level::GUARDED) {
            let (part, last_day) = (Part::clone(&part), core.last_day());
            if let Err(error) = core.proposer.propose(Command::Reunite { part, last_day }).await {
                tracing::info!(
                    %error,
                    "the cluster has not yet imported the spans that this node stored during the split brain"
                );
            }
        }
        sleep(AGAIN).await;
    }
}
