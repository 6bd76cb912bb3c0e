//! Integration tests of the receivers: accepted and rejected requests, responses and metrics. They form one test
//! binary, so that it is linked once and slow tests run in parallel with the others.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panic"
)]

mod bad_input;
mod collector;
mod fuzz_corpus;
mod grpc;
mod http;
mod logs;
mod metrics;
mod overload;
mod prost_oracle;
mod support;
