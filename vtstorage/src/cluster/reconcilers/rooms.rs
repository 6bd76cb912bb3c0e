//! The leader has nodes without room on their disks give their slots to the others, and get their share again. Which ones is
//! decided by [`common::cluster::next_crowded`].

use crate::cluster::core::Core;
use common::cluster::{ClusterState, Command, Level, NodeId, next_crowded};
use std::time::Duration;
use tokio::time::Instant;

/// A disk is short of room for so long before its slots move: merges and snapshots take some for a while.
const LASTING: Duration = Duration::from_secs(10);

/// Of one time as the leader.
#[derive(Default)]
pub(super) struct RoomReconciler {
    /// The node that is to give up its slots next or to get its share, and since when that is so
    next: Option<((NodeId, bool), Instant)>,
}

impl RoomReconciler {
    pub(super) fn step(&mut self, core: &Core, state: &ClusterState) -> Option<Command> {
        if state.level < Level::GUARDED {
            return None;
        }
        let (node, crowded) = self.lasting(next_crowded(state, &core.grantor.live()), |node| {
            state.member(node).is_some_and(|member| member.full)
        })?;
        let addr = state.member(node).map_or("", |member| member.addr.as_str());
        match crowded {
            true => tracing::warn!(
                %node,
                addr,
                "a storage node has too little free disk space for its share of the spans: moving its slots to other nodes"
            ),
            false => tracing::info!(%node, addr, "a storage node is assigned its share of the slots again"),
        }
        Some(Command::SetCrowded { node, crowded })
    }

    /// What has been due for long enough. A node that takes no spans is not waited for.
    fn lasting(&mut self, due: Option<(NodeId, bool)>, is_full: impl Fn(NodeId) -> bool) -> Option<(NodeId, bool)> {
        let Some((node, crowded)) = due else {
            self.next = None;
            return None;
        };
        let since = match self.next {
            Some((next, since)) if next == (node, crowded) => since,
            _ => Instant::now(),
        };
        self.next = Some(((node, crowded), since));
        let is_urgent = crowded && is_full(node);
        (is_urgent || since.elapsed() >= LASTING).then_some((node, crowded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_moment_without_room_moves_nothing() {
        let mut rooms = RoomReconciler::default();
        let (out, back) = (Some((NodeId(1), true)), Some((NodeId(1), false)));
        let not_full = |_| false;
        assert_eq!(rooms.lasting(out, not_full), None);
        tokio::time::advance(LASTING / 2).await;
        assert_eq!(rooms.lasting(None, not_full), None);
        assert_eq!(rooms.lasting(out, not_full), None);
        tokio::time::advance(LASTING / 2).await;
        assert_eq!(rooms.lasting(out, not_full), None);
        tokio::time::advance(LASTING / 2).await;
        assert_eq!(rooms.lasting(out, not_full), out);
        assert_eq!(rooms.lasting(back, |_| true), None);
        assert_eq!(rooms.lasting(out, |_| true), out, "a full disk is not waited for");
    }
}
