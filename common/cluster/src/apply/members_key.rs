//! Establishes the members' shared key.

use crate::state::event::ClusterEvent;
use crate::{ClusterState, MembersKey, MembersKeyState};

/// The first key is never replaced. It is only enforced once all members have it; otherwise those without it could not
/// take part in leader elections.
pub(super) fn share(state: &mut ClusterState, key: &MembersKey, enforced: bool) -> Vec<ClusterEvent> {
    match &mut state.members_key {
        None if !enforced => {
            let key = key.clone();
            let since = state.version + 1;
            state.members_key = Some(MembersKeyState { key, since, enforced });
        }
        Some(stored) if enforced && !stored.enforced && stored.key == *key => stored.enforced = true,
        _ => return Vec::new(),
    }
    vec![ClusterEvent::KeyShared { enforced }]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterCommand, ClusterId, ClusterSettings, apply};

    #[test]
    fn first_key_is_kept_and_enforced_in_a_second_step() {
        let settings = ClusterSettings {
            replication_factor: 1,
            slots: 2,
            retention_seconds: 1,
        };
        let mut state = Some(ClusterState::new(ClusterId(1), settings));
        let mut share = |key, enforced| {
            let key = MembersKey::new(key);
            let applied = apply(&mut state, &ClusterCommand::ShareKey { key, enforced }).unwrap();
            let stored = state.as_ref().unwrap().members_key.clone();
            (
                !applied.events.is_empty(),
                stored.map(|stored| (stored.key, stored.since, stored.enforced)),
            )
        };
        let first = MembersKey::new(7);
        assert_eq!(share(7, true), (false, None));
        assert_eq!(share(7, false), (true, Some((first.clone(), 2, false))));
        assert_eq!(share(8, false), (false, Some((first.clone(), 2, false))));
        assert_eq!(share(8, true), (false, Some((first.clone(), 2, false))));
        assert_eq!(share(7, true), (true, Some((first.clone(), 2, true))));
        assert_eq!(share(7, true), (false, Some((first, 2, true))));
    }
}
