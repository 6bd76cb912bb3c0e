//! Reports a limit that a handler applies outside of its queries.

use common_plan::contract::{CaveatReason, QueryCaveats};
use vtselect_runner::http::track_caveats;

/// Adds a caveat to the current request. It must be called on the request's own task.
pub(crate) fn report_limit(message: &str) {
    let caveats = QueryCaveats::default();
    caveats.add(CaveatReason::LimitReached, message);
    track_caveats(&caveats);
}
