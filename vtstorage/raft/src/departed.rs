//! Tracks members that have left, because they were drained or were replaced while down. The cluster state drops them
//! immediately, but operators need to know that their services can be stopped.

use common_cluster::{ClusterState, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The members that this process has seen leave, with their addresses.
#[derive(Debug, Default)]
pub(crate) struct DepartedMembers(Mutex<BTreeMap<NodeId, String>>);

impl DepartedMembers {
    /// Returns the addresses of departed members. No current member uses any of them.
    pub(crate) fn addrs(&self) -> Vec<String> {
        self.0.lock().values().cloned().collect()
    }

    /// Records the members that left in the state change from `before` to `after`.
    pub(crate) fn update(&self, before: &ClusterState, after: &ClusterState) {
        let mut departed = self.0.lock();
        let gone = before
            .members
            .values()
            .filter(|member| after.member(member.id).is_none());
        departed.extend(gone.map(|member| (member.id, member.addr.clone())));
        // A node that has returned, or another node at the same address, must not be stopped.
        departed.retain(|_, addr| !after.members.values().any(|member| member.addr == *addr));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_with_members;

    #[test]
    fn departed_member_is_listed_until_its_address_is_reused() {
        let departed = DepartedMembers::default();
        departed.update(&state_with_members(1..=3), &state_with_members(1..=2));
        assert_eq!(departed.addrs(), ["n3:1"]);
        departed.update(&state_with_members(1..=2), &state_with_members(1..=3));
        assert!(departed.addrs().is_empty());
        let mut replaced = state_with_members(1..=3);
        replaced.members.get_mut(&NodeId(1)).unwrap().addr = "n2:1".into();
        replaced.members.remove(&NodeId(2));
        departed.update(&state_with_members(1..=3), &replaced);
        assert!(departed.addrs().is_empty(), "another member now has the address");
    }
}
