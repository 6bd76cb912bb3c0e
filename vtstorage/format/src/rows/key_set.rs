//! Sets of attribute keys, collected from blocks and batches.

use common_plan::query::{AttrLevel, AttrOwner, Column, EventField, LinkField};
use hashbrown::HashSet;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Approximate memory overhead of a key in a set, in bytes.
const KEY_OVERHEAD: usize = 48;

/// Selects which attribute keys are listed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum KeyListing {
    /// The keys of resources, scopes and spans as they were sent, regardless of their values.
    TopLevel,
    /// The attributes in [`common_plan::query::present_columns`]. Includes the keys of events and links and keys nested
    /// in maps, but excludes keys without a displayable value.
    Displayed,
}

/// Distinct attribute keys by owner. Adding an existing key does not allocate, which matters because most blocks have
/// the same keys.
#[derive(Clone, Debug, Default)]
pub struct AttributeKeySet {
    resource: HashSet<Arc<str>>,
    scope: HashSet<Arc<str>>,
    span: HashSet<Arc<str>>,
    event: HashSet<Arc<str>>,
    link: HashSet<Arc<str>>,
}

impl AttributeKeySet {
    pub fn insert(&mut self, owner: AttrOwner, key: &str) {
        let keys = self.keys_mut(owner);
        if !keys.contains(key) {
            keys.insert(key.into());
        }
    }

    /// Adds the key of an attribute column. Other columns are ignored.
    pub fn insert_column(&mut self, column: &Column) {
        match column {
            Column::Attr { level, key } => self.insert(AttrOwner::Level(*level), key),
            Column::Event {
                field: EventField::Attr(key),
                ..
            } => self.insert(AttrOwner::Event, key),
            Column::Link {
                field: LinkField::Attr(key),
                ..
            } => self.insert(AttrOwner::Link, key),
            _ => {}
        }
    }

    /// Adds all keys of `other`.
    pub fn union(&mut self, other: &Self) {
        for owner in AttrOwner::ALL {
            self.keys_mut(owner).extend(other.keys(owner).iter().cloned());
        }
    }

    /// Returns a column for each key. Event and link columns have no index.
    pub fn columns(&self) -> impl Iterator<Item = Column> + '_ {
        let owners = AttrOwner::ALL.into_iter();
        owners.flat_map(move |owner| self.keys(owner).iter().map(move |key| owner.column(key.clone())))
    }

    /// Returns the keys of resources, scopes and spans.
    pub fn by_level(&self) -> BTreeSet<(AttrLevel, Arc<str>)> {
        let keys = |level| {
            self.keys(AttrOwner::Level(level))
                .iter()
                .map(move |key| (level, key.clone()))
        };
        AttrLevel::ALL.into_iter().flat_map(keys).collect()
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        let keys = AttrOwner::ALL.into_iter().flat_map(|owner| self.keys(owner));
        size_of::<Self>() + keys.map(|key| KEY_OVERHEAD + key.len()).sum::<usize>()
    }

    fn keys(&self, owner: AttrOwner) -> &HashSet<Arc<str>> {
        match owner {
            AttrOwner::Level(AttrLevel::Resource) => &self.resource,
            AttrOwner::Level(AttrLevel::Scope) => &self.scope,
            AttrOwner::Level(AttrLevel::Span) => &self.span,
            AttrOwner::Event => &self.event,
            AttrOwner::Link => &self.link,
        }
    }

    fn keys_mut(&mut self, owner: AttrOwner) -> &mut HashSet<Arc<str>> {
        match owner {
            AttrOwner::Level(AttrLevel::Resource) => &mut self.resource,
            AttrOwner::Level(AttrLevel::Scope) => &mut self.scope,
            AttrOwner::Level(AttrLevel::Span) => &mut self.span,
            AttrOwner::Event => &mut self.event,
            AttrOwner::Link => &mut self.link,
        }
    }
}
