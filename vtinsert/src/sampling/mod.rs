//! Remote sampling: SDKs with the sampler `jaeger_remote` ask which part of their traces they should send. The answers come
//! from a file in Jaeger's form, which is read again when it changes, and where it says so, from the rates of stored traces.

mod adaptive;
mod answer;
mod file;
mod peer_counts;
mod probabilities_file;
mod roots;
mod server;

pub(crate) use file::SamplingFileError;
pub(crate) use server::{Sampling, http_router};

use common::access::{Need, Right};

/// What the paths of remote sampling need; over HTTP, any path is one. Who may send spans may ask how many.
pub(crate) const REQUIRED_RIGHTS: &[(&str, Need)] = &[
    ("/", Need::Right(Right::Insert)),
    ("", Need::Right(Right::Insert)),
    ("/jaeger.api_v2.SamplingManager", Need::Right(Right::Insert)),
];
