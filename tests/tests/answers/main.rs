//! Answers are right, whatever keeps the spans and whoever asks: the contract suite on each kind of store, and the query APIs as
//! their clients call them.

mod clients;
mod contract_bucket;
mod contract_cluster;
mod contract_engine;
mod contract_memory;
mod contract_remote;
mod jaeger_conformance;
mod jaeger_form;
mod languages;
mod logsql_http;
mod split_traces;
mod tempo_grafana;
mod tempo_random;
mod weights;

use clap::{Args as _, Command, FromArgMatches as _};
use std::path::Path;
use std::sync::Arc;
use vtstorage::{Engine, StorageConfig};

/// A storage engine in this process, with more flags where a test needs some. To be called within a runtime.
fn engine(directory: &Path, more: &[&str]) -> Arc<Engine> {
    let path = format!("--storageDataPath={}", directory.display());
    let own = [
        path.as_str(),
        "--storage.minFreeDiskSpaceBytes=0",
        "--storage.queryThreads=2",
    ];
    let flags = own.into_iter().chain(more.iter().copied());
    let command = StorageConfig::augment_args(Command::new("engine").no_binary_name(true));
    let matches = command.try_get_matches_from(flags).expect("flags");
    Engine::open(StorageConfig::from_arg_matches(&matches).expect("flags")).expect("the engine opens")
}
