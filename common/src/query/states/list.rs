//! The states of one function in many groups. In a list of their own kind they take only the room that they need: a count
//! 8 bytes, where the largest kind has some 150.

use super::Partial;

/// Makes the lists from the kinds of states.
macro_rules! state_lists {
    ($($kind:ident)+) => {
        /// States of one kind, by group.
        #[derive(Debug, Clone, PartialEq)]
        pub enum StateList {
            $($kind(Vec<$kind>),)+
        }

        /// A state in a list.
        #[derive(Debug)]
        pub enum StateMut<'s> {
            $($kind(&'s mut $kind),)+
        }

        impl StateMut<'_> {
            /// Adds what `update` adds to a state like `fresh`, so many times.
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
            /// No states yet; they will be of this one's kind.
            pub fn like(state: &State) -> Self {
                match state {
                    $(State::$kind(_) => Self::$kind(Vec::new()),)+
                }
            }

            /// A single state.
            pub fn of(state: State) -> Self {
                match state {
                    $(State::$kind(state) => Self::$kind(vec![state]),)+
                }
            }

            /// How many states there are.
            pub fn len(&self) -> usize {
                match self {
                    $(Self::$kind(states) => states.len(),)+
                }
            }

            /// Whether there are none.
            pub fn is_empty(&self) -> bool {
                self.len() == 0
            }

            /// The state at a place.
            pub fn get(&self, place: usize) -> Option<State> {
                match self {
                    $(Self::$kind(states) => states.get(place).cloned().map(State::$kind),)+
                }
            }

            /// The state at a place.
            #[inline]
            pub fn get_mut(&mut self, place: usize) -> Option<StateMut<'_>> {
                match self {
                    $(Self::$kind(states) => states.get_mut(place).map(StateMut::$kind),)+
                }
            }

            /// Appends states like `fresh` until there are `len`; nothing if it is of another kind.
            pub fn fill(&mut self, len: usize, fresh: &State) {
                match (self, fresh) {
                    $((Self::$kind(states), State::$kind(fresh)) => states.resize(len.max(states.len()), fresh.clone()),)+
                    _ => debug_assert!(false, "states of one function are of one kind"),
                }
            }

            /// Adds what other states know, each to the one at its place; those of new places are appended, and name them in
            /// their order.
            ///
            /// # Errors
            /// Where they are of another kind.
            pub fn merge(&mut self, other: Self, places: &[usize]) -> Result<(), StateMismatch> {
                match (self, other) {
                    $((Self::$kind(states), Self::$kind(other)) => list::merge(states, other, places),)+
                    _ => return Err(StateMismatch),
                }
                Ok(())
            }

            /// See [`Partial::scale`].
            pub fn scale(&mut self, times: u64) {
                match self {
                    $(Self::$kind(states) => states.iter_mut().for_each(|state| state.scale(times)),)+
                }
            }

            /// The states that have the same place as one.
            pub fn joined(self, places: &[usize]) -> Self {
                match self {
                    $(Self::$kind(states) => {
                        let mut joined = Vec::new();
                        list::merge(&mut joined, states, places);
                        Self::$kind(joined)
                    })+
                }
            }

            /// The states at these places, in this order.
            pub fn pick(&self, places: &[usize]) -> Self {
                match self {
                    $(Self::$kind(states) => {
                        Self::$kind(places.iter().filter_map(|place| states.get(*place).cloned()).collect())
                    })+
                }
            }

            /// The states one by one.
            pub fn into_states(self) -> Box<dyn Iterator<Item = State> + Send> {
                match self {
                    $(Self::$kind(states) => Box::new(states.into_iter().map(State::$kind)),)+
                }
            }

            /// Memory of the list.
            pub fn own_bytes(&self) -> usize {
                match self {
                    $(Self::$kind(states) => states.capacity() * size_of::<$kind>(),)+
                }
            }

            /// About how much memory the states hold beyond it. Looks at each, unless their kind holds none.
            pub fn inner_bytes(&self) -> usize {
                match self {
                    $(Self::$kind(states) => states.iter().map(Partial::memory_bytes).sum(),)+
                }
            }
        }
    };
}
pub(super) use state_lists;

/// See [`super::StateList::merge`].
pub(super) fn merge<T: Partial>(states: &mut Vec<T>, other: Vec<T>, places: &[usize]) {
    for (state, place) in other.into_iter().zip(places) {
        match states.get_mut(*place) {
            Some(known) => known.merge(state),
            None => states.push(state),
        }
    }
}
