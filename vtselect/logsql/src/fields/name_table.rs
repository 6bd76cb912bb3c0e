//! Caches for writing spans as JSON lines. Each field name is encoded once, and the field order is computed once per
//! combination of fields.

use common_model::invariant::DebugUnwrap;
use common_plan::query::AttrLevel;
use hashbrown::HashMap;
use std::sync::Arc;

use super::names::{column_rank, level_prefix};
use crate::exec::json;

/// The location of an attribute: a level, or the event or link at an index.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum AttrLocation {
    Level(AttrLevel),
    Event(u32),
    Link(u32),
}

impl AttrLocation {
    /// Returns the field name of the attribute `key` at this location.
    pub(super) fn field_name(self, key: &str) -> String {
        match self {
            Self::Level(level) => format!("{}{key}", level_prefix(level)),
            Self::Event(index) => format!("event:event_attr:{key}:{index}"),
            Self::Link(index) => format!("link:link_attr:{key}:{index}"),
        }
    }
}

/// Defines the fixed ids that a span's intrinsic fields have in [`FieldNameTable`].
macro_rules! own {
    ($($constant:ident = $number:literal, $name:literal;)+) => {
        pub(super) mod own {
            $(pub(in crate::fields) const $constant: u32 = $number;)+
        }
        const OWN: &[&str] = &[$($name),+];
    };
}

own! {
    TIME = 0, "_time";
    STREAM_ID = 1, "_stream_id";
    STREAM = 2, "_stream";
    MESSAGE = 3, "_msg";
    TRACE_ID = 4, "trace_id";
    SPAN_ID = 5, "span_id";
    PARENT_SPAN_ID = 6, "parent_span_id";
    TRACE_STATE = 7, "trace_state";
    NAME = 8, "name";
    STATUS_MESSAGE = 9, "status_message";
    FLAGS = 10, "flags";
    KIND = 11, "kind";
    STATUS_CODE = 12, "status_code";
    START = 13, "start_time_unix_nano";
    END = 14, "end_time_unix_nano";
    DURATION = 15, "duration";
    DROPPED_ATTRIBUTES = 16, "dropped_attributes_count";
    DROPPED_EVENTS = 17, "dropped_events_count";
    DROPPED_LINKS = 18, "dropped_links_count";
    SCOPE_NAME = 19, "scope_name";
    SCOPE_VERSION = 20, "scope_version";
}

/// Maximum numbers of cached fields and of cached field combinations.
const MAX_CACHED_FIELDS: usize = 16 << 10;
const MAX_CACHED_ORDERS: usize = 4 << 10;

/// Interns field names as numeric ids.
pub(super) struct FieldNameTable {
    /// Each name as a JSON key: quoted and followed by a colon.
    encoded: Vec<String>,
    names: Vec<String>,
    /// The sort position of each field. Covers only the fields that existed when the ranks were last computed.
    ranks: Vec<u32>,
    attributes: HashMap<AttrLocation, HashMap<Arc<str>, u32>>,
    indexed: HashMap<(&'static str, u32), u32>,
    /// Maps the field ids of a span, in input order, to the indexes of the fields to write, in output order.
    orders: HashMap<Box<[u32]>, Box<[u32]>>,
}

impl Default for FieldNameTable {
    fn default() -> Self {
        let mut names = Self {
            encoded: Vec::new(),
            names: Vec::new(),
            ranks: Vec::new(),
            attributes: HashMap::new(),
            indexed: HashMap::new(),
            orders: HashMap::new(),
        };
        for name in OWN {
            names.add((*name).to_owned());
        }
        names
    }
}

impl FieldNameTable {
    /// Clears each cache that has grown too large. This may invalidate previously returned ids.
    pub(super) fn clear_if_full(&mut self) {
        if self.names.len() > MAX_CACHED_FIELDS {
            *self = Self::default();
        }
        if self.orders.len() > MAX_CACHED_ORDERS {
            self.orders.clear();
        }
    }

    fn add(&mut self, name: String) -> u32 {
        let id = self.names.len() as u32;
        let mut encoded = String::with_capacity(name.len() + 4);
        json::write_string(&mut encoded, &name);
        encoded.push(':');
        self.encoded.push(encoded);
        self.names.push(name);
        id
    }

    /// Returns the id of an attribute field.
    pub(super) fn attribute_id(&mut self, location: AttrLocation, key: &Arc<str>) -> u32 {
        let known = self.attributes.get(&location).and_then(|keys| keys.get(&**key));
        if let Some(id) = known {
            return *id;
        }
        let id = self.add(location.field_name(key));
        self.attributes.entry(location).or_default().insert(key.clone(), id);
        id
    }

    /// Returns the id of an event or link field that is not an attribute.
    pub(super) fn indexed_id(&mut self, name: &'static str, index: u32) -> u32 {
        if let Some(id) = self.indexed.get(&(name, index)) {
            return *id;
        }
        let id = self.add(format!("{name}:{index}"));
        self.indexed.insert((name, index), id);
        id
    }

    /// Recomputes the order of all fields. Must be called after adding fields and before writing lines.
    pub(super) fn update_ranks(&mut self) {
        if self.ranks.len() == self.names.len() {
            return;
        }
        let mut order: Vec<u32> = (0..self.names.len() as u32).collect();
        let name = |id: &u32| self.names.get(*id as usize).map_or("", String::as_str);
        order.sort_by(|a, b| column_rank(name(a)).cmp(&column_rank(name(b))));
        self.ranks = vec![0; order.len()];
        for (rank, id) in (0..).zip(order) {
            if let Some(field) = self.ranks.get_mut(id as usize) {
                *field = rank;
            }
        }
        self.orders.clear();
    }

    /// Returns the fields of a line in output order, as the encoded name and the index into `fields`. If a field occurs
    /// more than once, the first occurrence wins.
    pub(super) fn in_output_order(&mut self, fields: &[u32]) -> impl Iterator<Item = (&str, usize)> {
        if !self.orders.contains_key(fields) {
            let rank = |index: &u32| {
                let field = fields.get(*index as usize).copied().debug_unwrap_or_default();
                self.ranks.get(field as usize).copied().debug_unwrap_or_default()
            };
            let mut indexes: Vec<u32> = (0..fields.len() as u32).collect();
            indexes.sort_by_key(rank);
            indexes.dedup_by_key(|index| rank(index));
            self.orders.insert(fields.into(), indexes.into());
        }
        let indexes = self.orders.get(fields).map_or(&[][..], |indexes| indexes);
        indexes.iter().filter_map(|index| {
            let field = fields.get(*index as usize)?;
            Some((self.encoded.get(*field as usize)?.as_str(), *index as usize))
        })
    }
}
