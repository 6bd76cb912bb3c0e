//! The trash period that is in effect. It is also the period during which downsampling can be undone.

use common_base::config::Period;
use common_cluster::{ClusterState, EffectiveSetting};
use std::time::Duration;
use vtstorage_engine::store::Engine;

/// Returns the trash period in effect. `state` is `None` before the node has joined a cluster.
pub(crate) fn trash_period(state: Option<&ClusterState>, engine: &Engine) -> EffectiveSetting<Duration> {
    let local_period = engine.trash_period().as_duration();
    let local = EffectiveSetting {
        value: local_period,
        blocker: None,
    };
    state.map_or(local, |state| state.trash_period(local_period))
}

/// Returns the trash period in effect, in whole seconds for use in messages.
pub(crate) fn trash_period_for_display(state: Option<&ClusterState>, engine: &Engine) -> Period {
    Period::from_secs(trash_period(state, engine).value.as_secs())
}

/// Tells the operator who confirms a deletion whether the spans can be restored after the trash period.
pub(crate) fn describe_recovery_after_trash(uses_tiering: bool) -> &'static str {
    if uses_tiering {
        "After that, the days in tiered storage are lost, unless a backup was made while they were still on disk."
    } else {
        "After that, only a backup can restore them."
    }
}
