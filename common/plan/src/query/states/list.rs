//! The states of one function across many groups. A list of one concrete type wastes no space: a count takes 8 bytes,
//! while the largest state type takes about 150.

use super::MergeableState;

/// Generates the list types from the state types.
macro_rules! state_lists {
    ($($kind:ident)+) => {
        /// States of one type, indexed by group.
        #[derive(Debug, Clone, PartialEq)]
        pub enum StateList {
            $($kind(Vec<$kind>),)+
        }

        /// A mutable reference to a state in a list.
        #[derive(Debug)]
        pub enum StateMut<'s> {
            $($kind(&'s mut $kind),)+
        }

        impl StateMut<'_> {
            /// Applies `update` with the weight `times`. `fresh` is the function's initial state.
            pub fn update_times(self, fresh: &State, times: u64, update: impl FnOnce(StateMut<'_>)) {
                match (self, fresh) {
                    (state, _) if times == 1 => update(state),
                    $((Self::$kind(state), State::$kind(fresh)) => {
                        let mut once = fresh.clone();
                        update(StateMut::$kind(&mut once));
                        once.scale(times);
                        state.merge(once);
                    })+
                    _ => debug_assert!(false, "states of one function are of one kind"),
                }
            }
        }

        impl StateList {
            /// Creates an empty list for states of the same type as `state`.
            pub fn like(state: &State) -> Self {
                match state {
                    $(State::$kind(_) => Self::$kind(Vec::new()),)+
                }
            }

            /// Returns the number of states.
            pub fn len(&self) -> usize {
                match self {
                    $(Self::$kind(states) => states.len(),)+
                }
            }

            /// True if the list has no states.
            pub fn is_empty(&self) -> bool {
                self.len() == 0
            }

            /// Returns a copy of the state at an index.
            pub fn get(&self, place: usize) -> Option<State> {
                match self {
                    $(Self::$kind(states) => states.get(place).cloned().map(State::$kind),)+
                }
            }

            /// Returns the state at an index.
            #[inline]
            pub fn get_mut(&mut self, place: usize) -> Option<StateMut<'_>> {
                match self {
                    $(Self::$kind(states) => states.get_mut(place).map(StateMut::$kind),)+
                }
            }

            /// Appends copies of `fresh` until there are `len` states. Does nothing if `fresh` has a different type.
            pub fn fill(&mut self, len: usize, fresh: &State) {
                match (self, fresh) {
                    $((Self::$kind(states), State::$kind(fresh)) => states.resize(len.max(states.len()), fresh.clone()),)+
                    _ => debug_assert!(false, "states of one function are of one kind"),
                }
            }

            /// Merges each state of `other` into the state at the corresponding index in `places`. States with new
            /// indexes are appended, so new indexes must occur in ascending order.
            ///
            /// # Errors
            /// Fails if the states have a different type.
            pub fn merge(&mut self, other: Self, places: &[usize]) -> Result<(), StateMismatch> {
                match (self, other) {
                    $((Self::$kind(states), Self::$kind(other)) => list::merge(states, other, places),)+
                    _ => return Err(StateMismatch),
                }
                Ok(())
            }

            /// See [`MergeableState::scale`].
            pub fn scale(&mut self, times: u64) {
                match self {
                    $(Self::$kind(states) => states.iter_mut().for_each(|state| state.scale(times)),)+
                }
            }

            /// Merges the states that have the same target index in `places`.
            pub fn joined(self, places: &[usize]) -> Self {
                match self {
                    $(Self::$kind(states) => {
                        let mut joined = Vec::new();
                        list::merge(&mut joined, states, places);
                        Self::$kind(joined)
                    })+
                }
            }

            /// Returns the states at these indexes, in this order.
            pub fn pick(&self, places: &[usize]) -> Self {
                match self {
                    $(Self::$kind(states) => {
                        Self::$kind(places.iter().filter_map(|place| states.get(*place).cloned()).collect())
                    })+
                }
            }

            /// Returns an iterator over the states.
            pub fn into_states(self) -> Box<dyn Iterator<Item = State> + Send> {
                match self {
                    $(Self::$kind(states) => Box::new(states.into_iter().map(State::$kind)),)+
                }
            }

            /// Returns the memory used by the list itself.
            pub fn own_bytes(&self) -> usize {
                match self {
                    $(Self::$kind(states) => states.capacity() * size_of::<$kind>(),)+
                }
            }

            /// Returns the approximate heap memory owned by the states. Visits every state, unless its type owns none.
            pub fn inner_bytes(&self) -> usize {
                match self {
                    $(Self::$kind(states) => states.iter().map(MergeableState::memory_bytes).sum(),)+
                }
            }
        }
    };
}
pub(super) use state_lists;

/// See [`super::StateList::merge`].
pub(super) fn merge<T: MergeableState>(states: &mut Vec<T>, other: Vec<T>, target_indexes: &[usize]) {
    for (state, index) in other.into_iter().zip(target_indexes) {
        match states.get_mut(*index) {
            Some(existing) => existing.merge(state),
            None => states.push(state),
        }
    }
}
