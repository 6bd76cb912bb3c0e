//! How the members come to a key of their own. Pure, as [`crate::cluster::apply`] is.

use crate::cluster::state::event::Event;
use crate::cluster::{AgreedKey, ClusterState, MembersKey};

/// The first key stays. It is demanded only once all members have it: else those that lack it could not elect a leader with the others.
pub(super) fn share(state: &mut ClusterState, key: &MembersKey, demanded: bool) -> Vec<Event> {
    match &mut state.members_key {
        None if !demanded => {
            let (key, since) = (key.clone(), state.version + 1);
            state.members_key = Some(AgreedKey { key, since, demanded });
        }
        Some(agreed) if demanded && !agreed.demanded && agreed.key == *key => agreed.demanded = true,
        _ => return Vec::new(),
    }
    vec![Event::KeyShared { demanded }]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ClusterId, Command, Settings, apply};

    #[test]
    fn the_first_key_stays_and_is_demanded_later() {
        let settings = Settings {
            replication_factor: 1,
            slots: 2,
            retention_seconds: 1,
        };
        let mut state = Some(ClusterState::new(ClusterId(1), settings));
        let mut share = |key, demanded| {
            let key = MembersKey::new(key);
            let applied = apply(&mut state, &Command::ShareKey { key, demanded }).unwrap();
            let agreed = state.as_ref().unwrap().members_key.clone();
            (
                !applied.events.is_empty(),
                agreed.map(|agreed| (agreed.key, agreed.since, agreed.demanded)),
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
