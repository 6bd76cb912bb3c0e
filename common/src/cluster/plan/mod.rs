//! What follows from the state for those who act on it: who is asked for what, what is moved, what is missing. Pure.

pub(super) mod copies;
#[cfg(test)]
mod copies_tests;
pub(super) mod drain;
pub(super) mod hint_fate;
pub(super) mod moves;
#[cfg(test)]
mod moves_tests;
mod reader_choice;
pub(super) mod reads;
#[cfg(test)]
mod reads_tests;
pub(super) mod refetch;
pub(super) mod repair;
