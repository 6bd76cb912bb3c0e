//! What is in the bin, as `/cluster/settings` and `/cluster/status` show it: which days, until when, and the command that brings them
//! back.

use super::lifecycle::trash_period;
use crate::engine::store::Engine;
use common::cluster::{Bin, BinFigures, BinTime, ClusterState, Lot};
use common::date::Date;
use common::query::scalar::format_rfc3339;
use common::time::UnixNanos;
use serde::{Deserialize, Serialize};

/// What an operator can ask of the bin.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum BinOrder {
    Empty,
}

/// Days that went into the bin together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Binned {
    first_day: String,
    last_day: String,
    /// On this node
    spans: u64,
    bytes: u64,
    until: String,
    /// The command that brings them back
    pub(super) undo: String,
}

/// The bin of a cluster, with what this node has of it.
pub(super) fn of_cluster(state: &ClusterState, engine: &Engine) -> Vec<Binned> {
    // A cluster keeps a day more than its retention says.
    let yesterday = state.today.unwrap_or(state.oldest_day).saturating_sub(1);
    let mut bin = state.bin.clone();
    if bin.lots().iter().any(|lot| lot.stay.is_none()) {
        // The leader has not started their time yet. Show the deadline by the cluster's period, not by this node's flag.
        bin.age(BinTime::new(
            0,
            trash_period(Some(state), engine).value,
            UnixNanos::now(),
        ));
    }
    all(&bin, yesterday, engine)
}

/// The bin of a store that is alone.
pub(super) fn of_single(engine: &Engine) -> Vec<Binned> {
    all(&engine.bin(), engine.now().earliest.day(), engine)
}

/// A retention of n days shows the n-th day before `counted_from`.
fn all(bin: &Bin, counted_from: u32, engine: &Engine) -> Vec<Binned> {
    let binned = |lot: &Lot| {
        let here = engine.figures_of(lot);
        // Other nodes may have spans of days that this one has none of. But a new cluster has all days since 1970 in its bin.
        let first_day = match lot.days.start {
            0 => here?.first_day,
            day => day,
        };
        let BinFigures { spans, bytes, .. } = here.unwrap_or_default();
        let setting = match lot.is_for_room {
            true => format!("kept_from={}", Date(first_day)),
            false => format!("retention={}d", counted_from.saturating_sub(first_day).max(1)),
        };
        let until = UnixNanos::from_secs(engine.end_of_stay(lot));
        Some(Binned {
            first_day: Date(first_day).to_string(),
            last_day: Date(lot.days.end.saturating_sub(1)).to_string(),
            spans,
            bytes,
            until: format_rfc3339(i64::try_from(until.0).unwrap_or(i64::MAX)),
            undo: format!("vtctl settings {setting} --yes"),
        })
    };
    bin.lots().iter().filter_map(binned).collect()
}
