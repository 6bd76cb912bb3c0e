//! Grants the remote write lease, which one process holds at a time.

use crate::state::event::ClusterEvent;
use crate::{ClusterState, RemoteWriteLease};

/// Compare-and-swap on `beat`: only a request with the current value has any effect, so one of several concurrent
/// contenders wins.
pub(super) fn acquire(state: &mut ClusterState, requested: &RemoteWriteLease) -> Vec<ClusterEvent> {
    if requested.beat != state.remote_write_lease.beat {
        return Vec::new();
    }
    state.remote_write_lease = RemoteWriteLease {
        holder: requested.holder,
        beat: requested.beat.wrapping_add(1),
        until: requested.until.max(state.remote_write_lease.until),
    };
    vec![ClusterEvent::RemoteWriteLeaseAcquired(requested.holder)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, ClusterSettings};

    #[test]
    fn one_contender_wins_and_progress_never_goes_back() {
        let settings = ClusterSettings {
            replication_factor: 1,
            slots: 2,
            retention_seconds: 1,
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        let lease = |holder, beat, until| RemoteWriteLease { holder, beat, until };
        assert_eq!(
            acquire(&mut state, &lease(7, 0, 100)),
            [ClusterEvent::RemoteWriteLeaseAcquired(7)]
        );
        assert_eq!(acquire(&mut state, &lease(8, 0, 200)), []);
        assert_eq!(state.remote_write_lease, lease(7, 1, 100));
        assert_eq!(
            acquire(&mut state, &lease(8, 1, 50)),
            [ClusterEvent::RemoteWriteLeaseAcquired(8)]
        );
        assert_eq!(state.remote_write_lease, lease(8, 2, 100));
    }
}
