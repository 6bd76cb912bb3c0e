//! Answers to [`GraphQuery`](super::GraphQuery) as they are read.

use super::{Connection, NAMES};
use crate::query::{Groups, KeyValue};
use std::borrow::Cow;

/// A group of calls.
#[derive(Clone, PartialEq, Debug)]
pub struct Edge<'g> {
    /// Empty where its resource names no service
    pub client: Cow<'g, str>,
    /// Empty where its resource names no service
    pub server: Cow<'g, str>,
    pub connection: Connection,
    /// The values of the other keys that were asked for
    pub keys: Vec<KeyValue<'g>>,
    /// The number of the group
    pub group: usize,
}

impl<'g> Edge<'g> {
    /// All groups of an answer.
    pub fn all(groups: &'g Groups) -> impl Iterator<Item = Self> {
        (0..groups.len()).filter_map(move |group| Self::of(groups, group))
    }

    /// A group by its number; `None` where it is of something else than calls.
    pub fn of(groups: &'g Groups, group: usize) -> Option<Self> {
        let keys: Vec<KeyValue<'g>> = groups.key(group).collect();
        let [client, server, connection] = *keys.first_chunk::<NAMES>()?;
        Some(Self {
            client: client.text(),
            server: server.text(),
            connection: Connection::of_key(connection)?,
            keys: keys.get(NAMES..)?.to_vec(),
            group,
        })
    }
}
