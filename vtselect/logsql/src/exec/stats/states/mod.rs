//! Aggregation states of the stats functions. Some states are also computed and sent by storage nodes
//! ([`common_plan::query::states`]). The others are only used when aggregating rows here.

mod histogram;
mod json_rows;
mod row;
mod stddev;
mod uniq_values;
mod values;

use common_plan::query::states;

pub(super) use histogram::LogHistogramState;
pub(super) use json_rows::{JsonRow, JsonRowsState};
pub(super) use row::PickedRowState;
pub(super) use stddev::StddevState;
pub(super) use uniq_values::UniqValuesState;
pub(super) use values::ValueListState;

/// Converts between a concrete state type and the [`State`] enum.
pub(super) trait StatsStateVariant: Sized {
    fn into_state(self) -> State;
    /// Returns the concrete state, if `state` is of this type.
    fn from_state(state: State) -> Option<Self>;
    /// Returns a mutable reference to the concrete state, if `state` is of this type.
    fn from_state_mut(state: &mut State) -> Option<&mut Self>;
}

impl<T: states::StateVariant> StatsStateVariant for T {
    fn into_state(self) -> State {
        State::Stored(self.into())
    }

    fn from_state(state: State) -> Option<Self> {
        match state {
            State::Stored(state) => T::from_state(state),
            _ => None,
        }
    }

    fn from_state_mut(state: &mut State) -> Option<&mut Self> {
        match state {
            State::Stored(state) => T::from_state_mut(state),
            _ => None,
        }
    }
}

/// Wraps a state that was computed by storage.
impl From<states::State> for State {
    fn from(state: states::State) -> Self {
        Self::Stored(state)
    }
}

/// Generates the state enum from the list of state types that storage does not compute.
macro_rules! states {
    ($($kind:ident)+) => {
        /// The aggregation state of any stats function.
        #[derive(Debug, Clone)]
        pub enum State {
            /// A state type that storage also computes.
            Stored(states::State),
            $($kind($kind),)+
        }

        impl State {
            /// Approximate memory usage in bytes.
            pub fn memory_bytes(&self) -> usize {
                match self {
                    Self::Stored(state) => state.memory_bytes(),
                    $(Self::$kind(state) => size_of::<Self>() + state.memory_bytes(),)+
                }
            }
        }

        $(
            impl StatsStateVariant for $kind {
                fn into_state(self) -> State {
                    State::$kind(self)
                }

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
    };
}

states! { JsonRowsState LogHistogramState PickedRowState StddevState UniqValuesState ValueListState }
