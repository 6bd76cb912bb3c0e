//! Simulated traffic, for the tests of the analyses and of the APIs that report their results.

pub mod incidents;
pub mod simulation;
