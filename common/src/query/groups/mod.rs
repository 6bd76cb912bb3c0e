//! Groups of spans: their keys, and for each function the states of all groups in one list. A million groups are some
//! large allocations, not some for each group; they merge by a table of their keys, and travel as they lie.

mod compaction;
mod key;
mod keys;
#[cfg(test)]
mod tests;
mod texts;

use super::states::{State, StateList, StateMismatch};
use crate::contract::QueryError;
use crate::wire::raw::Raw;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::collections::BTreeMap;

pub use compaction::{exceeds_soft_limit, soft_memory_limit};
pub use key::KeyValue;
pub use keys::{KeyList, KeyTable};

/// Groups by number, each with the states of all functions.
#[derive(Clone, Debug, Default)]
pub struct Groups {
    /// Values in a key
    width: usize,
    /// Apart, so that answers are small where they are handed around
    keys: Box<KeyTable>,
    /// By function, then by group
    states: Vec<StateList>,
}

/// Keys that are looked up between pauses.
const KEYS_PER_TURN: usize = 4_096;

impl Groups {
    /// No groups yet: keys will have `width` values, and groups states like these.
    pub fn new(width: usize, fresh: &[State]) -> Self {
        Self {
            width,
            keys: Box::default(),
            states: fresh.iter().map(StateList::like).collect(),
        }
    }

    pub fn len(&self) -> usize {
        self.keys.list().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The values of a group's key.
    pub fn key(&self, group: usize) -> impl Iterator<Item = KeyValue<'_>> {
        KeyValue::of_key(self.keys.list().get(group))
    }

    /// The number of the group with a key, made of the bytes of its values ([`KeyValue::write`]). A new one has states like
    /// the `fresh` ones.
    pub fn place(&mut self, key: &[u8], fresh: &[State]) -> usize {
        let group = self.keys.place(key);
        self.fill(fresh);
        group
    }

    /// The same for many keys.
    pub fn places<'k>(&mut self, keys: impl Iterator<Item = &'k [u8]>, fresh: &[State]) -> Vec<usize> {
        let places = keys.map(|key| self.keys.place(key)).collect();
        self.fill(fresh);
        places
    }

    fn fill(&mut self, fresh: &[State]) {
        let len = self.len();
        for (states, fresh) in self.states.iter_mut().zip(fresh) {
            states.fill(len, fresh);
        }
    }

    /// The states of a function by group.
    pub fn states(&self, function: usize) -> Option<&StateList> {
        self.states.get(function)
    }

    /// The states of a function by group.
    pub fn states_mut(&mut self, function: usize) -> Option<&mut StateList> {
        self.states.get_mut(function)
    }

    /// All states of a group.
    pub fn states_of(&self, group: usize) -> Vec<State> {
        self.states.iter().filter_map(|states| states.get(group)).collect()
    }

    /// The states without their groups, by function.
    pub fn take_states(&mut self) -> Vec<StateList> {
        std::mem::take(&mut self.states)
    }

    /// Adds the groups of another part of the same answer.
    ///
    /// # Errors
    /// Where it is not of the same functions.
    pub fn merge(&mut self, other: Self) -> Result<(), StateMismatch> {
        self.merge_by_turns(other, &mut || Ok(()))
    }

    /// The same, which calls `pause` between pieces of work, and ends with its error.
    ///
    /// # Errors
    /// Where it is not of the same functions, too.
    pub fn merge_by_turns<E: From<StateMismatch>>(
        &mut self,
        mut other: Self,
        pause: &mut dyn FnMut() -> Result<(), E>,
    ) -> Result<(), E> {
        if self.len() < other.len() {
            std::mem::swap(self, &mut other);
        }
        if other.is_empty() {
            return Ok(());
        }
        if (self.width, self.states.len()) != (other.width, other.states.len()) {
            return Err(StateMismatch.into());
        }
        let list = other.keys.into_list();
        let mut places = Vec::with_capacity(list.len());
        for (number, key) in list.iter().enumerate() {
            if number % KEYS_PER_TURN == 0 {
                pause()?;
            }
            places.push(self.keys.place(key));
        }
        drop(list);
        for (states, other) in self.states.iter_mut().zip(other.states) {
            pause()?;
            states.merge(other, &places)?;
        }
        Ok(())
    }

    /// Lets each span that the groups have seen count so many times.
    pub fn scale(&mut self, weight: u32) {
        if weight > 1 {
            self.states.iter_mut().for_each(|states| states.scale(weight.into()));
        }
    }

    /// The groups at these places, in this order; each is named once.
    pub fn pick(&self, groups: &[usize]) -> Self {
        let mut keys = KeyList::default();
        groups.iter().for_each(|group| keys.push(self.keys.list().get(*group)));
        let states = self.states.iter();
        Self {
            width: self.width,
            keys: KeyTable::of(keys).into(),
            states: states.map(|states| states.pick(groups)).collect(),
        }
    }

    /// About how much memory all of it takes.
    pub fn memory_bytes(&self) -> usize {
        self.own_bytes() + self.inner_bytes()
    }

    /// Memory of keys and lists, which is known at once.
    pub fn own_bytes(&self) -> usize {
        self.keys.memory_bytes() + self.states.iter().map(StateList::own_bytes).sum::<usize>()
    }

    /// What the states hold beyond it. Looks at each of them, unless their kind holds nothing.
    pub fn inner_bytes(&self) -> usize {
        self.states.iter().map(StateList::inner_bytes).sum()
    }

    fn by_key(&self) -> BTreeMap<&[u8], Vec<State>> {
        let groups = self.keys.list().iter().enumerate();
        groups.map(|(group, key)| (key, self.states_of(group))).collect()
    }
}

impl From<StateMismatch> for QueryError {
    fn from(error: StateMismatch) -> Self {
        Self::Storage(error.to_string())
    }
}

/// In any order.
impl PartialEq for Groups {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.by_key() == other.by_key()
    }
}

/// The number of values in a key, that of groups, the bytes of all keys, and the states.
impl Serialize for Groups {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes = Raw(self.keys.list().bytes());
        (self.width, self.len(), bytes, &self.states).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Groups {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (width, len, Raw(bytes), states) = <(usize, usize, Raw<'_>, Vec<StateList>)>::deserialize(deserializer)?;
        let keys = read_keys(width, len, bytes).ok_or_else(|| de::Error::custom("the groups have no keys"))?;
        if states.iter().any(|states| states.len() != len) {
            return Err(de::Error::custom(
                "the number of aggregation states does not match the number of groups",
            ));
        }
        Ok(Self {
            width,
            keys: KeyTable::of(keys).into(),
            states,
        })
    }
}

/// The keys of so many groups; `None` where the bytes are something else.
fn read_keys(width: usize, len: usize, bytes: &[u8]) -> Option<KeyList> {
    // Without values nothing would bound how many keys there are.
    if width == 0 && len > 1 {
        return None;
    }
    let mut keys = KeyList::default();
    let mut rest = bytes;
    for _ in 0..len {
        let start = rest;
        for _ in 0..width {
            (_, rest) = KeyValue::read(rest)?;
        }
        keys.push(start.get(..start.len() - rest.len())?);
    }
    rest.is_empty().then_some(keys)
}
