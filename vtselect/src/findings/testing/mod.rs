//! Simulated traffic, for the tests of the analyses and of the APIs that report their results.

pub(crate) mod incidents;
pub(crate) mod simulation;
