//! Detects a split brain in which two nodes have both performed a forced recovery after the same loss, because an
//! operator ran it on both, or because one could not see that the other had. Without this check, each branch would
//! report itself as healthy once it had replaced the other's nodes.

use super::boot_instant::BootInstant;
use super::forced_recovery::next_group_id;
use common_cluster::{ClusterId, NodeId};
use parking_lot::Mutex;
use std::time::Duration;

/// The other branch keeps sending Raft messages. After this long without one, it is considered stopped.
const SPLIT_BRAIN_EXPIRY: Duration = Duration::from_secs(30);

/// Returns the nodes that initiated the Raft groups `own_group` and `other_group`, if both have the same parent group.
/// The first group has the id of the `cluster`.
pub(super) fn find_initiators(
    cluster: ClusterId,
    (own_group, other_group): (ClusterId, ClusterId),
    members: &[NodeId],
) -> Option<(NodeId, NodeId)> {
    let initiator = |parent: ClusterId, id: ClusterId| {
        members
            .iter()
            .copied()
            .find(|member| next_group_id(parent, *member) == id)
    };
    let children = members.iter().map(|member| next_group_id(cluster, *member));
    let mut parent = std::iter::once(cluster).chain(children);
    parent.find_map(|parent| Some((initiator(parent, own_group)?, initiator(parent, other_group)?)))
}

/// The address of the node that initiated the other branch's Raft group, and when that branch last made contact.
#[derive(Debug, Default)]
pub(crate) struct SplitBrainPeer(Mutex<Option<(BootInstant, String)>>);

impl SplitBrainPeer {
    /// Records contact from the other branch. Returns true if it was not known before.
    pub(super) fn record_contact(&self, addr: &str) -> bool {
        self.0.lock().replace((BootInstant::now(), addr.to_owned())).is_none()
    }

    /// Returns the address, if the other branch has made contact recently.
    pub(crate) fn addr(&self) -> Option<String> {
        let mut last_contact = self.0.lock();
        if last_contact
            .as_ref()
            .is_some_and(|(contacted_at, _)| contacted_at.elapsed() >= SPLIT_BRAIN_EXPIRY)
        {
            *last_contact = None;
        }
        last_contact.as_ref().map(|(_, addr)| addr.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_initiators_are_found_even_after_an_earlier_recovery() {
        let [one, two, three] = [1, 2, 3].map(NodeId);
        let cluster = ClusterId(1);
        let members = [one, two, three];
        let initiators = |own_group, other_group| find_initiators(cluster, (own_group, other_group), &members);
        assert_eq!(
            initiators(next_group_id(cluster, one), next_group_id(cluster, two)),
            Some((one, two))
        );
        let parent = next_group_id(cluster, three);
        assert_eq!(
            initiators(next_group_id(parent, two), next_group_id(parent, one)),
            Some((two, one))
        );
        assert_eq!(
            initiators(next_group_id(parent, two), next_group_id(cluster, one)),
            None,
            "the groups have different parents"
        );
        assert_eq!(
            initiators(cluster, next_group_id(cluster, one)),
            None,
            "a parent and its child are no split brain"
        );
    }
}
