//! Decodes the result of a [`ServiceGraphQuery`](super::ServiceGraphQuery).

use super::{ConnectionType, KEY_PREFIX_LEN};
use crate::query::{AggregateGroups, GroupKeyValue};
use std::borrow::Cow;

/// The decoded key of a group of calls.
#[derive(Clone, PartialEq, Debug)]
pub struct CallGroup<'g> {
    /// Empty if the resource has no service name.
    pub client: Cow<'g, str>,
    /// Empty if the resource has no service name.
    pub server: Cow<'g, str>,
    pub connection: ConnectionType,
    /// The values of the query's additional group-by keys.
    pub keys: Vec<GroupKeyValue<'g>>,
    /// The index of the group.
    pub group: usize,
}

impl<'g> CallGroup<'g> {
    /// Decodes all groups of a result.
    pub fn all(groups: &'g AggregateGroups) -> impl Iterator<Item = Self> {
        (0..groups.len()).filter_map(move |group| Self::from_group(groups, group))
    }

    /// Decodes the group at an index. Returns `None` if it is not a group of calls.
    pub fn from_group(groups: &'g AggregateGroups, group: usize) -> Option<Self> {
        let keys: Vec<GroupKeyValue<'g>> = groups.key(group).collect();
        let [client, server, connection] = *keys.first_chunk::<KEY_PREFIX_LEN>()?;
        Some(Self {
            client: client.text(),
            server: server.text(),
            connection: ConnectionType::from_key(connection)?,
            keys: keys.get(KEY_PREFIX_LEN..)?.to_vec(),
            group,
        })
    }
}
