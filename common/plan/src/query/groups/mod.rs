//! The groups of an aggregation in columnar form: a table of keys, and one list of states per function. A million
//! groups need a few large allocations instead of several per group. Groups are merged through the key table and
//! serialized in the same layout.

mod compaction;
mod key;
mod keys;
mod string_keys;
#[cfg(test)]
mod tests;

use super::states::{State, StateList, StateMismatch};
use crate::contract::QueryError;
use crate::wire::raw::RawBytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::collections::BTreeMap;

pub use compaction::{exceeds_soft_limit, soft_memory_limit};
pub use key::GroupKeyValue;
pub use keys::{KeyList, KeyTable};

/// The groups of an aggregation, addressed by index. Each has a key and one state per function.
#[derive(Clone, Debug, Default)]
pub struct AggregateGroups {
    /// Number of values in a key.
    key_width: usize,
    /// Boxed to keep query results small when they are moved.
    keys: Box<KeyTable>,
    /// Indexed by function, then by group.
    states: Vec<StateList>,
}

/// Number of keys that are looked up between yield points.
const KEYS_PER_YIELD: usize = 4_096;

impl AggregateGroups {
    /// Creates an empty set of groups with `key_width` values per key, and states of the same types as
    /// `initial_states`.
    pub fn new(key_width: usize, initial_states: &[State]) -> Self {
        Self {
            key_width,
            keys: Box::default(),
            states: initial_states.iter().map(StateList::like).collect(),
        }
    }

    /// Builds groups from distinct keys. Returns `None` unless each list has one state per key.
    pub(crate) fn from_columns(key_width: usize, keys: KeyList, states: Vec<StateList>) -> Option<Self> {
        if states.iter().any(|states| states.len() != keys.len()) {
            return None;
        }
        Some(Self {
            key_width,
            keys: KeyTable::from_distinct(keys).into(),
            states,
        })
    }

    /// Returns the arguments of [`Self::from_columns`].
    pub(crate) fn columns(&self) -> (usize, &KeyList, &[StateList]) {
        (self.key_width, self.keys.list(), &self.states)
    }

    pub fn len(&self) -> usize {
        self.keys.list().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the values of a group's key.
    pub fn key(&self, group: usize) -> impl Iterator<Item = GroupKeyValue<'_>> {
        GroupKeyValue::decode_key(self.keys.list().get(group))
    }

    /// Returns the index of the group with this encoded key ([`GroupKeyValue::write`]). A new group starts with copies
    /// of `initial_states`.
    pub fn get_or_insert(&mut self, key: &[u8], initial_states: &[State]) -> usize {
        let group = self.keys.get_or_insert(key);
        self.init_new_states(initial_states);
        group
    }

