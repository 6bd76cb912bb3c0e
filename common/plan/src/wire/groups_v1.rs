//! The encoding of groups used by the first release: the string keys and states of each group in sequence.

use super::WireError;
use crate::query::states::{SharedStr, State};
use crate::query::{AggregateGroups, QueryResult, ScanStats};
use serde::Serialize;

/// The variant index of [`QueryResult::Groups`].
pub(super) const GROUPS_VARIANT: u8 = 6;

/// A map from string keys to aggregation states.
type GroupsV1 = Vec<(Vec<SharedStr>, Vec<State>)>;

/// Converts groups to the serializable V1 form of the result.
pub(super) fn to_v1(groups: &AggregateGroups, stats: &ScanStats) -> impl Serialize {
    let groups = groups.clone().merge_by_string_form();
    let texts = |group| groups.key(group).map(|value| SharedStr::from(value.text())).collect();
    let all: GroupsV1 = (0..groups.len())
        .map(|group| (texts(group), groups.group_states(group)))
        .collect();
    (GROUPS_VARIANT, all, *stats)
}

/// Builds the result from the fields that follow the variant index.
pub(super) fn from_v1((groups, stats): (GroupsV1, ScanStats)) -> Result<QueryResult, WireError> {
    let groups = AggregateGroups::from_string_keys(groups).map_err(|error| WireError::Decode(error.to_string()))?;
    Ok(QueryResult::Groups { groups, stats })
}
