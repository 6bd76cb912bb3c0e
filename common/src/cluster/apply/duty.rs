//! Who gets the duty that one process has at a time. Pure, as [`crate::cluster::apply`] is.

use crate::cluster::state::event::Event;
use crate::cluster::{ClusterState, Duty};

/// Only who knows the last beat changes anything: one of several that try at the same time.
pub(super) fn take(state: &mut ClusterState, taken: &Duty) -> Vec<Event> {
    if taken.beat != state.duty.beat {
        return Vec::new();
    }
    state.duty = Duty {
        holder: taken.holder,
        beat: taken.beat.wrapping_add(1),
        until: taken.until.max(state.duty.until),
    };
    vec![Event::DutyTaken(taken.holder)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ClusterId, Settings};

    #[test]
    fn one_of_several_that_try_gets_it_and_nothing_is_done_again() {
        let settings = Settings {
            replication_factor: 1,
            slots: 2,
            retention_seconds: 1,
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        let duty = |holder, beat, until| Duty { holder, beat, until };
        assert_eq!(take(&mut state, &duty(7, 0, 100)), [Event::DutyTaken(7)]);
        assert_eq!(take(&mut state, &duty(8, 0, 200)), []);
        assert_eq!(state.duty, duty(7, 1, 100));
        assert_eq!(take(&mut state, &duty(8, 1, 50)), [Event::DutyTaken(8)]);
        assert_eq!(state.duty, duty(8, 2, 100));
    }
}
