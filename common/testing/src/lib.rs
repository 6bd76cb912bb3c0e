//! Test utilities that all crates share. No server links this crate.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "only tests use it"
)]

pub mod fuzz_corpus;
pub mod golden;
pub mod long_run;
pub mod skip;
pub mod small_disk;
