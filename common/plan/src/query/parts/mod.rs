//! Plans for stores that each hold only a *part* of some traces, as happens when a cluster's placement has changed.
//!
//! A *crossing* trace has spans in more than one part. The caller finds these traces with [`PartQuery`]s and evaluates
//! them itself. A [`RestrictedQuery`] lets each store evaluate the others.

mod inventory;
mod restriction;
mod time_ranges;

pub use inventory::{DayInventory, PartInventory};
pub use restriction::{HiddenSpans, HiddenTraceMatcher, HiddenTraces, RestrictedQuery, TraceGrouping};
pub use time_ranges::TimeRanges;

use common_model::ids::TraceId;
use serde::{Deserialize, Serialize};

/// A step of the search for crossing traces. All but the first return distinct trace ids, in any order. A store may
/// stop listing once it has more than `limit` of them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PartQuery {
    /// The [`PartInventory`] of the spans within the maximum trace duration of the time range or, with `all_days`, of
    /// all spans that a query for this range can see. Ignores the filter.
    Inventory { all_days: bool },
    /// The traces with a span that matches the filter and the time range.
    Matching { limit: usize },
    /// At least the traces that have a span with a missing parent within `starts`, and no root in a nearby block.
    /// Ignores the filter.
    Rootless { starts: TimeRanges, limit: usize },
    /// Those of these traces that have a span in the time range, and perhaps those with other stored spans. Ignores the
    /// filter.
    Stored(Vec<TraceId>),
}
