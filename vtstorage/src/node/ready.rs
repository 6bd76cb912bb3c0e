//! Whether this node is ready (`/-/ready`): it serves, and misses nothing that it could still get.
//!
//! Whoever replaces nodes one after the other (a StatefulSet, or hosts that are drained under a disruption budget) goes on
//! with the next one as soon as this one is ready. So it is not while another node may be the only one to have some spans:
//!
//! - it is marked: writes were acknowledged that it has not got yet;
//! - copies are still being made on it of what others lost with their disks, or of nodes that are not waited for any longer;
//! - it has yet to carry out an erasure that the others have;
//! - blocks of it are damaged, and not fetched from a replica yet;
//! - it may miss something without knowing it: its disk does not answer, or it does not hear from the others. See `trouble`.
//!
//! A full disk does not count: an upgrade may be what makes room.
//!
//! Nodes must not wait for each other for ever:
//!
//! - Nothing is routed by readiness, and nodes find each other, catch up and copy while they are not ready. So all of them
//!   become ready also when all were started at once.
//! - What no waiting will bring does not count: spans that are on no node any more, and damage that no replica can mend.
//! - Copies that are made for balance, or because there shall be more of them than before, do not count either: the first
//!   start, a node that joins and another replication factor hold up no deployment.
//! - An earlier release says nothing of copies that were lost before all nodes were upgraded: what is not known does not count.
//! - A mark stays while a member is away that keeps writes for this node. This node stays unready then: the next one would
//!   often be the last that has everything. It ends when the member is back, is replaced by an empty node, or is given up
//!   (`vtctl repair`); none of these needs this node to be ready.

use super::trouble::Trouble;
use crate::cluster::ClusterNode;
use crate::engine::store::Engine;
use crate::transfer::Unmendable;
use common::cluster::{ClusterState, NodeId, to_restore};
use common::http::{Lifecycle, Phase};
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Between two looks while the cluster's state stays as it is.
const LOOK: Duration = Duration::from_millis(500);
/// After a start nothing may have been missing for so long: who could not write to this node while it was away may be about
/// to have it marked.
const SETTLED: Duration = Duration::from_secs(2);

/// For a process that has no cluster: it is not ready while its disk does not answer. Runs for ever.
pub async fn follow_disk(engine: Arc<Engine>, lifecycle: Lifecycle) {
    loop {
        let silent = engine.silent_disk();
        lifecycle.hold_up(silent.map(|disk| Trouble::Disk(disk).to_string()));
        sleep(LOOK).await;
    }
}

/// What decides.
pub(super) struct Readiness {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) engine: Arc<Engine>,
    pub(super) unmendable: Unmendable,
}

impl Readiness {
    /// Keeps `lifecycle` up to date for ever.
    pub(super) async fn keep(self, lifecycle: Lifecycle) {
        lifecycle.hold_up(Some(Lacks::Start.to_string()));
        tokio::join!(serve_once_member(&self.cluster, &lifecycle), self.hold_up(&lifecycle));
    }

    async fn hold_up(&self, lifecycle: &Lifecycle) {
        let mut states = self.cluster.states();
        let (mut settling, mut said, mut lasting) = (Some(Instant::now()), None, Lasting::default());
        loop {
            let state = states.borrow_and_update().clone();
            let trouble = lasting.of(Trouble::of(&self.cluster, &self.engine), Instant::now());
            let mut why = trouble.map(Lacks::Sight).or_else(|| self.lacks(state.as_deref()));
            if let Some(since) = &mut settling {
                if why.is_some() {
                    *since = Instant::now();
                }
                let is_alone = state.is_some_and(|state| state.members.len() < 2);
                match is_alone || since.elapsed() >= SETTLED {
                    true => settling = None,
                    false => why = why.or(Some(Lacks::Start)),
                }
            }
            // Numbers go down all the time: only another reason is worth a line.
            let kind = why.as_ref().map(Lacks::kind);
            if said.replace(kind) != Some(kind) {
                match &why {
                    // The disk has a line of its own.
                    Some(why @ Lacks::Sight(trouble)) if !matches!(trouble, Trouble::Disk(_)) => {
                        tracing::warn!("not ready: {why}");
                    }
                    Some(why) => tracing::info!("not ready: {why}"),
                    None => tracing::info!("ready: this node is in sync"),
                }
            }
            lifecycle.hold_up(why.map(|why| why.to_string()));
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                () = sleep(LOOK) => {}
            }
        }
    }

    /// What it misses and could get.
    fn lacks(&self, state: Option<&ClusterState>) -> Option<Lacks> {
        let Some(state) = state.filter(|_| self.cluster.has_caught_up()) else {
            return Some(Lacks::News);
        };
        if let Some(number) = self.engine.overdue_erasure(&state.erasures) {
            return Some(Lacks::Erasure(number));
        }
        let mendable = || {
            let damaged = self.engine.damaged().into_iter();
            damaged.filter(|part| !self.unmendable.has(part.day)).count()
        };
        lacks(state, self.cluster.id(), mendable)
    }
}

/// The trouble that lasts.
#[derive(Default)]
struct Lasting(Option<(Discriminant<Trouble>, Instant)>);

impl Lasting {
    /// The trouble that there is `now`, if it has been there for long enough to be no passing one.
    fn of(&mut self, trouble: Option<Trouble>, now: Instant) -> Option<Trouble> {
        let kind = trouble.as_ref().map(discriminant);
        self.0 = kind.map(|kind| match self.0 {
            Some((before, since)) if before == kind => (kind, since),
            _ => (kind, now),
        });
        let since = self.0.map_or(Duration::ZERO, |(_, since)| now.duration_since(since));
        trouble.filter(|trouble| since >= trouble.may_pass())
    }
}

