//! Integration tests of query results, for every kind of store and every client. They run the contract suite on each
//! store, and call the query APIs the way their clients do.

mod clients;
mod contract_cluster;
mod contract_engine;
mod contract_memory;
mod contract_remote;
mod contract_tiering;
mod federation;
mod histories;
mod jaeger_conformance;
mod jaeger_round_trip;
mod languages;
mod logsql_http;
mod split_traces;
mod tempo_grafana;
mod tempo_random;
mod weights;

use clap::{Args as _, Command, FromArgMatches as _};
use std::path::Path;
use std::sync::Arc;
use vtstorage_engine::store::{Engine, StorageConfig};

/// Opens a storage engine in this process, with optional extra flags. Must be called within a Tokio runtime.
fn open_engine(directory: &Path, extra_flags: &[&str]) -> Arc<Engine> {
    let path = format!("--storageDataPath={}", directory.display());
    let default_flags = [
        path.as_str(),
        "--storage.minFreeDiskSpaceBytes=0",
        "--storage.queryThreads=2",
    ];
    let flags = default_flags.into_iter().chain(extra_flags.iter().copied());
    let command = StorageConfig::augment_args(Command::new("engine").no_binary_name(true));
    let matches = command.try_get_matches_from(flags).expect("flags");
    Engine::open(StorageConfig::from_arg_matches(&matches).expect("flags")).expect("the engine opens")
}
