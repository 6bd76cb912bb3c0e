//! States of aggregate functions: the partial result of a function over the values it has seen.
//!
//! States are plain data. Rows are aggregated where they are stored, and the states are sent between nodes. Merging
//! them gives the same result as one state that saw all rows. Formatting a state as a function result is up to the
//! caller.

mod count;
mod counters;
mod dense_counters;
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
pub use extreme::{Extreme, MinOrMax};
pub use picked_span::{PickStrategy, PickedSpan};
pub use quantile::{MAX_EXACT_VALUES, Quantile, RELATIVE_ERROR};
pub use sum::Sum;
pub use uniq::Uniq;

/// A string value that is cheap to clone.
pub type SharedStr = Arc<str>;

/// The operations that every aggregation state supports.
pub trait MergeableState: Sized {
    /// Merges another state of the same function into this one.
    fn merge(&mut self, other: Self);

    /// Updates the state as if it had seen each of its values `times` times. `times` must be at least 1.
    fn scale(&mut self, times: u64);

    /// Returns the approximate heap memory owned by the state, in bytes.
    fn memory_bytes(&self) -> usize;
}

/// A state type that is a variant of [`State`].
pub trait StateVariant: MergeableState + Into<State> {
    /// Returns the inner state if it has this type.
    fn from_state(state: State) -> Option<Self>;
    /// Returns the inner state if it has this type.
    fn from_state_mut(state: &mut State) -> Option<&mut Self>;
}

/// Generates the `State` enum from a table. To add a state type, add a file and a table row with the next number.
macro_rules! states {
    ($($(#[$doc:meta])* $kind:ident = $number:literal,)+) => {
        /// The state of any aggregate function.
        #[derive(Debug, Clone, PartialEq)]
        pub enum State {
            $($(#[$doc])* $kind($kind),)+
        }

        impl State {
            /// Merges another state of the same function into this one. Fails for the state of a different function.
            pub fn merge(&mut self, other: Self) -> Result<(), StateMismatch> {
                match (self, other) {
                    $((Self::$kind(state), Self::$kind(other)) => state.merge(other),)+
                    _ => return Err(StateMismatch),
                }
                Ok(())
            }

            /// Returns the approximate memory usage of the state in bytes.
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

            impl StateVariant for $kind {
                fn from_state(state: State) -> Option<Self> {
                    match state {
                        State::$kind(state) => Some(state),
                        _ => None,
                    }
                }

                fn from_state_mut(state: &mut State) -> Option<&mut Self> {
                    match state {
                        State::$kind(state) => Some(state),
                        _ => None,
                    }
                }
            }
        )+

        list::state_lists! { $($kind)+ }
        numbered! { StateList { $($kind = $number)+ } }
    };
}

states! {
    /// A count of spans, values or bytes.
    Count = 0,
    /// Sums and means
    Sum = 1,
    /// The minimum or maximum value.
    Extreme = 3,
    Quantile = 4,
    /// The number of distinct values
    Uniq = 5,
    /// One complete span.
    PickedSpan = 11,
}

/// Error returned when merging states of different functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the states of different statistics functions cannot be merged")]
pub struct StateMismatch;