/// Why a node is not ready.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
enum Lacks {
    #[error("it has just started")]
    Start,
    #[error("it has not yet learned from the cluster which writes it missed")]
    News,
    #[error("it has not yet received all the writes that it missed")]
    Writes,
    #[error("it still has to create {0} slot replicas that other nodes lost")]
    Copies(usize),
    #[error("{0} damaged parts of its data still have to be repaired from replicas")]
    Parts(usize),
    #[error("it serves no reads until it has applied erasure {0}")]
    Erasure(u64),
    /// It may miss something without knowing it
    #[error(transparent)]
    Sight(Trouble),
}

impl Lacks {
    fn kind(&self) -> (Discriminant<Self>, Option<Discriminant<Trouble>>) {
        let trouble = match self {
            Self::Sight(trouble) => Some(discriminant(trouble)),
            _ => None,
        };
        (discriminant(self), trouble)
    }
}

/// Who is no member (any more) has nothing to hold.
fn lacks(state: &ClusterState, node: NodeId, mendable: impl FnOnce() -> usize) -> Option<Lacks> {
    let member = state.member(node)?;
    if !member.in_sync() {
        return Some(Lacks::Writes);
    }
    let copies = to_restore(state, node);
    if copies > 0 {
        return Some(Lacks::Copies(copies));
    }
    Some(mendable()).filter(|parts| *parts > 0).map(Lacks::Parts)
}

/// Healthy is a node that others can use: they know where it is.
async fn serve_once_member(cluster: &ClusterNode, lifecycle: &Lifecycle) {
    let own = cluster.introduction().member;
    let mut states = cluster.states();
    let is_known = |state: &ClusterState| state.member(own.id).is_some_and(|member| member.addr == own.addr);
    let known = states.wait_for(|state| state.as_deref().is_some_and(is_known));
    if known.await.is_ok() {
        lifecycle.enter(Phase::Serving);
        tracing::info!(node = %own.id, "ready to serve");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::state_of;
    use common::cluster::{Command, Incarnation, NewMember, Owners, apply};
    use common::ids::Epoch;

    const NODE: NodeId = NodeId(2);

    /// Slots lie on the nodes 1 and 2.
    fn state() -> ClusterState {
        let mut state = state_of(1..=2);
        let owners: Owners = vec![vec![NodeId(1), NODE]; usize::from(state.settings.slots)];
        state.placement = common::cluster::Placement::new(owners);
        state
    }

    fn after(state: ClusterState, command: &Command) -> ClusterState {
        let mut state = Some(state);
        apply(&mut state, command).unwrap();
        state.unwrap()
    }

    #[test]
    fn a_node_is_not_ready_while_it_misses_what_it_can_get() {
        assert_eq!(lacks(&state(), NODE, || 0), None);
        assert_eq!(lacks(&state(), NODE, || 1), Some(Lacks::Parts(1)));
        let marked = after(state(), &Command::Mark { node: NODE });
        assert_eq!(lacks(&marked, NODE, || 0), Some(Lacks::Writes));
        let lost = NewMember {
            incarnation: Incarnation(99),
            ..new_member(&state())
        };
        let lost = Command::UpdateMember {
            member: lost,
            last_day: 1,
        };
        let mut refilled = after(state(), &lost);
        refilled.members.get_mut(&NODE).unwrap().mark = None;
        assert_eq!(
            lacks(&refilled, NODE, || 0),
            Some(Lacks::Copies(16)),
            "its disk is empty"
        );
        assert_eq!(lacks(&refilled, NodeId(1), || 0), None, "the others have all");
    }

    fn new_member(state: &ClusterState) -> NewMember {
        let member = &state.members[&NODE];
        NewMember {
            id: NODE,
            addr: member.addr.clone(),
            zone: member.zone.clone(),
            incarnation: member.incarnation,
        }
    }

    #[test]
    fn an_election_is_no_trouble_and_a_cut_network_is() {
        let cut_off = || {
            Some(Trouble::CutOff {
                own: "n1:1".to_owned(),
                voters: Vec::new(),
            })
        };
        let (mut lasting, begin) = (Lasting::default(), Instant::now());
        let at = |seconds| begin + Duration::from_secs(seconds);
        assert_eq!(lasting.of(cut_off(), at(0)), None);
        assert_eq!(lasting.of(cut_off(), at(9)), None);
        assert_eq!(lasting.of(None, at(10)), None);
        assert_eq!(lasting.of(cut_off(), at(11)), None);
        assert_eq!(lasting.of(cut_off(), at(21)), cut_off());
        let behind = Some(Trouble::Behind("n1:1".to_owned()));
        assert_eq!(lasting.of(behind, at(22)), None, "it is another one");
    }

    #[test]
    fn a_node_that_joins_or_has_left_is_ready() {
        let mut joined = state_of(1..=3);
        joined.placement = state().placement;
        let joined = after(
            joined,
            &Command::Place {
                epoch: Epoch(1),
                owners: vec![vec![NodeId(1), NodeId(3)]; 16],
                last_day: 1,
            },
        );
        assert_eq!(lacks(&joined, NodeId(3), || 0), None);
        assert_eq!(lacks(&joined, NodeId(4), || 7), None, "it is no member");
    }
}