    /// Like `get_or_insert`, for many keys.
    pub fn get_or_insert_many<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k [u8]>,
        initial_states: &[State],
    ) -> Vec<usize> {
        let indexes = keys.map(|key| self.keys.get_or_insert(key)).collect();
        self.init_new_states(initial_states);
        indexes
    }

    fn init_new_states(&mut self, initial_state: &[State]) {
        let len = self.len();
        for (states, initial_state) in self.states.iter_mut().zip(initial_state) {
            states.fill(len, initial_state);
        }
    }

    /// Returns the states of a function, indexed by group.
    pub fn states(&self, function: usize) -> Option<&StateList> {
        self.states.get(function)
    }

    /// Returns the mutable states of a function, indexed by group.
    pub fn states_mut(&mut self, function: usize) -> Option<&mut StateList> {
        self.states.get_mut(function)
    }

    /// Returns copies of all states of a group.
    pub fn group_states(&self, group: usize) -> Vec<State> {
        self.states.iter().filter_map(|states| states.get(group)).collect()
    }

    /// Moves the state lists out, one per function, and leaves the keys.
    pub fn take_states(&mut self) -> Vec<StateList> {
        std::mem::take(&mut self.states)
    }

    /// Merges another partial result of the same query into this one.
    ///
    /// # Errors
    /// Fails if it was computed with different functions.
    pub fn merge(&mut self, other: Self) -> Result<(), StateMismatch> {
        self.merge_yielding(other, &mut || Ok(()))
    }

    /// Like `merge`, but calls `yield_now` between units of work and stops if that fails.
    ///
    /// # Errors
    /// Returns the error from `yield_now`. Also fails if `other` was computed with different functions.
    pub fn merge_yielding<E: From<StateMismatch>>(
        &mut self,
        mut other: Self,
        yield_now: &mut dyn FnMut() -> Result<(), E>,
    ) -> Result<(), E> {
        if self.len() < other.len() {
            std::mem::swap(self, &mut other);
        }
        if other.is_empty() {
            return Ok(());
        }
        if (self.key_width, self.states.len()) != (other.key_width, other.states.len()) {
            return Err(StateMismatch.into());
        }
        let list = other.keys.into_list();
        let mut target_indexes = Vec::with_capacity(list.len());
        for (index, key) in list.iter().enumerate() {
            if index % KEYS_PER_YIELD == 0 {
                yield_now()?;
            }
            target_indexes.push(self.keys.get_or_insert(key));
        }
        drop(list);
        for (states, other) in self.states.iter_mut().zip(other.states) {
            yield_now()?;
            states.merge(other, &target_indexes)?;
        }
        Ok(())
    }

    /// Multiplies the contribution of every aggregated span by `weight`.
    pub fn scale(&mut self, weight: u32) {
        if weight > 1 {
            self.states.iter_mut().for_each(|states| states.scale(weight.into()));
        }
    }

    /// Returns the groups at these indexes, in this order. The indexes must be distinct.
    pub fn select(&self, groups: &[usize]) -> Self {
        let mut keys = KeyList::default();
        groups.iter().for_each(|group| keys.push(self.keys.list().get(*group)));
        let states = self.states.iter();
        Self {
            key_width: self.key_width,
            keys: KeyTable::from_distinct(keys).into(),
            states: states.map(|states| states.pick(groups)).collect(),
        }
    }

    /// Gives each group the encoded key of `key_width` values that `new_key` returns for its key, or drops the group.
    /// Groups that get the same key are merged.
    pub fn regroup(self, key_width: usize, new_key: impl Fn(&[GroupKeyValue<'_>]) -> Option<Vec<u8>>) -> Self {
        let mut keys = KeyTable::default();
        let (mut kept, mut targets) = (Vec::new(), Vec::new());
        for group in 0..self.len() {
            if let Some(key) = new_key(&Vec::from_iter(self.key(group))) {
                kept.push(group);
                targets.push(keys.get_or_insert(&key));
            }
        }
        let states = self.states.into_iter();
        Self {
            key_width,
            keys: keys.into(),
            states: states.map(|states| states.pick(&kept).joined(&targets)).collect(),
        }
    }

    /// Returns the approximate total memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.shallow_bytes() + self.state_heap_bytes()
    }

    /// Returns the memory used by the keys and state lists. Does not visit individual states.
    pub fn shallow_bytes(&self) -> usize {
        self.keys.memory_bytes() + self.states.iter().map(StateList::own_bytes).sum::<usize>()
    }

    /// Returns the heap memory owned by the states. Visits every state, unless its type owns none.
    pub fn state_heap_bytes(&self) -> usize {
        self.states.iter().map(StateList::inner_bytes).sum()
    }

    fn by_key(&self) -> BTreeMap<&[u8], Vec<State>> {
        let groups = self.keys.list().iter().enumerate();
        groups.map(|(group, key)| (key, self.group_states(group))).collect()
    }
}

impl From<StateMismatch> for QueryError {
    fn from(error: StateMismatch) -> Self {
        Self::Storage(error.to_string())
    }
}

/// Ignores the order of groups.
impl PartialEq for AggregateGroups {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.by_key() == other.by_key()
    }
}

/// Serializes the key width, the number of groups, the bytes of all keys, and the states.
impl Serialize for AggregateGroups {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = RawBytes(self.keys.list().bytes());
        (self.key_width, self.len(), bytes, &self.states).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for AggregateGroups {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (key_width, len, RawBytes(bytes), states) =
            <(usize, usize, RawBytes<'_>, Vec<StateList>)>::deserialize(deserializer)?;
        let keys = read_keys(key_width, len, bytes).ok_or_else(|| de::Error::custom("the groups have no keys"))?;
        Self::from_columns(key_width, keys, states)
            .ok_or_else(|| de::Error::custom("the number of aggregation states does not match the number of groups"))
    }
}

/// Splits `bytes` into `len` keys. Returns `None` if they are malformed.
fn read_keys(key_width: usize, len: usize, bytes: &[u8]) -> Option<KeyList> {
    // With zero-width keys, the input size would not bound the number of keys.
    if key_width == 0 && len > 1 {
        return None;
    }
    let mut keys = KeyList::default();
    let mut rest = bytes;
    for _ in 0..len {
        let start = rest;
        for _ in 0..key_width {
            (_, rest) = GroupKeyValue::read(rest)?;
        }
        keys.push(start.get(..start.len() - rest.len())?);
    }
    rest.is_empty().then_some(keys)
}
