//! The receivers as programs use them: what they take, what they refuse, what they tell and count. One program, so that it is linked
//! once, and slow tests run beside others.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panic"
)]

mod bad_input;
mod fuzz_corpus;
mod grpc;
mod http;
mod logs;
mod metrics;
mod prost_oracle;
mod support;
