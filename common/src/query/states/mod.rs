//! States of statistics functions: what a function knows about the values it has seen.
//!
//! States are plain data. Each part of the rows is aggregated where it lies, the states travel, and merging them gives
//! what one state would know that had seen all rows. How a state is shown as the result of a function is not known
//! here.

mod count;
mod counters;
mod extreme;
mod key_set;
mod list;
mod numbered;
mod picked_span;
mod quantile;
mod sample;
mod sketch;
mod sum;
#[cfg(test)]
mod tests;
mod uniq;

use numbered::numbered;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::sync::Arc;

pub use count::Count;
pub use extreme::{End, Extreme};
pub use picked_span::{Pick, PickedSpan};
pub use quantile::{EXACT_VALUES, Quantile, RELATIVE_ERROR};
pub use sum::Sum;
pub use uniq::Uniq;

/// A value as text; cheap to clone.
pub type Text = Arc<str>;

/// What every state can do.
pub trait Partial: Sized {
    /// Adds what another state of the same function knows.
    fn merge(&mut self, other: Self);

    /// Makes it the state that has seen each of its values so many times, at least once.
    fn scale(&mut self, times: u64);

    /// About how much memory the state holds beyond its own size.
    fn memory_bytes(&self) -> usize;
}

/// A kind of state as a member of [`State`].
pub trait Kind: Partial + Into<State> {
    /// The state, if it is of this kind.
    fn of(state: State) -> Option<Self>;
    /// The state, if it is of this kind.
    fn of_mut(state: &mut State) -> Option<&mut Self>;
}

/// Makes the enum of states from the table. A new kind of state is a line in the table, with the next number, and a file.
macro_rules! states {
    ($($(#[$doc:meta])* $kind:ident = $number:literal,)+) => {
        /// The state of any function.
        #[derive(Debug, Clone, PartialEq)]
        pub enum State {
            $($(#[$doc])* $kind($kind),)+
        }

        impl State {
            /// Adds what another state of the same function knows; an error for the state of another function.
            pub fn merge(&mut self, other: Self) -> Result<(), StateMismatch> {
                match (self, other) {
                    $((Self::$kind(state), Self::$kind(other)) => state.merge(other),)+
                    _ => return Err(StateMismatch),
                }
                Ok(())
            }

            /// About how much memory the state holds.
            pub fn memory_bytes(&self) -> usize {
                size_of::<Self>() + match self {
                    $(Self::$kind(state) => state.memory_bytes(),)+
                }
            }
        }

        $(
            impl From<$kind> for State {
                fn from(state: $kind) -> Self {
                    Self::$kind(state)
                }
            }

            impl Kind for $kind {
                fn of(state: State) -> Option<Self> {
                    match state {
                        State::$kind(state) => Some(state),
                        _ => None,
                    }
                }

                fn of_mut(state: &mut State) -> Option<&mut Self> {
                    match state {
                        State::$kind(state) => Some(state),
                        _ => None,
                    }
                }
            }
        )+

        list::state_lists! { $($kind)+ }
        numbered! { State { $($kind = $number)+ } }
        numbered! { StateList { $($kind = $number)+ } }
    };
}

states! {
    /// Numbers of spans, values or bytes
    Count = 0,
    /// Sums and means
    Sum = 1,
    /// The least or greatest value
    Extreme = 3,
    Quantile = 4,
    /// The number of distinct values
    Uniq = 5,
    /// One whole span
    PickedSpan = 11,
}

/// States of different functions do not merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the states of different statistics functions cannot be merged")]
pub struct StateMismatch;
