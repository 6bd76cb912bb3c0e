//! The leader lifts the marks of nodes that have caught up, in two steps: see [`common::cluster::Mark`].

use super::{is_well, others};
use crate::cluster::core::Core;
use crate::cluster::peer::{Peer, PeerError};
use common::cluster::{ClusterState, Command, Mark, Member, NodeId};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a node may take to count.
const COUNT: Duration = Duration::from_secs(2);

/// So long a mark stays at least for which no node keeps hints. Whoever has a node marked has another one keep what it missed
/// next, and that one is named in the state before it does: if the mark were gone by then, the writer would have to begin
/// anew, and give up after some tries.
const FIRST_HINT: Duration = Duration::from_secs(1);

/// Of one time as the leader.
#[derive(Default)]
pub(super) struct MarkReconciler {
    /// The generation of each node's mark, and since when it is known
    known: BTreeMap<NodeId, (u64, Instant)>,
}

impl MarkReconciler {
    /// Takes one step with each mark that can be taken. A node that holds hints or does not answer keeps the mark in place.
    pub(super) async fn step(&mut self, core: &Core, state: &ClusterState) {
        let marked = state.members.values().filter_map(|member| Some((member, member.mark?)));
        for (member, mark) in marked.filter(|(member, _)| is_well(core, member.id)) {
            if self.may_get_hints(member, mark) {
                continue;
            }
            if nobody_holds_hints(core, state, member.id, mark).await {
                advance(core, member.id, mark).await;
            }
        }
    }

    /// Whether the first hint for this mark may be about to come.
    fn may_get_hints(&mut self, member: &Member, mark: Mark) -> bool {
        let known = self.known.entry(member.id).or_insert((mark.generation, Instant::now()));
        if known.0 != mark.generation {
            *known = (mark.generation, Instant::now());
        }
        let is_kept_by_nobody = member.hint_holders.as_ref().is_some_and(BTreeSet::is_empty);
        !mark.closing && is_kept_by_nobody && known.1.elapsed() < FIRST_HINT
    }
}

/// Asks all other members that may hold some: others need not answer. Once the mark is closing, those count that have applied
/// that.
async fn nobody_holds_hints(core: &Core, state: &ClusterState, target: NodeId, mark: Mark) -> bool {
    let may_hold = |id| state.member(target).is_some_and(|member| member.may_have_hints_on(id));
    let counts = others(state, target)
        .filter(|(id, _)| may_hold(*id))
        .map(|(id, addr)| async move {
            let counted = match id == core.id() {
                true => timeout(COUNT, holds_none(core, state, target, mark)).await,
                false => timeout(COUNT, holds_none(&*core.peers.at(addr), state, target, mark)).await,
            };
            matches!(counted, Ok(Ok(true)))
        });
    join_all(counts).await.into_iter().all(|none| none)
}

async fn holds_none(peer: &dyn Peer, state: &ClusterState, target: NodeId, mark: Mark) -> Result<bool, PeerError> {
    match mark.closing {
        true => peer.confirm_no_hints(target, mark.generation, state.version).await,
        false => peer.hints_for(target).await.map(|hints| hints == 0),
    }
}

async fn advance(core: &Core, node: NodeId, mark: Mark) {
    let generation = mark.generation;
    let command = match mark.closing {
        false => Command::BeginClose { node, generation },
        true => Command::Lift { node, generation },
    };
    match core.proposer.propose(command).await {
        Ok(_) if mark.closing => tracing::info!(%node, generation, "the node is in sync again"),
        Ok(_) => {}
        Err(error) => tracing::info!(%error, %node, "cannot clear the node's stale mark; retrying"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::state_of;

    #[test]
    fn a_mark_waits_for_its_first_hint() {
        let mut member = state_of(1..=1).members[&NodeId(1)].clone();
        let mark = |generation, closing| Mark { generation, closing };
        let mut lifter = MarkReconciler::default();
        member.hint_holders = Some(BTreeSet::new());
        assert!(lifter.may_get_hints(&member, mark(1, false)));
        assert!(!lifter.may_get_hints(&member, mark(1, true)), "it takes none any more");
        lifter.known.insert(member.id, (1, Instant::now() - FIRST_HINT));
        assert!(!lifter.may_get_hints(&member, mark(1, false)), "nobody needed one");
        assert!(
            lifter.may_get_hints(&member, mark(2, false)),
            "another write was missed"
        );
        member.hint_holders = Some([NodeId(2)].into());
        assert!(
            !lifter.may_get_hints(&member, mark(2, false)),
            "who keeps some is asked"
        );
    }
}
