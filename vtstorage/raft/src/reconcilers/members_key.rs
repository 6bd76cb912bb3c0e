//! Leader task that generates the members' key, and makes it mandatory once all members have it.

use crate::core::ClusterCore;
use common_cluster::{ClusterCommand, ClusterState, MembersKey, MembersKeyState};

/// Returns the next command for the members' key, if one is due.
pub(super) fn next_command(core: &ClusterCore, state: &ClusterState) -> Option<ClusterCommand> {
    let Some(MembersKeyState {
        key,
        since,
        enforced: is_required,
    }) = &state.members_key
    else {
        let key = MembersKey::new(rand::random());
        return Some(ClusterCommand::ShareKey { key, enforced: false });
    };
    // Wait for members that are down too: one may return without the key and be needed for a quorum.
    let has_key = |node| {
        core.grantor
            .recent_heartbeat(node)
            .is_some_and(|heartbeat| heartbeat.version >= *since)
    };
    let can_require = !is_required && state.members.keys().copied().all(has_key);
    can_require.then(|| ClusterCommand::ShareKey {
        key: key.clone(),
        enforced: true,
    })
}
